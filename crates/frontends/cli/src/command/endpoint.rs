//! `roost endpoint`: manages discovery endpoints, which answer DNS and the Consul HTTP API.

use crate::{
    output::{Column, ListArgs, column, message, or_dash},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ShowArgs},
};
use api::{
    Error, Name, Result, path,
    resource::{Endpoint, Kind, RecordView, Spec, endpoint::ConsulAccess},
    view::ContainerView,
};
use clap::{Args, Subcommand, ValueEnum};
use std::net::Ipv4Addr;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List endpoints
    ///
    /// Example: roost endpoint list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show an endpoint
    ///
    /// Example: roost endpoint show consul-10
    Show(ShowArgs),
    /// Delete endpoints
    ///
    /// The other endpoints keep their data, and registered services stay registered.
    ///
    /// Example: roost endpoint delete consul-10
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Add a discovery endpoint, which answers DNS and Consul's HTTP API on port 8500
///
/// With several endpoints, names resolve as long as one of them is up.
///
/// Example: roost endpoint add s1 10.0.4.10
#[derive(Args)]
pub struct AddArgs {
    /// The server to run the endpoint on
    pub server: Name,
    /// An address in that server's container subnet
    pub address: Ipv4Addr,
    /// Name of the endpoint (default: consul- and the last octet of the address)
    #[arg(short, long)]
    pub name: Option<Name>,
    /// Source of the services; consul synchronises them in both directions with an existing Consul
    #[arg(long, value_enum, default_value = "roost")]
    pub engine: Engine,
    /// With --engine consul: the URL of a Consul agent, such as http://192.0.2.7:8500
    #[arg(long, value_name = "URL", required_if_eq("engine", "consul"))]
    pub agent: Option<String>,
    /// The secret that holds the ACL token for the Consul agent
    #[arg(long, value_name = "SECRET")]
    pub token_secret: Option<Name>,
    /// For an https:// agent: its CA certificate, as PEM
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<String>,
    /// For an https:// agent: the name in its certificate, if that is not the host of the URL
    #[arg(long, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// For an https:// agent that verifies clients: the secret that holds a certificate and its key, as PEM
    #[arg(long, value_name = "SECRET")]
    pub client_secret: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The source of an endpoint's services.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    /// Only this cluster's services
    Roost,
    /// The services of this cluster and of an existing Consul, synchronised in both directions
    Consul,
}

fn spec(view: &RecordView) -> Option<&Endpoint> {
    match &view.record.spec {
        Spec::Endpoint(spec) => Some(spec),
        _ => None,
    }
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("SERVER", |view| or_dash(spec(view).map(|spec| &spec.server))),
    column("ADDRESS", |view| or_dash(spec(view).map(|spec| spec.address))),
    column("STATE", |view| or_dash(view.runs.first().map(|own| own.state))),
    column("MESSAGE", |view| or_dash(view.runs.first().and_then(|own| own.message.as_ref()))),
];

/// Runs a `roost endpoint` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Endpoint), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Endpoint, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Endpoint, &args).await,
    }
}

/// Returns the default name of an endpoint, such as `consul-10` for 10.0.4.10. Appends a number if a container already has that
/// name.
async fn default_name(client: &Client, address: Ipv4Addr) -> Result<Name> {
    let containers: Vec<ContainerView> = client.get(&crate::container_list::standalone()).await?;
    let first = format!("consul-{}", address.octets()[3]);
    let mut names = std::iter::once(first.clone()).chain((2..).map(|number: u32| format!("{first}-{number}")));
    let free = names.find(|name| !containers.iter().any(|container| container.name == *name));
    Name::parse("endpoint", &free.unwrap_or(first))
}

/// Reads a file of CA certificates. The size limit leaves space for a distribution's whole bundle, which is about 200 KiB.
fn read_ca_file(file: &str) -> Result<String> {
    const MAX_BYTES: usize = 512 << 10;
    match crate::input::text(file)? {
        text if text.len() > MAX_BYTES => Err(Error::usage(format!("{file} is too large for certificates: 512K at most"))),
        text => Ok(text),
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let name = match args.name {
        Some(name) => name,
        None => default_name(client, args.address).await?,
    };
    let consul = args.agent.filter(|_| args.engine == Engine::Consul);
    let authority = args.ca_file.as_deref().map(read_ca_file).transpose()?;
    let access =
        ConsulAccess { token: args.token_secret, authority, server_name: args.tls_server_name, client: args.client_secret };
    let spec = Endpoint { consul, access, ..Endpoint::new(args.server, args.address) };
    let code = resource::add(client, resource::ResourceRef { kind: Kind::Endpoint, name: &name }, &spec, &args.change).await?;
    if !args.change.dry_run {
        resource::wait_for_container(client, &name).await?;
        message::note(&format!("services are at <service>.consul, and at http://{}:{}", args.address, path::CONSUL_PORT));
    }
    Ok(code)
}
