//! Volumes as the cluster records them.
//!
//! A volume that a first `-v name:/path` has made has no record, and several servers may each have one of that name. A volume with a
//! record exists once in the cluster. `volume add`, `volume set` and `volume move` write the record.

pub mod agent_request;
pub mod anonymous;
pub mod lease;
pub mod request;
pub mod shared_health;
pub mod shared_storage;

use crate::{Bytes, Error, Name, Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What stores a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeDriver")]
#[serde(rename_all = "snake_case")]
pub enum Driver {
    /// A directory on any file system.
    #[default]
    Dir,
    /// A btrfs subvolume. With a size it is in a pool file of its own.
    Btrfs,
    /// An NFS share.
    Nfs,
    /// A GlusterFS pool.
    Gluster,
    /// A MooseFS pool.
    Moosefs,
}

impl Driver {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Dir, Self::Btrfs, Self::Nfs, Self::Gluster, Self::Moosefs];

    /// As people type it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Dir => "dir",
            Self::Btrfs => "btrfs",
            Self::Nfs => "nfs",
            Self::Gluster => "gluster",
            Self::Moosefs => "moosefs",
        }
    }

    /// What it can do.
    pub const fn capabilities(self) -> Capabilities {
        match self {
            Self::Dir => Capabilities { shared: false, snapshots: SnapshotCost::Copy, quota: false, idmap: true },
            Self::Btrfs => Capabilities { shared: false, snapshots: SnapshotCost::Instant, quota: true, idmap: true },
            Self::Nfs | Self::Gluster | Self::Moosefs => Capabilities {
                shared: true,
                snapshots: SnapshotCost::Unsupported,
                quota: matches!(self, Self::Moosefs),
                idmap: false,
            },
        }
    }
}

impl std::str::FromStr for Driver {
    type Err = Error;

    /// Docker calls the default driver `local`.
    fn from_str(text: &str) -> Result<Self, Error> {
        let found = Self::ALL.into_iter().find(|driver| driver.as_str() == text).or((text == "local").then_some(Self::Dir));
        found.ok_or_else(|| {
            Error::usage(format!("{text:?} is not a volume driver: use {}", Self::ALL.map(Self::as_str).join(", ")))
        })
    }
}

/// What a driver can do. Decisions use this, and never the driver's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeCapabilities")]
pub struct Capabilities {
    /// Several servers reach the same data. Such a volume has no holder, is not moved and has no copies.
    pub shared: bool,
    /// What a snapshot costs.
    pub snapshots: SnapshotCost,
    /// It enforces a size.
    pub quota: bool,
    /// Containers with a user namespace can mount it.
    pub idmap: bool,
}

/// What a snapshot costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotCost {
    /// The driver takes none.
    Unsupported,
    /// Every file is copied, by reflink where the file system can.
    Copy,
    /// Nothing is copied.
    Instant,
}

/// How a volume is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeStorage")]
#[serde(default)]
pub struct Storage {
    /// Its driver.
    pub driver: Driver,
    /// The share or pool that a shared volume is in.
    pub source: Option<Name>,
    /// Its limit, including its snapshots.
    pub size: Option<Bytes>,
    /// The user that owns its top directory at first. Default: as in the image that first mounts it.
    pub uid: Option<u32>,
    /// The group of that directory.
    pub gid: Option<u32>,
    /// The permissions of that directory.
    pub mode: Option<u32>,
}

impl Storage {
    /// Whether the volume of this name is the one that comes with a share, and is its whole directory.
    pub fn is_whole_share(&self, name: &str) -> bool {
        self.driver == Driver::Nfs && self.source.as_ref().is_some_and(|share| share.as_str() == name)
    }
}

