//! What the manager and the agents ask each other about volumes: `POST /v1/volumes:<verb>` on an agent.

use super::{Storage, VolumeSnapshot};
use crate::{
    Bytes, Name, Span,
    cluster::transfer::InstanceFiles,
    image::{COMMIT_LABEL, SNAPSHOT_LABEL, VOLUMES_LABEL},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// `create`, `grow` and `destroy`. `create` leaves a volume that exists as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create {
    pub name: String,
    pub storage: Storage,
    /// What it is a clone of.
    pub from: Option<Origin>,
}

/// A volume on the same server, or one of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub volume: String,
    pub snapshot: Option<String>,
}

/// `snapshot`, `restore` and `forget`: a snapshot of the same name, and of the same moment, in each of these volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshots {
    pub volumes: BTreeSet<String>,
    pub name: String,
    /// How long a new one is kept.
    pub expire: Option<Span>,
}

impl Snapshots {
    /// Those that belong to a container's snapshot with these labels. They are deleted with it.
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Option<Self> {
        let name = format!("{}.{}", labels.get(COMMIT_LABEL)?, labels.get(SNAPSHOT_LABEL)?);

        Some(Self { volumes: labels.get(VOLUMES_LABEL)?.split(',').map(str::to_owned).collect(), name, expire: None })
    }
}

/// The answer to `inspect`, which takes a volume's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeInspection {
    pub storage: Storage,
    /// Where the data is reached on the server.
    pub path: String,
    /// Room that is left for it.
    pub free: Option<Bytes>,
    /// Oldest first.
    pub snapshots: Vec<VolumeSnapshot>,
    /// Snapshots that a move has brought so far.
    pub arrived: Vec<VolumeSnapshot>,
    /// The epoch in which this server holds the data.
    pub held: Option<u64>,
    /// It has a complete copy.
    pub has_copy: bool,
    /// Milliseconds until its promise not to take over ends. Negative: since it ended.
    pub promised: i64,
    pub problem: Option<String>,
}

/// `send` and `receive`: both sides of a session of `treesync`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    pub volumes: Epochs,
    pub to: Name,
    pub cargo: SyncPayload,
}

/// What a session carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncPayload {
    /// Each round is a new consistent state of the volume.
    Copy,
    /// A snapshot, ahead of a move.
    Snapshot(VolumeSnapshot),
    /// The data, and the files of the containers that mount it. The last round waits for this pause.
    Move { pause: u64, containers: Vec<InstanceFiles> },
}

/// Epochs by volume. A holder sends them to renew its leases, and the answer has those that were granted.
pub type Epochs = BTreeMap<String, u64>;
