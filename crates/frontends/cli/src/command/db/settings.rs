//! `roost db set`, `settings` and `ca`: the engine settings, resource limits and TLS of a database instance.

use super::{
    change::{self, Subject},
    db_ref,
};
use crate::{
    client::change::print_dry_run,
    command::certificates::HttpsArgs,
    output::{self, Column, ListArgs, column, message},
    parser::flags::DryRunArgs,
    progress, resource,
};
use api::{
    Bytes, Cpu, Error, Name, Result,
    resource::{
        Db, Kind, Tls,
        db::{Failover, Settings, TlsMode, settings::canonical_name},
    },
};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Set(SetArgs),
    /// List the engine settings that were set for an instance
    ///
    /// Example: roost db settings mysql1
    Settings {
        /// Name of the database instance
        name: Name,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print the CA certificate with which clients verify an instance
    ///
    /// Example: roost db ca mysql1
    Ca {
        /// Name of the database instance
        name: Name,
    },
}

/// Change the engine settings, the memory and CPU limits, the TLS or the fail-over mode of an instance
///
/// The engine validates the change first, and restarts only if it cannot reload it. If the engine cannot start with the change,
/// it is rolled back and the exit code is 7.
///
/// Example: roost db set mysql1 max_connections=300 innodb_buffer_pool_size=512M --memory 1G
///
/// Example: roost db set postgresql1 --unset work_mem --tls required
#[derive(Args)]
pub struct SetArgs {
    /// Name of the database instance
    name: Name,
    /// The engine settings to change
    #[arg(value_name = "SETTING=VALUE")]
    pairs: Vec<String>,
    /// Reset a setting to its default
    #[arg(long, value_name = "SETTING", value_delimiter = ',')]
    unset: Vec<String>,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Issue a new certificate from the instance's CA now; this also replaces a certificate that you supplied
    #[arg(long, conflicts_with = "certificate")]
    renew_certificate: bool,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum TlsArg {
    /// TLS is disabled
    Off,
    /// TLS is available, but clients may connect without it
    On,
    /// Connections without TLS are refused
    #[value(alias = "require")]
    Required,
}

#[derive(Clone, Copy, ValueEnum)]
enum FailoverArg {
    /// Replication is asynchronous, and only a command promotes the replica
    Manual,
    /// Commits wait for the replica, which takes over by itself. Without a replica, the primary commits alone
    Auto,
    /// Like auto, but writes wait while there is no replica
    Strict,
}

/// The flags that `db add` and `db set` share.
#[derive(Args)]
pub struct SettingsArgs {
    /// Set an engine setting
    #[arg(long = "set", value_name = "SETTING=VALUE")]
    set: Vec<String>,
    /// Memory limit of the primary and of the replica; 0 means unlimited
    #[arg(short, long, value_name = "SIZE")]
    memory: Option<Bytes>,
    /// CPU limit of the primary and of the replica; 0 means unlimited
    #[arg(long, alias = "cpus", value_name = "CORES", value_parser = parse_cores)]
    cpu: Option<Cpu>,
    /// Whether the replica takes over when the primary is lost (default for a new instance: manual)
    #[arg(long, value_name = "MODE")]
    failover: Option<FailoverArg>,
    /// Whether clients use TLS (default for a new instance: on)
    #[arg(long, value_name = "MODE")]
    tls: Option<TlsArg>,
    /// Additional host names and IP addresses for the issued certificate, or none
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "certificate")]
    tls_name: Vec<String>,
    /// A PEM file with your own certificate and its intermediates
    #[arg(short, long, value_name = "FILE")]
    certificate: Option<String>,
    /// A PEM file with the certificate's key, unless the certificate file contains it
    #[arg(short, long, value_name = "FILE", requires = "certificate")]
    key: Option<String>,
}

fn parse_cores(text: &str) -> Result<Cpu> {
    if text == "0" { Ok(Cpu(0)) } else { text.parse() }
}

/// The parsed [`SettingsArgs`], with the certificate files already read.
pub struct Changes<'a> {
    args: &'a SettingsArgs,
    settings: Settings,
    custom: Option<Tls>,
}

impl SettingsArgs {
    /// Parses the settings and reads the certificate.
    pub fn read(&self) -> Result<Changes<'_>> {
        if matches!(self.tls, Some(TlsArg::Off)) && (self.certificate.is_some() || !self.tls_name.is_empty()) {
            return Err(Error::usage("--tls off cannot be combined with --certificate or --tls-name"));
        }
        let (certificate, key) = (self.certificate.clone(), self.key.clone().or(self.certificate.clone()));
        let files = HttpsArgs { certificate, key, self_signed: false, acme: None, ca: Default::default() };
        Ok(Changes { args: self, settings: parse_pairs(&self.set)?, custom: files.tls(None)? })
    }

    /// Whether `--tls` was given.
    pub const fn has_tls_mode(&self) -> bool {
        self.tls.is_some()
    }

    fn is_empty(&self) -> bool {
        let has_limit = self.memory.is_some() || self.cpu.is_some();
        let has_tls = self.tls.is_some() || !self.tls_name.is_empty() || self.certificate.is_some();
        self.set.is_empty() && !has_limit && !has_tls && self.failover.is_none()
    }
}