/// The record of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeRecord")]
#[serde(default)]
pub struct Volume {
    /// Unique in the cluster.
    pub name: String,
    /// When the record was made.
    pub created: Timestamp,
    /// How it is stored.
    pub storage: Storage,
    /// Free labels.
    pub labels: BTreeMap<String, String>,
    /// The server that has the data. Absent for a shared volume, and for one that waits for its first container.
    pub holder: Option<Name>,
    /// Grows with every change of the holder.
    pub epoch: u64,
    /// The last change of the holder was a fail-over.
    pub failed_over: bool,
    /// When snapshots are taken.
    pub schedule: Option<Schedule>,
    /// How it is copied to other servers.
    pub replication: Option<Replication>,
    /// The other servers that keep a copy, each with the time of its data once it has any.
    pub copies: BTreeMap<Name, Option<Timestamp>>,
    /// Servers that had some of its data, and may still have snapshots.
    pub former: BTreeMap<Name, Departure>,
    /// The move that is under way.
    pub moving: Option<Move>,
    /// Why the last move failed.
    pub move_error: Option<Error>,
    /// Its deletion has begun.
    pub deleting: bool,
}

impl Volume {
    /// What its driver can do.
    pub const fn capabilities(&self) -> Capabilities {
        self.storage.driver.capabilities()
    }

    /// Every server that may have files of it.
    pub fn servers(&self) -> BTreeSet<&Name> {
        let target = self.moving.iter().map(|moving| &moving.to);
        self.holder.iter().chain(self.copies.keys()).chain(self.former.keys()).chain(target).collect()
    }
}

/// When snapshots are taken, and how long they are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SnapshotSchedule")]
pub struct Schedule {
    /// Time between two snapshots.
    pub every: Span,
    /// Each is deleted after this time, except the newest.
    pub expire: Span,
}

impl Schedule {
    /// So many snapshots are kept by default.
    const DEFAULT_SNAPSHOT_COUNT: u64 = 7;

    /// With the default expiry, unless one is given.
    pub fn new(every: Span, expire: Option<Span>) -> Self {
        Self { every, expire: expire.unwrap_or(Span(every.0.saturating_mul(Self::DEFAULT_SNAPSHOT_COUNT))) }
    }
}

/// How a volume is copied to other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeReplication")]
pub struct Replication {
    /// Servers that have the data, including the holder.
    pub copies: u8,
    /// An automatic fail-over loses the writes of at most this time.
    pub rpo: Span,
    /// A holder that is cut off stops its containers within this time.
    pub lease: Span,
}

/// Why a server no longer has a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Departure {
    /// The volume was moved away. The server keeps the data for a day.
    Moved,
    /// The volume failed over. The server keeps the data until somebody deletes it.
    Lost,
    /// The server had a copy that is not needed any more.
    Dropped,
}

/// A move of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeMove")]
pub struct Move {
    /// Volumes that move together have the same.
    pub id: u64,
    /// The target.
    pub to: Name,
    /// Most bytes per second, except in the last round.
    pub bandwidth: Option<Bytes>,
    /// Present while the containers are stopped for the last round. Each attempt has another number.
    pub pause: Option<u64>,
}

/// What a server is told about a volume that it has a part in, or that one of its pods mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AssignedVolume {
    /// How it is stored.
    pub storage: Storage,
    /// This server's part.
    pub role: Role,
    /// Grows with every change of the holder.
    pub epoch: u64,
    /// The former holder has not confirmed that it stopped.
    pub failed_over: bool,
    /// The volume was moved away from this server, so its data here is not the only copy of anything.
    pub moved_away: bool,
    /// A move is under way, so no snapshot is taken or expires.
    pub moving: bool,
    /// Pods that mount it are stopped for this attempt of a move.
    pub pause: Option<u64>,
    /// Pods that mount it run only under a lease of this length.
    pub lease: Option<Span>,
    /// The servers that could take over.
    pub copies: BTreeSet<Name>,
    /// When the holder takes snapshots.
    pub schedule: Option<Schedule>,
}

/// A server's part in a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeRole")]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The volume is being created or deleted. The server changes nothing by itself.
    #[default]
    Pending,
    /// It has the data.
    Holder,
    /// It reaches the data through a shared driver.
    Shared,
    /// It keeps a copy.
    Copy,
    /// It is the target of a move.
    Target,
    /// It keeps nothing but snapshots.
    Former,
}

/// A snapshot of a volume. The server that has it keeps this beside the files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    /// Unique for the volume on its server.
    pub name: String,
    /// When it was taken.
    pub taken: Timestamp,
    /// When it is deleted. Absent: never.
    pub expires: Option<Timestamp>,
    /// A schedule took it.
    pub scheduled: bool,
}
