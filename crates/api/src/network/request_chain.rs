//! The chain of a managed service: from its address to its backends, with the state of each link as it is now.

use crate::{Name, Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The folder in which the container of a managed service has its configuration.
pub const SERVICE_CONFIG_DIR: &str = "/etc/roost";
/// The script there that starts the program, checks and applies configurations, and reports.
pub const SCRIPT: &str = "control";

/// The command line that runs that script.
pub fn control_command(args: &[&str]) -> Vec<String> {
    std::iter::once(format!("{SERVICE_CONFIG_DIR}/{SCRIPT}")).chain(args.iter().map(|word| (*word).to_owned())).collect()
}

/// What `control status` prints, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Status {
    /// Open connections of clients.
    pub connections: Option<u64>,
    /// Backends that HAProxy's checks have taken out, each with the result of its check.
    pub down: BTreeMap<String, String>,
    /// The VRRP state of keepalived.
    pub vrrp: Option<Vrrp>,
    /// When that state began.
    pub since: Option<Timestamp>,
    /// Of a database: the engine refused the stored settings, and runs with the last ones that worked.
    pub settings_refused: bool,
    /// Of a replica: it receives changes from the primary.
    pub replicating: Option<bool>,
    /// Of a replica: the age of the changes that it has received and not applied.
    pub lag: Option<Span>,
}

/// States of a VRRP router, in keepalived's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Vrrp {
    /// It holds the address.
    Master,
    /// It stands by.
    Backup,
    /// A check fails, or its interface is down.
    #[serde(other)]
    Fault,
}

/// A managed service as it is now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Chain {
    /// In the order in which a request passes them.
    pub links: Vec<Link>,
    /// Open connections of clients.
    pub connections: Option<u64>,
    /// Servers that hold its floating IP. More than one: they do not hear each other.
    pub holders: Vec<Name>,
    /// Since when the holder has the address.
    pub since: Option<Timestamp>,
    /// The age of the changes that its replica has received and not applied, in milliseconds.
    pub lag: Option<Span>,
}

/// One link of a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ChainLink")]
pub struct Link {
    /// What it is.
    pub part: Part,
    /// Its name or address.
    pub name: String,
    /// More about it.
    pub detail: String,
    /// Why it is broken.
    pub fault: Option<String>,
}

/// Kinds of links, in the order of a request.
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
    /// A host name, perhaps with a path.
    Site,
    /// A database.
    Database,
    /// A backend.
    Backend,
    /// The answer to a real request.
    Answer,
}

impl Link {
    /// A link that works.
    pub fn new(part: Part, name: impl ToString, detail: impl Into<String>) -> Self {
        Self { part, name: name.to_string(), detail: detail.into(), fault: None }
    }

    /// The same link, broken if there is a reason.
    #[must_use]
    pub fn with_fault(self, fault: Option<String>) -> Self {
        Self { fault, ..self }
    }
}

impl Chain {
    /// Its links of one kind.
    pub fn links_of_kind(&self, part: Part) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(move |link| link.part == part)
    }
}

/// Which part of a chain is asked for.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChainQuery {
    /// Only the site of this host name.
    #[serde(default)]
    pub host: Option<String>,
}
