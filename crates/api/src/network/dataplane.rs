//! The kernel's network state as a value: computed purely from an assignment, made true by the `net` driver.

pub use crate::network::segment::{
    BgpSpeaker, Bridge, CrossNetworkRule, EncryptedPeer, SEGMENT_PREFIX, SEGMENT_TUNNEL_PREFIX, Segment, Uplink,
};
pub use crate::network::wireguard::{TUNNEL_RANGE, tunnel_address};

use crate::{
    assignment::Route,
    network::{
        ipv6::Prefix,
        mesh::Mesh,
        wireguard::{self, PublicKey},
    },
    path::{AGENT_PORT, MANAGER_PORT, REGISTRY_PORT},
    primitives::name::InstanceId,
    resource::NetworkType,
    spec::{NetworkMode, Protocol},
};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// Everything of ours in one server's kernel, except the pods' own links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dataplane {
    /// The bridge its pods are attached to.
    pub bridge: Bridge,
    /// The tunnel to other servers. None while there are none.
    pub overlay: Option<Overlay>,
    /// The cluster's whole range: what is inside is never masqueraded.
    pub range: ipnet::Ipv4Net,
    /// Its IPv6 subnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Prefix>,
    /// Published ports.
    pub routes: Vec<Route>,
    /// Parts of further networks.
    #[serde(default)]
    pub segments: Vec<Segment>,
    /// Key rotations, and servers behind NAT.
    #[serde(default)]
    pub mesh: Mesh,
    /// The BGP sessions of the first network, when it has the type `bgp`.
    #[serde(default)]
    pub speaker: Option<BgpSpeaker>,
    /// Pods that accept TCP connections only from some addresses, each with those.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub fences: std::collections::BTreeMap<Ipv4Addr, Vec<ipnet::Ipv4Net>>,
}

impl Dataplane {
    /// The networks here that have IPv6: the IPv4 range and the IPv6 subnet of each.
    pub fn prefixes(&self) -> impl Iterator<Item = (ipnet::Ipv4Net, Prefix)> {
        let further = self.segments.iter().filter_map(|segment| Some((segment.range, segment.ipv6?)));
        self.ipv6.map(|prefix| (self.range, prefix)).into_iter().chain(further)
    }
}

/// The VXLAN device and what is known through it: static neighbours and forwarding entries, so nothing is flooded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// Interface name.
    pub name: String,
    /// Network identifier.
    pub vni: u32,
    /// UDP port (RFC 7348: 4789).
    pub port: u16,
    /// Own underlay address.
    pub local: IpAddr,
    /// Own tunnel address: the network address of the own subnet.
    pub address: Ipv4Addr,
    /// Own link address.
    pub mac: [u8; 6],
    /// Own number, for connection marks.
    pub number: u16,
    /// How its packets go from server to server: `vxlan`; `wireguard`, by the encrypted link; or `routed` and `bgp`, those between containers as they
    /// are and all others as with `vxlan`.
    #[serde(default)]
    pub kind: NetworkType,
    /// Other servers.
    pub remotes: Vec<Remote>,
}

impl Overlay {
    /// Where the tunnel's packets come from.
    pub fn source(&self) -> IpAddr {
        if self.kind == NetworkType::Wireguard { tunnel_address(self.number).into() } else { self.local }
    }

    /// Where those for another server go.
    pub fn destination(&self, remote: &Remote) -> IpAddr {
        if self.kind == NetworkType::Wireguard { tunnel_address(remote.number).into() } else { remote.underlay }
    }
}

/// Another server's end of the tunnel.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remote {
    /// Its number: mark and routing table for answers to connections that came in through it.
    pub number: u16,
    /// Its underlay address.
    pub underlay: IpAddr,
    /// Its tunnel address.
    pub address: Ipv4Addr,
    /// Its link address.
    pub mac: [u8; 6],
    /// Its containers.
    pub subnet: ipnet::Ipv4Net,
    /// What its encrypted link is known by; None while that is not known.
    #[serde(default)]
    pub key: Option<PublicKey>,
}

