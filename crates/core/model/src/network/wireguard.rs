//! The desired state of a server's WireGuard link, which the `net` driver applies to the kernel.
//!
//! It does not include the private key. Each server generates its own, and only the [`PublicKey`] leaves the server.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt,
    net::{Ipv4Addr, SocketAddr},
    str::FromStr,
};

/// The default UDP port of WireGuard links, as in WireGuard's documentation.
pub const PORT: u16 = 51820;
/// Bytes that WireGuard adds to a packet over IPv4: IPv4 20, UDP 8, its own header 16, the cipher's tag 16.
pub const OVERHEAD_V4: u32 = 60;
/// The bytes that WireGuard adds to a packet over IPv6, whose header has 40 bytes.
pub const OVERHEAD_V6: u32 = 80;

/// The range of the servers' addresses inside the WireGuard mesh, which tunnels use as their endpoints. It is reserved for
/// benchmarking (RFC 2544), so no external machine uses it.
pub const TUNNEL_RANGE: &str = "198.18.0.0/16";

/// Returns the address in [`TUNNEL_RANGE`] of the server with this number.
pub const fn tunnel_address(number: u16) -> Ipv4Addr {
    let [high, low] = number.to_be_bytes();
    Ipv4Addr::new(198, 18, high, low)
}

/// An encrypted link to other servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireGuardLink {
    /// Interface name, 15 bytes at most.
    pub name: String,
    /// The UDP port to listen on, at all addresses of the server.
    pub listen_port: u16,
    /// The interface's addresses, each with its prefix length.
    pub addresses: Vec<IpNet>,
    /// The MTU in bytes: the path MTU between the servers, minus [`OVERHEAD_V4`] or [`OVERHEAD_V6`].
    pub mtu: u32,
    pub peers: Vec<WireGuardPeer>,
}

/// A server at the other end of a WireGuard link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireGuardPeer {
    /// The public key that authenticates the peer.
    pub public_key: PublicKey,
    /// The peer's initial address. WireGuard then sends to wherever the peer's latest packet came from. `None` if the peer must
    /// open the connection.
    pub endpoint: Option<SocketAddr>,
    /// The allowed IPs: the subnets that are routed to the peer and accepted from it. Each subnet belongs to one peer, and the
    /// longest prefix wins.
    pub allowed: Vec<IpNet>,
    /// The seconds between keep-alive packets, which hold a NAT mapping open. With `None`, an idle link sends nothing.
    pub keep_alive: Option<u16>,
}

impl WireGuardLink {
    /// Returns an error message if a peer or a subnet appears twice.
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
        bytes.map(Self).ok_or_else(|| format!("{text:?} is not a WireGuard key: a key has 44 characters of base64"))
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
