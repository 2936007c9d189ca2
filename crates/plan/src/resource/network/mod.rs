//! Networks: what stands against one, and which subnet and number it gets.

pub mod default_bgp;
pub mod rule;
pub mod segment;

use api::{
    ClusterState, Error, Name, Result,
    network::ipv6::Prefix,
    resource::{
        Kind, Network, NetworkType, Record, Spec,
        network::{DEFAULT, DEFAULT_AS},
    },
};
use ipnet::Ipv4Net;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// Subnets that nobody has asked for are taken from here, where few machines have addresses.
const SUBNET_POOL: &str = "10.128.0.0/9";
/// Names that mean something else where a network is named.
const RESERVED_NAMES: [&str; 4] = [DEFAULT, "bridge", "host", "none"];
/// Numbers have 24 bits (RFC 7348, section 5).
const NUMBER_LIMIT: u32 = 1 << 24;

/// The spec of a network.
pub(crate) fn by_name<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Network> {
    match &state.records.get(Kind::Network, name)?.spec {
        Spec::Network(network) => Some(network),
        _ => None,
    }
}

pub(crate) fn all(state: &ClusterState) -> impl Iterator<Item = (&Name, &Network)> {
    state.records.of_kind(Kind::Network).filter_map(|record| as_network(record))
}

/// The name and the spec of a record that is a network.
pub(super) const fn as_network(record: &Record) -> Option<(&Name, &Network)> {
    match &record.spec {
        Spec::Network(network) => Some((&record.name, network)),
        _ => None,
    }
}

/// The network beside the cluster's that has an address.
pub(crate) fn containing(state: &ClusterState, address: Ipv4Addr) -> Option<&Network> {
    all(state).map(|(_, network)| network).find(|network| network.subnet.is_some_and(|subnet| subnet.contains(&address)))
}

/// Subnets of all networks but the cluster's.
pub(crate) fn subnets(state: &ClusterState) -> Vec<Ipv4Net> {
    all(state).filter_map(|(_, network)| network.subnet).collect()
}

/// Subnets of those on physical LANs.
pub(crate) fn lan_subnets(state: &ClusterState) -> Vec<Ipv4Net> {
    all(state).filter_map(|(_, network)| network.lan.as_ref().and(network.subnet)).collect()
}

/// IPv6 subnets of all networks that have one, by their IPv4 subnets. Of the cluster's own only the servers' subnets are listed:
/// virtual addresses have no IPv6.
pub(crate) fn ipv6_prefixes(state: &ClusterState) -> BTreeMap<Ipv4Net, Prefix> {
    let first = state.servers.values().filter_map(|server| Some((server.subnet, state.cluster.as_ref()?.ipv6?)));
    all(state).filter_map(|(_, network)| network.subnet.zip(network.subnet6)).chain(first).collect()
}

/// The network that comes with the cluster.
pub(super) fn default_network(state: &ClusterState) -> Option<Record> {
    let cluster = state.cluster.as_ref()?;
    let spec = Network {
        kind: cluster.network,
        subnet: Some(cluster.range),
        number: cluster.vni,
        bgp: cluster.bgp.clone(),
        ipv6: cluster.ipv6.is_some(),
        subnet6: cluster.ipv6,
        ..Network::default()
    };
    let name = Name::parse("network", DEFAULT).ok()?;
    Some(Record {
        name,
        generation: 1,
        created: cluster.created,
        changed: cluster.created,
        spec: spec.into(),
        history: Vec::new(),
    })
}

/// The network with all that nobody has asked for, if it may be.
pub(super) fn admit(state: &ClusterState, name: &Name, mut spec: Network, before: Option<&Network>) -> Result<Network> {
    if RESERVED_NAMES.contains(&name.as_str()) {
        return Err(Error::conflict(format!("{name} means a network already: choose another name")));
    }
    check_servers(state, &spec)?;
    check_bgp(state, name, &spec)?;
    if let Some(before) = before {
        return admit_change(state, name, spec, before);
    }
    spec.subnet = Some(match spec.subnet {
        Some(subnet) => match describe_overlap(state, subnet, spec.lan.is_some()) {
            Some(other) => return Err(Error::conflict(format!("subnet {subnet} of network {name} overlaps {other}"))),
            None => subnet,
        },
        None => allocate_subnet(state, spec.kind.default_prefix_len())?,
    });
    if spec.has_ipv6() {
        (spec.ipv6, spec.subnet6) = (true, Some(allocate_prefix(state, name, spec.subnet6)?));
    }
    spec.number = allocate_number(state)?;
    Ok(spec)
}

/// The servers that a network names have to be there.
pub(super) fn check_servers(state: &ClusterState, spec: &Network) -> Result<()> {
    let reflectors = spec.bgp.iter().flat_map(|bgp| &bgp.reflectors);
    if let Some(server) = spec.servers.iter().chain(reflectors).find(|server| !state.servers.contains_key(*server)) {
        return Err(
            Error::not_found(format!("no server {server}")).suggest(server.as_str(), state.servers.keys().map(Name::as_str))
        );
    }
    Ok(())
}

/// A server is in one autonomous system, whatever its networks are.
pub(super) fn check_bgp(state: &ClusterState, name: &Name, spec: &Network) -> Result<()> {
    let routers = || spec.bgp.iter().flat_map(|bgp| &bgp.routers);
    let mut servers = state.servers.values();
    if let Some(server) = servers.find(|server| routers().any(|router| IpAddr::from(router.address) == server.address)) {
        let error = format!("{} is server {}, and no router outside the cluster", server.address, server.name);
        return Err(Error::usage(error).hint("servers tell each other their routes anyway"));
    }
    let number = |network: &Network| network.bgp.as_ref().map_or(DEFAULT_AS, |bgp| bgp.number);
    let first = default_network(state);
    let mut others = first
        .iter()
        .filter_map(as_network)
        .chain(all(state))
        .filter(|(other, network)| *other != name && network.kind == NetworkType::Bgp);
    match others.find(|(_, network)| spec.kind == NetworkType::Bgp && number(network) != number(spec)) {
        Some((other, network)) => Err(Error::conflict(format!(
            "network {other} has the servers in AS {}, so network {name} cannot have them in AS {}",
            number(network),
            number(spec)
        ))),
        None => Ok(()),
    }
}

