//! The WireGuard mesh between servers: key rotation, and servers behind NAT. Only public keys appear here.

use crate::{Name, Span, Timestamp, network::wireguard::PublicKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

/// The default age at which a server's WireGuard key is rotated.
pub const KEY_AGE: Span = Span::seconds(30 * 86_400);
/// The minimum configurable key age. A rotation needs time to finish before the next one starts.
pub const KEY_AGE_MIN: Span = Span::seconds(10);

/// The stored WireGuard mesh state of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Member {
    /// When the server's key was last rotated. Absent if it still has the key that it joined with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotated: Option<Timestamp>,
    /// The key rotation in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<Rotation>,
    /// Present when the server is behind NAT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nat: Option<Nat>,
}

/// The replacement of one server's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rotation {
    /// The key that is replaced.
    #[schemars(with = "String")]
    pub old: PublicKey,
    /// The new key, once the server has generated it.
    #[schemars(with = "Option<String>")]
    pub new: Option<PublicKey>,
    /// Whether all other servers accept the new key, so that the server may switch to it.
    pub accepted: bool,
}

/// Addresses of a server behind NAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nat {
    /// The server's own interface address, if the cluster addresses the server through its router.
    pub inside: Option<IpAddr>,
    /// The server's address on the WireGuard interface, if the default network is encrypted. The manager probes the server there.
    pub tunnel: Option<IpAddr>,
}

/// The WireGuard settings that one server receives in addition to its list of peers: key rotations, NAT relaying and cluster
/// membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Mesh {
    /// The rotation of this server's own key.
    pub rotation: Option<Rotation>,
    /// New keys that other servers may switch to at any moment, by their old keys.
    #[schemars(with = "BTreeMap<String, String>")]
    pub successors: BTreeMap<PublicKey, PublicKey>,
    /// Other servers that are behind NAT.
    #[schemars(with = "BTreeSet<String>")]
    pub behind_nat: BTreeSet<PublicKey>,
    /// Present if this server is behind NAT: the server that forwards its packets to other servers behind NAT.
    pub relay: Option<Relay>,
    /// The servers that accept no inbound connections, which may include this one. Their agents are reached through the manager.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub outbound_only: BTreeSet<Name>,
    /// Fingerprints of the TLS keys of all servers that are not workers. A manager of an earlier version sends none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub members: Arc<BTreeSet<String>>,
    /// Fingerprints of the workers' TLS keys. An agent of an earlier version ignores them, and so refuses all calls from workers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub workers: Arc<BTreeSet<String>>,
}

impl Mesh {
    /// Whether the server with this TLS key may use all of an agent's API. The check is needed because a deleted server's
    /// certificate stays valid until it expires.
    pub fn admits(&self, fingerprint: &str) -> bool {
        self.members.is_empty() || self.members.contains(fingerprint)
    }
}

/// A server that forwards packets between servers behind NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Relay {
    /// The relay's underlay address.
    pub address: IpAddr,
    /// The relay's WireGuard public key.
    #[schemars(with = "String")]
    pub key: PublicKey,
}

/// The keys that a server has on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnKeys {
    /// The key in use.
    #[schemars(with = "String")]
    pub current: PublicKey,
    /// The key that the server will switch to.
    #[schemars(with = "Option<String>")]
    pub next: Option<PublicKey>,
}

/// A server's progress with key rotations. Empty while no rotation is in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyReport {
    /// The server's own keys, while they are being rotated.
    pub own: Option<OwnKeys>,
    /// The new keys of other servers that this server accepts, including after a restart.
    #[schemars(with = "BTreeSet<String>")]
    pub accepted: BTreeSet<PublicKey>,
}

/// A request to rotate keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RotateRequest {
    /// The servers whose keys to rotate. Default: all servers.
    pub servers: Vec<Name>,
    /// Instead of rotating now, set the age at which every server's key is rotated.
    pub every: Option<Span>,
}
