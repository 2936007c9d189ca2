//! Segments: what one server has of a further network.

use crate::{
    network::{ipv6::Prefix, wireguard::PublicKey},
    resource::network::{Lan, Router},
    spec::Protocol,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

/// Names of the bridges of further networks begin so.
pub const SEGMENT_PREFIX: &str = "rn";
/// Names of their tunnels begin so.
pub const SEGMENT_TUNNEL_PREFIX: &str = "rt";

/// A further network's part on one server: a bridge of its own, and how its containers on other servers are reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Segment {
    /// The network's number: names its links here.
    pub number: u32,
    /// Addresses of the whole network.
    pub range: ipnet::Ipv4Net,
    /// Those of containers here: all, or this server's slice.
    pub subnet: ipnet::Ipv4Net,
    /// The network's IPv6 subnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Prefix>,
    /// Longest packet in bytes; found out when absent.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// How other servers' containers are reached.
    pub beyond: Uplink,
    /// Who connects to whom from this network to another, or from there to here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crossings: Vec<CrossNetworkRule>,
}

/// Whether containers of one network may connect to those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Crossing")]
pub struct CrossNetworkRule {
    /// They may; or what another one allows is refused.
    pub allowed: bool,
    /// Addresses of who connects.
    pub from: ipnet::Ipv4Net,
    /// Addresses of who is connected to.
    pub to: ipnet::Ipv4Net,
    /// Only this port.
    #[serde(default)]
    pub port: Option<(Protocol, u16)>,
}

/// How containers of a network on other servers are reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Beyond")]
pub enum Uplink {
    /// Not at all.
    Nowhere,
    /// By a physical LAN. Such a segment has no bridge.
    Lan(Lan),
    /// By frames in packets to the server of each.
    Tunnel {
        /// Own underlay address.
        local: IpAddr,
        /// The server of each container.
        remotes: BTreeMap<Ipv4Addr, IpAddr>,
    },
    /// By routes to the server of each slice.
    Routes(BTreeMap<ipnet::Ipv4Net, IpAddr>),
    /// By routes to the server of each slice, which the servers tell each other.
    Announced(BgpSpeaker),
    /// By an encrypted link to the server of each slice.
    Encrypted(BTreeMap<ipnet::Ipv4Net, EncryptedPeer>),
}

/// A server at the other end of an encrypted link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Keeper")]
pub struct EncryptedPeer {
    /// Its underlay address.
    pub address: IpAddr,
    /// Who it is: only its own private key fits.
    #[schemars(with = "String")]
    pub key: PublicKey,
}

/// With whom a server speaks of its routes (BGP).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Speaker")]
pub struct BgpSpeaker {
    /// Own underlay address, by which others know it.
    pub address: Ipv4Addr,
    /// The autonomous system that it and the other servers are in.
    pub number: u32,
    /// Underlay addresses of other servers, and whether this one passes on to them what others say.
    pub servers: BTreeMap<Ipv4Addr, bool>,
    /// Routers outside the cluster.
    pub routers: BTreeSet<Router>,
}

impl Segment {
    /// Its bridge. The address is the same on every server that has the same subnet: each is the gateway of its own containers.
    pub fn bridge(&self) -> Bridge {
        let address = Ipv4Addr::from(u32::from(self.subnet.network()).saturating_add(1));
        Bridge { name: format!("{SEGMENT_PREFIX}{:x}", self.number), address, subnet: self.subnet }
    }

    /// The physical LAN that it is on.
    pub const fn lan(&self) -> Option<&Lan> {
        if let Uplink::Lan(lan) = &self.beyond { Some(lan) } else { None }
    }

    /// Interface name of its tunnel.
    pub fn tunnel(&self) -> String {
        format!("{SEGMENT_TUNNEL_PREFIX}{:x}", self.number)
    }
}

/// The bridge of a server's pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    /// Interface name.
    pub name: String,
    /// Its address: gateway and DNS server.
    pub address: Ipv4Addr,
    /// The subnet.
    pub subnet: ipnet::Ipv4Net,
}
