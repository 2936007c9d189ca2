//! The request chain of a managed service (load balancer, web server, database or floating IP): each hop from its address to its
//! backends, with the hop's current state.

use crate::{Name, Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The configuration directory in the container of a managed service, such as a load balancer or database.
pub const SERVICE_CONFIG_DIR: &str = "/etc/roost";
/// The name of the control script in [`SERVICE_CONFIG_DIR`]. It starts the service's program, validates and applies
/// configurations, and reports status.
pub const SCRIPT: &str = "control";

/// Returns the command line that runs a managed service's control script ([`SCRIPT`]) with these arguments.
pub fn control_command(args: &[&str]) -> Vec<String> {
    std::iter::once(format!("{SERVICE_CONFIG_DIR}/{SCRIPT}")).chain(args.iter().map(|word| (*word).to_owned())).collect()
}

/// The JSON that the control script in a managed service's container prints for `control status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The number of open client connections.
    pub connections: Option<u64>,
    /// For a web server: whether it runs without Lua, and therefore reloads whenever instances come and go.
    pub lacks_lua: bool,
    /// The backends that HAProxy has marked down, each with the result of its health check.
    pub down: BTreeMap<String, String>,
    /// The VRRP state of keepalived.
    pub vrrp: Option<Vrrp>,
    /// When the VRRP state last changed.
    pub since: Option<Timestamp>,
    /// For a database: whether the engine rejected the stored settings and runs with the last working ones.
    pub settings_refused: bool,
    /// For a replica: whether it is receiving changes from the primary.
    pub replicating: Option<bool>,
    /// For a replica: the age of the changes that it has received but not yet applied.
    pub lag: Option<Span>,
}

/// The state of a VRRP router, as keepalived names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Vrrp {
    /// The router holds the address.
    Master,
    /// The router is on standby.
    Backup,
    /// A check is failing, or the router's interface is down.
    #[serde(other)]
    Fault,
}

/// The current state of a managed service and of each hop that a request passes through.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Chain {
    /// The hops, in the order in which a request passes through them.
    pub links: Vec<Link>,
    /// The number of open client connections.
    pub connections: Option<u64>,
    /// The servers that hold the service's floating IP. If there are several, those servers cannot reach each other.
    pub holders: Vec<Name>,
    /// When the server that holds the floating IP acquired it.
    pub since: Option<Timestamp>,
    /// The age of the changes that the replica has received but not yet applied, in milliseconds.
    pub lag: Option<Span>,
}

/// One hop in the request chain of a managed service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ChainLink")]
pub struct Link {
    /// The kind of hop.
    pub part: Part,
    /// The hop's name or address.
    pub name: String,
    /// Further details about the hop.
    pub detail: String,
    /// The reason why the hop is failing, if it is.
    pub fault: Option<String>,
    /// Whether the hop has its fault only because it is still starting.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starting: bool,
}

/// The kinds of hops, in the order in which a request passes through them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ChainPart")]
pub enum Part {
    /// A name in DNS.
    Name,
    /// A floating IP.
    Address,
    /// A server that can hold the floating IP.
    Server,
    /// A port of a server.
    Port,
    /// The addresses that may connect.
    Firewall,
    /// A container of the service.
    Container,
    /// A host name with an optional path.
    Site,
    /// A database.
    Database,
    /// A backend.
    Backend,
    /// The response to a real request.
    Answer,
}

impl Link {
    /// Creates a hop that has no fault.
    pub fn new(part: Part, name: impl ToString, detail: impl Into<String>) -> Self {
        Self { part, name: name.to_string(), detail: detail.into(), fault: None, starting: false }
    }

    /// Sets the reason why the hop is failing. `None` marks the hop as working.
    #[must_use]
    pub fn with_fault(self, fault: Option<String>) -> Self {
        Self { fault, ..self }
    }
}

impl Chain {
    /// Returns the hops of one kind.
    pub fn links_of_kind(&self, part: Part) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(move |link| link.part == part)
    }
}

/// A managed service's latest chain and recent traffic. The manager samples them on request, at most every two seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChainHistory {
    /// The chain at the time of the last sample.
    pub chain: Chain,
    /// The samples of the last five minutes, oldest first.
    pub samples: Vec<TrafficSample>,
}

/// The traffic of a managed service at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficSample {
    /// When the sample was taken.
    pub at: Timestamp,
    /// The number of open client connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// For HAProxy: the rate of requests since the previous sample. With TCP, each connection is a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_minute: Option<u64>,
}

/// Selects the part of a request chain to return.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChainQuery {
    /// Only the site of this host name.
    #[serde(default)]
    pub host: Option<String>,
}