/// A pod's own network: a namespace with `lo` and `eth0`, whose other end is on the bridge; or less, as its mode says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodLink {
    /// Whose.
    pub id: InstanceId,
    /// Its address.
    pub address: Ipv4Addr,
    /// Prefix length of the server's subnet.
    pub prefix: u8,
    /// Default route.
    pub gateway: Ipv4Addr,
    /// Bridge to attach to.
    pub bridge: String,
    /// IPv6 on its link to the cluster's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<LinkIpv6>,
    /// The network it is in.
    #[serde(default)]
    pub network: NetworkMode,
    /// Its links to further networks.
    #[serde(default)]
    pub further: Vec<ExtraLink>,
    /// Root of the pod's unprivileged system container administers the namespace. A namespace that exists already is not changed.
    #[serde(default)]
    pub delegated: bool,
}

/// A pod's link to a further network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtraLink {
    /// Its name inside is `eth` and this number.
    pub number: u8,
    /// Its address.
    pub address: Ipv4Addr,
    /// Prefix length of the subnet.
    pub prefix: u8,
    /// Bridge to attach to.
    pub bridge: String,
    /// The bridge's address.
    pub gateway: Ipv4Addr,
    /// What is reached through it: the network's other parts, or everything.
    pub routes: Vec<ipnet::Ipv4Net>,
    /// Its IPv6 settings, if the network has IPv6.
    #[serde(default)]
    pub ipv6: Option<LinkIpv6>,
    /// It is on a physical LAN: `bridge` is the server's interface there, and `gateway` the LAN's router.
    #[serde(default)]
    pub lan: Option<LinkLan>,
}

/// What a link to a physical LAN needs besides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkLan {
    /// Its MTU, if that is to be less than the interface's.
    pub mtu: Option<u32>,
}

/// IPv6 on a pod's link. Address and gateway follow from those of IPv4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkIpv6 {
    /// The network's IPv6 subnet.
    pub prefix: Prefix,
    /// What is reached through the gateway.
    pub routes: Vec<ipnet::Ipv6Net>,
}

/// Link address of server `number`'s tunnel end: locally administered (IEEE 802, bit 1 of the first octet), and the same everywhere by
/// computation, so that nobody has to learn it.
pub const fn tunnel_mac(number: u16) -> [u8; 6] {
    let [high, low] = number.to_be_bytes();
    [0x02, 0x52, 0x53, 0x54, high, low]
}

/// Bytes that VXLAN over IPv4 adds to a packet: outer IPv4 20, UDP 8, VXLAN 8, inner Ethernet 14 (RFC 7348, section 5).
pub const VXLAN_OVERHEAD_V4: u32 = 50;
/// The same over IPv6, whose header has 40 bytes.
pub const VXLAN_OVERHEAD_V6: u32 = 70;
/// UDP port of VXLAN (RFC 7348).
pub const VXLAN_PORT: u16 = 4789;
/// TCP port of BGP (RFC 4271).
pub const BGP_PORT: u16 = 179;
/// Ports of the servers that are Roost's own, and what each is for. Leading one to a pod would cut the cluster in pieces.
pub const RESERVED_PORTS: [(u16, Protocol, &str); 7] = [
    (MANAGER_PORT, Protocol::Tcp, "the cluster's API"),
    (MANAGER_PORT, Protocol::Udp, "the servers' heartbeats"),
    (AGENT_PORT, Protocol::Tcp, "the agents' API"),
    (REGISTRY_PORT, Protocol::Tcp, "the cluster's registry"),
    (VXLAN_PORT, Protocol::Udp, "the network between servers"),
    (wireguard::PORT, Protocol::Udp, "encrypted networks between servers"),
    (BGP_PORT, Protocol::Tcp, "routes that servers tell each other"),
];

/// What a port of Roost's own is for; None for all others.
pub fn reserved_port_purpose(port: u16, protocol: Protocol) -> Option<&'static str> {
    RESERVED_PORTS.iter().find(|own| (own.0, own.1) == (port, protocol)).map(|own| own.2)
}

/// The bridge's interface name.
pub const BRIDGE: &str = "roost0";
/// The tunnel's interface name.
pub const TUNNEL: &str = "roost-vx";
/// Interface name of the link that carries a server's encrypted networks to the others.
pub const WIREGUARD_INTERFACE: &str = "roost-wg";
