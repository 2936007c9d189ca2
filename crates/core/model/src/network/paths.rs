//! What an agent observes of the network around its server: the broken paths to other servers, and the routes of other programs.

use crate::{Name, assignment::sections::NETWORKS, report::Report};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// The agent's path that tests the paths to some other servers at once.
pub const TEST_PATH: &str = "/v1/paths:test";
/// The agent's path that reads the server's routes again, and adds them to its report.
pub const ROUTES_PATH: &str = "/v1/routes:read";

/// The ranges from which a network gets its subnet if the user names none, in order of preference.
pub const SUBNET_POOLS: [Ipv4Net; 2] =
    [Ipv4Net::new_assert(Ipv4Addr::new(10, 128, 0, 0), 9), Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 13)];

/// The destinations of the routes that a server has apart from Roost's, such as a VPN's.
pub type HostRoutes = Vec<Ipv4Net>;

/// How a network's packets travel between two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// In VXLAN, without encryption.
    Tunnel,
    /// In WireGuard.
    Encrypted,
    /// Unchanged, along static routes.
    Routed,
    /// Unchanged, along routes from BGP.
    Bgp,
}

/// What is wrong with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// No packet returns.
    Blocked,
    /// Only small packets return. The value is the MTU between the servers' own interfaces, in bytes.
    Mtu(u32),
    /// Many packets of any size are lost.
    Loss,
}

/// The result of testing the path to one other server in one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedPath {
    /// The server at the other end.
    pub peer: Name,
    pub transport: Transport,
    /// Absent if the path works.
    #[serde(default)]
    pub fault: Option<Fault>,
}

/// The observed value of the section `networks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Surroundings {
    /// The paths that have failed several tests in a row. They include the paths to servers that are off.
    pub broken: Vec<TestedPath>,
    /// The server's own routes that overlap one of [`SUBNET_POOLS`].
    pub routes: HostRoutes,
}

impl Surroundings {
    /// Reads the value from a report. It is empty if the agent is of an earlier release.
    pub fn of(report: &Report) -> Self {
        let observed = report.sections.get(NETWORKS).map(|section| &section.observed).filter(|value| !value.is_null());
        observed.and_then(|value| Self::deserialize(value).ok()).unwrap_or_default()
    }
}
