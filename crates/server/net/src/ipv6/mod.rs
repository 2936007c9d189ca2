//! Configures IPv6 on the server's interfaces. This is a separate pass after IPv4, which runs only while a local network has
//! IPv6. A failure here does not affect IPv4.

pub mod bgp;
pub mod desired;
mod settings;

use crate::{
    error::{Error, Result},
    kernel::{
        ipv6::{Item, request},
        netlink::Netlink,
        queries::Link,
    },
    links::{repairs::changes, segments::parse_network_number},
};
use desired::Interface;
use ipnet::Ipv6Net;
use model::{
    collections::CollectMap as _,
    network::{
        dataplane::{BRIDGE, Dataplane, TUNNEL},
        ipv6::{LINK_LOCAL, MIN_IPV6_MTU, TRANSIT},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Reconciles IPv6 addresses, neighbours, routes and sysctls with `dataplane`. Returns the number of changes.
pub fn ensure(netlink: &Netlink, dataplane: &Dataplane) -> Result<usize> {
    let (links, addresses) = (netlink.links()?, netlink.addresses()?);
    let by_name: BTreeMap<&str, &Link> = links.iter().map(|link| (link.name.as_str(), link)).collect_map();
    let find = |interface: &Interface| match interface {
        Interface::Named(name) => by_name.get(name.as_str()).copied().ok_or_else(|| Error::NoBridge(name.clone())),
        Interface::Underlay(own) => {
            let index = addresses.iter().find(|(_, address, _)| address == own).map(|(index, ..)| *index);
            links.iter().find(|link| Some(link.index) == index).ok_or(Error::NoUnderlay((*own).into()))
        }
    };
    let seen = observe(netlink, &links)?;
    let mut wanted = BTreeSet::new();
    for (interface, items) in desired::server_items(dataplane) {
        let link = find(&interface)?;
        if items.iter().any(|item| !seen.contains(&(link.index, *item))) {
            enable(link)?;
        }
        wanted.extend(items.into_iter().map(|item| (link.index, item)));
    }
    Ok(settings::enable_forwarding(&links)? + apply(netlink, &seen, &wanted)?)
}

/// Removes Roost's IPv6 addresses, neighbours and routes, and leaves the sysctls as they are.
pub fn clear(netlink: &Netlink) -> Result<usize> {
    if !settings::is_supported() {
        return Ok(0);
    }
    apply(netlink, &observe(netlink, &netlink.links()?)?, &BTreeSet::new())
}

fn enable(link: &Link) -> Result<()> {
    if !settings::is_supported() {
        return Err(Error::BadLink("this server's kernel has no IPv6: boot it without ipv6.disable=1".to_owned()));
    }
    if link.mtu < MIN_IPV6_MTU {
        return Err(Error::BadLink(format!("interface {} has an MTU of {}, and IPv6 needs {MIN_IPV6_MTU}", link.name, link.mtu)));
    }
    settings::enable(&link.name, is_ours(link))
}

fn is_ours(link: &Link) -> bool {
    [BRIDGE, TUNNEL].contains(&link.name.as_str()) || parse_network_number(&link.name).is_some()
}

fn apply(netlink: &Netlink, seen: &BTreeSet<(u32, Item)>, wanted: &BTreeSet<(u32, Item)>) -> Result<usize> {
    let requests = changes(seen, wanted, |change, (index, item)| request(change, index, item));
    let count = requests.len();
    netlink.batch(requests).map(|()| count)
}

/// Lists the IPv6 addresses, neighbours and routes that Roost manages: all of those on its bridges and tunnels, and on other
/// interfaces only those with its prefixes or protocol number.
fn observe(netlink: &Netlink, links: &[Link]) -> Result<BTreeSet<(u32, Item)>> {
    let ours: BTreeSet<u32> = links.iter().filter(|link| is_ours(link)).map(|link| link.index).collect();
    let addresses = netlink.addresses()?.into_iter().filter_map(|(index, address, length)| {
        let IpAddr::V6(address) = address else { return None };
        let is_ours = ours.contains(&index) || TRANSIT.0.contains(&address) || LINK_LOCAL.0.contains(&address);
        is_ours.then_some((index, Item::Address(Ipv6Net::new(address, length).ok()?)))
    });
    let neighbours = netlink.neighbours6()?.into_iter().filter_map(|(index, address, mac)| match address {
        IpAddr::V6(address) if ours.contains(&index) => Some((index, Item::Neighbour(address, mac))),
        _ => None,
    });
    Ok(addresses.chain(neighbours).chain(netlink.routes6()?).collect())
}
