//! Helpers that reconcile any of Roost's links: its MAC address, MTU, state, addresses and sysctls.

use crate::{
    error::{Error, Result},
    identifiers::address_mac,
    kernel::{
        netlink::{Netlink, Request},
        queries::Link,
        requests::{Change, address_request, link_request, new_link, set_up_flag},
        sysctl,
    },
    links::routing::{Difference, difference, reverse_path_filter},
};
use model::network::dataplane::Bridge;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::link::{AfSpecInet6, AfSpecUnspec, In6AddrGenMode, InfoBridge, InfoData, InfoKind, LinkAttribute, LinkMessage},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

/// The standard Ethernet MTU (RFC 894), which is assumed while the server has no uplink.
pub const DEFAULT_MTU: u32 = 1500;

/// Creates or repairs a bridge. Returns the number of changes.
pub fn ensure_bridge(netlink: &Netlink, bridge: &Bridge, mtu: u32) -> Result<usize> {
    let mac = address_mac(bridge.address);
    let mut changes = 0;
    if netlink.link(&bridge.name)?.is_none() {
        let mut message =
            new_link(&bridge.name, InfoKind::Bridge, Some(InfoData::Bridge(vec![InfoBridge::MulticastSnooping(false)])));
        message.attributes.push(LinkAttribute::Address(mac.to_vec()));
        message.attributes.push(LinkAttribute::Mtu(mtu));
        netlink.batch(vec![link_request(format!("add bridge {}", bridge.name), message, NLM_F_CREATE | NLM_F_EXCL)])?;
        changes += 1;
    }
    let link = netlink.link(&bridge.name)?.ok_or_else(|| Error::NoBridge(bridge.name.clone()))?;
    let (settings, count) = link_repairs(&link, mac, mtu);
    let addresses = address_repairs(netlink, &link, bridge.address, bridge.subnet.prefix_len())?;
    changes += count + addresses.len();
    netlink.batch(settings.into_iter().chain(addresses).collect())?;
    Ok(changes)
}

/// Returns the requests that give a link this MAC address and MTU and set it up without IPv6 addresses, and the number of
/// changes. There are no requests if the link is already correct.
pub fn link_repairs(link: &Link, mac: [u8; 6], mtu: u32) -> (Vec<Request>, usize) {
    let mut message = LinkMessage::default();
    message.header.index = link.index;
    if link.mac != mac {
        message.attributes.push(LinkAttribute::Address(mac.to_vec()));
    }
    if link.mtu != mtu {
        message.attributes.push(LinkAttribute::Mtu(mtu));
    }
    let mut requests = Vec::new();
    if !link.up {
        requests.push(without_ipv6(&link.name, link.index));
        set_up_flag(&mut message);
    }
    if !link.up || !message.attributes.is_empty() {
        requests.push(link_request(format!("set link {}", link.name), message, 0));
    }
    let changes = usize::from(!requests.is_empty());
    (requests, changes)
}

/// Builds a request that stops the kernel from generating an IPv6 link-local address for a link. Pods use IPv4 between each
/// other, and every extra address adds attack surface.
pub fn without_ipv6(name: &str, index: u32) -> Request {
    let mut message = LinkMessage::default();
    message.header.index = index;
    let mode = AfSpecInet6::AddrGenMode(In6AddrGenMode::None);
    message.attributes.push(LinkAttribute::AfSpecUnspec(vec![AfSpecUnspec::Inet6(vec![mode])]));
    // A kernel without IPv6 rejects the address family.
    Request {
        ignored_errnos: &[libc::EAFNOSUPPORT, libc::EINVAL, libc::EOPNOTSUPP],
        ..link_request(format!("set link {name}"), message, 0)
    }
}

/// Returns the requests that give a link this IPv4 address and remove all its others.
pub fn address_repairs(netlink: &Netlink, link: &Link, address: Ipv4Addr, prefix: u8) -> Result<Vec<Request>> {
    let there = netlink.addresses()?.into_iter().filter_map(|(index, seen, length)| match seen {
        IpAddr::V4(seen) if index == link.index => Some((seen, length)),
        _ => None,
    });
    let there = there.collect();
    let Difference { remove, add } = difference(&there, &[(address, prefix)].into());
    let gone = remove.into_iter().map(|(address, prefix)| address_request(Change::Remove, link.index, address, prefix));
    let new = add.into_iter().map(|(address, prefix)| address_request(Change::Add, link.index, address, prefix));
    Ok(gone.chain(new).collect())
}

/// Sets a link's `rp_filter`, `forwarding` and `route_localnet`. `route_localnet` lets the server's own connections to 127.0.0.1
/// be forwarded to a pod. Roost's rules drop packets with a loopback address that come from pods or the tunnel before they are
/// routed.
pub fn ensure_settings(name: &str) -> Result<usize> {
    let filter = reverse_path_filter(sysctl::read("net/ipv4/conf/all/rp_filter")?);
    let set = |setting: &str, value| sysctl::ensure(&format!("net/ipv4/conf/{name}/{setting}"), value).map(usize::from);
    Ok(set("rp_filter", filter)? + set("route_localnet", 1)? + set("forwarding", 1)?)
}

/// Returns the requests that turn `seen` into `wanted`, with removals first.
pub fn changes<T: Ord + Copy>(seen: &BTreeSet<T>, wanted: &BTreeSet<T>, request: impl Fn(Change, T) -> Request) -> Vec<Request> {
    let Difference { remove, add } = difference(seen, wanted);
    let gone = remove.into_iter().map(|value| request(Change::Remove, value));
    gone.chain(add.into_iter().map(|value| request(Change::Add, value))).collect()
}
