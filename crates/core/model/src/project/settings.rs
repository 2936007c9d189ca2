//! The quota and the permissions of a project.

use super::id::ProjectId;
use crate::{Bytes, Cpu, Name, primitives::protocol::Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The settings of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProjectSettings {
    /// The most that the project may request.
    pub quota: Quota,
    /// What an administrator has given the project.
    pub allowed: Allowance,
    /// The CPU limit of a new container that sets none.
    pub default_cpu: Option<Cpu>,
    /// The memory limit of a new container that sets none.
    pub default_memory: Option<Bytes>,
    /// The other projects whose containers may connect to this one's.
    pub inbound: Vec<InboundRule>,
}

/// Limits on the sum of what a project requests. An absent one is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ProjectQuota")]
pub struct Quota {
    /// The CPU limits of all instances.
    pub cpu: Option<Cpu>,
    /// The memory limits of all instances.
    pub memory: Option<Bytes>,
    /// The number of containers and instances of jobs.
    pub instances: Option<u64>,
    /// The sizes of all volumes and their copies.
    pub storage: Option<Bytes>,
    /// The number of published ports.
    pub ports: Option<u64>,
}

impl Quota {
    /// The largest default size of a volume, because its server allocates all the space at once.
    const DEFAULT_VOLUME_MAX: Bytes = Bytes(10 << 30);
    /// The minimum size of a volume. A smaller file system has no space left beside its own metadata.
    pub const VOLUME_MIN: Bytes = Bytes(32 << 20);

    /// Returns the size of a new volume, or `None` without a quota for storage. The default is a tenth of the quota.
    pub fn volume_size(self, requested: Option<Bytes>) -> Option<Bytes> {
        const MIB: u64 = 1 << 20;
        let default = Bytes(self.storage?.0 / 10 / MIB * MIB).min(Self::DEFAULT_VOLUME_MAX);
        Some(requested.map_or(default, |size| Bytes(size.0.div_ceil(MIB).saturating_mul(MIB))).max(Self::VOLUME_MIN))
    }
}

/// The shared things that a project may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Allowance {
    /// Whether deployers and owners may run what has root on a server.
    pub root: bool,
    /// The first and last port of each range that only this project may publish.
    pub port_ranges: Vec<[u16; 2]>,
    /// For web servers of the default project, the host names that this project may serve there. `*.` matches any subdomain.
    pub hosts: BTreeMap<Name, BTreeSet<String>>,
}

/// Lets the containers of another project resolve this project's names and connect to its containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InboundRule {
    /// The other project.
    pub from: ProjectId,
    /// The destination port. Default: all ports and protocols.
    #[serde(default)]
    pub port: Option<u16>,
    /// The protocol of `port`. Default: `tcp`.
    #[serde(default)]
    pub protocol: Protocol,
}

impl InboundRule {
    /// The rule that servers get for every project while isolation is off. It is never stored.
    pub const ANY: Self = Self { from: ProjectId::NONE, port: None, protocol: Protocol::Tcp };
}
