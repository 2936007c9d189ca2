//! The arguments of `roost backup` and `roost restore`.

use crate::{
    command::login::prompt,
    output::{self, Format, ListArgs},
    parser::flags::DryRunArgs,
    resource::{DeleteArgs, ShowArgs},
    terminal,
};
use api::{
    Error, Name, Result, Span,
    backup::{Location, Recovery, Subject, session::Access},
    resource::{Backup, Secret},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use std::net::IpAddr;

#[derive(Subcommand)]
pub enum Command {
    /// Back up a volume, container, job, database or the cluster on a schedule. The first run and its proof begin at once
    ///
    /// Example: roost backup add cluster --to sftp:backup@nas:/roost --every 1d --keep 7
    #[command(alias = "create")]
    Add(AddArgs),
    /// Change the schedule, hooks or credentials of a backup
    ///
    /// Example: roost backup set blog --every 6h --keep 28
    Set(SetArgs),
    /// List backups, and when each was last saved and proven. The exit code is 1 if one is failing
    ///
    /// Example: roost backup list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the settings of a backup
    ///
    /// Example: roost backup show blog
    Show(ShowArgs),
    /// List the restore points in a backup's repository
    ///
    /// Example: roost backup points blog
    Points {
        /// The backup
        name: Name,
        /// How to show them
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Make a restore point now, prove it, and remove expired ones
    ///
    /// Example: roost backup run blog
    Run(OperationArgs),
    /// Check the repository, restore the newest point into a throw-away container, and run its check
    ///
    /// Example: roost backup prove blog
    Prove(OperationArgs),
    /// Restore a volume, container, job, database, config, secret or file
    ///
    /// Example: roost backup restore blog --as blog-old
    Restore(RestoreArgs),
    /// Interrupt a run, proof or restore
    ///
    /// Example: roost backup cancel blog
    Cancel {
        /// The backup
        name: Name,
        #[command(flatten)]
        change: DryRunArgs,
    },
    /// Let the restore points expire that are held because a volume lost its data
    ///
    /// Example: roost backup release blog
    Release {
        /// The backup
        name: Name,
        #[command(flatten)]
        change: DryRunArgs,
    },
    /// Delete backups. Their repositories and restore points stay
    ///
    /// Example: roost backup delete blog
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct AddArgs {
    /// cluster, volume/NAME, container/NAME, job/NAME, db/NAME, or a name that only one of these has
    pub subject: String,
    /// The repository: /path, sftp:user@host:/path or s3:https://host/bucket/path. It is created if it is missing
    #[arg(long, value_name = "REPOSITORY")]
    pub to: String,
    /// The backup's name; that of its subject when absent
    #[arg(short, long)]
    pub name: Option<Name>,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// Do not start the schedule. The subject need not exist, so this gives access to another cluster's restore points
    #[arg(long)]
    pub paused: bool,
    /// Do not wait for the first run
    #[arg(long)]
    pub detach: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct SetArgs {
    /// The backup
    pub name: Name,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// Stop the schedule
    #[arg(long, conflicts_with = "resume")]
    pub pause: bool,
    /// Start the schedule again
    #[arg(long)]
    pub resume: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct Settings {
    /// Time between two runs (at first 1d)
    #[arg(long, value_name = "DURATION")]
    every: Option<Span>,
    /// Restore points to keep (at first 7)
    #[arg(long, value_name = "N")]
    keep: Option<u32>,
    /// Also keep the last restore point of this many days (at first 0)
    #[arg(long, value_name = "N")]
    keep_daily: Option<u32>,
    /// Also keep the last restore point of this many weeks (at first 0)
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u32>,
    /// Also keep the last restore point of this many months (at first 0)
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u32>,
    /// Least time between two proofs (at first 0: every run is proven)
    #[arg(long, value_name = "DURATION")]
    prove_every: Option<Span>,
    /// Run this in the container before its data is captured; or none
    #[arg(long, value_name = "COMMAND")]
    before: Option<String>,
    /// Run this in the container afterwards, also after a failure; or none
    #[arg(long, value_name = "COMMAND")]
    after: Option<String>,
    /// Run this in the throw-away container of a proof, instead of its health check; or none
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Longest time for a hook, a check, or a container's freeze (at first 5m)
    #[arg(long, value_name = "DURATION")]
    hook_timeout: Option<Span>,
    /// Longest time for a run, a proof or a restore (at first 1d)
    #[arg(long, value_name = "DURATION")]
    timeout: Option<Span>,
}

impl Settings {
    pub fn apply(&self, spec: &mut Backup) {
        spec.every = self.every.unwrap_or(spec.every);
        spec.keep = self.keep.unwrap_or(spec.keep);
        spec.keep_daily = self.keep_daily.unwrap_or(spec.keep_daily);
        spec.keep_weekly = self.keep_weekly.unwrap_or(spec.keep_weekly);
        spec.keep_monthly = self.keep_monthly.unwrap_or(spec.keep_monthly);
        spec.prove_every = self.prove_every.unwrap_or(spec.prove_every);
        spec.hooks.before = self.before.clone().or(spec.hooks.before.take());
        spec.hooks.after = self.after.clone().or(spec.hooks.after.take());
        spec.hooks.check = self.check.clone().or(spec.hooks.check.take());
        spec.hook_timeout = self.hook_timeout.unwrap_or(spec.hook_timeout);
        spec.timeout = self.timeout.unwrap_or(spec.timeout);
    }
}

#[derive(Args)]
pub struct OperationArgs {
    /// The backup
    pub name: Name,
    /// Return once it has begun
    #[arg(long)]
    pub detach: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub work: OperationArgs,
    /// The restore point; the newest when absent
    #[arg(long, value_name = "ID")]
    pub point: Option<String>,
    /// Restore only this: volume/NAME, container/NAME, job/NAME, db/NAME, config/NAME or secret/NAME
    #[arg(long, value_name = "SUBJECT")]
    pub only: Option<Subject>,
    /// The server that it was saved on, if several had it
    #[arg(long, value_name = "SERVER")]
    pub from: Option<Name>,
    /// Restore it under this name, beside the original
    #[arg(long = "as", value_name = "NAME")]
    pub beside: Option<Name>,
    /// The server to restore it on; where it is or was when absent
    #[arg(long)]
    pub server: Option<Name>,
    /// Overwrite what has the name now. Its containers must be stopped, except for a file, config or secret
    #[arg(long)]
    pub replace: bool,
    /// For a container or job: keep the volumes that exist, and restore only the missing ones
    #[arg(long)]
    pub keep_volumes: bool,
    /// Restore only this file or directory of a volume. For a container or job, give the path that its programs see
    #[arg(long)]
    pub path: Option<String>,
    /// Put that file or directory at this path; where it was when absent
    #[arg(long, value_name = "PATH", requires = "path")]
    pub to: Option<String>,
}

#[derive(Args, Clone)]
pub struct KeyArgs {
    /// A file with the repository's passphrase, or - for standard input
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<String>,
    /// For SFTP: a private key without a passphrase; root's own keys when absent
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<String>,
    /// For SFTP: a known_hosts file with the server's key; root's own when absent
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<String>,
    /// For S3: an AWS credentials file with a default profile; root's own or the machine's role when absent
    #[arg(long, value_name = "FILE")]
    s3_credentials: Option<String>,
}

/// The content of the files of [`KeyArgs`].
pub struct Keys {
    passphrase: Option<String>,
    credentials: Option<String>,
    known_hosts: Option<String>,
}

impl KeyArgs {
    pub fn read(&self, repository: &str) -> Result<Keys> {
        let location = Location::parse(repository)?;
        if (self.ssh_key.is_some() || self.known_hosts.is_some()) && !matches!(location, Location::Sftp { .. }) {
            return Err(Error::usage("--ssh-key and --known-hosts need an SFTP repository"));
        }
        if self.s3_credentials.is_some() && location != Location::S3 {
            return Err(Error::usage("--s3-credentials needs an S3 repository"));
        }
        let read =
            |file: &Option<String>| file.as_deref().map(|file| trim_non_empty(file, &crate::input::text(file)?)).transpose();
        let passphrase = self.passphrase_file.as_deref().map(|file| trim_non_empty(file, &crate::input::passphrase(file)?));
        let credentials = read(&self.ssh_key)?.or(read(&self.s3_credentials)?);
        Ok(Keys { passphrase: passphrase.transpose()?, credentials, known_hosts: read(&self.known_hosts)? })
    }
}

/// Trims the content of a file, and refuses it if nothing is left.
fn trim_non_empty(file: &str, text: &str) -> Result<String> {
    match text.trim() {
        "" => Err(Error::usage(format!("{} is empty", crate::input::name(file)))),
        text => Ok(text.to_owned()),
    }
}

impl Keys {
    /// Asks for the passphrase if no file had it.
    pub async fn or_prompt(self, twice: bool) -> Result<Self> {
        if self.passphrase.is_some() {
            return Ok(self);
        }
        if !terminal::is_interactive() {
            return Err(Error::usage("there is no terminal to ask for the passphrase: give --passphrase-file"));
        }
        let passphrase = prompt("Passphrase of the repository: ", true).await?;
        if twice && prompt("Once more: ", true).await? != passphrase {
            return Err(Error::usage("the two passphrases differ: nothing was changed"));
        }
        Ok(Self { passphrase: Some(passphrase), ..self })
    }

    pub fn apply(&self, spec: &mut Backup) {
        let secret = |text: &String| Secret { value: Some(STANDARD.encode(text)), sealed: None };
        spec.passphrase = self.passphrase.as_ref().map(secret).unwrap_or_default();
        spec.credentials = self.credentials.as_ref().map(secret).or(spec.credentials.take());
        spec.known_hosts = self.known_hosts.clone().or(spec.known_hosts.take());
    }
}

/// Rebuild a whole cluster on this machine from its backup
///
/// The machine must not run Roost yet. It gets the state, secrets, images, containers and volumes.
///
/// Example: roost restore /mnt/backups/roost
#[derive(Args, Clone)]
pub struct RecoveryArgs {
    /// The repository: /path, sftp:user@host:/path or s3:https://host/bucket/path
    repository: String,
    /// The restore point; the newest when absent. A dry run lists them
    #[arg(long, value_name = "ID")]
    point: Option<String>,
    /// Replace only this server. When absent, this machine gets the data of all servers and becomes the only one
    #[arg(long)]
    server: Option<Name>,
    /// Take the data of all servers although some still answer
    #[arg(long, conflicts_with = "server")]
    all: bool,
    /// Address other servers reach this one at; found out when absent
    #[arg(long, value_name = "IP")]
    advertise: Option<IpAddr>,
    /// The manager's address, if it has changed since the backup
    #[arg(long, value_name = "IP", requires = "server")]
    manager: Option<IpAddr>,
    #[command(flatten)]
    keys: KeyArgs,
    /// Only say what would be restored: exit code 2, or that of an error
    #[arg(long)]
    dry_run: bool,
}

impl RecoveryArgs {
    /// Reads the files that it names, and asks for the passphrase if need be.
    pub fn read(self) -> Result<Recovery> {
        let Self { repository, point, server, all, advertise, manager, keys, dry_run } = self;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::failed(format!("no runtime: {error}")))?;
        let keys = runtime.block_on(keys.read(&repository)?.or_prompt(false));
        runtime.shutdown_background();
        let Keys { passphrase, credentials, known_hosts } = keys?;
        let access = Access { repository, passphrase: passphrase.unwrap_or_default(), credentials, known_hosts };
        Ok(Recovery { access, point, server, all, advertise, manager, dry_run })
    }
}
