//! What people ask for about volumes, and what they are shown.

use super::{Capabilities, Schedule, Storage, VolumeSnapshot};
use crate::{Bytes, Name, Span, Timestamp, cluster::transfer::TransferProgress, view::VolumeView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Create a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewVolume {
    /// Its name.
    pub name: String,
    /// Its server. Default: that of its first container.
    #[serde(default)]
    pub server: Option<Name>,
    /// How it is stored.
    #[serde(default)]
    pub storage: Storage,
    /// Free labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Copies and snapshots.
    #[serde(default)]
    pub settings: VolumeSettings,
}

/// Change a volume. What is absent stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VolumeSettings {
    /// A larger size.
    pub size: Option<Bytes>,
    /// Servers that have the data, including the holder: 1 to 3.
    pub copies: Option<u8>,
    /// The servers for the copies.
    pub copy_on: Vec<Name>,
    /// An automatic fail-over loses the writes of at most this time.
    pub rpo: Option<Span>,
    /// A holder that is cut off stops its containers within this time.
    pub lease: Option<Span>,
    /// Time between two snapshots. 0 ends the schedule.
    pub snapshot_every: Option<Span>,
    /// How long scheduled snapshots are kept.
    pub snapshot_expire: Option<Span>,
}

/// Take a snapshot of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewVolumeSnapshot {
    /// Default: the first free one of `snap0`, `snap1` and so on.
    pub name: Option<String>,
    /// How long it is kept. Default: until it is deleted.
    pub expire: Option<Span>,
}

/// Make a new volume from a volume or from one of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloneVolume {
    /// The new volume.
    pub name: String,
    /// Default: the present data.
    #[serde(default)]
    pub snapshot: Option<String>,
}

/// Move a volume, with the containers and instances that mount it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveVolume {
    /// The target.
    pub to: Name,
    /// Most bytes per second, except in the last round.
    #[serde(default)]
    pub bandwidth: Option<Bytes>,
    /// Accept that bind mounts show the target's own files.
    #[serde(default)]
    pub skip_binds: bool,
    /// Copy nothing, and take the target's volume of that name for the data. Only if the holder has none.
    #[serde(default)]
    pub adopt: bool,
}

/// Fail over to a copy that is older than the declared loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailOver {
    /// The writes of this time may be lost.
    pub accept_loss: Span,
}

/// A volume, with what its servers say about it now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeDetails {
    /// As in the list.
    #[serde(flatten)]
    pub view: VolumeView,
    /// What its driver can do.
    pub capabilities: Capabilities,
    /// Where the data is on its server.
    pub path: Option<String>,
    /// Room that is left for it.
    pub free: Option<Bytes>,
    /// The holder answers and has the data in place.
    pub ready: bool,
    /// Snapshots on the servers that answer, oldest first.
    pub snapshots: Vec<SnapshotOnServer>,
    /// How far its move is.
    pub progress: Option<TransferProgress>,
    /// What is wrong, a sentence each.
    pub problems: Vec<String>,
}

/// A snapshot of a volume, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotOnServer {
    /// The snapshot.
    #[serde(flatten)]
    pub snapshot: VolumeSnapshot,
    /// Its server.
    pub server: Name,
}

/// Scheduled snapshots of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ContainerSchedule {
    /// Absent: none are taken.
    pub schedule: Option<Schedule>,
    /// They include its volumes.
    pub volumes: bool,
}

/// A name for a snapshot that Roost takes by itself: `auto-20260102-030405`.
pub fn timestamped_name(prefix: &str, at: Timestamp) -> String {
    let digits: String = at.to_string().chars().filter(char::is_ascii_digit).take(14).collect();
    let (day, time) = digits.split_at(digits.len().min(8));
    format!("{prefix}-{day}-{time}")
}
