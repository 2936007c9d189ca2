//! `roost policy`: manages the policies that limit the connections of instances.

use crate::{
    output::{Column, ListArgs, column, or_dash},
    parser::{flags::DryRunArgs, values::PairArg},
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Result,
    object::LabelSelector,
    path,
    primitives::port,
    resource::{
        Kind, Policy, RecordView,
        policy::{PolicyPeer, PolicyPort, PolicyRule},
        vservice::TargetPort,
    },
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Create a policy
    ///
    /// Without --peer and --port, the policy allows no connections. A stack file can also name projects and address ranges.
    ///
    /// Example: roost policy add db --select app=db --peer app=web --port 5432
    #[command(alias = "create")]
    Add(AddArgs),
    /// List policies, with their numbers of rules
    ///
    /// Example: roost policy list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a policy
    ///
    /// Example: roost policy show db
    Show(ShowArgs),
    /// Delete policies
    ///
    /// Example: roost policy delete db
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct AddArgs {
    /// Name of the policy
    name: Name,
    /// Limit only the instances with this label; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    select: Vec<PairArg>,
    /// Limit outgoing instead of incoming connections
    #[arg(long)]
    egress: bool,
    /// Allow connections with the instances that have this label; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    peer: Vec<PairArg>,
    /// The number or name of an allowed destination port; repeatable
    #[arg(long, value_name = "PORT[/udp]", value_parser = parse_port)]
    port: Vec<PolicyPort>,
    #[command(flatten)]
    change: DryRunArgs,
}

fn parse_port(text: &str) -> Result<PolicyPort> {
    let (port, protocol) = port::split_protocol(text)?;
    if let Some((first, last)) = port::range(port).filter(|_| port.contains('-')).map(|range| range.into_inner()) {
        return Ok(PolicyPort { port: Some(TargetPort::Number(first)), last: Some(last), protocol });
    }
    // A descending range is also a valid name, and must not be taken for one.
    let is_numeric_range = port.contains('-') && port.chars().all(|c| c == '-' || c.is_ascii_digit());
    let port = TargetPort::parse(port)
        .filter(|_| !is_numeric_range)
        .ok_or_else(|| Error::usage("write a port as in 80, http or 53/udp, or an ascending range as in 8000-8099"))?;
    Ok(PolicyPort { port: Some(port), last: None, protocol })
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("INGRESS", |view| or_dash(Policy::of(&view.record).and_then(|spec| spec.ingress.as_ref()).map(Vec::len))),
    column("EGRESS", |view| or_dash(Policy::of(&view.record).and_then(|spec| spec.egress.as_ref()).map(Vec::len))),
];

/// Runs a `roost policy` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Policy), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Policy, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Policy, &args).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let peer = |PairArg(key, value)| PolicyPeer { selector: LabelSelector::of_labels([(key, value)]), projects: None };
    let rule = PolicyRule { peers: args.peer.into_iter().map(peer).collect(), ranges: Vec::new(), ports: args.port };
    let rules = Some(if rule == PolicyRule::default() { Vec::new() } else { vec![rule] });
    let (ingress, egress) = if args.egress { (None, rules) } else { (rules, None) };
    let selector = LabelSelector::of_labels(args.select.into_iter().map(|PairArg(key, value)| (key, value)));
    let spec = Policy { selector, ingress, egress };
    resource::add(client, ResourceRef { kind: Kind::Policy, name: &args.name }, &spec, &args.change).await
}
