//! `roost fleet`: manages groups of servers that are added and removed on demand.

use crate::{
    client::change::{Route, send_dry_run},
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::{
        flags::{ChangeArgs, DryRunArgs},
        values::PairArg,
    },
    progress::ProgressLine,
    resource::{self, ResourceRef, ShowArgs, batch::Batch},
};
use api::{
    Error, Name, Result, Span,
    object::WithMetadata,
    resource::{
        Fleet, Kind, RecordView,
        fleet::{FleetServer, FleetStatus, Phase, STATUS_PATH},
    },
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use http::Method;
use std::time::Duration;
use wire::client::Client;

/// The time between two looks at a fleet that is being deleted, or at a watched list.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `fleet delete` waits for the manager to forget a fleet whose machines are gone.
const FORGET_GRACE: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
pub enum Command {
    /// Add servers when instances have no room, and remove them when they are no longer needed
    ///
    /// Example: roost fleet add burst --provider sandbox --min 0 --max 5
    #[command(alias = "create")]
    Add {
        /// Name of the fleet, with which the names of its servers begin
        name: Name,
        /// What creates the machines: spare, sandbox, or the NAME or absolute path of a program roost-provider-NAME on the manager
        #[arg(long)]
        provider: String,
        /// The most servers
        #[arg(long, value_name = "N")]
        max: u32,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change a fleet's settings, or pause or resume it
    ///
    /// A flag that can be repeated replaces the whole list, and an empty value clears it. Kinds that have failed are tried again
    /// immediately.
    ///
    /// Example: roost fleet set burst --max 10
    Set {
        /// Name of the fleet
        name: Name,
        /// The most servers
        #[arg(long, value_name = "N")]
        max: Option<u32>,
        /// Stop adding and removing servers
        #[arg(long, conflicts_with = "resume")]
        pause: bool,
        /// Add and remove servers again
        #[arg(long)]
        resume: bool,
        #[command(flatten)]
        settings: Settings,
    },
    /// List fleets, including deleted ones that still have machines
    ///
    /// Example: roost fleet list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a fleet, and why each of its servers stays
    ///
    /// Example: roost fleet show burst
    Show(ShowArgs),
    /// Delete fleets, and wait until their servers are drained and their machines deleted
    ///
    /// A server that has data, or instances without room elsewhere, stays until that changes, and the exit code is then 4.
    ///
    /// Example: roost fleet delete burst
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// The flags that `fleet add` and `fleet set` share.
#[derive(Args)]
pub struct Settings {
    /// The fewest servers (default: 0)
    #[arg(long, value_name = "N")]
    min: Option<u32>,
    /// A kind of machine to use, the preferred one first (default: any, the cheapest first)
    #[arg(long)]
    kind: Vec<String>,
    /// How long instances must have had no room before servers are added (default: 10s)
    #[arg(long, value_name = "DURATION")]
    up_after: Option<Span>,
    /// How long a server must have been unneeded before it is removed (default: 10m)
    #[arg(long, value_name = "DURATION")]
    down_after: Option<Span>,
    /// Set a label on new servers, for use in placement constraints; an empty value removes one
    #[arg(long, value_name = "KEY=VALUE")]
    server_label: Vec<PairArg>,
    /// Whether new servers only run instances (worker), or root on them also administers the cluster (default: admin)
    #[arg(long, value_parser = ["worker", "admin"])]
    rights: Option<String>,
    /// The provider's name of an SSH key that new machines accept
    #[arg(long, value_name = "NAME")]
    ssh_key: Vec<String>,
    /// The provider's name of a private network for new machines
    #[arg(long, value_name = "NAME")]
    network: Option<String>,
    /// For spare: a machine that root on the manager can log in to, the preferred one first
    #[arg(long, value_name = "[USER@]HOST")]
    machine: Vec<String>,
    /// For spare: a program on the manager that switches a machine on, with arguments separated by spaces; the host is appended
    #[arg(long, value_name = "COMMAND")]
    power_on: Option<String>,
    /// For spare: a program that switches a machine off, like --power-on
    #[arg(long, value_name = "COMMAND")]
    power_off: Option<String>,
    #[command(flatten)]
    change: DryRunArgs,
}

impl Settings {
    fn apply(&self, fleet: &mut Fleet) {
        fleet.min = self.min.unwrap_or(fleet.min);
        fleet.worker = self.rights.as_ref().map_or(fleet.worker, |rights| rights == "worker");
        fleet.up_after = self.up_after.unwrap_or(fleet.up_after);
        fleet.down_after = self.down_after.unwrap_or(fleet.down_after);
        for (given, list) in
            [(&self.kind, &mut fleet.kinds), (&self.ssh_key, &mut fleet.ssh_keys), (&self.machine, &mut fleet.machines)]
        {
            if !given.is_empty() {
                *list = given.iter().filter(|word| !word.is_empty()).cloned().collect();
            }
        }
        for (given, words) in [(&self.power_on, &mut fleet.power_on), (&self.power_off, &mut fleet.power_off)] {
            if let Some(command) = given {
                *words = command.split_whitespace().map(str::to_owned).collect();
            }
        }
        if let Some(network) = &self.network {
            fleet.network = Some(network.clone()).filter(|network| !network.is_empty());
        }
        for PairArg(key, value) in &self.server_label {
            match value.is_empty() {
                true => fleet.server_labels.remove(key),
                false => fleet.server_labels.insert(key.clone(), value.clone()),
            };
        }
    }
}

/// The arguments of `roost fleet delete`.
#[derive(Args)]
pub struct DeleteArgs {
    /// Names of the fleets
    #[arg(required = true)]
    names: Vec<Name>,
    /// Leave the machines running, and their servers in the cluster; deleting them is then up to you
    #[arg(long)]
    keep_servers: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

fn count(fleet: &FleetStatus, phases: &[Phase]) -> usize {
    fleet.servers.iter().filter(|server| phases.contains(&server.phase)).count()
}

fn state(fleet: &FleetStatus) -> &'static str {
    match &fleet.shortage {
        _ if fleet.deleting => "deleting",
        _ if fleet.spec.paused => "paused",
        _ if fleet.error.is_some() => "failing",
        _ if count(fleet, &[Phase::Requested, Phase::Booting]) > 0 => "growing",
        Some(_) => "limited",
        None if count(fleet, &[Phase::Draining, Phase::Deleting]) > 0 => "shrinking",
        None => "steady",
    }
}

const COLUMNS: &[Column<FleetStatus>] = &[
    column("NAME", |fleet| fleet.name.to_string()),
    column("PROVIDER", |fleet| fleet.spec.provider.clone()),
    column("STATE", |fleet| state(fleet).to_owned()),
    column("RUNNING", |fleet| format!("{}/{}", count(fleet, &[Phase::Running]), fleet.servers.len())),
    column("MIN", |fleet| fleet.spec.min.to_string()),
    column("MAX", |fleet| fleet.spec.max.to_string()),
    column("PROBLEM", |fleet| or_dash(fleet.error.as_ref().or(fleet.shortage.as_ref()))),
    wide("UP-AFTER", |fleet| fleet.spec.up_after.to_string()),
    wide("DOWN-AFTER", |fleet| fleet.spec.down_after.to_string()),
];

/// Runs a `roost fleet` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add { name, provider, max, settings } => {
            let mut fleet = Fleet::new(&provider, 0, max);
            settings.apply(&mut fleet);
            let code = resource::add(client, ResourceRef { kind: Kind::Fleet, name: &name }, &fleet, &settings.change).await?;
            if !settings.change.dry_run {
                message::done(&format!("fleet {name} keeps {} to {max} servers; see: roost fleet show {name}", fleet.min));
            }
            Ok(code)
        }
        Command::Set { name, max, pause, resume, settings } => {
            let edit = |fleet: &mut Fleet| {
                settings.apply(fleet);
                (fleet.max, fleet.paused) = (max.unwrap_or(fleet.max), pause || fleet.paused && !resume);
                Ok(())
            };
            resource::edit(client, ResourceRef { kind: Kind::Fleet, name: &name }, edit, &settings.change).await
        }
        Command::List(args) => list(client, &args).await.map(|()| 0),
        Command::Show(args) => show(client, &args).await.map(|()| 0),
        Command::Delete(args) => {
            let mut all = Batch::default();
            for name in &args.names {
                all.record_code(delete(client, name, &args).await)?;
            }
            Ok(all.exit_code())
        }
    }
}

