//! Chooses the paths that one round tests. It does no I/O, and the work does not grow with the cluster while all paths work.

use crate::network::dataplane::gateway;
use ipnet::Ipv4Net;
use model::{
    Name,
    assignment::{Assignment, Peer},
    network::{
        dataplane::{Segment, Uplink, VXLAN_OVERHEAD_V4, VXLAN_OVERHEAD_V6},
        network_type::NetworkType,
        paths::{Fault, Transport},
        wireguard::{OVERHEAD_V4, OVERHEAD_V6},
    },
};
use std::net::Ipv4Addr;

/// The number of peers that every round tests. Each server is thus also tested by as many others.
const NEIGHBOURS: usize = 3;
/// The number of further peers in a round. They take turns.
const ROTATING_PEERS: usize = 9;
/// The number of additional networks that a round tests with one peer. They take turns too.
const ROTATING_NETWORKS: usize = 4;
/// The most addresses that are searched for a container of a peer.
const MAX_SEARCHED: usize = 4_096;

/// The path to one other server in one network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path {
    pub peer: Name,
    pub transport: Transport,
    /// Whether the network is the default one.
    pub is_default: bool,
    /// The addresses of the peer's containers in the network.
    pub subnet: Ipv4Net,
    /// This server's address in the network.
    pub from: Ipv4Addr,
    /// The peer's address in the network.
    pub to: Ipv4Addr,
    /// Whether the packets must enter the tunnel of the default network.
    pub through_tunnel: bool,
    /// The size of a full packet in bytes, or `u32::MAX` for the MTU of the route.
    pub mtu: u32,
    /// The bytes that the transport adds to a packet.
    pub overhead: u32,
    /// The number of consecutive tests that the path has failed.
    pub failures: u8,
    /// The result of the last test.
    pub fault: Option<Fault>,
}

impl Path {
    fn is_same(&self, other: &Self) -> bool {
        self.subnet == other.subnet && self.transport == other.transport && self.peer == other.peer
    }

    /// Returns whether no ping has passed in the last test.
    pub fn is_blocked(&self) -> bool {
        self.fault == Some(Fault::Blocked)
    }

    /// Returns the address of one of the peer's containers in the path's network.
    pub fn container(&self, assignment: &Assignment) -> Option<Ipv4Addr> {
        if !self.is_default {
            return lease_in(assignment, self.subnet, &self.peer);
        }
        let routed = assignment.routes.iter().flat_map(|route| &route.targets).map(|target| *target.address.ip());
        let named = assignment.names.names.values().flatten().copied();
        let mut known = routed.take(MAX_SEARCHED).chain(named.take(MAX_SEARCHED));
        known.find(|address| self.subnet.contains(address) && *address != gateway(self.subnet))
    }
}

/// Returns the paths to test in the round with this number: those to the neighbours, those that have `failed` their last test,
/// and those whose turn it is.
pub fn paths(assignment: &Assignment, round: usize, failed: &[Path]) -> Vec<Path> {
    let (all, own) = (&assignment.network.peers, assignment.network.number);
    let searched = if failed.is_empty() { 0 } else { usize::MAX };
    let doubtful = all.iter().take(searched).filter(|peer| failed.iter().any(|path| path.peer == peer.name));
    let rotating = all.ring(own, NEIGHBOURS + round * ROTATING_PEERS).take(ROTATING_PEERS);
    let mut peers: Vec<&Peer> = Vec::new();
    for peer in all.ring(own, 0).take(NEIGHBOURS).chain(doubtful).chain(rotating) {
        if peers.iter().all(|known| known.number != peer.number) {
            peers.push(peer);
        }
    }
    let with_history = |mut path: Path| {
        path.failures = failed.iter().find(|known| known.is_same(&path)).map_or(0, |known| known.failures);
        path
    };
    let mut found = Vec::from_iter(peers.iter().flat_map(|peer| in_default_network(assignment, peer)).map(with_history));
    for peer in peers {
        let shared = assignment.networks.values().filter_map(|segment| in_segment(assignment, segment, peer));
        let mut shared = Vec::from_iter(shared.map(with_history));
        let first = (round * ROTATING_NETWORKS).checked_rem(shared.len()).unwrap_or(0);
        shared.rotate_left(first);
        let due = shared.into_iter().enumerate().filter(|(at, path)| *at < ROTATING_NETWORKS || path.failures > 0);
        found.extend(due.map(|(_, path)| path));
    }
    // Only WireGuard connects a server that accepts no connections, so its other paths are not expected to work.
    let closed = &assignment.network.mesh.outbound_only;
    found.retain(|path| {
        path.transport == Transport::Encrypted || !(closed.contains(&assignment.server) || closed.contains(&path.peer))
    });
    found
}

