//! Connectivity checks: the probes that `roost network check` has agents run, and the results shown to the user.

use crate::primitives::name::{InstanceId, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// The maximum number of probes that an agent runs for one request.
pub const ATTEMPTS_MAX: usize = 4_096;

/// One connectivity probe to run on a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectivityProbe {
    /// The instance to send the probe from. If absent, the server itself sends it.
    #[serde(default)]
    pub from: Option<InstanceId>,
    /// The kind and target of the probe.
    pub what: ProbeKind,
}

/// The kind and target of a connectivity probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeKind {
    /// Pings an address, with either a small packet or one of the path's full MTU.
    Ping {
        to: Ipv4Addr,
        /// Whether to send a packet of the path's full MTU.
        whole: bool,
    },
    /// Opens a TCP connection.
    Connect(std::net::SocketAddrV4),
    /// Checks with ARP or neighbour discovery whether a machine on one of the server's links has this address. The outcome is
    /// `Refused` if the address is in none of the server's subnets.
    Neighbour(IpAddr),
    /// Resolves a name at a DNS server.
    Resolve {
        /// The DNS server's address.
        at: Ipv4Addr,
        /// The fully qualified name.
        name: String,
    },
}

/// The result of a connectivity probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The probe succeeded.
    Fine,
    /// The probe received no response.
    Silent,
    /// The local kernel rejected the probe, or the response was negative. Contains the reason.
    Refused(String),
}

/// The result of checking the network path between two servers or containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WayView")]
pub struct PathCheckView {
    /// The source of the path.
    pub from: String,
    /// The destination of the path.
    pub to: String,
    /// The first hop that fails. Absent if the whole path works.
    #[serde(default)]
    pub broken: Option<Hop>,
    /// A description of the failure.
    #[serde(default)]
    pub message: Option<String>,
    /// A suggested fix, preceded by any problems that the source and destination servers report.
    #[serde(default)]
    pub hint: Option<String>,
}

/// The stages of a network path, in the order in which they must work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Hop {
    /// A server does not respond to the manager.
    Agent,
    /// There is no route.
    Route,
    /// No packet arrives at all.
    Link,
    /// Tunnel packets do not arrive.
    Udp,
    /// Large packets do not arrive.
    Mtu,
    /// Packets reach the server but not the container.
    Container,
    /// The name does not resolve.
    Dns,
}

impl Hop {
    /// Returns the name shown to users.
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

/// The two ends of the path to check. If neither is set, all pairs of servers are checked. If only `from` is set, that
/// server runs its own test of the paths to other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Ends")]
pub struct PathCheckQuery {
    /// The source: a server, a container, a job, or an instance such as `web/1`.
    #[serde(default)]
    pub from: Option<Target>,
    /// The destination, in the same form as `from`.
    #[serde(default)]
    pub to: Option<Target>,
}
