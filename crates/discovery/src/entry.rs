//! What discovery knows, entry by entry, and how an entry changes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Free words about something, by name.
pub type Labels = BTreeMap<String, String>;

/// Whose an entry is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryOrigin")]
pub enum Origin {
    /// Follows from the cluster's containers. Stored nowhere, changed by nobody else.
    Cluster,
    /// Somebody registered it.
    #[default]
    Registered,
}

/// How something is, the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryStatus")]
pub enum Status {
    /// Well.
    Passing,
    /// Not quite well; it is led to all the same.
    Warning,
    /// Nothing leads to it.
    #[default]
    Critical,
}

impl Status {
    /// As it is written in requests and answers.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// The status with this word.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical].into_iter().find(|status| status.as_str() == word)
    }
}

/// A machine that services are on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryNode")]
pub struct Node {
    /// Without slashes.
    pub name: String,
    /// A UUID, if somebody gave it one.
    #[serde(default)]
    pub id: String,
    /// An IP address or a host name.
    pub address: String,
    /// Whose this entry is.
    #[serde(default)]
    pub origin: Origin,
    /// Free words about it.
    #[serde(default)]
    pub meta: Labels,
    /// Further addresses by their use, such as `wan`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tagged_addresses: Labels,
}

/// A further address of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DiscoveryTaggedAddress")]
pub struct TaggedAddress {
    /// An IP address or a host name.
    pub address: String,
    /// The port.
    pub port: u16,
}

/// How much of the work an instance gets, relative to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryWeights")]
pub struct Weights {
    /// While it is well.
    pub passing: u16,
    /// While it is not quite well.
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
    /// The node it is on.
    pub node: String,
    /// Tells it from others on that node.
    pub id: String,
    /// What it is found by; shared by all its instances.
    pub name: String,
    /// An IP address or a host name; empty: the node's.
    #[serde(default)]
    pub address: String,
    /// Where it listens; 0: nowhere in particular.
    #[serde(default)]
    pub port: u16,
    /// Words it can be told apart by.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Free words about it.
    #[serde(default)]
    pub meta: Labels,
    /// Its part of the work.
    #[serde(default)]
    pub weights: Weights,
    /// Consul's `EnableTagOverride`. Nothing here reverts tags that were changed through the catalog, so it is only reported.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tag_override: bool,
    /// Further addresses by their use, such as `wan`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tagged_addresses: BTreeMap<String, TaggedAddress>,
    /// Whose this entry is.
    #[serde(default)]
    pub origin: Origin,
}

/// How an endpoint finds out whether something is well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryProbe")]
pub enum Probe {
    /// A connection can be made to this address and port.
    Tcp(String),
    /// This request is answered well.
    Http(Request),
}

/// An HTTP or gRPC request. gRPC is not a kind of [`Probe`], because endpoints of earlier releases could not read a new kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryRequest")]
pub struct Request {
    /// Where to, beginning with `http://` or `https://`.
    pub url: String,
    /// Empty: `GET`.
    #[serde(default)]
    pub method: String,
    /// Lines of the request's head, by name.
    #[serde(default)]
    pub headers: Labels,
    /// What is sent with it.
    #[serde(default)]
    pub body: String,
    /// The service that a gRPC check asks about; empty for the whole server. Absent: this is an HTTP check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grpc: Option<String>,
    /// How the certificate of an `https://` server is verified.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: Box<Tls>,
    /// Redirects are not followed, so they fail the check.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_redirects: bool,
}

