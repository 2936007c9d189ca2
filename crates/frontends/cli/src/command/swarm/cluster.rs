//! `roost swarm`: translates Docker Swarm's commands for a cluster to `up`, `join` and `leave`, and prints join tokens.

use super::{
    line::{Line, flag, line},
    unsupported::{InitFlagSet, LeaveFlagSet, ServerFlagSet, TokenFlagSet},
};
use crate::{
    client::change::print_planned_action,
    docker::ignored_flags::IgnoredFlags,
    output::{self, message},
    parser::flags::DryRunArgs,
};
use api::{
    Error, Result,
    cluster::access::ApiAddress,
    path::{self, MANAGER_PORT},
    view::Token,
};
use clap::{Args, Subcommand};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use wire::{client::Client, join_token::JoinToken};

/// The port of Swarm's managers. In an address, it stands for [`MANAGER_PORT`].
const SWARM_PORT: u16 = 2377;
/// The number of servers that may join with one token. Scripts for Swarm use the same token for all servers.
const TOKEN_USES: u32 = 100;

#[derive(Subcommand)]
pub enum SwarmCommand {
    /// Start a new cluster on this machine, and print the command that joins it
    ///
    /// Example: roost swarm init --advertise-addr eth0
    Init {
        #[command(flatten)]
        addresses: AddressArgs,
        /// Address range for all containers in the cluster
        #[arg(long, value_name = "CIDR")]
        default_addr_pool: Option<String>,
        /// Prefix length of the subnet that each server gets
        #[arg(long, value_name = "BITS")]
        default_addr_pool_mask_length: Option<u8>,
        #[command(flatten)]
        unsupported: IgnoredFlags<InitFlagSet>,
    },
    /// Add this machine to a cluster, as a worker or a manager
    ///
    /// Example: roost swarm join --token <token> 192.168.1.11:2377
    Join {
        /// The token, which also decides the server's role
        #[arg(long)]
        token: String,
        /// Address of a manager
        #[arg(value_name = "HOST:PORT")]
        manager: ApiAddress,
        #[command(flatten)]
        addresses: AddressArgs,
    },
    /// Create a token, and print the command that joins a server with it
    ///
    /// The token is valid for 24 hours and 100 servers. Both kinds give a server an administrator's rights, so keep them secret.
    ///
    /// Example: roost swarm join-token worker
    JoinToken {
        /// The role of the servers that join
        #[arg(value_parser = ["worker", "manager"])]
        role: String,
        /// Print only the token
        #[arg(short, long)]
        quiet: bool,
        #[command(flatten)]
        change: DryRunArgs,
        #[command(flatten)]
        unsupported: IgnoredFlags<TokenFlagSet>,
    },
    /// Leave the cluster, and delete this server's containers and images
    ///
    /// Example: roost swarm leave
    Leave(IgnoredFlags<LeaveFlagSet>),
}

/// The flags for this server's address.
#[derive(Args)]
pub struct AddressArgs {
    /// Address or interface at which other servers reach this one
    #[arg(long, value_name = "ADDRESS[:2377]")]
    advertise_addr: Option<String>,
    /// The default of --advertise-addr; it does not limit where Roost listens
    #[arg(long, value_name = "ADDRESS[:2377]")]
    listen_addr: Option<String>,
    #[command(flatten)]
    unsupported: IgnoredFlags<ServerFlagSet>,
}

impl AddressArgs {
    fn translate(&self) -> Result<Option<String>> {
        self.unsupported.report()?;
        let advertised = self.advertise_addr.as_deref().map(own_address).transpose()?;
        let listening = self.listen_addr.as_deref().map(own_address).transpose()?.filter(|address| !address.is_unspecified());
        if listening.is_some() {
            message::note("--listen-addr does not limit where Roost listens: use a firewall for that");
        }
        if self.advertise_addr.iter().chain(&self.listen_addr).any(|text| text.ends_with(&format!(":{SWARM_PORT}"))) {
            message::note(&format!("Roost's managers use port {MANAGER_PORT} in place of {SWARM_PORT}"));
        }
        Ok(advertised.or(listening).map(|address| flag("advertise", address)))
    }
}

