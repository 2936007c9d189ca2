//! Data conflicts: data on which nothing may start, because it differs from the cluster's record of it.

use crate::{InstanceId, Name, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A disagreement between data and the cluster's record of it. It lasts until a user decides which data to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataConflict {
    /// The number that identifies the conflict.
    pub id: u64,
    /// What the data belongs to.
    pub subject: ConflictSubject,
    /// The name of the database, container, instance or volume, such as `pg` or `web/2`.
    pub name: String,
    /// The server on which the cluster has recorded the data.
    pub server: Name,
    /// Why the data on that server is in doubt.
    pub cause: ConflictCause,
    /// The volumes concerned.
    #[serde(default)]
    pub volumes: BTreeSet<String>,
    /// The server that has newer data, if one is known.
    #[serde(default)]
    pub newer: Option<Name>,
    /// The generation in the cluster's record: an instance's id, a volume's epoch or a disk's generation.
    #[serde(default)]
    pub recorded_generation: Option<u64>,
    /// The generation of the data that was found, in the same unit.
    #[serde(default)]
    pub found_generation: Option<u64>,
    /// The stray that has a container's newer files, if it has the container's image and can therefore take its place.
    #[serde(default)]
    pub stray: Option<InstanceId>,
    /// The creation time of the container or job, or the volume's epoch. The conflict ends when that changes.
    pub version: u64,
    /// When the conflict was found.
    pub since: Timestamp,
}

/// The kind of object whose data is in conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConflictSubject {
    /// The primary of a database.
    Database,
    /// A container, with its own files and its unregistered volumes.
    Container,
    /// One numbered instance of a job, with its unregistered volumes.
    Instance,
    /// A registered volume.
    Volume,
}

/// Why data is in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConflictCause {
    /// Changes that the store has lost gave the data a later generation.
    Superseded,
    /// The server stopped being the primary in changes that the store has lost, and the replica's server has not reported yet.
    Demoted,
    /// The server does not have the data.
    Missing,
    /// The server's disk has gone back to an earlier state.
    DiskReverted,
    /// The server has another disk, such as one from a backup, and the replica's server does not.
    DiskReplaced,
    /// The server was deleted from the cluster.
    ServerDeleted,
}

/// A conflict with its explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataConflictView {
    /// The conflict.
    #[serde(flatten)]
    pub conflict: DataConflict,
    /// A sentence that names both sides.
    pub reason: String,
    /// The commands that resolve the conflict.
    pub fix: String,
}

/// A request to end conflicts.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConflictResolution {
    /// The ids of the conflicts.
    pub ids: BTreeSet<u64>,
    /// The data to continue with.
    pub keep: KeptData,
}

/// One side of a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeptData {
    /// Whatever is in the recorded place, even if it is older or empty.
    Recorded,
    /// The newer data.
    Newer,
}
