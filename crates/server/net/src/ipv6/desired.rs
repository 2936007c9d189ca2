//! The desired IPv6 configuration of a server and its pods, derived from that of IPv4. This module does no I/O.

use crate::{identifiers::address_mac, kernel::ipv6::Item, links::routing::MAIN_TABLE, pods::interfaces::PodInterface};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use model::network::{
    dataplane::{Dataplane, LinkIpv6, Remote, Segment, Uplink},
    ipv6::{LINK_LOCAL, Prefix, TRANSIT},
    wireguard::WireGuardLink,
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// An interface of the server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interface {
    /// An interface that Roost created, by name.
    Named(String),
    /// The interface that has this underlay address of the server.
    Underlay(Ipv4Addr),
}

/// Returns the desired IPv6 addresses, neighbours and routes for each interface of a server.
pub fn server_items(dataplane: &Dataplane) -> BTreeMap<Interface, Vec<Item>> {
    let mut all = dataplane.ipv6.map(|prefix| default_network_items(dataplane, prefix)).unwrap_or_default();
    let local = dataplane.overlay.as_ref().and_then(|overlay| ipv4(overlay.local));
    for segment in &dataplane.segments {
        let Some(prefix) = segment.ipv6 else { continue };
        let bridge = segment.bridge();
        all.insert(Interface::Named(bridge.name), addresses(prefix, bridge.address, bridge.subnet.prefix_len()));
        let transit = |local| addresses(TRANSIT, local, 0);
        match (&segment.beyond, local) {
            (Uplink::Tunnel { remotes, .. }, _) => {
                let neighbours = remotes.keys().map(|remote| Item::Neighbour(prefix.address(*remote), address_mac(*remote)));
                all.insert(Interface::Named(segment.tunnel()), neighbours.collect());
            }
            (Uplink::Routes(slices), Some(local)) => {
                let routes = slices.iter().filter_map(|(to, via)| Some(route(prefix.subnet(*to), TRANSIT.address(ipv4(*via)?))));
                all.entry(Interface::Underlay(local)).or_insert_with(|| transit(local)).extend(routes);
            }
            (Uplink::Announced(_), Some(local)) => {
                all.entry(Interface::Underlay(local)).or_insert_with(|| transit(local));
            }
            _ => {}
        }
    }
    all
}

/// Returns the IPv6 addresses, neighbours and routes of the default network. Its IPv6 traffic uses the tunnel whatever the
/// network's type, so the underlay interface needs none.
fn default_network_items(Dataplane { bridge, overlay, .. }: &Dataplane, prefix: Prefix) -> BTreeMap<Interface, Vec<Item>> {
    let to = |remote: &Remote| {
        let via = LINK_LOCAL.address(remote.address);
        [Item::Neighbour(via, remote.mac), route(prefix.subnet(remote.subnet.trunc()), via)]
    };
    let tunnel =
        overlay.iter().map(|tunnel| (Interface::Named(tunnel.name.clone()), tunnel.remotes.iter().flat_map(to).collect()));
    let own = addresses(prefix, bridge.address, bridge.subnet.prefix_len());
    tunnel.chain([(Interface::Named(bridge.name.clone()), own)]).collect()
}

/// Returns the IPv6 addresses and routes of a pod's interface. An interface without the default route gets its own routing table,
/// and the second value is then the source address that selects that table.
pub fn pod_items(interface: &PodInterface<'_>, LinkIpv6 { prefix, routes }: &LinkIpv6) -> (Vec<Item>, Option<Ipv6Addr>) {
    let gateway = prefix.address(interface.gateway);
    let mut items = addresses(*prefix, interface.address, interface.prefix);
    items.extend(routes.iter().map(|to| route(*to, gateway)));
    if routes.contains(&Ipv6Net::default()) {
        return (items, None);
    }
    let (table, own) = (interface.table(), prefix.subnet(Ipv4Net::new_assert(interface.address, interface.prefix)));
    items.push(Item::Route { table, to: own.trunc(), via: None });
    items.push(Item::Route { table, to: Ipv6Net::default(), via: Some(gateway) });
    (items, Some(own.addr()))
}

/// Returns the WireGuard link with the IPv6 counterpart of each of its addresses and allowed subnets added.
pub fn extend_wireguard_link(mut link: WireGuardLink, segments: &[Segment]) -> WireGuardLink {
    let networks: Vec<(Ipv4Net, Prefix)> = segments.iter().filter_map(|segment| Some((segment.range, segment.ipv6?))).collect();
    let counterpart = |subnet: &IpNet| {
        let IpNet::V4(subnet) = subnet else { return None };
        networks.iter().find(|(range, _)| range.contains(subnet)).map(|(_, prefix)| IpNet::V6(prefix.subnet(*subnet)))
    };
    for list in link.peers.iter_mut().map(|peer| &mut peer.allowed).chain([&mut link.addresses]) {
        let more: Vec<IpNet> = list.iter().filter_map(counterpart).collect();
        list.extend(more);
    }
    link
}

/// Returns the routable and the link-local IPv6 address that are derived from an IPv4 address and its prefix length.
fn addresses(prefix: Prefix, address: Ipv4Addr, length: u8) -> Vec<Item> {
    let own = prefix.subnet(Ipv4Net::new_assert(address, length));
    vec![Item::Address(own), Item::Address(Ipv6Net::new_assert(LINK_LOCAL.address(address), 64))]
}

const fn route(to: Ipv6Net, via: Ipv6Addr) -> Item {
    Item::Route { table: MAIN_TABLE, to, via: Some(via) }
}

const fn ipv4(address: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(address) = address { Some(address) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_networks_with_ipv6_get_addresses_and_routes() {
        let text = r#"{"bridge": {"name": "roost0", "address": "10.0.1.1", "subnet": "10.0.1.0/24"}, "range": "10.0.0.0/16", "routes": [],
            "overlay": {"name": "roost-vx", "vni": 7, "port": 4789, "local": "192.168.0.1", "address": "10.0.1.0",
                "mac": [2, 0, 0, 0, 0, 1], "number": 1, "remotes": []},
            "segments": [{"number": 1, "range": "10.8.0.0/24", "subnet": "10.8.0.0/24", "beyond": "nowhere"},
                {"number": 2, "range": "10.9.0.0/16", "subnet": "10.9.1.0/24", "ipv6": "fd00::/64",
                 "beyond": {"routes": {"10.9.2.0/24": "192.168.0.2"}}}]}"#;
        let all = server_items(&model::json::from_str(text).unwrap());
        let address = |text: &str| Item::Address(text.parse().unwrap());
        let far = route("fd00::a09:200/120".parse().unwrap(), "fd52:6f6f:7374::c0a8:2".parse().unwrap());
        let bridge = vec![address("fd00::a09:101/120"), address("fe80::5253:a09:101/64")];
        let underlay = vec![address("fd52:6f6f:7374::c0a8:1/96"), address("fe80::5253:c0a8:1/64"), far];
        assert_eq!(
            all,
            [(Interface::Named("rn2".into()), bridge), (Interface::Underlay([192, 168, 0, 1].into()), underlay)].into()
        );
    }
}
