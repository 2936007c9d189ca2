//! `roost publish` and `roost unpublish`: forward ports of the servers to containers and jobs.

use crate::{
    client::change::{Route, apply_change},
    output::{self, Column, ListArgs, column, or_dash},
    parser::{flags::DryRunArgs, values::PortsArg},
};
use api::{
    Error, Result, path,
    spec::{PortRange, Protocol},
    view::{ContainerView, JobView},
};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeSet;
use wire::client::Client;

/// Forward a port of the servers to a container or job
///
/// A container's port is published on its server, and a job's port on every server. --list shows all published ports.
///
/// Example: roost publish s1:ha1 80, roost publish web 8080:80
#[derive(Args)]
pub struct PublishArgs {
    /// The container, as [server:]name, or a job
    #[arg(required_unless_present = "list")]
    pub target: Option<String>,
    /// [host:]port[/udp], where each side may be a range such as 8000-8999
    #[arg(required_unless_present = "list")]
    pub port: Option<PortsArg>,
    /// List the published ports
    #[arg(long)]
    pub list: bool,
    #[command(flatten)]
    pub output: ListArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Stop publishing a port of a container or job
///
/// Example: roost unpublish s1:ha1 80
#[derive(Args)]
pub struct UnpublishArgs {
    /// The container, as [server:]name, or a job
    pub target: String,
    /// [host:]port[/udp], where each side may be a range such as 8000-8999
    pub port: PortsArg,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Serialize)]
struct Row {
    port: u16,
    protocol: Protocol,
    server: String,
    container: String,
    to: u16,
    /// The number of ports, if this is a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u16>,
}

impl Row {
    fn span(&self, first: u16) -> String {
        PortRange::new(first, self.count.unwrap_or(1), self.protocol).span()
    }
}

const COLUMNS: &[Column<Row>] = &[
    column("PORT", |row| row.span(row.port)),
    column("PROTOCOL", |row| format!("{:?}", row.protocol).to_lowercase()),
    column("SERVER", |row| row.server.clone()),
    column("CONTAINER", |row| row.container.clone()),
    column("TO", |row| row.span(row.to)),
];

/// A request to publish or unpublish a port.
struct PortChange {
    port: PortsArg,
    remove: bool,
}

async fn send_port_change(client: &Client, target: &str, PortChange { port, remove }: PortChange, dry_run: bool) -> Result<u8> {
    let path = format!("{}/{}/publish", path::CONTAINERS, path::segment(target));
    let body = serde_json::json!({"port": port.with_default_host_port(), "remove": remove});
    apply_change(client, Route::post(&path), &body, dry_run).await
}

/// Runs `roost publish`.
pub async fn publish(client: &Client, args: PublishArgs) -> Result<u8> {
    match (&args.target, args.port) {
        (Some(target), Some(port)) if !args.list => {
            send_port_change(client, target, PortChange { port, remove: false }, args.change.dry_run).await
        }
        _ if args.list => list(client, args.target.as_deref(), &args.output).await.map(|()| 0),
        _ => Err(Error::usage("specify a container and a port: roost publish c1 8080:80")),
    }
}

/// Runs `roost unpublish`.
pub async fn unpublish(client: &Client, args: UnpublishArgs) -> Result<u8> {
    send_port_change(client, &args.target, PortChange { port: args.port, remove: true }, args.change.dry_run).await
}

async fn list(client: &Client, target: Option<&str>, args: &ListArgs) -> Result<()> {
    crate::resource::filter_names::check_server_filter(client, args).await?;
    let mut containers: Vec<ContainerView> = client.get(&crate::container_list::standalone()).await?;
    let mut jobs: Vec<JobView> = client.get(&format!("{}?brief=true", path::JOBS)).await?;
    if let Some(target) = target {
        let names = crate::resource::filter_names::resolve_workload(client, target).await?;
        containers.retain(|container| names.contains(&container.name));
        jobs.retain(|job| names.contains(job.spec.name.as_str()));
    }
    let lone = containers.iter().filter(|container| container.job.is_none()).flat_map(|container| {
        let server = or_dash(container.server.as_ref());
        container
            .publish
            .iter()
            .map(move |port| (port.host, port.protocol, port.count, server.clone(), container.name.clone(), port.container))
    });
    let job = jobs.iter().flat_map(|job| {
        let ports = job.spec.template.publish.iter();
        ports.map(|port| (port.host, port.protocol, port.count, "all".to_owned(), job.spec.name.to_string(), port.container))
    });
    let rows: BTreeSet<_> = lone.chain(job).collect();
    let rows = rows.into_iter().map(|(port, protocol, count, server, container, to)| Row {
        port,
        protocol,
        server,
        container,
        to,
        count: (count > 1).then_some(count),
    });
    output::list(rows.collect(), COLUMNS, args)
}
