//! `roost vservice`: manages virtual services.

use crate::{
    managed_service::join_cell,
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
        Kind, RecordView, Vservice,
        vservice::{Exposure, TargetPort, VservicePort},
    },
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Create a virtual service
    ///
    /// Example: roost vservice add web --select app=web --port 80:8080
    #[command(alias = "create")]
    Add(AddArgs),
    /// List virtual services
    ///
    /// Example: roost vservice list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a virtual service
    ///
    /// Example: roost vservice show web
    Show(ShowArgs),
    /// Delete virtual services
    ///
    /// Example: roost vservice delete web
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct AddArgs {
    /// Name of the virtual service
    name: Name,
    /// A label that the instances must have; repeatable
    #[arg(long, value_name = "KEY=VALUE", required = true)]
    select: Vec<PairArg>,
    /// A port of the service, and the number or name of the instances' port; repeatable
    #[arg(long, value_name = "PORT[:TARGET][/udp]", value_parser = parse_port)]
    port: Vec<VservicePort>,
    /// Resolve the name to the instances, without a virtual address
    #[arg(long)]
    headless: bool,
    /// Also publish each port on every server, at a free port from 30000 to 32767
    #[arg(long)]
    node_ports: bool,
    #[command(flatten)]
    change: DryRunArgs,
}

fn parse_port(text: &str) -> Result<VservicePort> {
    let invalid = || Error::usage("write a port as in 80, 80:8080, 80:http or 53/udp");
    let (ports, protocol) = port::split_protocol(text)?;
    let (port, target) = match ports.split_once(':') {
        Some((port, target)) => (port, Some(TargetPort::parse(target).ok_or_else(invalid)?)),
        None => (ports, None),
    };
    Ok(VservicePort { port: port::number(port).ok_or_else(invalid)?, target, protocol, ..VservicePort::default() })
}

fn ports(view: &RecordView) -> impl Iterator<Item = &VservicePort> {
    Vservice::of(&view.record).into_iter().flat_map(|spec| &spec.ports)
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("ADDRESS", |view| {
        or_dash(Vservice::of(&view.record).map(|spec| spec.alias.clone().unwrap_or_else(|| or_dash(spec.address))))
    }),
    column("PORTS", |view| join_cell(ports(view).map(|port| port.protocol.format_port(port.port)))),
    column("PUBLISHED", |view| {
        join_cell(ports(view).flat_map(VservicePort::host_ports).map(|port| port.protocol.format_port(port.first)))
    }),
];

/// Runs a `roost vservice` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Vservice), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Vservice, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Vservice, &args).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let spec = Vservice {
        selector: Some(LabelSelector::of_labels(args.select.into_iter().map(|PairArg(key, value)| (key, value)))),
        ports: args.port,
        headless: args.headless,
        expose: if args.node_ports { Exposure::NodePorts } else { Exposure::Cluster },
        ..Vservice::default()
    };
    resource::add(client, ResourceRef { kind: Kind::Vservice, name: &args.name }, &spec, &args.change).await
}
