//! `roost db allow`: the address ranges and named clients that may connect to a database instance.

use super::change;
use crate::{
    output::{message, request_chain},
    parser::flags::DryRunArgs,
    resource,
};
use api::{
    Error, Name, Result,
    network::request_chain::Part,
    resource::{Db, DbClient, Kind},
};
use clap::Args;
use ipnet::Ipv4Net;
use std::{fmt, net::Ipv4Addr, str::FromStr};
use wire::client::Client;

/// A client given on the command line: an address range, a single address, or a name such as `job:web`.
#[derive(Clone)]
enum ClientArg {
    Range(Ipv4Net),
    Named(DbClient),
}

impl FromStr for ClientArg {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let range = text.parse().ok().or_else(|| Some(text.parse::<Ipv4Addr>().ok()?.into()));
        range.map_or_else(|| text.parse().map(Self::Named), |range| Ok(Self::Range(range)))
    }
}

impl fmt::Display for ClientArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) => range.fmt(f),
            Self::Named(client) => client.fmt(f),
        }
    }
}

/// Returns the address ranges among the arguments.
fn ranges(all: &[ClientArg]) -> Vec<Ipv4Net> {
    all.iter().filter_map(|one| if let ClientArg::Range(range) = one { Some(*range) } else { None }).collect()
}

/// Returns the named clients among the arguments.
fn named_clients(all: &[ClientArg]) -> Vec<DbClient> {
    all.iter().filter_map(|one| if let ClientArg::Named(client) = one { Some(client.clone()) } else { None }).collect()
}

/// The `--allow` flag of `roost db add`.
#[derive(Args)]
pub struct AllowFlag {
    /// Clients that may connect: a range, job:NAME, container:NAME, network:NAME, server:NAME or cluster (default: the containers
    /// on the instance's servers)
    #[arg(short, long, value_name = "CLIENT", value_delimiter = ',')]
    allow: Vec<ClientArg>,
}

/// An address range given with `--allow`.
pub struct RangeArg(pub Ipv4Net);

impl AllowFlag {
    /// Returns the address ranges given with `--allow`.
    pub fn iter(&self) -> impl Iterator<Item = RangeArg> {
        ranges(&self.allow).into_iter().map(RangeArg)
    }

    /// Returns the named clients given with `--allow`.
    pub fn named_clients(&self) -> Vec<DbClient> {
        named_clients(&self.allow)
    }
}

/// Replace or change the list of clients that may connect
///
/// Open connections are not interrupted.
///
/// Example: roost db allow mysql1 job:web 192.168.1.7
///
/// Example: roost db allow mysql1 --add network:blue
#[derive(Args)]
pub struct AllowArgs {
    /// Name of the database instance
    name: Name,
    /// Ranges, addresses, job:NAME, container:NAME, network:NAME, server:NAME or cluster
    #[arg(required = true, value_delimiter = ',')]
    clients: Vec<ClientArg>,
    /// Add the clients to the list instead of replacing it
    #[arg(long)]
    add: bool,
    /// Remove the clients from the list
    #[arg(long, conflicts_with = "add")]
    remove: bool,
    #[command(flatten)]
    change: DryRunArgs,
}

impl AllowArgs {
    fn apply(&self, spec: &mut Db) -> Result<()> {
        if self.remove {
            return self.remove_clients(spec);
        }
        if !self.add {
            spec.allow.clear();
            spec.clients.clear();
        }
        spec.allow.extend(ranges(&self.clients));
        spec.clients.extend(named_clients(&self.clients));
        Ok(())
    }

    fn remove_clients(&self, spec: &mut Db) -> Result<()> {
        let (name, before) = (&self.name, spec.allowed().join(", "));
        for one in &self.clients {
            let count = spec.allowed().len();
            match one {
                ClientArg::Range(range) => spec.allow.retain(|own| own != range),
                ClientArg::Named(DbClient::Named(bare)) => spec.clients.retain(|own| own.name() != Some(bare)),
                ClientArg::Named(client) => spec.clients.retain(|own| own != client),
            }
            if spec.allowed().len() == count {
                return Err(Error::not_found(format!("{one} is not in the list of {name}, which has {before}")));
            }
        }
        if spec.allowed().is_empty() {
            return Err(Error::usage(format!("{name} needs at least one allowed client: add another first")));
        }
        Ok(())
    }
}

/// Runs `roost db allow`.
pub async fn allow(client: &Client, args: &AllowArgs) -> Result<u8> {
    let (_, before): (_, Db) = resource::get(client, Kind::Db, &args.name).await?;
    let code = change::edit_access(client, &args.name, |spec| args.apply(spec), &args.change).await?;
    if args.change.dry_run {
        return Ok(code);
    }
    let (_, after): (_, Db) = resource::get(client, Kind::Db, &args.name).await?;
    let ranges = before.allow.iter().filter(|old| !after.allow.iter().any(|new| new.contains(*old))).map(ToString::to_string);
    let clients = before.clients.iter().filter(|old| !after.clients.contains(old)).map(ToString::to_string);
    for gone in ranges.chain(clients).filter(|_| !args.remove) {
        message::note(&format!("the new list replaces the old one, which had {gone}"));
    }
    list_allowed(client, &args.name).await.map(|()| code)
}

async fn list_allowed(client: &Client, name: &Name) -> Result<()> {
    let chain = request_chain::find(client, name.as_str()).await?.unwrap_or_default();
    for link in chain.links_of_kind(Part::Firewall) {
        let separator = if link.name == "others" { "" } else { ":" };
        message::note(&format!("  {}{separator} {}", link.name, link.detail));
    }
    Ok(())
}

/// Prints which containers can connect to a new instance, and how to allow more.
pub async fn print_allowed_clients(client: &Client, name: &Name) -> Result<()> {
    list_allowed(client, name).await?;
    message::note(&format!("  to allow a job, a network or the cluster: roost db allow {name} --add job:<name>"));
    Ok(())
}
