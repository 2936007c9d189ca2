//! Lists the routes that the server has apart from Roost's.

use crate::{bgp::METRIC, error::Result, identifiers::PROTOCOL, kernel::netlink::Netlink, links::segments::parse_network_number};
use ipnet::Ipv4Net;
use model::network::dataplane::{BRIDGE, TUNNEL, WIREGUARD_INTERFACE};
use rtnetlink::packet_route::{
    AddressFamily, RouteNetlinkMessage,
    route::{RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteType},
};
use std::collections::BTreeSet;

/// Returns the destinations of other programs' IPv4 routes. It reads all tables, because many VPNs have one of their own.
pub fn host_routes() -> Result<Vec<Ipv4Net>> {
    // On the driver's shared socket, the start of a pod would wait for a long list of routes.
    let netlink = Netlink::open()?;
    let is_ours = |name: &str| [BRIDGE, TUNNEL, WIREGUARD_INTERFACE].contains(&name) || parse_network_number(name).is_some();
    let ours: BTreeSet<u32> = netlink.links()?.iter().filter(|link| is_ours(&link.name)).map(|link| link.index).collect();
    let mut ask = RouteMessage::default();
    ask.header.address_family = AddressFamily::Inet;
    let all = netlink.dump("list routes", RouteNetlinkMessage::GetRoute(ask))?;
    let found = all.iter().filter_map(|message| match message {
        RouteNetlinkMessage::NewRoute(route) => destination(route, &ours),
        _ => None,
    });
    Ok(found.collect())
}

/// Returns a route's destination, unless it leads nowhere, is Roost's, or leaves through one of the links `ours`.
fn destination(route: &RouteMessage, ours: &BTreeSet<u32>) -> Option<Ipv4Net> {
    let mut to = None;
    for attribute in &route.attributes {
        match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => to = Some(*address),
            RouteAttribute::Oif(index) if ours.contains(index) => return None,
            RouteAttribute::Priority(METRIC) => return None,
            _ => {}
        }
    }
    let leads_somewhere = matches!(route.header.kind, RouteType::Unicast | RouteType::Local);
    let to = to.filter(|_| leads_somewhere && route.header.protocol != RouteProtocol::Other(PROTOCOL))?;
    Ipv4Net::new(to, route.header.destination_prefix_length).ok()
}
