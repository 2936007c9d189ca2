//! `roost webserver`: manages Nginx web servers.

use super::vip;
use crate::{
    managed_service::{
        self,
        creation::{Creation, request_body, requested_image},
        http_flags::TrustArgs,
        instance_state, join_cell, placement,
    },
    output::{Column, ListArgs, column, message, or_dash},
    parser::{flags::DryRunArgs, values::PortArg},
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Result, path,
    resource::{
        Kind, RecordView, ResourceContainer, Spec, Webserver,
        frontend::visitors::{NONE, parse_ranges},
    },
};
use clap::{Args, Subcommand, ValueEnum};
use ipnet::IpNet;
use std::{collections::BTreeMap, net::IpAddr};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List web servers
    ///
    /// Example: roost webserver list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a web server with its sites
    ///
    /// Example: roost webserver show nginx1
    Show(ShowArgs),
    Set(SetArgs),
    /// Delete web servers with their sites
    ///
    /// Example: roost webserver delete nginx1
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Run a web server for many sites, on one or more servers
///
/// Ports 80 and 443 of each server are forwarded to it, unless they are in use. Every server has all sites and certificates.
///
/// Example: roost webserver add s1
///
/// Example: roost webserver add s1 s2 --vip 192.168.122.100
#[derive(Args)]
pub struct AddArgs {
    /// The servers to run on; the first is the preferred holder of a floating IP
    #[arg(required = true, value_delimiter = ',')]
    pub servers: Vec<Name>,
    /// A floating IP that moves to a server where Nginx is up
    #[arg(long, value_name = "IP")]
    pub vip: Option<IpAddr>,
    /// Let the program roost-provider-NAME on the managers route the floating IP, so that the servers need no shared link
    #[arg(long, value_name = "NAME", requires = "vip")]
    pub vip_provider: Option<String>,
    /// Name of the web server (default: nginx1, nginx2, …)
    #[arg(short, long)]
    pub name: Option<Name>,
    /// Publish these ports instead of 80 and 443, such as 8080:80
    #[arg(short, long, value_name = "HOST:PORT")]
    pub publish: Vec<PortArg>,
    /// An Nginx image to use instead of the app store's
    #[arg(long)]
    pub image: Option<String>,
    /// Turn off the access log
    #[arg(long)]
    pub no_log: bool,
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Expect the PROXY protocol from the balancers at these addresses, and refuse all other senders
    #[arg(long, value_name = "RANGE")]
    pub proxy_protocol_from: Vec<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Change the servers, floating IP, image or trusted proxies of a web server
///
/// Requests are not interrupted, except by another image.
///
/// Example: roost webserver set nginx1 servers s1,s2
///
/// Example: roost webserver set nginx1 vip 192.168.122.100
#[derive(Args)]
pub struct SetArgs {
    /// Name of the web server
    pub name: Name,
    /// The setting to change
    pub setting: Setting,
    /// The new value
    #[arg(required = true)]
    pub value: Vec<String>,
    /// For the setting vip: the program roost-provider-NAME on the managers that routes the address
    #[arg(long, value_name = "NAME")]
    pub vip_provider: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Setting {
    /// The complete list of servers to run on, as in s1,s2
    Servers,
    /// A floating IP in front of the servers, or none
    Vip,
    /// Address ranges of proxies whose forwarding headers all sites trust, or none
    #[value(alias = "trusted-proxies")]
    TrustedProxy,
    /// Address ranges of the balancers that send the PROXY protocol, or none. All other senders are refused
    ProxyProtocolFrom,
    /// Another image, or default for the one that this release builds. The web server restarts, and keeps its sites
    Image,
}

/// Runs a `roost webserver` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Webserver), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Webserver, &args).await,
        Command::Set(args) => set(client, &args).await,
        Command::Delete(args) => managed_service::delete(client, Kind::Webserver, &args).await,
    }
}

fn spec(view: &RecordView) -> Option<&Webserver> {
    match &view.record.spec {
        Spec::Webserver(spec) => Some(spec),
        _ => None,
    }
}

