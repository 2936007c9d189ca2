//! Further networks: a bridge for each that has containers here, and what leads to those on other servers.
//!
//! Behind the bridge of a network of layer 2 is a tunnel that knows the server of each address there. It answers questions for link
//! addresses itself, so that nothing is flooded, and what goes to addresses that it does not know goes nowhere.

use crate::{
    error::{Error, Result},
    identifiers::address_mac,
    kernel::{
        netlink::{Netlink, Request},
        queries::{Link, Vxlan},
        requests::{forwarding_request, link_request, neighbour_request, new_link, remove_link_request, set_up_flag},
    },
    links::{
        repairs::{DEFAULT_MTU, changes, ensure_bridge, ensure_settings, link_repairs, without_ipv6},
        routing::{Forwarding, MAX_PACKET_BYTES, Neighbour, encrypted_mtu, tunnel_mtu},
    },
};
use api::network::dataplane::{SEGMENT_PREFIX, SEGMENT_TUNNEL_PREFIX, Segment, Uplink, VXLAN_PORT};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        RouteNetlinkMessage,
        link::{InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoPortKind, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

/// What is wanted of all further networks.
pub struct DesiredSegments<'a> {
    /// All of them.
    pub segments: &'a [Segment],
    /// Those that were looked at just now and found or made right. None: everything is to be looked at.
    pub known: Option<&'a [Segment]>,
    /// The link by which other servers are reached.
    pub underlay: Option<&'a Link>,
}

/// Makes the bridges and tunnels of all further networks equal to the value, and removes those of others. Says how many changes that
/// took. Where there are hundreds, one that comes or goes costs little more than itself.
pub fn ensure(netlink: &Netlink, wanted: &DesiredSegments<'_>) -> Result<usize> {
    let DesiredSegments { segments, known, underlay } = *wanted;
    let mut count = remove_others(netlink, segments, known)?;
    let known: Option<BTreeMap<u32, &Segment>> = known.map(|all| all.iter().map(|one| (one.number, one)).collect());
    let seen = if known.is_none() && !segments.is_empty() { Some(KernelState::query(netlink)?) } else { None };
    for segment in segments {
        let mtu = mtu(segment, underlay);
        let is_right = match (&known, &seen) {
            (Some(known), _) => known.get(&segment.number) == Some(&segment),
            (None, Some(seen)) => seen.has(segment, mtu),
            (None, None) => false,
        };
        if !is_right {
            count += repair(netlink, segment, mtu)?;
        }
        if known.is_none() || !is_right {
            count += ensure_settings(&segment.bridge().name)?;
        }
    }
    Ok(count)
}

fn repair(netlink: &Netlink, segment: &Segment, mtu: u32) -> Result<usize> {
    let count = ensure_bridge(netlink, &segment.bridge(), mtu)?;
    let Uplink::Tunnel { local, remotes } = &segment.beyond else { return Ok(count) };
    Ok(count + ensure_tunnel(netlink, segment, *local, mtu)? + ensure_remotes(netlink, &segment.tunnel(), remotes)?)
}

/// What the kernel has, asked for once for all of them.
struct KernelState {
    links: BTreeMap<String, Link>,
    addresses: BTreeMap<u32, BTreeSet<(IpAddr, u8)>>,
    neighbours: BTreeMap<u32, BTreeSet<Neighbour>>,
    forwarding: BTreeMap<u32, BTreeSet<Forwarding>>,
}

impl KernelState {
    fn query(netlink: &Netlink) -> Result<Self> {
        let mut addresses: BTreeMap<u32, BTreeSet<(IpAddr, u8)>> = BTreeMap::new();
        for (index, address, prefix) in netlink.addresses()?.into_iter().filter(|(_, address, _)| address.is_ipv4()) {
            addresses.entry(index).or_default().insert((address, prefix));
        }
        Ok(Self {
            links: netlink.links()?.into_iter().map(|link| (link.name.clone(), link)).collect(),
            addresses,
            neighbours: netlink.all_neighbours()?,
            forwarding: netlink.all_forwarding()?,
        })
    }

