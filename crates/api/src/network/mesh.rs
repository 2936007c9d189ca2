//! The WireGuard mesh between servers: key rotation, and servers behind NAT. Only public keys appear here.

use crate::{Name, Span, Timestamp, network::wireguard::PublicKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// A key is rotated at this age unless the cluster sets another.
pub const KEY_AGE: Span = Span::seconds(30 * 86_400);
/// The lowest age that can be set: a rotation needs time to finish before the next one begins.
pub const KEY_AGE_MIN: Span = Span::seconds(10);

/// What the cluster records about a server's place in the mesh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Member {
    /// When its key was last rotated. Absent: it has the key that it joined with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotated: Option<Timestamp>,
    /// The key rotation that is under way.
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
    /// The new key, once the server has made it.
    #[schemars(with = "Option<String>")]
    pub new: Option<PublicKey>,
    /// All other servers accept the new key, so the server may switch to it.
    pub accepted: bool,
}

/// Addresses of a server behind NAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nat {
    /// The address of its interface, when the cluster knows the server by its router's address.
    pub inside: Option<IpAddr>,
    /// Its address on the WireGuard interface, when the cluster's first network is encrypted. The manager probes it there.
    pub tunnel: Option<IpAddr>,
}

/// What one server is told about the mesh, beside its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Mesh {
    /// The rotation of its own key.
    pub rotation: Option<Rotation>,
    /// New keys that other servers may switch to at any moment, by their old keys.
    #[schemars(with = "BTreeMap<String, String>")]
    pub successors: BTreeMap<PublicKey, PublicKey>,
    /// Other servers that are behind NAT.
    #[schemars(with = "BTreeSet<String>")]
    pub behind_nat: BTreeSet<PublicKey>,
    /// Present when this server is behind NAT itself: the server that forwards its packets to the others behind NAT.
    pub relay: Option<Relay>,
    /// Servers that accept no inbound connection, perhaps this one too. Their agents are reached through the manager.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub outbound_only: BTreeSet<Name>,
    /// Fingerprints of the TLS keys of all servers, this one included. A manager of an earlier version sends none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub members: BTreeSet<String>,
}

impl Mesh {
    /// Whether the server with this TLS key may use an agent's API. A deleted server's certificate is valid until it expires.
    pub fn admits(&self, fingerprint: &str) -> bool {
        self.members.is_empty() || self.members.contains(fingerprint)
    }
}

/// A server that forwards packets between servers behind NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Relay {
    /// Its underlay address.
    pub address: IpAddr,
    /// Its public key.
    #[schemars(with = "String")]
    pub key: PublicKey,
}

/// The keys that a server has on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnKeys {
    /// The one in use.
    #[schemars(with = "String")]
    pub current: PublicKey,
    /// The one that it will switch to.
    #[schemars(with = "Option<String>")]
    pub next: Option<PublicKey>,
}

/// How far a server is with key rotations. Empty while there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyReport {
    /// Its own keys, while they are being rotated.
    pub own: Option<OwnKeys>,
    /// New keys of other servers that it accepts, also after a restart.
    #[schemars(with = "BTreeSet<String>")]
    pub accepted: BTreeSet<PublicKey>,
}

/// A request to rotate keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RotateRequest {
    /// Whose keys. Default: those of all servers.
    pub servers: Vec<Name>,
    /// Do not rotate now: set the age at which the key of every server is rotated.
    pub every: Option<Span>,
}
