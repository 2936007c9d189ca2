//! Builds the netlink requests that change links, addresses, neighbours, routes and policy rules.

use crate::{
    error::{Error, Result},
    identifiers::PROTOCOL,
    kernel::netlink::Request,
    links::routing::{Forwarding, MAIN_TABLE, Neighbour, Path, Policy, PolicyAction},
};
use ipnet::{IpNet, Ipv4Net};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE},
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{AddressAttribute, AddressMessage},
        link::{InfoData, InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState},
        route::{RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteProtocol, RouteScope, RouteType},
        rule::{RuleAction, RuleAttribute, RuleFlags, RuleMessage},
    },
};
use std::net::{IpAddr, Ipv4Addr};

/// Whether a request adds or removes an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Add,
    Remove,
}

impl Change {
    const fn verb(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Remove => "remove",
        }
    }

    /// Returns the errnos that mean that the object is already in the desired state.
    const fn ignored_errnos(self) -> &'static [i32] {
        match self {
            Self::Add => &[libc::EEXIST],
            Self::Remove => &[libc::ENOENT, libc::ESRCH, libc::EADDRNOTAVAIL, libc::ENODEV],
        }
    }

    const fn flags(self) -> u16 {
        match self {
            Self::Add => NLM_F_CREATE | NLM_F_REPLACE,
            Self::Remove => 0,
        }
    }

    pub(super) fn request(self, what: &str, message: RouteNetlinkMessage) -> Request {
        Request { what: format!("{} {what}", self.verb()), message, flags: self.flags(), ignored_errnos: self.ignored_errnos() }
    }
}

/// Builds a request that adds or removes a static neighbour on the link `index`.
pub fn neighbour_request(change: Change, index: u32, (address, mac): Neighbour) -> Request {
    let mut message = neighbour_message(index, mac);
    message.header.family = AddressFamily::Inet;
    message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(address)));
    change.request(&format!("neighbour {address}"), wrap_neighbour_message(change, message))
}

/// Builds a request that adds or removes a forwarding entry on the VXLAN link `index`.
pub fn forwarding_request(change: Change, index: u32, (mac, underlay): Forwarding) -> Request {
    let mut message = neighbour_message(index, mac);
    message.header.family = AddressFamily::Bridge;
    message.header.flags = NeighbourFlags::Own;
    let to = match underlay {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    };
    message.attributes.push(NeighbourAttribute::Destination(to));
    change.request(&format!("forwarding entry for {underlay}"), wrap_neighbour_message(change, message))
}

/// Builds a request that pins a MAC address to a bridge port. The bridge then does not need to learn the address, and cannot
/// learn it on another port.
pub fn port_address_request(port: u32, mac: [u8; 6]) -> Request {
    let mut message = neighbour_message(port, mac);
    message.header.family = AddressFamily::Bridge;
    message.header.flags = NeighbourFlags::Controller;
    // The state `Permanent` would mark this as an address of the bridge itself.
    message.header.state = NeighbourState::Noarp;
    Change::Add.request("link address of a bridge's port", RouteNetlinkMessage::NewNeighbour(message))
}

pub(super) fn neighbour_message(index: u32, mac: [u8; 6]) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.ifindex = index;
    message.header.state = NeighbourState::Permanent;
    message.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    message
}

pub(super) fn wrap_neighbour_message(change: Change, message: NeighbourMessage) -> RouteNetlinkMessage {
    match change {
        Change::Add => RouteNetlinkMessage::NewNeighbour(message),
        Change::Remove => RouteNetlinkMessage::DelNeighbour(message),
    }
}