impl SwarmCommand {
    /// Returns Roost's command line, if this command acts on the local machine.
    pub fn host_line(&self) -> Result<Option<Line>> {
        match self {
            Self::Init { addresses, default_addr_pool, default_addr_pool_mask_length, unsupported } => {
                unsupported.report()?;
                let mut up = line(&["up", "--detach"]);
                up.extend(addresses.translate()?);
                up.extend(default_addr_pool.iter().map(|range| flag("range", range)));
                up.extend(default_addr_pool_mask_length.iter().map(|bits| flag("prefix", bits)));
                Ok(Some(up))
            }
            Self::Join { token, manager, addresses } => {
                let mut join = line(&["join", &with_manager(token.parse()?, manager)?.to_string()]);
                join.extend(addresses.translate()?);
                Ok(Some(join))
            }
            Self::Leave(unsupported) => unsupported.report().map(|()| Some(line(&["leave"]))),
            Self::JoinToken { .. } => Ok(None),
        }
    }
}

/// Parses an address or the name of an interface, with an optional port.
fn own_address(text: &str) -> Result<IpAddr> {
    let host = match text.rsplit_once(':').filter(|_| text.parse::<IpAddr>().is_err()) {
        None => text,
        Some((host, port)) if matches!(port.parse::<u16>(), Ok(SWARM_PORT | MANAGER_PORT)) => host.trim_matches(['[', ']']),
        Some(_) => {
            return Err(Error::usage(format!("the port in {text:?} is not possible: use {MANAGER_PORT}, or leave it out")));
        }
    };
    host.parse::<IpAddr>().or_else(|_| interface_address(host))
}

fn interface_address(name: &str) -> Result<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().map_err(|error| Error::failed(format!("cannot list the interfaces: {error}")))?;
    let own = all.filter(|entry| entry.interface_name == name).filter_map(|entry| entry.address);
    let found: Vec<IpAddr> = own.filter_map(|address| address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()))).collect();
    match found[..] {
        [address] => Ok(address),
        [] => Err(Error::usage(format!("{name:?} is neither an address nor an interface with an IPv4 address"))),
        _ => Err(Error::usage(format!("interface {name} has several addresses: give one of them"))),
    }
}

/// Makes a token lead to the manager at this address. A token that already lists the address is returned unchanged.
fn with_manager(token: JoinToken, ApiAddress { host, port }: &ApiAddress) -> Result<JoinToken> {
    let resolved = (host.as_str(), if *port == SWARM_PORT { MANAGER_PORT } else { *port }).to_socket_addrs();
    let found: Vec<SocketAddr> = resolved.into_iter().flatten().collect();
    if found.iter().any(|address| *address == token.address || token.others.contains(address)) {
        return Ok(token);
    }
    let address = found.into_iter().min_by_key(SocketAddr::is_ipv6);
    let address = address.ok_or_else(|| Error::unreachable(format!("cannot resolve {host}")))?;
    Ok(JoinToken { address, others: Vec::new(), ..token })
}

/// Runs `roost swarm join-token`.
pub async fn run(client: &Client, command: SwarmCommand) -> Result<u8> {
    let SwarmCommand::JoinToken { role, quiet, change, unsupported } = command else { unreachable!("this is a host command") };
    unsupported.report()?;
    if change.dry_run {
        return print_planned_action(&format!("create a token for {TOKEN_USES} servers"));
    }
    let created: Token = client.post(path::TOKENS, &serde_json::json!({"uses": TOKEN_USES})).await?;
    let token = JoinToken { manager: role == "manager", ..created.token.unwrap_or_default().parse::<JoinToken>()? };
    if quiet {
        return output::print(&format!("{token}\n")).map(|()| 0);
    }
    message::note(&format!("to add a {role}, run this on its machine before {}:", created.expires));
    output::print(&format!("roost swarm join --token {token} {}\n", token.address)).map(|()| 0)
}
