//! `roost server check`: examines a machine over SSH without changing it. `roost server add` starts with the same checks.

use super::{
    destination::{Destination, SshArgs, SshLogin},
    facts::Facts,
    preflight::{Findings, Membership, Survey},
    remote::Remote,
    software::sha256,
};
use crate::{
    input::read_error,
    output::{self, Format, message},
};
use api::{
    Bytes, Error, Kind, Name, Result,
    cluster::{
        install::{Executable, INSTALLER, Installer},
        server::Liveness,
    },
    path,
    view::ServerView,
};
use clap::Args;
use serde::de::{DeserializeOwned, IgnoredAny};
use wire::client::Client;

/// Check over SSH whether a machine can be a server, without changing it
///
/// The exit code is 1 if there are problems.
///
/// Example: roost server check s2 admin@192.168.1.12
#[derive(Args)]
pub struct CheckArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
    output: Format,
}

#[derive(Args)]
pub struct MachineArgs {
    /// Name of the server
    pub name: Name,
    /// [user@]host, or a Host of your SSH configuration; optional for a server that was added over SSH
    pub address: Option<Destination>,
    #[command(flatten)]
    pub ssh: SshArgs,
    /// Install this binary instead of the manager's own, for a machine with another architecture
    #[arg(long, value_name = "FILE")]
    pub binary: Option<String>,
    /// Skip the optional packages for system containers, BGP, base images and public registries
    #[arg(long)]
    pub minimal: bool,
}

/// A machine that has been examined, with its SSH connection still open.
pub struct Machine {
    pub login: SshLogin,
    pub remote: Remote,
    pub survey: Survey,
}

/// Runs `roost server check`.
pub async fn run(client: &Client, args: CheckArgs) -> Result<u8> {
    let machine = examine(client, &args.machine).await?;
    let findings = machine.survey.findings();
    if args.output == Format::Json {
        return output::print(&output::json(&findings)?).map(|()| u8::from(!findings.problems.is_empty()));
    }
    machine.report_findings(findings)?;
    if machine.survey.membership == Membership::Silent {
        message::note(&format!("warning: its agent does not report; start it: roost server add {}", args.machine.name));
    }
    Ok(0)
}

impl Machine {
    /// Prints the warnings, and returns one error that lists all problems, if there are any.
    pub fn report_findings(&self, Findings { problems, warnings }: Findings) -> Result<()> {
        warnings.iter().for_each(|warning| message::note(&format!("warning: {warning}")));
        let (at, facts) = (&self.login.destination, &self.survey.facts);
        if !problems.is_empty() {
            return Err(Error { details: problems, ..Error::failed(format!("{at} fails the checks; nothing was changed")) });
        }
        message::done(&format!(
            "{at} passes the checks   {} · {} · {}",
            facts.text("os"),
            facts.text("arch"),
            facts.size("memory")
        ));
        Ok(())
    }
}

/// Connects to the machine over SSH, and gathers the information about it and about the cluster that the checks need.
pub async fn examine(client: &Client, args: &MachineArgs) -> Result<Machine> {
    let name = args.name.clone();
    let given = args.binary.as_deref().map(describe_binary).transpose()?;
    let labels = lookup::<ServerView>(client, path::SERVERS, &name).await?.map(|server| server.spec.labels).unwrap_or_default();
    let login = SshLogin::find(args.address.clone(), args.ssh.clone(), &labels)?;
    let login =
        login.ok_or_else(|| Error::usage(format!("no SSH address of {name} is known: write [user@]host after the name")))?;
    let manager = client.get::<Installer>(INSTALLER).await?.manager;
    let remote = Remote::open(&login).await?;
    let facts = Facts::gather(&remote, manager).await?;
    // Fetch the cluster's details again, so that the manager's clock is read at about the same time as the machine's.
    let mut cluster: Installer = client.get(INSTALLER).await?;
    cluster.binary = given.unwrap_or(cluster.binary);
    let membership = membership(client, &name, &login, &facts).await?;
    Ok(Machine { login, remote, survey: Survey { name, cluster, facts, membership, minimal: args.minimal } })
}

async fn membership(client: &Client, name: &Name, login: &SshLogin, facts: &Facts) -> Result<Membership> {
    let other = async |list| lookup::<IgnoredAny>(client, list, name).await.map(|found| found.is_some());
    Ok(match lookup::<ServerView>(client, path::SERVERS, name).await? {
        Some(server) if facts.is_server(&server.spec) && has_reported(&server) => Membership::Up,
        Some(server) if facts.is_server(&server.spec) => Membership::Silent,
        // An agent sends its WireGuard key with its first request, so a server without one has never run anything.
        Some(server) if login.matches_labels(&server.spec.labels) && server.spec.facts.wireguard.is_none() => {
            Membership::HalfJoined
        }
        Some(_) => Membership::Taken,
        None if other(path::JOBS).await? || other(path::CONTAINERS).await? => Membership::Taken,
        None => Membership::New,
    })
}

/// Whether the server is alive and has sent a report. Memory usage comes only from reports, so a non-zero value shows that one
/// arrived.
pub fn has_reported(server: &ServerView) -> bool {
    server.liveness == Liveness::Alive && server.usage.memory.0 > 0
}

async fn lookup<T: DeserializeOwned>(client: &Client, list: &str, name: &Name) -> Result<Option<T>> {
    match client.get(&format!("{list}/{name}")).await {
        Err(error) if error.kind == Kind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Returns the architecture, digest and size of a local binary. The architecture is the `e_machine` field of its ELF header
/// (elf(5)).
fn describe_binary(file: &str) -> Result<Executable> {
    let bytes = std::fs::read(file).map_err(|error| read_error(file, &error))?;
    let arch = match bytes.get(18..20).filter(|_| bytes.starts_with(b"\x7fELF")) {
        Some([62, 0]) => "x86_64",
        Some([183, 0]) => "aarch64",
        _ => return Err(Error::usage(format!("{file} is not a Linux binary for x86_64 or aarch64"))),
    };
    Ok(Executable { arch: arch.to_owned(), sha256: sha256(&bytes), size: Bytes(bytes.len() as u64) })
}
