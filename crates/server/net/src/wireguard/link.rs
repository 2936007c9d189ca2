//! Reconciles the generic settings of a WireGuard link: its addresses, its MTU and the routes to its peers' subnets.

use crate::{
    error::{Error, Result},
    kernel::{
        netlink::{Netlink, Request},
        queries::Link,
        requests::{Change, address_request, link_request, set_up_flag, subnet_request},
        sysctl,
    },
    links::{
        repairs::without_ipv6,
        routing::{Difference, difference},
    },
};
use ipnet::IpNet;
use model::network::wireguard::WireGuardLink;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use std::{collections::BTreeSet, io};

/// Reconciles an existing link with `wanted`, except for its peers. Returns the number of changes.
pub fn ensure(netlink: &Netlink, wanted: &WireGuardLink) -> Result<usize> {
    let gone = || Error::kernel(format!("look for link {}", wanted.name), io::Error::from_raw_os_error(libc::ENODEV));
    let link = netlink.link(&wanted.name)?.ok_or_else(gone)?;
    let there = netlink.addresses()?.into_iter().filter(|(index, ..)| *index == link.index);
    let there = there.filter_map(|(_, address, length)| IpNet::new(address, length).ok()).collect();
    let addresses = difference(&there, &wanted.addresses.iter().copied().collect());
    let address = |change: Change, net: IpNet| address_request(change, link.index, net.addr(), net.prefix_len());
    if wanted.addresses.iter().any(|own| own.addr().is_ipv6()) {
        // Many servers disable IPv6 on new links by default.
        sysctl::ensure(&format!("net/ipv6/conf/{}/disable_ipv6", wanted.name), 0)?;
    }
    let mut requests = requests(addresses, address);
    requests.extend(settings(&link, wanted.mtu));
    let count = requests.len();
    netlink.batch(requests)?;
    // Add the routes only after the link is up, because a link that is down cannot have any.
    let routes = requests_for_routes(netlink, &link, wanted)?;
    let count = count + routes.len();
    netlink.batch(routes)?;
    Ok(count)
}

fn requests(difference: Difference<IpNet>, request: impl Fn(Change, IpNet) -> Request) -> Vec<Request> {
    let Difference { remove, add } = difference;
    let gone = remove.into_iter().map(|value| request(Change::Remove, value));
    gone.chain(add.into_iter().map(|value| request(Change::Add, value))).collect()
}

fn settings(link: &Link, mtu: u32) -> Vec<Request> {
    if link.up && link.mtu == mtu {
        return Vec::new();
    }
    let mut message = LinkMessage::default();
    message.header.index = link.index;
    message.attributes.push(LinkAttribute::Mtu(mtu));
    set_up_flag(&mut message);
    vec![without_ipv6(&link.name, link.index), link_request(format!("set link {}", link.name), message, 0)]
}

fn requests_for_routes(netlink: &Netlink, link: &Link, wanted: &WireGuardLink) -> Result<Vec<Request>> {
    let routes = difference(&netlink.subnets(link.index)?, &routes(wanted));
    Ok(requests(routes, |change, to| subnet_request(change, link.index, to)))
}

/// Returns the peers' subnets that need a route. The kernel already routes the subnets of the link's own addresses. A default
/// route is left out, because it would send WireGuard's own datagrams into the link.
fn routes(wanted: &WireGuardLink) -> BTreeSet<IpNet> {
    let behind = wanted.peers.iter().flat_map(|peer| &peer.allowed).map(IpNet::trunc);
    behind.filter(|to| to.prefix_len() > 0 && !wanted.addresses.iter().any(|own| own.trunc().contains(to))).collect()
}
