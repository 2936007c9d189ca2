//! Reconciles additional networks: a bridge for each one that has local containers, and a tunnel to reach those on other servers.
//!
//! The bridge of a layer 2 network has a VXLAN tunnel with a static entry for each remote address. The tunnel answers ARP
//! requests itself, so nothing is flooded, and packets to unknown addresses are dropped.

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
use model::{
    OrdMap,
    collections::CollectMap as _,
    network::dataplane::{SEGMENT_PREFIX, SEGMENT_TUNNEL_PREFIX, Segment, Uplink, VXLAN_PORT},
};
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

/// The desired state of all additional networks.
pub struct DesiredSegments<'a> {
    /// This server's part of each additional network.
    pub segments: &'a [Segment],
    /// The networks that were recently verified or repaired. With `None`, all networks are checked against the kernel.
    pub known: Option<&'a [Segment]>,
    /// The link through which other servers are reached.
    pub underlay: Option<&'a Link>,
}

/// Reconciles the bridges and tunnels of all additional networks, and removes those of networks that are gone. Returns the number
/// of changes. Adding or removing one network stays cheap even if there are hundreds.
pub fn ensure(netlink: &Netlink, wanted: &DesiredSegments<'_>) -> Result<usize> {
    let DesiredSegments { segments, known, underlay } = *wanted;
    let mut count = remove_others(netlink, segments, known)?;
    let known: Option<BTreeMap<u32, &Segment>> = known.map(|all| all.iter().map(|one| (one.number, one)).collect_map());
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

/// The kernel's links, addresses and tunnel entries, queried once for all additional networks.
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
            links: netlink.links()?.into_iter().map(|link| (link.name.clone(), link)).collect_map(),
            addresses,
            neighbours: netlink.all_neighbours()?,
            forwarding: netlink.all_forwarding()?,
        })
    }

    /// Whether an additional network's bridge and tunnel exist in the kernel exactly as desired.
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

/// Returns the MAC address of an additional network's tunnel. Nothing sends from it, so any address that no container has will
/// do.
fn tunnel_mac(segment: &Segment) -> [u8; 6] {
    address_mac(segment.subnet.network())
}

/// Returns the neighbour and forwarding entries that a tunnel needs for these remote containers.
fn entries(remotes: &OrdMap<Ipv4Addr, IpAddr>) -> (BTreeSet<Neighbour>, BTreeSet<Forwarding>) {
    let neighbours = remotes.keys().map(|address| (*address, address_mac(*address))).collect();
    (neighbours, remotes.iter().map(|(address, underlay)| (address_mac(*address), *underlay)).collect())
}

/// Parses an additional network's number from the name of its bridge or tunnel.
pub fn parse_network_number(name: &str) -> Option<u32> {
    let digits = name.strip_prefix(SEGMENT_PREFIX).or_else(|| name.strip_prefix(SEGMENT_TUNNEL_PREFIX))?;
    let number = u32::from_str_radix(digits, 16).ok()?;
    (format!("{number:x}") == digits).then_some(number)
}

/// Returns the names of the bridges and tunnels of these additional networks.
fn names(segments: &[Segment]) -> BTreeSet<String> {
    let tunnels = segments.iter().filter(|segment| matches!(segment.beyond, Uplink::Tunnel { .. })).map(Segment::tunnel);
    segments.iter().map(|segment| segment.bridge().name).chain(tunnels).collect()
}

/// Removes the interfaces of all networks that are not in `segments`. The kernel's links are listed only if `known` is `None`.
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

/// Returns an additional network's MTU on this server: the largest that the path to other servers allows, or the configured MTU
/// if that is smaller.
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

/// Builds the requests that attach the tunnel to its bridge. The bridge learns no addresses from the tunnel, and floods frames
/// for non-local addresses to it.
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

fn ensure_remotes(netlink: &Netlink, tunnel: &str, remotes: &OrdMap<Ipv4Addr, IpAddr>) -> Result<usize> {
    let index = netlink.link(tunnel)?.ok_or_else(|| Error::NoBridge(tunnel.to_owned()))?.index;
    let (neighbours, forwarding) = entries(remotes);
    let mut requests = changes(&netlink.forwarding(index)?, &forwarding, |c, v| forwarding_request(c, index, v));
    requests.extend(changes(&netlink.neighbours(index)?, &neighbours, |c, v| neighbour_request(c, index, v)));
    let count = requests.len();
    netlink.batch(requests)?;
    Ok(count)
}

/// Removes the bridges and tunnels of all additional networks.
pub fn clear(netlink: &Netlink) -> Result<()> {
    remove_others(netlink, &[], None).map(drop)
}
