//! A WireGuard link of one server as it must be: the value that the `net` driver makes the kernel equal to.
//!
//! The private key is no part of it: each server makes its own and keeps it, and only [`PublicKey`] leaves it.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt,
    net::{Ipv4Addr, SocketAddr},
    str::FromStr,
};

/// UDP port that WireGuard links listen on where nothing else is said, as in its documentation.
pub const PORT: u16 = 51820;
/// Bytes that WireGuard adds to a packet over IPv4: IPv4 20, UDP 8, its own header 16, the cipher's tag 16.
pub const OVERHEAD_V4: u32 = 60;
/// The same over IPv6, whose header has 40 bytes.
pub const OVERHEAD_V6: u32 = 80;

/// Addresses between which tunnels go by encrypted links. They are for measuring devices (RFC 2544), so no machine beyond has one.
pub const TUNNEL_RANGE: &str = "198.18.0.0/16";

/// That of a server.
pub const fn tunnel_address(number: u16) -> Ipv4Addr {
    let [high, low] = number.to_be_bytes();
    Ipv4Addr::new(198, 18, high, low)
}

/// An encrypted link to other servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireGuardLink {
    /// Interface name, 15 bytes at most.
    pub name: String,
    /// UDP port that it listens on, at all addresses of the server.
    pub listen_port: u16,
    /// Its own addresses, each with the length of its subnet.
    pub addresses: Vec<IpNet>,
    /// Longest packet that passes it, in bytes: that of the way between servers, less [`OVERHEAD_V4`] or [`OVERHEAD_V6`].
    pub mtu: u32,
    /// Who is at the other end.
    pub peers: Vec<WireGuardPeer>,
}

/// A server that a link leads to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireGuardPeer {
    /// Who it is: nobody without the private key that belongs to it can speak for it.
    pub public_key: PublicKey,
    /// Where it is reached at first. It may move: where it was last heard from counts. None if it can only call us.
    pub endpoint: Option<SocketAddr>,
    /// What is sent to it and may come from it. Each subnet belongs to one peer; of several that contain an address the smallest counts.
    pub allowed: Vec<IpNet>,
    /// Seconds between packets that keep a way through a NAT open. None: nothing is sent while there is nothing to say.
    pub keep_alive: Option<u16>,
}

impl WireGuardLink {
    /// What cannot be, as a sentence: a peer or a subnet that is there twice.
    pub fn validate(&self) -> Option<String> {
        let (mut peers, mut subnets) = (BTreeMap::new(), BTreeMap::new());
        for (number, peer) in self.peers.iter().enumerate() {
            if peers.insert(peer.public_key, number).is_some() {
                return Some(format!("link {} has the peer {} twice", self.name, peer.public_key));
            }
            for subnet in &peer.allowed {
                let other = subnets.insert(subnet.trunc(), peer.public_key).filter(|other| *other != peer.public_key);
                if let Some(other) = other {
                    return Some(format!("link {} has {subnet} behind two peers: {other} and {}", self.name, peer.public_key));
                }
            }
        }
        None
    }
}

/// The public half of a key pair (Curve25519). As text it is what `wg` prints: base64.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct PublicKey(pub [u8; 32]);

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64_STANDARD.encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<PublicKey> for String {
    fn from(key: PublicKey) -> Self {
        key.to_string()
    }
}

impl FromStr for PublicKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bytes = BASE64_STANDARD.decode(text).ok().and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or_else(|| format!("{text:?} is no WireGuard key: that has 44 characters of base64"))
    }
}

impl TryFrom<String> for PublicKey {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u8, allowed: &[&str]) -> WireGuardPeer {
        let allowed = allowed.iter().map(|subnet| subnet.parse().unwrap()).collect();
        WireGuardPeer { public_key: PublicKey([number; 32]), endpoint: None, allowed, keep_alive: None }
    }

    fn validation_error(peers: Vec<WireGuardPeer>) -> Option<String> {
        WireGuardLink { name: "wg0".into(), listen_port: PORT, addresses: vec![], mtu: 1420, peers }.validate()
    }

    #[test]
    fn keys_are_written_as_wg_does() {
        let text = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
        assert_eq!(PublicKey([1; 32]).to_string(), text);
        assert_eq!(text.parse(), Ok(PublicKey([1; 32])));
        assert_eq!(serde_json::to_string(&PublicKey([1; 32])).unwrap(), format!("{text:?}"));
        assert!("AQEB".parse::<PublicKey>().unwrap_err().contains("44 characters"));
    }

    #[test]
    fn each_peer_and_each_subnet_is_there_once() {
        assert_eq!(validation_error(vec![peer(1, &["10.0.0.0/8"]), peer(2, &["10.1.0.0/16"])]), None);
        assert!(validation_error(vec![peer(1, &[]), peer(1, &[])]).unwrap().contains("twice"));
        assert!(validation_error(vec![peer(1, &["10.1.0.1/16"]), peer(2, &["10.1.0.0/16"])]).unwrap().contains("two peers"));
    }
}
