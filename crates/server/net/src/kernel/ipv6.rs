//! Netlink messages about IPv6 addresses, neighbours, routes and policy rules.

use super::requests::{Change, address_request, neighbour_message, subnet_request, wrap_neighbour_message};
use crate::{
    error::Result,
    identifiers::PROTOCOL,
    kernel::netlink::{Netlink, Request},
};
use ipnet::Ipv6Net;
use model::network::ipv6::TRANSIT;
use rtnetlink::{
    packet_core::NLM_F_CREATE,
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{AddressAttribute, AddressHeaderFlags, CacheInfo},
        neighbour::{NeighbourAddress, NeighbourAttribute},
        route::{RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteType},
        rule::{RuleAction, RuleAttribute, RuleMessage},
    },
};
use std::net::Ipv6Addr;

/// An IPv6 setting of an interface. Addresses sort first, because routes need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// An address with its prefix length.
    Address(Ipv6Net),
    /// A permanent neighbour.
    Neighbour(Ipv6Addr, [u8; 6]),
    /// A route. Without `via`, the destination is directly on the link.
    Route { table: u32, to: Ipv6Net, via: Option<Ipv6Addr> },
}

/// Builds a request that adds an IPv6 address, neighbour or route to the interface `index`, or removes it.
pub fn request(change: Change, index: u32, item: Item) -> Request {
    match item {
        Item::Address(own) => address(change, index, own),
        Item::Neighbour(address, mac) => {
            let mut message = neighbour_message(index, mac);
            message.header.family = AddressFamily::Inet6;
            message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)));
            change.request(&format!("neighbour {address}"), wrap_neighbour_message(change, message))
        }
        Item::Route { table, to, via } => {
            let mut request = subnet_request(change, index, to.into());
            if let RouteNetlinkMessage::NewRoute(message) | RouteNetlinkMessage::DelRoute(message) = &mut request.message {
                message.attributes.push(RouteAttribute::Table(table));
                message.attributes.extend(via.map(|via| RouteAttribute::Gateway(RouteAddress::Inet6(via))));
            }
            request
        }
    }
}

/// Builds the request for an IPv6 address. Roost allocates unique addresses, so they skip duplicate address detection and work at
/// once. A transit address (the server's next-hop address for other servers) is marked as deprecated, so that the server does not
/// use it as the source of its own connections.
fn address(change: Change, index: u32, own: Ipv6Net) -> Request {
    let mut request = address_request(change, index, own.addr(), own.prefix_len());
    if let RouteNetlinkMessage::NewAddress(message) = &mut request.message {
        message.header.flags = AddressHeaderFlags::Nodad;
        if TRANSIT.0.contains(&own.addr()) {
            let mut lifetimes = CacheInfo::default();
            lifetimes.ifa_valid = u32::MAX;
            message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
        }
    }
    request
}

/// Builds requests that replace a table's policy rule, so that packets with the source `from` use the table. With `None`, the
/// rule is only removed. The table's number is also the rule's priority.
pub fn source_requests(table: u32, from: Option<Ipv6Addr>) -> Vec<Request> {
    let mut message = RuleMessage::default();
    message.header.family = AddressFamily::Inet6;
    message.header.action = RuleAction::ToTable;
    message.attributes.extend([RuleAttribute::Priority(table), RuleAttribute::Table(table)]);
    let what = format!("IPv6 policy rule {table}");
    let remove = Change::Remove.request(&what, RouteNetlinkMessage::DelRule(message.clone()));
    let Some(from) = from else { return vec![remove] };
    message.header.src_len = 128;
    message.attributes.push(RuleAttribute::Source(from.into()));
    vec![remove, Request { flags: NLM_F_CREATE, ..Change::Add.request(&what, RouteNetlinkMessage::NewRule(message)) }]
}

/// Builds the request for a route that delivers packets for `to` to the namespace's own sockets, without giving an interface such
/// an address. `loopback` is the index of `lo`.
pub fn local_route_request(loopback: u32, table: u32, to: Ipv6Net) -> Request {
    let mut request = request(Change::Add, loopback, Item::Route { table, to, via: None });
    if let RouteNetlinkMessage::NewRoute(message) = &mut request.message {
        message.header.kind = RouteType::Local;
    }
    request
}

impl Netlink {
    /// Lists Roost's IPv6 routes that have a next hop, each with its interface index.
    pub fn routes6(&self) -> Result<Vec<(u32, Item)>> {
        let mut ask = RouteMessage::default();
        ask.header.address_family = AddressFamily::Inet6;
        ask.header.protocol = RouteProtocol::Other(PROTOCOL);
        Ok(self.dump("list routes", RouteNetlinkMessage::GetRoute(ask))?.into_iter().filter_map(read_route).collect())
    }
}

fn read_route(message: RouteNetlinkMessage) -> Option<(u32, Item)> {
    let RouteNetlinkMessage::NewRoute(RouteMessage { header, attributes, .. }) = message else { return None };
    let (mut index, mut to, mut via) = (None, None, None);
    for attribute in attributes {
        match attribute {
            RouteAttribute::Oif(link) => index = Some(link),
            RouteAttribute::Destination(RouteAddress::Inet6(address)) => to = Some(address),
            RouteAttribute::Gateway(RouteAddress::Inet6(address)) => via = Some(address),
            _ => {}
        }
    }
    let to = Ipv6Net::new(to?, header.destination_prefix_length).ok()?;
    let is_ours = header.protocol == RouteProtocol::Other(PROTOCOL) && via.is_some();
    is_ours.then_some((index?, Item::Route { table: header.table.into(), to, via }))
}
