//! The internal volume requests that the manager and the agents send to an agent: `POST /v1/volumes:<verb>`.

use super::{Storage, VolumeSnapshot};
use crate::{
    Bytes, Name, Span,
    cluster::transfer::InstanceFiles,
    image::{COMMIT_LABEL, SNAPSHOT_LABEL, VOLUMES_LABEL},
    problem::ProblemCode,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The request for `create` and `grow`. `create` leaves an existing volume unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create {
    pub name: String,
    pub storage: Storage,
    /// The volume or snapshot to clone.
    pub from: Option<Origin>,
}

/// A volume on the same server, or one of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub volume: String,
    pub snapshot: Option<String>,
}

/// The request for `snapshot`, `restore` and `forget`. It refers to one snapshot of each listed volume. These snapshots share a
/// name and a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshots {
    pub volumes: BTreeSet<String>,
    pub name: String,
    /// How long a new snapshot is kept.
    pub expire: Option<Span>,
}

impl Snapshots {
    /// Returns the volume snapshots that were taken with a container snapshot, from the labels of its image. They are deleted
    /// with the container snapshot.
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Option<Self> {
        let name = format!("{}.{}", labels.get(COMMIT_LABEL)?, labels.get(SNAPSHOT_LABEL)?);

        Some(Self { volumes: labels.get(VOLUMES_LABEL)?.split(',').map(str::to_owned).collect(), name, expire: None })
    }
}

/// The response to `inspect`: the state of one volume on an agent's server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeInspection {
    pub storage: Storage,
    /// The path of the volume's data on the server.
    pub path: String,
    /// The free space that is available to the volume.
    pub free: Option<Bytes>,
    /// The volume's snapshots, oldest first.
    pub snapshots: Vec<VolumeSnapshot>,
    /// The snapshots that a move has transferred to this server so far.
    pub arrived: Vec<VolumeSnapshot>,
    /// If this server has the live data: the volume's epoch (its count of changes of server) in which it does.
    pub held: Option<u64>,
    /// Whether the server has a complete copy.
    pub has_copy: bool,
    /// The milliseconds for which this server is still bound by its promise not to take over the volume. A negative value is the
    /// time since the promise ended.
    pub promised: i64,
    pub problem: Option<String>,
    /// The code of `problem`. An agent of 0.2.0 omits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_code: Option<ProblemCode>,
}

/// The request for `send` and `receive`, which are the two sides of a `treesync` session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    pub volumes: Epochs,
    pub to: Name,
    pub cargo: SyncPayload,
}

/// The data that a `treesync` session transfers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncPayload {
    /// A replica of the volume. Each copy pass transfers a new consistent state.
    Copy,
    /// A snapshot, which is sent before a move.
    Snapshot(VolumeSnapshot),
    /// The volume's data, and the files of the containers that mount it. The final copy pass waits until the containers are
    /// stopped for move attempt number `pause`.
    Move { pause: u64, containers: Vec<InstanceFiles> },
}

/// The epoch (count of changes of server) of each volume, by name. The server with the live data sends them to renew its write
/// leases.
pub type Epochs = BTreeMap<String, u64>;
