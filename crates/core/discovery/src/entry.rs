//! The entries of the discovery state (nodes, services, checks, keys, sessions and events), and the changes that replicate them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Arbitrary key-value metadata.
pub type Labels = BTreeMap<String, String>;

/// The source of a discovery entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryOrigin")]
pub enum Origin {
    /// The entry is derived from the cluster's servers and containers. It is not stored, and clients cannot change it.
    Cluster,
    /// A client registered the entry.
    #[default]
    Registered,
}

/// The status of a health check, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryStatus")]
pub enum Status {
    /// The check succeeds.
    Passing,
    /// The check reports a problem, but the instance still receives traffic.
    Warning,
    /// The check fails, and the instance receives no traffic.
    #[default]
    Critical,
}

impl Status {
    /// Returns the status as it is written in Consul's API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Parses a status as it is written in Consul's API.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical].into_iter().find(|status| status.as_str() == word)
    }
}

/// A machine that services run on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryNode")]
pub struct Node {
    /// The node's name, which must not contain a slash.
    pub name: String,
    /// The node's UUID, if its registration included one.
    #[serde(default)]
    pub id: String,
    /// The node's IP address or host name.
    pub address: String,
    /// Whether the node was registered by a client or derived from the cluster.
    #[serde(default)]
    pub origin: Origin,
    /// Arbitrary key-value metadata about the node.
    #[serde(default)]
    pub meta: Labels,
    /// Additional addresses of the node, keyed by their use, such as `wan`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tagged_addresses: Labels,
}

/// An additional address of a service, such as its WAN address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DiscoveryTaggedAddress")]
pub struct TaggedAddress {
    /// An IP address or a host name.
    pub address: String,
    /// The port at this address.
    pub port: u16,
}

