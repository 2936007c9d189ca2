//! `roost lb`: manages load balancers.

mod change;
mod options;
mod servers;
mod set;

use super::{
    certificates::{self, HttpsArgs},
    vip,
};
use crate::{
    managed_service::{
        self, Row, Table,
        creation::{Creation, request_body, requested_image},
        join_cell,
    },
    output::{ListArgs, column, message, or_dash, request_chain, wide},
    parser::{
        flags::DryRunArgs,
        values::{PortArg, PortNumberArg},
    },
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Name, Result,
    network::request_chain::Part,
    resource::{
        Backend, Kind, Lb, ResourceContainer, Spec,
        lb::{Engine, Traffic},
    },
};
use clap::{Args, Subcommand, ValueEnum};
use std::net::IpAddr;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(Box<AddArgs>),
    /// List load balancers with their healthy backends and open connections
    ///
    /// Example: roost lb list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the settings of a load balancer
    ///
    /// Example: roost lb show ha1
    Show(ShowArgs),
    Set(Box<set::SetCommand>),
    /// Add and remove backends without interrupting requests
    #[command(subcommand)]
    Backends(change::Backends),
    /// Delete load balancers
    ///
    /// Example: roost lb delete ha1
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Clone, Copy, ValueEnum)]
pub enum EngineArg {
    /// HTTP or TCP, with health checks
    Haproxy,
    /// HTTP only
    Nginx,
    /// TCP or UDP in the kernel; the fastest engine, and backends see the client's address
    L4,
}

/// Create a load balancer
///
/// On a single server, it is reachable only at its own address until you publish a port. On several servers, or if no server is
/// named, its ports are published immediately.
///
/// Example: roost lb add haproxy s1 -n ha1 -b job:web:80 -p 80
///
/// Example: roost lb add haproxy s1,s2 --vip 192.168.122.100 -b service:wordpress
#[derive(Args)]
pub struct AddArgs {
    /// The load balancing engine
    pub engine: EngineArg,
    /// The servers to run on, as in s1,s2. By default, its ports are published on every server, and it moves if its own server is
    /// lost
    #[arg(value_delimiter = ',')]
    pub servers: Vec<Name>,
    /// Name of the load balancer (default: haproxy1, nginxlb1, l4lb1, …)
    #[arg(short, long)]
    pub name: Option<Name>,
    /// The host name to serve
    #[arg(short, long)]
    pub url: Option<String>,
    /// Backends: [NAME:]HOST:PORT, service:NAME[:PORT] or job:NAME[:PORT], each with an optional =WEIGHT and an optional
    /// https://, grpc:// or grpcs:// prefix
    #[arg(short, long, num_args = 1.., value_delimiter = ',')]
    pub backend: Vec<Backend>,
    #[command(flatten)]
    pub missing: crate::resource::put::MissingArgs,
    /// Balancing algorithm. haproxy: roundrobin, leastconn, source. nginx: default, ip_hash, least_conn. l4: roundrobin, source
    #[arg(short, long)]
    pub mode: Option<String>,
    /// The port to listen on [default: 80]
    #[arg(long)]
    pub port: Option<PortNumberArg>,
    /// Balance TCP connections instead of HTTP requests
    #[arg(long)]
    pub tcp: bool,
    /// For l4: balance UDP
    #[arg(long, conflicts_with = "tcp")]
    pub udp: bool,
    /// Publish a port on the load balancer's servers: 80, 8080:80
    #[arg(short, long, value_name = "[HOST:]PORT")]
    pub publish: Vec<PortArg>,
    /// Put this floating IP in front of the load balancer's servers
    #[arg(long, value_name = "IP")]
    pub vip: Option<IpAddr>,
    /// Let the program roost-provider-NAME on the managers route the floating IP, so that the servers need no shared link
    #[arg(long, value_name = "NAME", requires = "vip")]
    pub vip_provider: Option<String>,
    /// For haproxy: the HTTP path for backend health checks (default: check that they accept a connection)
    #[arg(long, value_name = "PATH")]
    pub check: Option<String>,
    /// For haproxy: send the PROXY protocol to backends
    #[arg(long)]
    pub proxy_protocol: bool,
    #[command(flatten)]
    pub options: options::OptionArgs,
    #[command(flatten)]
    pub https: HttpsArgs,
    /// An image of the engine (default: built from Debian's packages)
    #[arg(long)]
    pub image: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn spec(row: &Row) -> Option<&Lb> {
    if let Spec::Lb(spec) = &row.view.record.spec { Some(spec) } else { None }
}

/// Returns the load balancer's containers, except those that run keepalived.
fn balancer_containers(row: &Row) -> impl Iterator<Item = &ResourceContainer> {
    row.view.runs.iter().filter(|runs| row.chain.links_of_kind(Part::Container).any(|link| link.name == runs.name.as_str()))
}

fn servers(row: &Row) -> String {
    match spec(row) {
        Some(spec) if !spec.servers.is_empty() => join_cell(&spec.servers),
        Some(spec) if spec.engine == Engine::L4 => "all".to_owned(),
        _ => join_cell(balancer_containers(row).flat_map(|runs| &runs.server)),
    }
}

fn ports(spec: &Lb) -> String {
    let own =
        (spec.engine == Engine::L4).then(|| format!("{}{}", spec.port, if spec.protocol == Traffic::Udp { "/udp" } else { "" }));
    join_cell(spec.publish.iter().map(|port| format!("{}:{}", port.host, port.container)).chain(own))
}

const TABLE: Table = Table {
    kinds: &[Kind::Lb],
    filter: |_| true,
    columns: &[
        column("NAME", |row| row.view.record.name.to_string()),
        column("ENGINE", |row| or_dash(spec(row).map(|spec| spec.engine.as_str()))),
        column("SERVER", servers),
        column("ADDRESS", |row| match row.view.record.spec.floating_ip() {
            Some(vip) => vip.address.to_string(),
            None => join_cell(balancer_containers(row).flat_map(|runs| runs.address)),
        }),
        column("PORTS", |row| or_dash(spec(row).map(ports))),
        column("MODE", |row| or_dash(spec(row).map(Lb::mode))),
        column("BACKENDS", |row| {
            let all = || row.chain.links_of_kind(Part::Backend);
            format!("{}/{}", all().filter(|link| link.fault.is_none()).count(), all().count())
        }),
        column("CONNECTIONS", |row| or_dash(row.chain.connections)),
        column("STATE", |row| row.view.state().to_owned()),
        wide("URL", |row| or_dash(spec(row).and_then(|spec| spec.url.as_ref()))),
    ],
};

/// Runs a `roost lb` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, *args).await,
        Command::List(args) => managed_service::list(client, &TABLE, &args).await,
        Command::Show(args) => resource::show(client, Kind::Lb, &args).await,
        Command::Set(args) => set::run(client, *args).await,
        Command::Backends(command) => change::backends(client, command).await,
        Command::Delete(args) => managed_service::delete(client, Kind::Lb, &args).await,
    }
}