/// Builds a request for a route through a gateway on the link `index`. The route is `onlink`, because the gateway is directly
/// reachable on that link.
pub fn path_request(change: Change, index: u32, path: Path) -> Request {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message.header.destination_prefix_length = path.to.prefix_len();
    // A table above 255 is set only in the attribute, with `RT_TABLE_UNSPEC` in the header.
    message.header.table = u8::try_from(path.table).unwrap_or(0);
    message.header.protocol = RouteProtocol::Other(PROTOCOL);
    message.header.scope = RouteScope::Universe;
    message.header.kind = RouteType::Unicast;
    message.header.flags = RouteFlags::Onlink;
    message.attributes.push(RouteAttribute::Table(path.table));
    if path.to.prefix_len() > 0 {
        message.attributes.push(RouteAttribute::Destination(RouteAddress::Inet(path.to.network())));
    }
    message.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet(path.via)));
    message.attributes.push(RouteAttribute::Oif(index));
    let order = match change {
        Change::Add => RouteNetlinkMessage::NewRoute(message),
        Change::Remove => RouteNetlinkMessage::DelRoute(message),
    };
    change.request(&format!("route to {} in table {}", path.to, path.table), order)
}

/// Builds a request that adds or removes a policy routing rule.
pub fn policy_request(change: Change, policy: Policy) -> Request {
    let mut message = RuleMessage::default();
    message.header.family = AddressFamily::Inet;
    message.attributes.push(RuleAttribute::Priority(policy.priority));
    message.attributes.push(RuleAttribute::Protocol(RouteProtocol::Other(PROTOCOL)));
    if let Some(from) = policy.from {
        message.header.src_len = from.prefix_len();
        message.attributes.push(RuleAttribute::Source(IpAddr::V4(from.network())));
    }
    if let Some((mark, mask)) = policy.mark {
        message.attributes.push(RuleAttribute::FwMark(mark));
        message.attributes.push(RuleAttribute::FwMask(mask));
    }
    if policy.invert {
        message.header.flags = RuleFlags::Invert;
    }
    match policy.action {
        PolicyAction::Table(table) => {
            message.header.action = RuleAction::ToTable;
            message.attributes.push(RuleAttribute::Table(table));
        }
        PolicyAction::Goto(priority) => {
            message.header.action = RuleAction::Goto;
            message.attributes.push(RuleAttribute::Goto(priority));
        }
        PolicyAction::Nop => message.header.action = RuleAction::Nop,
    }
    let order = match change {
        Change::Add => RouteNetlinkMessage::NewRule(message),
        Change::Remove => RouteNetlinkMessage::DelRule(message),
    };
    // Without `NLM_F_EXCL` the kernel would add a duplicate rule. With it, a duplicate fails with `EEXIST`.
    let flags = if change == Change::Add { NLM_F_CREATE | NLM_F_EXCL } else { 0 };
    Request { flags, ..change.request(&format!("policy rule {}", policy.priority), order) }
}

/// Builds a request that adds or removes an address on the link `index`.
pub fn address_request(change: Change, index: u32, address: impl Into<IpAddr>, prefix: u8) -> Request {
    let (mut message, address) = (AddressMessage::default(), address.into());
    message.header.family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    message.header.prefix_len = prefix;
    message.header.index = index;
    message.attributes.push(AddressAttribute::Local(address));
    message.attributes.push(AddressAttribute::Address(address));
    if let (IpAddr::V4(address), true) = (address, prefix < 31)
        && let Ok(net) = Ipv4Net::new(address, prefix)
    {
        message.attributes.push(AddressAttribute::Broadcast(net.broadcast()));
    }
    let order = match change {
        Change::Add => RouteNetlinkMessage::NewAddress(message),
        Change::Remove => RouteNetlinkMessage::DelAddress(message),
    };
    change.request(&format!("address {address}/{prefix}"), order)
}

/// Builds a request for a route without a gateway, to a subnet that is directly reachable on the link `index`.
pub fn subnet_request(change: Change, index: u32, to: IpNet) -> Request {
    let mut message = RouteMessage::default();
    message.header.address_family = if to.addr().is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    message.header.destination_prefix_length = to.prefix_len();
    message.header.table = MAIN_TABLE as u8;
    message.header.protocol = RouteProtocol::Other(PROTOCOL);
    message.header.scope = if to.addr().is_ipv4() { RouteScope::Link } else { RouteScope::Universe };
    message.header.kind = RouteType::Unicast;
    message.attributes.push(RouteAttribute::Destination(to.network().into()));
    message.attributes.push(RouteAttribute::Oif(index));
    let order = match change {
        Change::Add => RouteNetlinkMessage::NewRoute(message),
        Change::Remove => RouteNetlinkMessage::DelRoute(message),
    };
    change.request(&format!("route to {to}"), order)
}

