//! The types of network, which differ in how packets travel between servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How the servers of a network are connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NetworkType {
    /// Not at all: a bridge on each, and containers reach those on their own server.
    Bridge,
    /// Layer 2: one subnet across all of them, its frames in packets between the servers (VXLAN).
    #[default]
    Vxlan,
    /// Layer 3: each has a slice of the subnet, and static routes lead to the others', which have to be its neighbours.
    Routed,
    /// Layer 3 as well, and the servers tell each other and routers around them where the slices are (BGP).
    Bgp,
    /// Layer 3 as well, and everything between two servers is encrypted (WireGuard). They need not be neighbours.
    Wireguard,
}

impl NetworkType {
    /// As people write it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::Vxlan => "vxlan",
            Self::Routed => "routed",
            Self::Bgp => "bgp",
            Self::Wireguard => "wireguard",
        }
    }

    /// Whether nobody between two servers can read what is sent. None: nothing is sent between servers.
    pub const fn is_encrypted(self) -> Option<bool> {
        match self {
            Self::Bridge => None,
            Self::Vxlan | Self::Routed | Self::Bgp => Some(false),
            Self::Wireguard => Some(true),
        }
    }

    /// Whether each server has a part of the subnet for itself.
    pub const fn is_sliced(self) -> bool {
        matches!(self, Self::Routed | Self::Bgp | Self::Wireguard)
    }

    /// Prefix of a subnet that nobody has asked for.
    pub const fn default_prefix_len(self) -> u8 {
        if self.is_sliced() { 16 } else { 24 }
    }
}

impl fmt::Display for NetworkType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