/// The share of the traffic that an instance gets, relative to other instances of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryWeights")]
pub struct Weights {
    /// The weight while the instance's status is `passing`.
    pub passing: u16,
    /// The weight while the instance's status is `warning`.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// One instance of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryService")]
pub struct Service {
    /// The name of the node that the instance runs on.
    pub node: String,
    /// The instance's id, which is unique on its node.
    pub id: String,
    /// The name by which clients look up the service. All its instances share it.
    pub name: String,
    /// The instance's IP address or host name. If it is empty, the node's address is used.
    #[serde(default)]
    pub address: String,
    /// The port that the instance listens on, or 0 if unspecified.
    #[serde(default)]
    pub port: u16,
    /// Tags by which clients can select instances of the service.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Arbitrary key-value metadata about the instance.
    #[serde(default)]
    pub meta: Labels,
    /// The instance's load-balancing weights.
    #[serde(default)]
    pub weights: Weights,
    /// Consul's `EnableTagOverride`. It is only stored and reported, because Roost never reverts tags that were changed through
    /// the catalog.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tag_override: bool,
    /// Additional addresses of the instance, keyed by their use, such as `wan`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tagged_addresses: BTreeMap<String, TaggedAddress>,
    /// Whether the instance was registered by a client or derived from the cluster.
    #[serde(default)]
    pub origin: Origin,
}

/// The probe that a discovery endpoint runs for a health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryProbe")]
pub enum Probe {
    /// The check passes if a TCP connection to this address and port succeeds.
    Tcp(String),
    /// The check passes if this HTTP or gRPC request succeeds.
    Http(Request),
}

/// The request of an HTTP or gRPC check. gRPC is not a separate kind of [`Probe`], because endpoints of earlier releases could
/// not parse a new kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryRequest")]
pub struct Request {
    /// The URL to request, starting with `http://` or `https://`.
    pub url: String,
    /// The HTTP method. An empty string means `GET`.
    #[serde(default)]
    pub method: String,
    /// The request headers, by name.
    #[serde(default)]
    pub headers: Labels,
    /// The request body.
    #[serde(default)]
    pub body: String,
    /// The service name that a gRPC health check queries, or an empty string for the whole server. It is absent for an HTTP
    /// check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grpc: Option<String>,
    /// How the certificate of an `https://` server is verified.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: Box<Tls>,
    /// Whether redirects are left unfollowed, so that they fail the check.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_redirects: bool,
}

/// How a check verifies a server's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DiscoveryTls")]
pub struct Tls {
    /// Whether to accept any certificate without verifying it.
    pub skip_verify: bool,
    /// The server name that is sent in the handshake and verified. If it is empty, the host of the URL is used.
    pub server_name: String,
    /// The trusted CA certificates in PEM form. If it is empty, the CAs in the endpoint's image are used.
    pub authority: String,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A health check of a node or of a service instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryCheck")]
pub struct Check {
    /// The name of the node that the check belongs to.
    pub node: String,
    /// The check's id, which is unique on its node.
    pub id: String,
    /// The check's display name.
    pub name: String,
    /// The check's latest status.
    pub status: Status,
    /// Free-form notes about the check, for display only.
    #[serde(default)]
    pub notes: String,
    /// The output of the check's latest run, which explains its status.
    #[serde(default)]
    pub output: String,
    /// The id of the service instance that is checked. If it is empty, the check applies to the node and all its services.
    #[serde(default)]
    pub service: String,
    /// The probe that an endpoint runs. If it is absent, a client reports the status instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// The interval between two probes, in milliseconds.
    #[serde(default)]
    pub interval: u64,
    /// The timeout for one probe, in milliseconds.
    #[serde(default)]
    pub timeout: u64,
    /// The time in milliseconds after which the check becomes critical if no status is reported. 0 means that it never expires.
    #[serde(default)]
    pub ttl: u64,
    /// The number of consecutive successful probes before the check passes. 0 counts as 1.
    #[serde(default)]
    pub successes: u32,
    /// The number of consecutive failed probes before the check becomes critical. 0 counts as 1.
    #[serde(default)]
    pub failures: u32,
    /// The number of consecutive failed probes before the status becomes `warning`. With 0, the check goes straight from passing
    /// to critical.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failures_before_warning: u32,
    /// The time in milliseconds that the check may stay critical before its service is deregistered. 0 means never.
    #[serde(default)]
    pub withdraw_after: u64,
    /// Whether the check was registered by a client or derived from the cluster.
    #[serde(default)]
    pub origin: Origin,
}

/// The value and lock state of one key in the key-value store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryPair")]
pub struct Pair {
    /// The value, encoded in base64.
    #[serde(default)]
    pub value: String,
    /// An opaque number that the client stores with the value.
    #[serde(default)]
    pub flags: u64,
    /// The number of times that the key's lock has been acquired.
    #[serde(default)]
    pub locks: u64,
    /// The id of the session that holds the key's lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
}

/// The action taken on a session's locked keys when the session ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryBehavior")]
pub enum Behavior {
    /// The locks are released, and the keys remain.
    #[default]
    Release,
    /// The locked keys are deleted.
    Delete,
}

/// A client session, which can hold locks on keys for as long as it is renewed and its checks are healthy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoverySession")]
pub struct Session {
    /// The session's UUID, which its creator generates.
    pub id: String,
    /// The session's display name.
    #[serde(default)]
    pub name: String,
    /// The name of the session's node. The session ends when that node is deregistered.
    pub node: String,
    /// The ids of checks on the session's node. The session ends when one of them becomes critical.
    #[serde(default)]
    pub checks: Vec<String>,
    /// The TTL in milliseconds. Without a renewal the session expires after twice this time. 0 means that it never expires.
    #[serde(default)]
    pub ttl: u64,
    /// The time in milliseconds after the session ends during which the keys that it held cannot be locked.
    #[serde(default)]
    pub lock_delay: u64,
    /// Whether the session's locked keys are released or deleted when it ends.
    #[serde(default)]
    pub behavior: Behavior,
}

impl Session {
    /// Returns the time from a renewal to the session's expiry in milliseconds: twice the TTL, as in Consul.
    ///
    /// Clients depend on this factor. For example, Patroni requests a TTL of only half the time that its leader needs to step
    /// down.
    pub const fn lifetime(&self) -> u64 {
        self.ttl.saturating_mul(2)
    }
}

/// A user event, as fired through Consul's event API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryFired")]
pub struct UserEvent {
    /// The event's UUID, which its sender generates.
    pub id: String,
    /// The name of the event.
    pub name: String,
    /// The event's payload, encoded in base64.
    #[serde(default)]
    pub payload: String,
    /// A regular expression that selects the nodes that the event is for, by name.
    #[serde(default)]
    pub nodes: String,
    /// A regular expression that selects the services that the event is for, by name.
    #[serde(default)]
    pub services: String,
    /// A regular expression that selects the services that the event is for, by tag.
    #[serde(default)]
    pub tags: String,
}

/// One entry of the discovery state, of any kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryEntry")]
pub enum Entry {
    /// A node, stored under `node/<name>`.
    Node(Node),
    /// A service instance, stored under `service/<node>/<id>`.
    Service(Service),
    /// A health check, stored under `check/<node>/<id>`.
    Check(Check),
    /// An entry of the key-value store, stored under `kv/<key>`.
    Pair(Pair),
    /// A session, stored under `session/<id>`.
    Session(Session),
    /// A user event, stored under `event/<number>`.
    Fired(UserEvent),
    /// The time at which a TTL, lock delay or similar timer expires, in milliseconds of the cluster's time. It is stored under
    /// `deadline/<timer>`, and changing it wakes no blocking query.
    Deadline(u64),
}

impl Entry {
    /// Returns the entry's key, or `None` for the kinds whose key is not part of their content: key-value entries, events and
    /// deadlines.
    pub fn key(&self) -> Option<String> {
        match self {
            Self::Node(node) => Some(format!("node/{}", node.name)),
            Self::Service(service) => Some(format!("service/{}/{}", service.node, service.id)),
            Self::Check(check) => Some(format!("check/{}/{}", check.node, check.id)),
            Self::Session(session) => Some(format!("session/{}", session.id)),
            Self::Pair(_) | Self::Fired(_) | Self::Deadline(_) => None,
        }
    }
}

/// The state indexes at which an entry was created and last modified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryStamp")]
pub struct Stamp {
    /// The index at which the entry was created.
    pub created: u64,
    /// The index at which the entry was last modified.
    pub modified: u64,
}

/// A change that writes or deletes one entry of the discovery state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryChange")]
pub struct Change {
    /// The entry's key: its kind, a slash, and its name.
    pub key: String,
    /// The entry's new content. If it is absent, the entry is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<Entry>,
    /// The entry's indexes. If they are absent, the entry gets the index at which the change is applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<Stamp>,
}

impl Change {
    /// Creates a change that writes `entry` under `key`.
    pub fn put(key: impl Into<String>, entry: Entry) -> Self {
        Self { key: key.into(), entry: Some(entry), stamp: None }
    }

    /// Creates a change that writes `entry` under the key from [`Entry::key`].
    pub fn set(entry: Entry) -> Self {
        Self::put(entry.key().unwrap_or_default(), entry)
    }

    /// Creates a change that deletes the entry under `key`.
    pub fn delete(key: impl Into<String>) -> Self {
        Self { key: key.into(), entry: None, stamp: None }
    }
}

/// A group of changes that are applied together. It is one line of the stream that replicates the state to endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryBatch")]
pub struct Batch {
    /// The state's index after these changes.
    pub index: u64,
    /// Whether this batch starts a full copy of the state, so that the replica must discard what it has.
    #[serde(default)]
    pub begin: bool,
    /// Whether the full copy is still incomplete, and further batches follow immediately.
    #[serde(default)]
    pub more: bool,
    /// The changes, in the order in which they are applied.
    pub changes: Vec<Change>,
}