    /// Whether a segment is there as it should be.
    fn has(&self, segment: &Segment, mtu: u32) -> bool {
        let bridge = segment.bridge();
        let Some(link) = self.links.get(&bridge.name) else { return false };
        let addresses = BTreeSet::from([(IpAddr::V4(bridge.address), bridge.subnet.prefix_len())]);
        let is_right = |link: &Link, mac: [u8; 6]| link.up && link.mtu == mtu && link.mac == mac;
        let bridged = is_right(link, address_mac(bridge.address)) && self.addresses.get(&link.index) == Some(&addresses);
        let Uplink::Tunnel { local, remotes } = &segment.beyond else { return bridged };
        let Some(tunnel) = self.links.get(&segment.tunnel()) else { return false };
        let (neighbours, forwarding) = entries(remotes);
        bridged
            && is_right(tunnel, tunnel_mac(segment))
            && tunnel.master == Some(link.index)
            && tunnel.vxlan == vxlan(segment, *local)
            && self.neighbours.get(&tunnel.index).map_or(neighbours.is_empty(), |seen| *seen == neighbours)
            && self.forwarding.get(&tunnel.index).map_or(forwarding.is_empty(), |seen| *seen == forwarding)
    }
}

fn vxlan(segment: &Segment, local: IpAddr) -> Vxlan {
    Vxlan { vni: segment.number, port: VXLAN_PORT, local: Some(local), learning: false }
}

/// Nobody speaks from a tunnel: any link address will do that is no container's.
fn tunnel_mac(segment: &Segment) -> [u8; 6] {
    address_mac(segment.subnet.network())
}

/// What a tunnel has to know of containers elsewhere.
fn entries(remotes: &BTreeMap<Ipv4Addr, IpAddr>) -> (BTreeSet<Neighbour>, BTreeSet<Forwarding>) {
    let neighbours = remotes.keys().map(|address| (*address, address_mac(*address))).collect();
    (neighbours, remotes.iter().map(|(address, underlay)| (address_mac(*address), *underlay)).collect())
}

/// The number of the network that a link of ours belongs to.
pub fn parse_network_number(name: &str) -> Option<u32> {
    let digits = name.strip_prefix(SEGMENT_PREFIX).or_else(|| name.strip_prefix(SEGMENT_TUNNEL_PREFIX))?;
    let number = u32::from_str_radix(digits, 16).ok()?;
    (format!("{number:x}") == digits).then_some(number)
}

/// Names of the bridges and tunnels of these segments.
fn names(segments: &[Segment]) -> BTreeSet<String> {
    let tunnels = segments.iter().filter(|segment| matches!(segment.beyond, Uplink::Tunnel { .. })).map(Segment::tunnel);
    segments.iter().map(|segment| segment.bridge().name).chain(tunnels).collect()
}

/// Removes the interfaces of all other networks. The kernel is asked for its list only when it is not `known` which there are.
fn remove_others(netlink: &Netlink, segments: &[Segment], known: Option<&[Segment]>) -> Result<usize> {
    let there = match known {
        Some(known) => names(known),
        None => netlink.links()?.into_iter().map(|link| link.name).filter(|name| parse_network_number(name).is_some()).collect(),
    };
    let requests: Vec<Request> = there.difference(&names(segments)).map(|name| remove_link_request(name)).collect();
    let count = requests.len();
    netlink.batch(requests)?;
    Ok(count)
}

/// As long as packets may be on their way to other servers, unless somebody has said less.
fn mtu(segment: &Segment, underlay: Option<&Link>) -> u32 {
    let outer = underlay.map_or(DEFAULT_MTU, |link| link.mtu);
    let most = match &segment.beyond {
        Uplink::Tunnel { local, .. } => tunnel_mtu(outer, *local),
        Uplink::Encrypted(others) => encrypted_mtu(outer, others.values().map(|other| other.address)),
        Uplink::Routes(_) | Uplink::Announced(_) | Uplink::Lan(_) | Uplink::Nowhere => outer.min(MAX_PACKET_BYTES),
    };
    segment.mtu.map_or(most, |asked| asked.min(most))
}