impl AddArgs {
    fn spec(&self) -> Result<Lb> {
        let engine = match self.engine {
            EngineArg::Haproxy => Engine::Haproxy,
            EngineArg::Nginx => Engine::Nginx,
            EngineArg::L4 => Engine::L4,
        };
        let url = self.url.as_deref().map(change::parse_host).transpose()?;
        let mut spec = Lb {
            engine,
            servers: self.servers.clone(),
            image: self.image.is_some().then(|| requested_image(self.image.clone())),
            protocol: if self.udp {
                Traffic::Udp
            } else if self.tcp {
                Traffic::Tcp
            } else {
                Traffic::Http
            },
            port: self.port.as_ref().map_or(0, |port| port.0),
            mode: self.mode.clone(),
            backends: self.backend.clone(),
            check: self.check.clone(),
            proxy_protocol: self.proxy_protocol,
            tls: self.https.tls(url.as_deref())?,
            acme: self.https.acme()?,
            url,
            publish: self.publish.iter().map(|PortArg(port)| *port).collect(),
            vip: self.vip.map(|address| vip::new_spec(self.servers.clone(), address, self.vip_provider.clone())),
            ..Lb::default()
        };
        self.options.apply(&mut spec)?;
        Ok(spec)
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let given = [("port", args.port.is_some()), ("protocol", args.tcp || args.udp), ("publish", !args.publish.is_empty())];
    let body = request_body(&args.spec()?, &given)?;
    let creation = Creation::new(Kind::Lb, args.name, args.missing.to_put_options(&args.change));
    let (name, added) = &creation.send(client, &body).await?;
    if args.change.dry_run {
        return creation.options.report(added);
    }
    let (_, spec): (_, Lb) = resource::get(client, Kind::Lb, name).await?;
    let runs = managed_service::wait_until_ready(client, ResourceRef { kind: Kind::Lb, name }).await?;
    if let Some(floating) = &spec.vip {
        vip::wait_for_holder(client, name, floating).await?;
    }
    if let Some(host) = spec.url.as_ref().filter(|_| spec.acme.is_some()) {
        certificates::wait_until_issued(client, host).await?;
    }
    print_summary(name, &spec, &runs);
    crate::managed_service::http_flags::warn_if_unverified(&spec.backends, &spec.http);
    request_chain::warn_about_broken_backends(client, name, &spec.backends).await.map(|()| 0)
}

fn print_summary(name: &Name, spec: &Lb, runs: &[ResourceContainer]) {
    let servers = if spec.servers.is_empty() { "every server".to_owned() } else { join_cell(&spec.servers) };
    if spec.engine == Engine::L4 || !spec.publish.is_empty() {
        return message::done(&format!("{name} answers on {servers} · ports {}", ports(spec)));
    }
    message::done(&format!("{name} running on {servers} at {}", join_cell(runs.iter().flat_map(|runs| runs.address))));
    message::note(&format!("  to reach it from outside: roost publish {name} {}", spec.port));
}