async fn list(client: &Client, args: &ListArgs) -> Result<()> {
    let mut shown = None;
    loop {
        let all: Vec<FleetStatus> = client.get(STATUS_PATH).await?;
        if !args.watch {
            return output::list(all, COLUMNS, args);
        }
        let cells: Vec<String> = all.iter().flat_map(|fleet| COLUMNS.iter().map(move |column| (column.cell)(fleet))).collect();
        if shown.as_ref() != Some(&cells) {
            output::list(all, COLUMNS, args)?;
            output::print("\n")?;
            shown = Some(cells);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn status(client: &Client, name: &Name) -> Result<Option<FleetStatus>> {
    Ok(client.get::<Vec<FleetStatus>>(STATUS_PATH).await?.into_iter().find(|fleet| fleet.name == *name))
}

async fn find(client: &Client, name: &Name) -> Result<FleetStatus> {
    if let Some(fleet) = status(client, name).await? {
        return Ok(fleet);
    }
    // The manager's own error suggests similar names.
    client.get::<RecordView>(&resource::resource_path(Kind::Fleet, name)).await?;
    Err(Error::not_found(format!("no fleet {name}")))
}

fn describe(server: &FleetServer) -> String {
    api::error::printable(format!("{} ({}, {}): {}", server.name, server.kind, server.phase.as_str(), server.reason))
}

async fn show(client: &Client, args: &ShowArgs) -> Result<()> {
    let fleet = &find(client, &args.name).await?;
    // A deleted fleet has no record, and so no metadata.
    let metadata = match client.get::<RecordView>(&resource::resource_path(Kind::Fleet, &args.name)).await {
        Err(error) if error.kind == api::Kind::NotFound => None,
        record => record?.metadata,
    };
    if matches!(args.output, Format::Json | Format::Yaml) {
        return output::print_object(WithMetadata { object: fleet, metadata }, &[], args.output);
    }
    let (spec, mut text) = (&fleet.spec, String::new());
    let mut section = |head: &str, lines: Vec<String>| {
        let heads = std::iter::once(head).chain(std::iter::repeat(""));
        text.extend(heads.zip(lines).filter(|(_, line)| !line.is_empty()).map(|(head, line)| format!("{head:<12}{line}\n")));
    };
    section("Fleet", vec![format!("{}, {}", fleet.name, state(fleet))]);
    section("Provider", vec![spec.provider.clone()]);
    section("Size", vec![format!("{} of {} to {} servers", fleet.servers.len(), spec.min, spec.max)]);
    section("Delays", vec![format!("up after {}, down after {}", spec.up_after, spec.down_after)]);
    section("Kinds", vec![spec.kinds.join(", ")]);
    section("Machines", vec![spec.machines.join(", ")]);
    section("Labels", spec.server_labels.iter().map(|(key, value)| format!("{key}={value}")).collect());
    section("Problems", fleet.error.iter().chain(&fleet.shortage).cloned().collect());
    let failures = fleet.failures.iter();
    section(
        "Failed",
        failures.map(|(kind, last)| format!("{kind}, not tried before {}: {}", last.retry_at, last.error)).collect(),
    );
    section("Servers", fleet.servers.iter().map(describe).collect());
    output::print(&text)?;
    output::metadata::print_below(metadata.as_ref(), args.output)
}

async fn delete(client: &Client, name: &Name, args: &DeleteArgs) -> Result<u8> {
    let (fleet, path) = (find(client, name).await?, resource::resource_path(Kind::Fleet, name));
    let release = format!("{path}/release");
    let (method, path) = if args.keep_servers { (Method::POST, release) } else { (Method::DELETE, path) };
    let is_repeated = fleet.deleting && !args.keep_servers;
    if args.change.dry_run {
        return if is_repeated { Ok(0) } else { send_dry_run(client, Route { method, path: &path }, &()).await };
    }
    if !is_repeated {
        let changed: ChangeSummary = client.send(method, &path, &()).await?;
        if args.keep_servers || args.change.detach {
            message::warnings(&changed);
        }
    }
    if !args.keep_servers && !args.change.detach {
        wait_until_gone(client, name, args.change.timeout).await?;
    }
    Ok(0)
}

/// Waits until a deleted fleet has no machines. Fails if one of them has to stay.
async fn wait_until_gone(client: &Client, name: &Name, timeout: Span) -> Result<()> {
    let (line, began, mut empty_since) = (ProgressLine::new(name.as_str()), base::env::timer(), None);
    while let Some(fleet) = status(client, name).await? {
        let remaining =
            |error: Error| Error { details: fleet.servers.iter().map(describe).chain(fleet.error.clone()).collect(), ..error };
        let (left, hint) = (fleet.servers.len(), format!("Roost deletes them as soon as it can; see: roost fleet show {name}"));
        if !fleet.deleting {
            return Err(Error::conflict(format!("fleet {name} has been added again")));
        } else if left == 0 && empty_since.get_or_insert_with(base::env::timer).elapsed() >= FORGET_GRACE {
            message::note(&format!("fleet {name} stays in the list until its provider has confirmed that no machine is left"));
            break;
        } else if left > 0 && fleet.servers.iter().all(|server| server.needed) {
            return Err(
                remaining(Error::conflict(format!("fleet {name} is deleted, but {left} of its servers must stay"))).hint(hint)
            );
        } else if left > 0 && began.elapsed() >= timeout.duration() {
            return Err(remaining(Error::not_placed(format!(
                "fleet {name} still has {} after {timeout}",
                output::counted(left, "machine")
            )))
            .hint(hint));
        }
        line.set(0, 1, &format!("{} left", output::counted(left, "machine")));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    line.finish();
    message::done(&format!("fleet {name} and its machines are deleted"));
    Ok(())
}
