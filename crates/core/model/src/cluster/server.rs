//! The cluster's records of its servers.

use crate::{
    network::{mesh::Member, wireguard::PublicKey},
    primitives::{
        gpu::Gpu,
        name::Name,
        quantity::{Bytes, Cpu, Timestamp},
    },
    reader::content,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// The label that marks a server as behind a firewall when set to `false`. The manager detects NAT itself, but cannot detect a
/// firewall.
pub const INBOUND_LABEL: &str = "roost.inbound";
/// The label that reserves a server for builds when set to `true`.
pub const BUILDS_LABEL: &str = "roost.builds";

/// A server that has joined the cluster. The API writes this record at the join and for `server set`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerSpec {
    /// The server's unique name.
    pub name: Name,
    /// The server's number, starting at 1. Link addresses and packet marks are derived from it. Only a fleet reuses a number, once
    /// the machine that had it is deleted.
    pub number: u16,
    /// The address at which other servers reach this one.
    pub address: IpAddr,
    /// The subnet of the server's containers. Its first host address belongs to the bridge and the DNS server.
    pub subnet: ipnet::Ipv4Net,
    /// Whether the server also runs the control plane.
    pub manager: bool,
    /// Whether the server is a worker, which runs instances but has no administrator's rights.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
    /// Whether the server is being drained: it gets no new instances, and its instances are moved away.
    #[serde(default)]
    pub draining: bool,
    /// Whether the server is cordoned: its instances stay, and only global jobs get new ones there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
    /// Labels for placement constraints.
    #[serde(default, serialize_with = "content::user_text")]
    pub labels: BTreeMap<String, String>,
    /// The taints, which apply to the pods of Kubernetes manifests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<crate::spec::Taint>,
    /// The SHA-256 of the public key in the server's certificate, in hex. Only this key authenticates as the server.
    pub key_fingerprint: String,
    /// The server's hardware and software, as its agent last reported them.
    pub facts: ServerFacts,
    /// The time at which the server joined.
    pub joined: Timestamp,
    /// The state of the server's WireGuard key rotation, and whether it is behind NAT.
    #[serde(default)]
    pub mesh: Member,
}

impl ServerSpec {
    /// Whether the server is neither cordoned nor draining.
    pub const fn is_schedulable(&self) -> bool {
        !self.cordoned && !self.draining
    }

    /// Whether the server gets the cluster's builds, and only those workloads that ask for it.
    pub fn is_reserved_for_builds(&self) -> bool {
        self.labels.get(BUILDS_LABEL).is_some_and(|value| value == "true")
    }

    /// Whether Roost may choose this server for a workload or its data, if the user has named none.
    pub fn takes_workloads(&self) -> bool {
        self.is_schedulable() && !self.is_reserved_for_builds()
    }

    /// Returns the server with or without a cordon. The end of a cordon also ends a drain.
    #[must_use]
    pub fn with_cordon(&self, cordoned: bool) -> Self {
        Self { cordoned, draining: cordoned && self.draining, ..self.clone() }
    }

    /// Returns the address of the server's own underlay interface, which differs from `address` behind NAT.
    pub fn local_address(&self) -> IpAddr {
        self.mesh.nat.and_then(|nat| nat.inside).unwrap_or(self.address)
    }

    /// Whether other servers can connect to this one. If not, its agent opens every connection.
    pub fn accepts_inbound(&self) -> bool {
        self.manager || self.mesh.nat.is_none() && self.labels.get(INBOUND_LABEL).is_none_or(|value| value != "false")
    }

    /// Returns the address, if any, at which the manager can probe the server's kernel while its agent is unresponsive.
    pub fn probe_address(&self) -> Option<IpAddr> {
        if self.accepts_inbound() { Some(self.address) } else { self.mesh.nat?.tunnel }
    }

    /// Returns the time at which the server's current WireGuard key was created.
    pub fn key_created_at(&self) -> Timestamp {
        self.mesh.rotated.unwrap_or(self.joined)
    }

    /// Returns the bridge's address, which is the gateway and DNS server of the server's containers.
    pub fn gateway(&self) -> Ipv4Addr {
        let base = u32::from(self.subnet.network());
        Ipv4Addr::from(base + 1)
    }
}

/// A server's hardware and software, as detected by its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerFacts {
    /// The CPU capacity that is available for reservations.
    pub cpu: Cpu,
    /// The memory that is available for reservations.
    pub memory: Bytes,
    /// The GPUs that the server's CDI specifications describe. Version 0.2.0 does not report them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gpus: Vec<Gpu>,
    /// Machine type, as in `uname -m`.
    pub arch: String,
    /// Kernel release.
    pub kernel: String,
    /// The machine's host name. Version 0.2.0 does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// Name of the distribution.
    pub os: String,
    /// `v1`, `v2` or `hybrid`.
    pub cgroups: String,
    /// Version of Roost.
    pub version: String,
    /// The commit that Roost was built from, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The newest format of stored data that this version can use. Version 0.1.0 does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<u32>,
    /// The supported features: `overlay`, `vxlan`, `nftables`, `wireguard`, `lxc`.
    pub features: Vec<String>,
    /// The IPv4 subnets of the server's own interfaces, which no container network may overlap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<ipnet::Ipv4Net>,
    /// The server's WireGuard public key, as `wg` prints it. The private key never leaves the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub wireguard: Option<PublicKey>,
}

/// Whether a server is up. The control plane determines this from heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Liveness {
    /// The control plane has just started and has had no heartbeat from the server yet. It makes no decisions about the server.
    Unknown,
    /// The server's heartbeats are arriving.
    Alive,
    /// The agent is unresponsive but the machine responds. Its containers keep running and are not replaced for a while.
    AgentAway,
    /// The server is unresponsive, and its instances are replaced.
    Lost,
}