/// Returns the instance whose message `webserver list` shows: the first one with a problem, or else the first one.
fn representative_instance(view: &RecordView) -> Option<&ResourceContainer> {
    view.instances().min_by_key(|runs| (runs.serves, runs.message.is_none()))
}

fn message(view: &RecordView) -> Option<String> {
    let ResourceContainer { name, state, serves, message, .. } = representative_instance(view)?;
    if !instance_state::has_several_servers(view) {
        return message.clone();
    }
    message.clone().or_else(|| (!serves).then(|| format!("its state is {state}"))).map(|why| format!("{name}: {why}"))
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("ENGINE", |_| "nginx".to_owned()),
    column("SERVER", |view| join_cell(view.record.spec.instance_servers())),
    column("ADDRESS", |view| match view.record.spec.floating_ip() {
        Some(vip) => vip.address.to_string(),
        None => join_cell(view.instances().flat_map(|runs| runs.address)),
    }),
    column("SITES", |view| or_dash(spec(view).map(|spec| spec.sites.len()))),
    column("PORTS", |view| {
        let ports = spec(view).into_iter().flat_map(|spec| &spec.publish);
        ports.map(|port| format!("{}:{}", port.host, port.container)).collect::<Vec<_>>().join(", ")
    }),
    column("STATE", |view| view.state().to_owned()),
    column("MESSAGE", |view| or_dash(message(view))),
];

fn balancer_ranges(values: &[String]) -> Result<Vec<IpNet>> {
    if values.is_empty() || values == [NONE] { Ok(Vec::new()) } else { parse_ranges(&values.join(",")) }
}

async fn set(client: &Client, args: &SetArgs) -> Result<u8> {
    let (which, value) = (ResourceRef { kind: Kind::Webserver, name: &args.name }, args.value.join(","));
    if args.vip_provider.is_some() && !matches!(args.setting, Setting::Vip) {
        return Err(Error::usage("--vip-provider belongs to the setting vip"));
    }
    match args.setting {
        Setting::Servers => placement::set_servers(client, which, &placement::parse_servers(&value)?, &args.change).await,
        Setting::Vip => {
            let wanted = placement::VipSetting { value: &value, provider: args.vip_provider.as_deref() };
            placement::set_vip::<Webserver>(client, which, wanted, &args.change).await
        }
        Setting::ProxyProtocolFrom => {
            let ranges = balancer_ranges(&args.value)?;
            let replace = |spec: &mut Webserver| {
                spec.proxy_protocol_from.clone_from(&ranges);
                Ok(())
            };
            managed_service::edit(client, which, replace, &args.change).await
        }
        Setting::Image => placement::set_image::<Webserver>(client, which, &value, &args.change).await,
        Setting::TrustedProxy => {
            let ranges = TrustArgs { trusted_proxy: args.value.clone() }.ranges()?;
            let replace = |spec: &mut Webserver| {
                spec.trusted_proxies.clone_from(&ranges);
                Ok(())
            };
            managed_service::edit(client, which, replace, &args.change).await
        }
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let publish = args.publish.iter().map(|PortArg(port)| *port).collect();
    let image = requested_image(args.image);
    let server = args.servers.first().cloned().ok_or_else(|| Error::usage("a web server needs at least one server"))?;
    let vip = args.vip.map(|address| vip::new_spec(args.servers.clone(), address, args.vip_provider.clone()));
    let spec = Webserver {
        server,
        servers: args.servers.clone(),
        vip,
        image,
        publish,
        sites: BTreeMap::new(),
        trusted_proxies: args.trust.ranges()?,
        proxy_protocol_from: balancer_ranges(&args.proxy_protocol_from)?,
        quiet: args.no_log,
    };
    let creation = Creation::new(Kind::Webserver, args.name, &args.change);
    let (name, added) = creation.send(client, &request_body(&spec, &[("publish", !args.publish.is_empty())])?).await?;
    match args.servers.len() {
        _ if args.change.dry_run => {}
        1 => resource::wait_for_container(client, &name).await?,
        _ => {
            placement::wait_until_ready(client, ResourceRef { kind: Kind::Webserver, name: &name }, &args.servers).await?;
            message::done(&format!("{name} running on {}", join_cell(&args.servers)));
        }
    }
    creation.options.report(&added)
}