/// Returns the path through the tunnel and, if the containers' own packets bypass the tunnel, their path too.
fn in_default_network(assignment: &Assignment, peer: &Peer) -> Vec<Path> {
    let network = &assignment.network;
    let (transport, overhead) = match network.kind {
        NetworkType::Wireguard => (Transport::Encrypted, VXLAN_OVERHEAD_V4 + encryption_overhead(peer)),
        _ => (Transport::Tunnel, if network.underlay.is_ipv4() { VXLAN_OVERHEAD_V4 } else { VXLAN_OVERHEAD_V6 }),
    };
    let tunnel = Path {
        peer: peer.name.clone(),
        transport,
        is_default: true,
        subnet: peer.subnet,
        from: network.subnet.network(),
        to: peer.subnet.network(),
        through_tunnel: true,
        mtu: u32::MAX,
        overhead,
        failures: 0,
        fault: None,
    };
    let transport = match network.kind {
        NetworkType::Routed => Transport::Routed,
        NetworkType::Bgp => Transport::Bgp,
        NetworkType::Bridge | NetworkType::Vxlan | NetworkType::Wireguard => return vec![tunnel],
    };
    vec![tunnel.clone(), Path { transport, through_tunnel: false, overhead: 0, ..tunnel }]
}

/// Returns the path in an additional network, if the peer has a container there. A VXLAN network has no path of its own, because
/// all its servers have the same address in it.
fn in_segment(assignment: &Assignment, segment: &Segment, peer: &Peer) -> Option<Path> {
    let (transport, overhead) = match segment.beyond {
        Uplink::Routes(_) => (Transport::Routed, 0),
        Uplink::Announced(_) => (Transport::Bgp, 0),
        Uplink::Encrypted(_) => (Transport::Encrypted, encryption_overhead(peer)),
        Uplink::Nowhere | Uplink::Lan(_) | Uplink::Tunnel { .. } => return None,
    };
    // The slices of a network have one size, and follow from the servers' numbers.
    let offset = u32::from(peer.number).checked_mul(u32::from(segment.subnet.hostmask()).checked_add(1)?)?;
    let start = Ipv4Addr::from(u32::from(segment.range.network()).checked_add(offset)?);
    let subnet = Ipv4Net::new(start, segment.subnet.prefix_len()).ok().filter(|slice| segment.range.contains(slice))?;
    lease_in(assignment, subnet, &peer.name)?;
    Some(Path {
        peer: peer.name.clone(),
        transport,
        is_default: false,
        subnet,
        from: gateway(segment.subnet),
        to: gateway(subnet),
        through_tunnel: false,
        mtu: segment.mtu.unwrap_or(u32::MAX),
        overhead,
        failures: 0,
        fault: None,
    })
}

fn lease_in(assignment: &Assignment, slice: Ipv4Net, server: &Name) -> Option<Ipv4Addr> {
    let (address, holder) = assignment.names.lease_servers.range(slice.network()..=slice.broadcast()).next()?;
    (holder == server).then_some(*address)
}

const fn encryption_overhead(peer: &Peer) -> u32 {
    if peer.underlay.is_ipv4() { OVERHEAD_V4 } else { OVERHEAD_V6 }
}