fn ensure_tunnel(netlink: &Netlink, segment: &Segment, local: IpAddr, mtu: u32) -> Result<usize> {
    let (name, bridge) = (segment.tunnel(), segment.bridge());
    let (wanted, mac) = (vxlan(segment, local), tunnel_mac(segment));
    let mut known = netlink.link(&name)?;
    if known.as_ref().is_some_and(|link| link.vxlan != wanted) {
        netlink.batch(vec![remove_link_request(&name)])?;
        known = None;
    }
    let mut count = 0;
    if known.is_none() {
        netlink.batch(vec![new_tunnel(&name, &wanted, mtu)])?;
        count += 1;
    }
    let gone = |name: &str| Error::NoBridge(name.to_owned());
    let link = netlink.link(&name)?.ok_or_else(|| gone(&name))?;
    let master = netlink.link(&bridge.name)?.ok_or_else(|| gone(&bridge.name))?.index;
    let (mut requests, repairs) = link_repairs(&link, mac, mtu);
    if link.master != Some(master) {
        requests.extend(attach(&name, link.index, master));
        count += 1;
    }
    netlink.batch(requests)?;
    Ok(count + repairs)
}

fn new_tunnel(name: &str, wanted: &Vxlan, mtu: u32) -> Request {
    let local = wanted.local.map(|local| match local {
        IpAddr::V4(address) => InfoVxlan::Local(address),
        IpAddr::V6(address) => InfoVxlan::Local6(address),
    });
    let settings = [InfoVxlan::Id(wanted.vni), InfoVxlan::Port(wanted.port), InfoVxlan::Learning(false), InfoVxlan::Proxy(true)];
    let settings = local.into_iter().chain(settings).collect();
    let mut message = new_link(name, InfoKind::Vxlan, Some(InfoData::Vxlan(settings)));
    message.attributes.push(LinkAttribute::Mtu(mtu));
    link_request(format!("add tunnel {name}"), message, NLM_F_CREATE | NLM_F_EXCL)
}

/// Puts the tunnel on its bridge, which learns nothing from it, and gives it all that is for addresses not here.
fn attach(name: &str, index: u32, bridge: u32) -> [Request; 3] {
    let mut message = LinkMessage::default();
    message.header.index = index;
    set_up_flag(&mut message);
    message.attributes.push(LinkAttribute::Controller(bridge));
    let mut port = LinkMessage::default();
    port.header.index = index;
    let settings = vec![InfoBridgePort::Learning(false), InfoBridgePort::UnicastFlood(true)];
    let info = vec![LinkInfo::PortKind(InfoPortKind::Bridge), LinkInfo::PortData(InfoPortData::BridgePort(settings))];
    port.attributes.push(LinkAttribute::LinkInfo(info));
    [
        without_ipv6(name, index),
        link_request(format!("attach link {name}"), message, 0),
        Request {
            what: format!("set bridge port {name}"),
            message: RouteNetlinkMessage::NewLink(port),
            flags: 0,
            ignored_errnos: &[],
        },
    ]
}

fn ensure_remotes(netlink: &Netlink, tunnel: &str, remotes: &BTreeMap<Ipv4Addr, IpAddr>) -> Result<usize> {
    let index = netlink.link(tunnel)?.ok_or_else(|| Error::NoBridge(tunnel.to_owned()))?.index;
    let (neighbours, forwarding) = entries(remotes);
    let mut requests = changes(&netlink.forwarding(index)?, &forwarding, |c, v| forwarding_request(c, index, v));
    requests.extend(changes(&netlink.neighbours(index)?, &neighbours, |c, v| neighbour_request(c, index, v)));
    let count = requests.len();
    netlink.batch(requests)?;
    Ok(count)
}

/// Removes all of them.
pub fn clear(netlink: &Netlink) -> Result<()> {
    remove_others(netlink, &[], None).map(drop)
}