/// Builds a request that adds a default route through `gateway` on the link `index`.
pub fn default_route_request(index: u32, gateway: Ipv4Addr) -> Request {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message.header.table = MAIN_TABLE as u8;
    message.header.protocol = RouteProtocol::Boot;
    message.header.scope = RouteScope::Universe;
    message.header.kind = RouteType::Unicast;
    message.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet(gateway)));
    message.attributes.push(RouteAttribute::Oif(index));
    Change::Add.request(&format!("default route through {gateway}"), RouteNetlinkMessage::NewRoute(message))
}

/// Builds a request that deletes the link with this name.
pub fn remove_link_request(name: &str) -> Request {
    let mut message = LinkMessage::default();
    message.attributes.push(LinkAttribute::IfName(name.to_owned()));
    Change::Remove.request(&format!("link {name}"), RouteNetlinkMessage::DelLink(message))
}

/// Builds a request that removes the link with this index, if it exists.
pub fn remove_link_at_request(index: u32) -> Request {
    let mut message = LinkMessage::default();
    message.header.index = index;
    Change::Remove.request(&format!("link {index}"), RouteNetlinkMessage::DelLink(message))
}

/// Builds a request that sets a link's MTU.
pub fn mtu_request(name: &str, index: u32, mtu: u32) -> Request {
    let mut message = LinkMessage::default();
    message.header.index = index;
    message.attributes.push(LinkAttribute::Mtu(mtu));
    link_request(format!("set MTU of {name}"), message, 0)
}

/// Builds a request that changes an existing link if `flags` is 0, and otherwise creates a link.
pub fn link_request(what: String, message: LinkMessage, flags: u16) -> Request {
    let order = if flags == 0 { RouteNetlinkMessage::SetLink(message) } else { RouteNetlinkMessage::NewLink(message) };
    Request { what, message: order, flags, ignored_errnos: &[] }
}

/// Builds the message that creates a link of the given type.
pub fn new_link(name: &str, kind: InfoKind, data: Option<InfoData>) -> LinkMessage {
    let mut message = LinkMessage::default();
    message.attributes.push(LinkAttribute::IfName(name.to_owned()));
    let info = std::iter::once(LinkInfo::Kind(kind)).chain(data.map(LinkInfo::Data));
    message.attributes.push(LinkAttribute::LinkInfo(info.collect()));
    message
}

/// Adds the flag that sets the link up to a link message.
pub fn set_up_flag(message: &mut LinkMessage) {
    message.header.flags = LinkFlags::Up;
    message.header.change_mask = LinkFlags::Up;
}

/// Checks that `name` is valid as an interface name for the kernel (`dev_valid_name`) and as a quoted name for nft.
pub fn check_interface(name: &str) -> Result<()> {
    let fine = (1..=15).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
    if fine { Ok(()) } else { Err(Error::BadInterface(name.to_owned())) }
}

/// Builds the request that makes connections to the loopback address `to` come from `source`. They can then be redirected out of
/// the namespace without `route_localnet`, which would open its loopback services to its neighbours.
pub fn loopback_source_request(index: u32, to: Ipv4Addr, source: Ipv4Addr) -> Request {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message.header.destination_prefix_length = 32;
    message.header.table = libc::RT_TABLE_LOCAL;
    message.header.protocol = RouteProtocol::Boot;
    message.header.scope = RouteScope::Host;
    message.header.kind = RouteType::Local;
    message.attributes.push(RouteAttribute::Destination(RouteAddress::Inet(to)));
    message.attributes.push(RouteAttribute::PrefSource(RouteAddress::Inet(source)));
    message.attributes.push(RouteAttribute::Oif(index));
    Change::Add.request(&format!("route to {to}"), RouteNetlinkMessage::NewRoute(message))
}
