//! `roost vip`: manages floating IPs.

use crate::{
    managed_service::{
        self, POLL_INTERVAL, READY_TIMEOUT, Row, Table,
        creation::{Creation, request_body, requested_image},
        join_cell,
    },
    output::{ListArgs, column, message, or_dash, request_chain},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Result,
    cluster::server::Liveness,
    network::request_chain::Part,
    resource::{Kind, Lb, Secret, Vip, Webserver},
    view::ServerView,
};
use clap::{Args, Subcommand};
use std::{net::IpAddr, num::NonZeroU16, time::Duration};
use wire::client::Client;

/// The maximum time to wait for the preferred server to hold the address. An election takes three seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List floating IPs and the servers that hold them
    ///
    /// The list includes the floating IPs of load balancers and web servers.
    ///
    /// Example: roost vip list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the settings of a floating IP
    ///
    /// Example: roost vip show vip1
    Show(ShowArgs),
    Resume(ResumeArgs),
    /// Delete floating IPs
    ///
    /// Example: roost vip delete vip1
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Create a floating IP that moves to the second server when the first fails
///
/// Without a provider, the servers must be on the same link, and the address must be unused in its subnet.
///
/// Example: roost vip add s1 s2 192.168.122.100
///
/// Example: roost vip add s1 s2 203.0.113.7 --provider hetzner
#[derive(Args)]
pub struct AddArgs {
    /// The server that normally holds the address
    pub first: Name,
    /// The server that takes over
    pub second: Name,
    /// The floating IPv4 or IPv6 address
    pub ip: IpAddr,
    /// Let the program roost-provider-NAME on the managers route the address, so that the servers need no shared link
    #[arg(long, value_name = "NAME")]
    pub provider: Option<String>,
    /// Name of the floating IP (default: vip1, vip2, …)
    #[arg(short, long)]
    pub name: Option<Name>,
    /// Let a server hold the address only while it accepts connections on this TCP port
    #[arg(long, value_name = "PORT")]
    pub check: Vec<NonZeroU16>,
    /// An image with keepalived and either BusyBox, or bash and iproute2 (default: built from Debian's packages)
    #[arg(long)]
    pub image: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Let the provider move a floating IP again, after a recovery has paused it
///
/// Example: roost vip resume vip1
#[derive(Args)]
pub struct ResumeArgs {
    /// Name of the floating IP, or of its load balancer or web server
    pub name: Name,
    #[command(flatten)]
    pub change: DryRunArgs,
}

const TABLE: Table = Table {
    kinds: &[Kind::Vip, Kind::Lb, Kind::Webserver],
    filter: |spec| spec.floating_ip().is_some(),
    columns: &[
        column("NAME", |row| row.view.record.name.to_string()),
        column("ADDRESS", |row| or_dash(row.view.record.spec.floating_ip().map(|vip| vip.address))),
        column("SERVERS", |row| join_cell(row.view.record.spec.floating_ip().iter().flat_map(|vip| &vip.servers))),
        column("HOLDER", |row| join_cell(&row.chain.holders)),
        column("STATE", |row| state(row).to_owned()),
        column("SINCE", |row| or_dash(row.chain.since)),
    ],
};

fn state(row: &Row) -> &'static str {
    let is_sound = |part: Part| row.chain.links_of_kind(part).all(|link| link.fault.is_none());
    match row.chain.holders.len() {
        0 => "down",
        1 if is_sound(Part::Address) && is_sound(Part::Server) => "up",
        1 => "degraded",
        _ => "split",
    }
}

/// Runs a `roost vip` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => managed_service::list(client, &TABLE, &args).await,
        Command::Show(args) => resource::show(client, Kind::Vip, &args).await,
        Command::Resume(args) => resume(client, &args).await,
        Command::Delete(args) => managed_service::delete(client, Kind::Vip, &args).await,
    }
}

/// Builds the spec of a new floating IP. The manager generates its password.
pub fn new_spec(servers: Vec<Name>, address: IpAddr, provider: Option<String>) -> Vip {
    let (password, image) = (Secret::default(), requested_image(None));
    Vip { servers, address, provider, paused: false, checks: Vec::new(), password, image, router: 0 }
}

async fn resume(client: &Client, ResumeArgs { name, change }: &ResumeArgs) -> Result<u8> {
    let all = resource::fetch_all(client, TABLE.kinds).await?;
    let owner = all.iter().find(|view| view.record.name == *name && view.record.spec.floating_ip().is_some());
    let which = ResourceRef { kind: owner.map_or(Kind::Vip, |view| view.record.spec.kind()), name };
    let unpause = |vip: Option<&mut Vip>| -> Result<()> {
        vip.ok_or_else(|| Error::not_found(format!("{name} has no floating IP")))?.paused = false;
        Ok(())
    };
    match which.kind {
        Kind::Lb => managed_service::edit(client, which, |spec: &mut Lb| unpause(spec.vip.as_mut()), change).await,
        Kind::Webserver => managed_service::edit(client, which, |spec: &mut Webserver| unpause(spec.vip.as_mut()), change).await,
        _ => resource::edit(client, which, |spec: &mut Vip| unpause(Some(spec)), change).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let image = requested_image(args.image);
    let spec = Vip { checks: args.check, image, ..new_spec(vec![args.first, args.second], args.ip, args.provider) };
    let creation = Creation::new(Kind::Vip, args.name, &args.change);
    let (name, added) = &creation.send(client, &request_body(&spec, &[])?).await?;
    if !args.change.dry_run {
        managed_service::wait_until_ready(client, ResourceRef { kind: Kind::Vip, name }).await?;
        wait_for_holder(client, name, &spec).await?;
    }
    creation.options.report(added)
}

/// Waits until one server holds the address, and prints which. Waits for the preferred server if that is available.
pub async fn wait_for_holder(client: &Client, name: &Name, spec: &Vip) -> Result<()> {
    if spec.paused {
        message::note(&format!("the floating IP is paused, to resume it: roost vip resume {name}"));
        return Ok(());
    }
    let all: Vec<ServerView> = client.get(api::path::SERVERS).await?;
    let can_hold = |server: &&Name| {
        all.iter().any(|view| view.spec.name == **server && view.liveness == Liveness::Alive && !view.spec.draining)
    };
    let (preferred, begun) = (spec.servers.iter().find(can_hold), base::env::timer());
    let mut started = begun;
    loop {
        let chain = request_chain::find(client, name.as_str()).await?.unwrap_or_default();
        if chain.links_of_kind(Part::Server).any(|link| link.starting) && begun.elapsed() < READY_TIMEOUT {
            started = base::env::timer();
        }
        let is_late = started.elapsed() > ELECTION_TIMEOUT;
        if let [holder] = &chain.holders[..]
            && (is_late || preferred.is_none_or(|preferred| preferred == holder))
        {
            message::done(&format!("{name}: {holder} holds {}", spec.address));
            return Ok(());
        }
        if is_late {
            let why = chain.links.into_iter().find_map(|link| link.fault).unwrap_or_default();
            return Err(Error::not_placed(format!("{name} is stored, but {why}")).hint(format!("see: roost show {name}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
