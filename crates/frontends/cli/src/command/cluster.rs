//! `roost cluster`: shows the state of the managers, and repairs or recovers their store.

use super::{
    cluster_conflicts::{self, ConflictsArgs},
    cluster_strays::{self, StraysArgs},
    cluster_upgrade::{self, ClusterUpgradeArgs},
};
use crate::{
    client::change::{Route, send_dry_run},
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
};
use api::{
    Name, Result,
    cluster::managers::status::{ClusterStatus, MemberState, MemberView, StoreKind},
    path,
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use std::net::Ipv4Addr;
use wire::client::Client;

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Show the managers and witnesses, and how many failures the cluster survives
    ///
    /// This also works without a quorum, and then still exits with 0.
    ///
    /// Example: roost cluster status
    Status {
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(&["table", "wide", "json", "yaml"]), default_value = "table")]
        output: Format,
    },
    /// Free the unused space of the managers' store, so that a full store takes changes again
    ///
    /// Example: roost cluster repair
    Repair(DryRunArgs),
    /// Replace the cluster's CA and the certificate of every server, without downtime
    ///
    /// The rotation continues if this command is interrupted. Servers that are off get their certificates when they return.
    /// Programs that use the output of `roost context ca` need the new one, and earlier backups of the cluster have the old CA.
    ///
    /// Example: roost cluster rotate-ca
    RotateCa(DryRunArgs),
    Upgrade(ClusterUpgradeArgs),
    Readdress(ReaddressArgs),
    Recover(RecoverArgs),
    Strays(StraysArgs),
    Conflicts(ConflictsArgs),
}

/// Reconnect the cluster after most or all managers have changed their addresses
///
/// Run this on one manager, and name every server that has a new address. The cluster keeps its managers and all its data. If
/// the command is interrupted, repeat it.
///
/// Example: roost cluster readdress s1=192.168.2.11 s2=192.168.2.12 s3=192.168.2.13
#[derive(Args, Clone)]
pub struct ReaddressArgs {
    /// Servers with their new IPv4 addresses
    #[arg(required = true, value_name = "SERVER=ADDRESS", value_parser = parse_new_address)]
    pub addresses: Vec<(Name, Ipv4Addr)>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn parse_new_address(text: &str) -> Result<(Name, Ipv4Addr), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, address)| name.parse::<Name>().ok().zip(address.parse::<Ipv4Addr>().ok()));
    parsed.ok_or("expected a server and its IPv4 address, such as s1=192.168.2.11")
}

/// Make this manager the only one, after a majority of the managers is lost for good
///
/// Run this on one surviving manager. Changes that had not reached it are lost. The containers that they created keep
/// running, and `roost cluster strays` lists them. The other managers become ordinary servers if they return.
///
/// Example: roost cluster recover --confirm home
#[derive(Args, Clone)]
pub struct RecoverArgs {
    /// Name of the cluster, as a confirmation (default: ask for it)
    #[arg(long, value_name = "CLUSTER")]
    pub confirm: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

const ROTATION_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

const COLUMNS: &[Column<MemberView>] = &[
    column("SERVER", |member| member.server.to_string()),
    column("ADDRESS", |member| member.address.to_string()),
    column("ROLE", |member| member.role.to_string()),
    column("STATE", |member| describe_state(member.state).to_owned()),
    column("STORE", |member| or_dash(member.store.as_ref().map(|store| format!("{} of {}", store.size, store.quota)))),
    column("TERM", |member| or_dash(member.store.as_ref().map(|store| store.term))),
    column("INDEX", |member| or_dash(member.store.as_ref().map(|store| store.index))),
    wide("VOTES", |member| or_dash(member.votes.map(|votes| if votes { "yes" } else { "no" }))),
    wide("IN-USE", |member| or_dash(member.store.as_ref().map(|store| store.in_use))),
    wide("ETCD", |member| or_dash(member.store.as_ref().map(|store| &store.version))),
    wide("ALARMS", |member| or_dash(member.store.as_ref().map(|store| store.alarms.join(",")).filter(|all| !all.is_empty()))),
];

const fn describe_state(state: MemberState) -> &'static str {
    match state {
        MemberState::Leader => "leader",
        MemberState::Follower => "follower",
        MemberState::Standby => "standby",
        MemberState::Joining => "joining",
        MemberState::Leaving => "leaving",
        MemberState::NoQuorum => "no quorum",
        MemberState::Unreachable => "unreachable",
    }
}

