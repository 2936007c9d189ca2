//! Web servers.

use super::{
    managed,
    noun::{self, DeleteArgs, ShowArgs},
};
use crate::{
    flags::TryArgs,
    output::{Column, ListArgs, column, or_dash},
    ports::PortArg,
    say,
};
use api::{
    Kind as ErrorKind, Name, Result,
    noun::{Kind, RecordView, Runs, Spec, Webserver},
    path,
    spec::PublishedPort,
};
use clap::{Args, Subcommand};
use std::collections::BTreeMap;
use wire::client::Client;

/// The app of the store that it is made from.
const APP: &str = "nginx";
/// Its ports, and those of its server that lead to them when nothing is said.
const PORTS: [u16; 2] = [80, 443];

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List web servers
    ///
    /// Example: roost listws
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a web server with its sites
    ///
    /// Example: roost webserver show nginx1
    Show(ShowArgs),
    /// Delete web servers with their sites
    ///
    /// Example: roost delws nginx1
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Put a web server on a server: many sites at one address
///
/// Ports 80 and 443 of the server lead to it, unless somebody has them. Sites are added with roost pubapp.
///
/// Example: roost addws s1
#[derive(Args)]
pub struct AddArgs {
    /// The server
    pub server: Name,
    /// Its name; the next free one of nginx1, nginx2, … when absent
    #[arg(short, long)]
    pub name: Option<Name>,
    /// Ports of the server that lead to it, instead of 80 and 443: 8080:80
    #[arg(short, long, value_name = "HOST:PORT")]
    pub publish: Vec<PortArg>,
    /// An image of Nginx, instead of the store's
    #[arg(long)]
    pub image: Option<String>,
    /// Write no log line for each request
    #[arg(long)]
    pub no_log: bool,
    #[command(flatten)]
    pub change: TryArgs,
}

/// Runs a command about web servers.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => noun::listed(client, &path::nouns(Kind::Webserver), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => noun::show(client, Kind::Webserver, &args).await,
        Command::Delete(args) => managed::delete(client, Kind::Webserver, &args).await,
    }
}

fn spec(view: &RecordView) -> Option<&Webserver> {
    match &view.record.spec {
        Spec::Webserver(spec) => Some(spec),
        _ => None,
    }
}

fn own(view: &RecordView) -> Option<&Runs> {
    view.runs.first()
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("ENGINE", |_| "nginx".to_owned()),
    column("SERVER", |view| or_dash(spec(view).map(|spec| &spec.server))),
    column("ADDRESS", |view| or_dash(own(view).and_then(|own| own.address))),
    column("SITES", |view| or_dash(spec(view).map(|spec| spec.sites.len()))),
    column("PORTS", |view| {
        let ports = spec(view).into_iter().flat_map(|spec| &spec.publish);
        ports.map(|port| format!("{}:{}", port.host, port.container)).collect::<Vec<_>>().join(", ")
    }),
    column("STATE", |view| or_dash(own(view).map(|own| own.state))),
    column("MESSAGE", |view| or_dash(own(view).and_then(|own| own.message.as_ref()))),
];

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let asked: Vec<PublishedPort> = args.publish.iter().map(|PortArg(port)| *port).collect();
    let publish = if asked.is_empty() { PORTS.map(managed::same_port).into() } else { asked };
    let image = managed::image(args.image, APP);
    let mut spec = Webserver { server: args.server.clone(), image, publish, sites: BTreeMap::new(), quiet: args.no_log };
    managed::prepare(client, &mut spec, &[args.server], &args.change).await?;
    let name = managed::name(client, args.name, Kind::Webserver, APP).await?;
    let code = if args.publish.is_empty() {
        add_with_free_ports(client, &name, spec, &args.change).await?
    } else {
        noun::add(client, noun::Which { kind: Kind::Webserver, name: &name }, &spec, &args.change).await?
    };
    if !args.change.dry_run {
        noun::up(client, &name).await?;
    }
    Ok(code)
}

/// Makes it with as many of its ports as nobody has. Where that is not the reason for a "no", it is refused without any too.
async fn add_with_free_ports(client: &Client, name: &Name, mut spec: Webserver, change: &TryArgs) -> Result<u8> {
    let all = std::mem::take(&mut spec.publish);
    let mut why = None;
    // The first alone, the second alone, none.
    for publish in [&all[..], &all[1..], &all[..1], &[]] {
        spec.publish = publish.to_vec();
        match noun::add(client, noun::Which { kind: Kind::Webserver, name }, &spec, change).await {
            Err(error) if error.kind == ErrorKind::Conflict && !publish.is_empty() => why = why.or(Some(error.message)),
            Err(error) => return Err(error),
            Ok(code) => {
                let left: Vec<String> = publish.iter().map(|port| port.host.to_string()).collect();
                let reached =
                    if left.is_empty() { "at its own address only".to_owned() } else { format!("at port {}", left.join(", ")) };
                why.iter().for_each(|why| say::note(&format!("{why}; {name} is reached {reached}")));
                return Ok(code);
            }
        }
    }
    Ok(0)
}