/// How a check verifies a server's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DiscoveryTls")]
pub struct Tls {
    /// Every certificate is accepted.
    pub skip_verify: bool,
    /// The name that is sent and verified; empty for the host of the URL.
    pub server_name: String,
    /// The trusted CAs in PEM form; empty for the CAs in the endpoint's image.
    pub authority: String,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Something that says whether a node or a service is well.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryCheck")]
pub struct Check {
    /// The node it is on.
    pub node: String,
    /// Tells it from others on that node.
    pub id: String,
    /// For people.
    pub name: String,
    /// What it said last.
    pub status: Status,
    /// For people.
    #[serde(default)]
    pub notes: String,
    /// Why it says so.
    #[serde(default)]
    pub output: String,
    /// The id of the service it is about; empty: the node and all that is on it.
    #[serde(default)]
    pub service: String,
    /// What an endpoint tries; absent: somebody else reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// Milliseconds between two tries.
    #[serde(default)]
    pub interval: u64,
    /// Milliseconds that a try may take.
    #[serde(default)]
    pub timeout: u64,
    /// Milliseconds after which it is critical when nobody has reported; 0: it waits for ever.
    #[serde(default)]
    pub ttl: u64,
    /// Good tries in a row before it passes; 0 counts as 1.
    #[serde(default)]
    pub successes: u32,
    /// Bad tries in a row before it is critical; 0 counts as 1.
    #[serde(default)]
    pub failures: u32,
    /// Bad tries in a row before it is a warning; 0: it goes from passing to critical.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failures_before_warning: u32,
    /// Milliseconds of being critical after which its service is withdrawn; 0: never.
    #[serde(default)]
    pub withdraw_after: u64,
    /// Whose this entry is.
    #[serde(default)]
    pub origin: Origin,
}

/// A key with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryPair")]
pub struct Pair {
    /// The value in base64.
    #[serde(default)]
    pub value: String,
    /// A number that means something to its owner.
    #[serde(default)]
    pub flags: u64,
    /// How often it was locked.
    #[serde(default)]
    pub locks: u64,
    /// The session that holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
}

/// What becomes of the keys a session holds when it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryBehavior")]
pub enum Behavior {
    /// They are held no more.
    #[default]
    Release,
    /// They are deleted.
    Delete,
}

/// A holder of locks, for as long as it is renewed and well.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoverySession")]
pub struct Session {
    /// A UUID that whoever makes it has thought of.
    pub id: String,
    /// For people.
    #[serde(default)]
    pub name: String,
    /// It ends with this node.
    pub node: String,
    /// It ends when one of these checks of its node is critical.
    #[serde(default)]
    pub checks: Vec<String>,
    /// The TTL in milliseconds. Without a renewal the session expires after twice this time; 0: never.
    #[serde(default)]
    pub ttl: u64,
    /// Milliseconds during which nobody gets its keys after it has ended badly.
    #[serde(default)]
    pub lock_delay: u64,
    /// What becomes of its keys.
    #[serde(default)]
    pub behavior: Behavior,
}

impl Session {
    /// Milliseconds from a renewal to the expiry: twice the TTL, as in Consul.
    ///
    /// Clients depend on the factor. Patroni asks for half the time that its leader needs to step down.
    pub const fn lifetime(&self) -> u64 {
        self.ttl.saturating_mul(2)
    }
}

/// Something that was called out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryFired")]
pub struct UserEvent {
    /// A UUID that whoever called has thought of.
    pub id: String,
    /// What it is about.
    pub name: String,
    /// Further content in base64.
    #[serde(default)]
    pub payload: String,
    /// Whom it concerns: an expression over names of nodes.
    #[serde(default)]
    pub nodes: String,
    /// The same over names of services.
    #[serde(default)]
    pub services: String,
    /// The same over tags.
    #[serde(default)]
    pub tags: String,
}

/// Anything that is known, with what kind of thing it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryEntry")]
pub enum Entry {
    /// `node/<name>`.
    Node(Node),
    /// `service/<node>/<id>`.
    Service(Service),
    /// `check/<node>/<id>`.
    Check(Check),
    /// `kv/<key>`.
    Pair(Pair),
    /// `session/<id>`.
    Session(Session),
    /// `event/<number>`.
    Fired(UserEvent),
    /// `deadline/<of what>`: when something happens by itself, in milliseconds of the cluster's time. Nobody who waits for news is told.
    Deadline(u64),
}

impl Entry {
    /// The key of what names itself; none of what has its name from elsewhere.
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

/// At which indexes an entry came and was changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryStamp")]
pub struct Stamp {
    /// It came with this index.
    pub created: u64,
    /// It was changed last with this one.
    pub modified: u64,
}

/// One entry as it is from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryChange")]
pub struct Change {
    /// Its kind, a slash, and which of them.
    pub key: String,
    /// Absent: it is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<Entry>,
    /// Absent: it changes now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<Stamp>,
}

impl Change {
    /// This entry is so from now on.
    pub fn put(key: impl Into<String>, entry: Entry) -> Self {
        Self { key: key.into(), entry: Some(entry), stamp: None }
    }

    /// This entry, which names itself, is so from now on.
    pub fn set(entry: Entry) -> Self {
        Self::put(entry.key().unwrap_or_default(), entry)
    }

    /// This entry is gone.
    pub fn delete(key: impl Into<String>) -> Self {
        Self { key: key.into(), entry: None, stamp: None }
    }
}

/// Changes that come together: a line of what endpoints follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryBatch")]
pub struct Batch {
    /// The state's index with them.
    pub index: u64,
    /// Forget everything first: the whole state begins here.
    #[serde(default)]
    pub begin: bool,
    /// The state is not whole yet: further parts follow at once.
    #[serde(default)]
    pub more: bool,
    /// In this order.
    pub changes: Vec<Change>,
}
