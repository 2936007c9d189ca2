//! The types of network, which differ in how packets travel between servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How the servers of a network are connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NetworkType {
    /// No connection between servers. Each has a bridge, and containers reach only those on their own server.
    Bridge,
    /// Layer 2: one subnet spans all servers, and frames are tunnelled between them with VXLAN.
    #[default]
    Vxlan,
    /// Layer 3: each server has its own part of the subnet, and static routes to the other servers' parts. The servers must be on
    /// the same link.
    Routed,
    /// Layer 3: each server has its own part of the subnet, and announces it with BGP to the other servers and to external
    /// routers.
    Bgp,
    /// Layer 3: all traffic between servers is encrypted with WireGuard. The servers need not be on the same link.
    Wireguard,
}

impl NetworkType {
    /// Returns the name that users type.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::Vxlan => "vxlan",
            Self::Routed => "routed",
            Self::Bgp => "bgp",
            Self::Wireguard => "wireguard",
        }
    }

    /// Whether traffic between servers is encrypted. `None` if the network sends no traffic between servers.
    pub const fn is_encrypted(self) -> Option<bool> {
        match self {
            Self::Bridge => None,
            Self::Vxlan | Self::Routed | Self::Bgp => Some(false),
            Self::Wireguard => Some(true),
        }
    }

    /// Whether the subnet is divided so that each server has its own address range.
    pub const fn is_sliced(self) -> bool {
        matches!(self, Self::Routed | Self::Bgp | Self::Wireguard)
    }

    /// Returns the prefix length of an automatically chosen subnet.
    pub const fn default_prefix_len(self) -> u8 {
        if self.is_sliced() { 16 } else { 24 }
    }
}

impl fmt::Display for NetworkType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
