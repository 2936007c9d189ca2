//! Whether packets arrive: what `network check` has agents try, and what people see of it.

use crate::primitives::name::{InstanceId, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// Most that an agent tries for one request.
pub const ATTEMPTS_MAX: usize = 4_096;

/// Something that is tried on a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectivityProbe {
    /// From this instance; from the server itself when absent.
    #[serde(default)]
    pub from: Option<InstanceId>,
    /// What.
    pub what: ProbeKind,
}

/// What is tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeKind {
    /// An address answers a packet: a short one, or one as long as the way takes.
    Ping {
        /// Which.
        to: Ipv4Addr,
        /// As long as the way takes.
        whole: bool,
    },
    /// A port accepts a TCP connection.
    Connect(std::net::SocketAddrV4),
    /// A machine on one of the server's links has an address (ARP). Refused: the address is in none of the server's subnets.
    Neighbour(Ipv4Addr),
    /// A DNS server knows a name.
    Resolve {
        /// Its address.
        at: Ipv4Addr,
        /// The name, whole.
        name: String,
    },
}

/// What came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It worked.
    Fine,
    /// Nobody answered.
    Silent,
    /// The server's own kernel refused, or the answer was no: why.
    Refused(String),
}

/// The way between two servers or containers, as it was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WayView")]
pub struct PathCheckView {
    /// Where it begins.
    pub from: String,
    /// Where it ends.
    pub to: String,
    /// The first hop that is broken. None: all work.
    #[serde(default)]
    pub broken: Option<Hop>,
    /// What is wrong, in a sentence.
    #[serde(default)]
    pub message: Option<String>,
    /// What to do about it, after the problems that the servers at its ends report.
    #[serde(default)]
    pub hint: Option<String>,
}

/// Parts of a way, in the order in which they are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Hop {
    /// A server does not answer the manager.
    Agent,
    /// There is no route.
    Route,
    /// No packet arrives at all.
    Link,
    /// Packets of the tunnel do not arrive.
    Udp,
    /// Long packets do not arrive.
    Mtu,
    /// Packets arrive at the server, and not at the container.
    Container,
    /// The name is not known.
    Dns,
}

impl Hop {
    /// As people read it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Route => "route",
            Self::Link => "link",
            Self::Udp => "udp",
            Self::Mtu => "mtu",
            Self::Container => "container",
            Self::Dns => "dns",
        }
    }
}

/// Two ends that are asked about; all pairs of servers when neither is named.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Ends")]
pub struct PathCheckQuery {
    /// A server, a container, a job, or an instance such as `web/1`.
    #[serde(default)]
    pub from: Option<Target>,
    /// Another one.
    #[serde(default)]
    pub to: Option<Target>,
}