/// Runs a `roost cluster` subcommand.
pub async fn run(client: &Client, command: ClusterCommand) -> Result<u8> {
    match command {
        ClusterCommand::Status { output } => print_status(client.get(path::CLUSTER_STATUS).await?, output).map(|()| 0),
        ClusterCommand::Repair(change) if change.dry_run => send_dry_run(client, Route::post(path::CLUSTER_REPAIR), &()).await,
        ClusterCommand::Repair(_) => {
            let changed: ChangeSummary = client.post(path::CLUSTER_REPAIR, &()).await?;
            changed.summary.iter().for_each(|line| message::done(line));
            Ok(0)
        }
        ClusterCommand::RotateCa(change) if change.dry_run => {
            send_dry_run(client, Route::post(path::CLUSTER_ROTATE_CA), &()).await
        }
        ClusterCommand::RotateCa(_) => rotate_ca(client).await.map(|()| 0),
        ClusterCommand::Upgrade(args) => cluster_upgrade::run(client, args).await,
        ClusterCommand::Conflicts(args) => cluster_conflicts::run(client, args).await,
        ClusterCommand::Strays(args) => cluster_strays::run(client, args).await,
        ClusterCommand::Readdress(_) | ClusterCommand::Recover(_) => unreachable!("this is a host command"),
    }
}

/// Starts a rotation, and prints its progress until it ends.
async fn rotate_ca(client: &Client) -> Result<()> {
    let started: ChangeSummary = client.post(path::CLUSTER_ROTATE_CA, &()).await?;
    started.summary.iter().for_each(|line| message::note(line));
    let mut shown = String::new();
    loop {
        let step = match client.get::<ClusterStatus>(path::CLUSTER_STATUS).await {
            Ok(ClusterStatus { leader: None, .. }) => "waiting for a leader".to_owned(),
            Ok(ClusterStatus { rotation: Some(step), .. }) => step,
            Ok(_) => break,
            Err(error) if error.kind == api::Kind::Unreachable => error.message,
            Err(error) => return Err(error),
        };
        if step != shown {
            message::note(&format!("  {step}"));
            shown = step;
        }
        tokio::time::sleep(ROTATION_POLL_INTERVAL).await;
    }
    message::done("the cluster has a new CA");
    message::note("  back the cluster up now: the servers no longer accept a manager from an earlier backup");
    message::note("  give curl, Prometheus and registry clients the new certificate: roost context ca");
    Ok(())
}

fn print_status(status: ClusterStatus, format: Format) -> Result<()> {
    if matches!(format, Format::Json | Format::Yaml) {
        return output::print_object(status, &[], format);
    }
    let mut lines = vec![format!("store: {}", if status.store == StoreKind::Etcd { "etcd" } else { "embedded" })];
    lines.extend(status.pending.iter().map(|step| format!("in progress: {step}")));
    lines.extend(status.rotation.iter().map(|step| format!("rotating the CA: {step}")));
    lines.extend(status.failure.iter().map(|why| format!("the last promotion was withdrawn: {why}")));
    lines.extend(describe_tolerance(&status));
    output::list(status.members, COLUMNS, &ListArgs { output: format, ..ListArgs::default() })?;
    output::print(&format!("\n{}\n", lines.join("\n")))
}

/// Returns a line that says how many failures the cluster survives, and one for each warning.
pub fn describe_tolerance(status: &ClusterStatus) -> Vec<String> {
    let first = match status.tolerated_failures {
        _ if status.leader.is_none() => "the cluster has no leader, and takes no changes".to_owned(),
        0 => "the cluster survives no failure of a manager".to_owned(),
        1 => "the cluster survives 1 failure of a manager".to_owned(),
        count => format!("the cluster survives {count} failures of managers"),
    };
    std::iter::once(first).chain(status.warnings.iter().map(|warning| format!("warning: {warning}"))).collect()
}