/// What containers have of a network stays as it is: its kind, its subnet, and it on their servers.
fn admit_change(state: &ClusterState, name: &Name, spec: Network, before: &Network) -> Result<Network> {
    let fresh = Network { subnet: spec.subnet.or(before.subnet), number: before.number, ..spec };
    if fresh.kind != before.kind || fresh.subnet != before.subnet {
        return Err(Error::usage(format!("network {name} keeps its type and its subnet")).hint("make another, and join that"));
    }
    if fresh.lan != before.lan {
        return Err(
            Error::usage(format!("network {name} keeps its interface, gateway and range")).hint("make another, and join that")
        );
    }
    if fresh.has_ipv6() && !before.has_ipv6() || fresh.subnet6.is_some_and(|asked| Some(asked) != before.subnet6) {
        return Err(Error::usage(format!("the IPv6 subnet of network {name} cannot change")).hint("make another, and join that"));
    }
    let fresh = Network { ipv6: before.ipv6, subnet6: before.subnet6, ..fresh };
    let mut there = state.placements().filter(|(_, placement)| placement.leases.iter().any(|lease| lease.network == *name));
    match there.find(|(_, placement)| !fresh.is_on(&placement.server)) {
        Some((owner, placement)) => {
            Err(Error::conflict(format!("{} is in network {name} on {}", owner.instance_name(placement), placement.server)))
        }
        None => Ok(fresh),
    }
}

/// What has addresses of this subnet, in words. Servers may have addresses of a LAN.
fn describe_overlap(state: &ClusterState, subnet: Ipv4Net, is_lan: bool) -> Option<String> {
    let meets = |other: Ipv4Net| subnet.contains(&other) || other.contains(&subnet);
    let range = state.cluster.as_ref().map(|cluster| cluster.range).filter(|range| meets(*range));
    if let Some(range) = range {
        return Some(format!("{range} of network {DEFAULT}"));
    }
    let mut others = all(state).filter_map(|(name, network)| Some((name, network.subnet.filter(|other| meets(*other))?)));
    if let Some((name, other)) = others.next() {
        return Some(format!("{other} of network {name}"));
    }
    let servers = || state.servers.values().filter(|_| !is_lan);
    if let Some(server) = servers().find(|server| matches!(server.address, IpAddr::V4(address) if subnet.contains(&address))) {
        return Some(format!("the address {} of server {}", server.address, server.name));
    }
    let (server, own) = servers().find_map(|server| Some((server, server.facts.subnets.iter().find(|own| meets(**own))?)))?;
    Some(format!("{own}, which server {} is connected to", server.name))
}

fn allocate_subnet(state: &ClusterState, prefix: u8) -> Result<Ipv4Net> {
    let pool: Option<Ipv4Net> = SUBNET_POOL.parse().ok();
    let mut subnets = pool.and_then(|pool| pool.subnets(prefix).ok()).into_iter().flatten();
    let free = subnets.find(|subnet| describe_overlap(state, *subnet, false).is_none());
    free.ok_or_else(|| Error::conflict(format!("no /{prefix} is left in {SUBNET_POOL}: say --subnet")))
}

/// The IPv6 subnet that was asked for, or the next free /64 of the cluster's unique local range.
fn allocate_prefix(state: &ClusterState, name: &Name, requested: Option<Prefix>) -> Result<Prefix> {
    if let Some(prefix) = requested {
        let refusal = |other| Err(Error::conflict(format!("subnet {prefix} of network {name} overlaps {other}")));
        return describe_overlap6(state, prefix).map_or(Ok(prefix), refusal);
    }
    let mut all = state.cluster.iter().flat_map(|cluster| Prefix::unique_local(cluster.created));
    let free = all.find(|prefix| describe_overlap6(state, *prefix).is_none());
    free.ok_or_else(|| Error::conflict("no IPv6 subnet is left in the cluster's range: say --subnet"))
}

/// What has addresses of this IPv6 subnet, in words.
fn describe_overlap6(state: &ClusterState, prefix: Prefix) -> Option<String> {
    if let Some(first) = state.cluster.as_ref().and_then(|cluster| cluster.ipv6).filter(|first| first.overlaps(prefix)) {
        return Some(format!("{first} of network {DEFAULT}"));
    }
    let mut others = all(state).filter_map(|(name, network)| Some((name, network.subnet6?)));
    if let Some((name, other)) = others.find(|(_, other)| other.overlaps(prefix)) {
        return Some(format!("{other} of network {name}"));
    }
    let mut servers = state.servers.values();
    let server = servers.find(|server| matches!(server.address, IpAddr::V6(address) if prefix.0.contains(&address)))?;
    Some(format!("the address {} of server {}", server.address, server.name))
}

fn allocate_number(state: &ClusterState) -> Result<u32> {
    let own = state.cluster.as_ref().map(|cluster| cluster.vni);
    let taken: std::collections::BTreeSet<u32> = all(state).map(|(_, network)| network.number).chain(own).collect();
    let free = (1..NUMBER_LIMIT).find(|number| !taken.contains(number));
    free.ok_or_else(|| Error::conflict("there are as many networks as there can be"))
}
