//! Strays: the instances that were created by changes which a recovery or a restore has lost. The store has no record of them,
//! so their agents keep and report them until a user removes them.

use crate::primitives::name::{InstanceId, Name};
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    ops::Range,
};

/// The section of an assignment that has the server's [`LostIds`].
pub const LOST_IDS: &str = "lost_ids";
/// The section of a report that lists each [`Stray`]. It is absent if there are none.
pub const SECTION: &str = "strays";

/// The ids that identify strays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostIds {
    /// The instance ids that each recovery has skipped.
    pub skipped: Vec<Range<u64>>,
    /// The lost instances that each server has presented after a recovery. Their ids may be in use elsewhere.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub found: BTreeMap<Name, BTreeSet<InstanceId>>,
    /// The strays that a user has removed, by server.
    pub removed: BTreeMap<Name, BTreeSet<InstanceId>>,
}

impl LostIds {
    /// Whether a server must keep this instance although it is not assigned.
    pub fn keeps(&self, server: &Name, id: InstanceId) -> bool {
        let lists = |all: &BTreeMap<Name, BTreeSet<InstanceId>>| all.get(server).is_some_and(|ids| ids.contains(&id));
        (self.skipped.iter().any(|range| range.contains(&id.0)) || lists(&self.found)) && !lists(&self.removed)
    }

    /// Whether no server can have a stray.
    pub fn is_empty(&self) -> bool {
        self.skipped.is_empty() && self.found.is_empty()
    }

    /// Returns the part that concerns one server, or `None` if the cluster was never recovered.
    pub fn for_server(&self, server: &Name) -> Option<Self> {
        let [found, removed] =
            [&self.found, &self.removed].map(|all| BTreeMap::from_iter(all.get(server).map(|ids| (server.clone(), ids.clone()))));
        Some(Self { skipped: self.skipped.clone(), found, removed }).filter(|own| !own.is_empty())
    }
}

/// An instance that the store has not known since a recovery or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Stray {
    /// The instance's id.
    pub id: InstanceId,
    /// The name that the instance had, such as `web/3` or `c1`.
    pub name: String,
    /// The server that has the instance.
    pub server: Name,
    /// The instance's addresses, starting with that in the default network.
    pub addresses: Vec<Ipv4Addr>,
    /// The numbers and address ranges of the instance's additional networks.
    pub networks: BTreeMap<Name, StrayNetwork>,
    /// The volumes that the instance mounts.
    pub volumes: BTreeSet<String>,
    /// Whether the instance's program is running.
    pub running: bool,
    /// The conflict for which the agent has stopped the instance permanently. Its files are kept.
    pub conflict: Option<String>,
}

/// An additional network that a stray is attached to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StrayNetwork {
    /// The network's number.
    pub number: u32,
    /// The address range of the whole network.
    pub range: Ipv4Net,
}

/// A request to remove strays with their own files.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StrayRemoval {
    /// The ids of the strays.
    pub ids: BTreeSet<InstanceId>,
}

/// Returns the name of the job or container in an instance's name.
pub fn workload_name(instance: &str) -> &str {
    instance.split_once('/').map_or(instance, |(job, _)| job)
}