/// Parses `NAME=VALUE` words. Single quotes around a value are dropped, as in both engines' configuration files.
fn parse_pairs(words: &[String]) -> Result<Settings> {
    let parse = |word: &String| {
        let missing = || Error::usage(format!("{word:?} has no value: write SETTING=VALUE"));
        let (name, value) = word.split_once('=').ok_or_else(missing)?;
        let value = if name.ends_with(' ') { value.trim_start() } else { value };
        let unquoted = value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')).filter(|inner| !inner.contains('\''));
        Ok((canonical_name(name), unquoted.unwrap_or(value).to_owned()))
    };
    match words {
        // Also accept `NAME VALUE` as two words, which is the syntax of `lb set`.
        [name, value] if !name.contains('=') && !value.contains('=') => Ok([parse(&format!("{name}={value}"))?].into()),
        _ => words.iter().map(parse).collect(),
    }
}

impl Changes<'_> {
    /// Applies the flags to an instance's spec.
    pub fn apply(&self, spec: &mut Db) {
        let args = self.args;
        spec.settings.extend(self.settings.clone());
        spec.limits.memory = args.memory.or(spec.limits.memory).filter(|memory| memory.0 > 0);
        spec.limits.cpu = args.cpu.or(spec.limits.cpu).filter(|cpu| cpu.0 > 0);
        spec.failover = match args.failover {
            Some(FailoverArg::Manual) => Failover::Manual,
            Some(FailoverArg::Auto) => Failover::Auto,
            Some(FailoverArg::Strict) => Failover::Strict,
            None => spec.failover,
        };
        if !args.tls_name.is_empty() {
            let names = args.tls_name.iter().filter(|name| *name != "none");
            spec.tls.names = names.map(|name| name.trim_end_matches('.').to_ascii_lowercase()).collect();
        }
        spec.tls.custom = self.custom.clone().or(spec.tls.custom.take());
        spec.tls.mode = match args.tls {
            Some(TlsArg::Off) => TlsMode::Off,
            Some(TlsArg::On) => TlsMode::On,
            Some(TlsArg::Required) => TlsMode::Required,
            None if spec.tls.mode == TlsMode::Off && self.custom.is_some() => TlsMode::On,
            None => spec.tls.mode,
        };
    }
}

#[derive(Serialize)]
struct Row {
    name: String,
    value: String,
}

const COLUMNS: &[Column<Row>] = &[column("SETTING", |row| row.name.clone()), column("VALUE", |row| row.value.clone())];

/// Runs `roost db set`, `settings` or `ca`.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Set(args) => set(client, &args).await,
        Command::Settings { name, list } => {
            let rows = fetch_spec(client, &name).await?.settings.into_iter().map(|(name, value)| Row { name, value });
            output::list(rows.collect(), COLUMNS, &list).map(|()| 0)
        }
        Command::Ca { name } => print_authority(&name, &fetch_spec(client, &name).await?).map(|()| 0),
    }
}

async fn fetch_spec(client: &Client, name: &Name) -> Result<Db> {
    Ok(resource::get(client, Kind::Db, name).await?.1)
}

fn print_authority(name: &Name, Db { tls, .. }: &Db) -> Result<()> {
    match tls.authority.as_ref().filter(|_| tls.uses_authority()) {
        Some(authority) => output::print(&authority.certificate),
        None if tls.mode == TlsMode::Off => {
            Err(Error::not_found(format!("{name} has TLS off")).hint(format!("turn it on: roost db set {name} --tls on")))
        }
        None => Err(Error::not_found(format!("{name} uses a certificate that you supplied: clients need the CA that signed it"))),
    }
}

async fn set(client: &Client, args: &SetArgs) -> Result<u8> {
    let name = &args.name;
    if args.pairs.is_empty() && args.unset.is_empty() && args.settings.is_empty() && !args.renew_certificate {
        let error = Error::usage("name a change: SETTING=VALUE, --unset, --memory, --cpu, --tls or --failover");
        return Err(error.hint(format!("to see the settings: roost db settings {name}")));
    }
    let mut changes = args.settings.read()?;
    changes.settings.extend(parse_pairs(&args.pairs)?);
    let edit = |spec: &mut Db| {
        for setting in args.unset.iter().map(|setting| canonical_name(setting)) {
            let missing = Error::not_found(format!("{name} has no setting {setting}"));
            spec.settings.remove(&setting).ok_or_else(|| missing.hint(format!("see: roost db settings {name}")))?;
        }
        changes.apply(spec);
        if args.renew_certificate {
            (spec.tls.custom, spec.tls.renew) = (None, true);
        }
        if !args.settings.tls_name.is_empty() && !spec.tls.uses_authority() {
            return Err(Error::usage(format!("--tls-name needs a certificate that Roost issues, and {name} serves none")));
        }
        Ok(())
    };
    let changed = resource::send_edit(client, db_ref(name), edit, (&args.change).into()).await?;
    if args.change.dry_run {
        return print_dry_run(&changed);
    }
    let applied = change::wait_until_applied(client, name, &changed, Subject::Settings).await;
    // A restart takes the instance's name out of DNS for a moment.
    if applied.as_ref().err().is_none_or(|error| error.kind == api::Kind::RolledBack) {
        progress::wait_for_routes(client).await;
    }
    applied?.iter().for_each(|line| message::done(line));
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_parsed_in_the_syntax_of_the_engine_manuals() {
        let parsed = |words: &[&str]| parse_pairs(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        for words in [&["work_mem=8MB"][..], &["Work-Mem='8MB'"], &["work_mem = '8MB'"], &["work_mem", "8MB"]] {
            assert_eq!(parsed(words).unwrap(), [("work_mem".to_owned(), "8MB".to_owned())].into(), "{words:?}");
        }
        assert_eq!(parsed(&["a='b', 'c'"]).unwrap()["a"], "'b', 'c'");
        assert!(parsed(&["work_mem"]).is_err() && parsed(&["work_mem", "a=1"]).is_err());
    }
}
