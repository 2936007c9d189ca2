//! The relay's configuration, and its choices of backends and stand-in addresses. This module does no I/O.
//!
//! A relay outlives an upgrade of Roost, so it may get its requests from a later release.

use crate::identifiers::STAND_INS;
use model::{
    assignment::{Backend, Route},
    collections::CollectMap as _,
    network::dataplane::Dataplane,
    spec::{Protocol, Spread},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, Ipv6Addr, SocketAddrV4},
    path::{Path, PathBuf},
};

/// A request to the relay.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Configure(Config),
    Stop,
}

/// All that the relay knows about the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The file of the relay's own namespace.
    pub namespace: PathBuf,
    /// The address at which the relays of other servers connect.
    pub gateway: Option<Ipv4Addr>,
    /// The published ports that have backends.
    pub ports: Vec<Port>,
    /// The namespace of each local pod that may get direct connections, by the pod's address.
    pub pods: BTreeMap<Ipv4Addr, PathBuf>,
    /// The gateway of the server of each backend on another server, by the backend's address.
    pub relays: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    pub number: u16,
    pub protocol: Protocol,
    pub spread: Spread,
    /// The backends. A UDP port lists none, because the kernel chooses among them.
    pub targets: Vec<Backend>,
}

impl Config {
    /// Derives the configuration from a server's desired network state. `pods_dir` has the files of the pods' namespaces.
    pub fn new(dataplane: &Dataplane, pods_dir: &Path, namespace: PathBuf) -> Self {
        let port = |route: &Route, (number, protocol): (u16, Protocol)| {
            let shifted = |to: &Backend| Backend {
                address: SocketAddrV4::new(*to.address.ip(), to.address.port().saturating_add(number - route.port)),
                weight: to.weight,
            };
            let targets = route.targets.iter().filter(|_| protocol == Protocol::Tcp).map(shifted).collect();
            Port { number, protocol, spread: route.spread, targets }
        };
        let remotes = dataplane.overlay.iter().flat_map(|overlay| overlay.remotes.iter());
        let subnets: BTreeMap<Ipv4Addr, ipnet::Ipv4Net> = remotes.map(|one| (one.subnet.network(), one.subnet)).collect_map();
        let relay = |target: &Backend| {
            let address = *target.address.ip();
            let (_, subnet) = subnets.range(..=address).next_back().filter(|(_, subnet)| subnet.contains(&address))?;
            Some((address, subnet.hosts().next()?))
        };
        let pods = dataplane.public_ipv6.iter().flatten().map(|(address, id)| (*address, pods_dir.join(id.to_string())));
        Self {
            namespace,
            gateway: Some(dataplane.bridge.address),
            ports: dataplane.ipv6_routes().flat_map(|route| route.open_ports().map(move |own| port(route, own))).collect(),
            pods: pods.collect_map(),
            relays: dataplane.ipv6_routes().flat_map(|route| &route.targets).filter_map(relay).collect_map(),
        }
    }
}

impl Port {
    /// Chooses the backend for the connection with the number `turn`, or for its client if the port has source affinity.
    pub fn choose(&self, client: Ipv6Addr, turn: u64) -> Option<SocketAddrV4> {
        let weight = |target: &Backend| u64::from(target.weight.get());
        let number = if self.spread == Spread::Source { hash(client) } else { turn };
        let mut rest = number.checked_rem(self.targets.iter().map(weight).sum())?;
        for target in &self.targets {
            let Some(left) = rest.checked_sub(weight(target)) else { return Some(target.address) };
            rest = left;
        }
        None
    }
}

/// Whether an address is global or unique local. A program may take any other kind, such as `::1`, for a neighbour's.
pub const fn is_routable(address: Ipv6Addr) -> bool {
    address.segments()[0] >> 13 == 1 || address.is_unique_local()
}

/// Returns the IPv4 address that stands in for a client. It is the same on every server, and for the client's whole /64, so that
/// a program's limits per address hold.
pub fn stand_in(client: Ipv6Addr) -> Ipv4Addr {
    let (first, last) = (u32::from(STAND_INS.network()) + 1, u32::from(STAND_INS.broadcast()));
    Ipv4Addr::from(first + (hash(client) % u64::from(last - first)) as u32)
}

/// Hashes a client's /64 with 64-bit FNV-1a (RFC 9923).
fn hash(client: Ipv6Addr) -> u64 {
    client.octets()[..8].iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn config(public_ipv6: serde_json::Value) -> Config {
        let mac = [2, 0, 0, 0, 0, 1];
        let remote = json!({"number": 2, "underlay": "192.0.2.2", "address": "10.0.2.0", "mac": mac, "subnet": "10.0.2.0/24"});
        let route = |port: u16, more: (&str, serde_json::Value)| {
            let mut route = json!({"port": port, "protocol": "tcp", "targets": ["10.0.1.2:80 weight=2", "10.0.2.2:80"]});
            route[more.0] = more.1;
            route
        };
        let dataplane = json!({
            "bridge": {"name": "roost0", "address": "10.0.1.1", "subnet": "10.0.1.0/24"}, "range": "10.0.0.0/16",
            "overlay": {"name": "roost-vx", "vni": 7, "port": 4789, "local": "192.0.2.1", "address": "10.0.1.0", "mac": mac,
                "number": 1, "remotes": [remote]},
            "routes": [
                route(1, ("count", json!(2))), route(3, ("address", json!("0.0.0.0"))), route(4, ("address", json!("127.0.0.1"))),
                route(5, ("vip", json!("10.0.0.9"))), route(6, ("targets", json!([]))), route(7, ("count", json!(2_000))),
            ],
            "public_ipv6": public_ipv6,
        });
        Config::new(&model::json::from_value(dataplane).unwrap(), Path::new("pods"), PathBuf::new())
    }

    #[test]
    fn only_served_ports_on_all_addresses_are_open() {
        assert!(config(json!(null)).ports.is_empty());
        let config = config(json!({}));
        assert_eq!(config.ports.iter().map(|port| port.number).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(config.relays, BTreeMap::from([(Ipv4Addr::new(10, 0, 2, 2), Ipv4Addr::new(10, 0, 2, 1))]));
        let chosen = [0, 1, 2, 3].map(|turn| config.ports[1].choose(Ipv6Addr::LOCALHOST, turn).unwrap().to_string());
        assert_eq!(chosen, ["10.0.1.2:81", "10.0.1.2:81", "10.0.2.2:81", "10.0.1.2:81"]);
    }

    #[test]
    fn a_stand_in_belongs_to_the_subnet_of_its_client() {
        let [one, same, other] = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"].map(|text| stand_in(text.parse().unwrap()));
        assert!(one == same && one != other && STAND_INS.contains(&one) && STAND_INS.contains(&other));
    }
}
