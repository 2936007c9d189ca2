//! The cluster's records of volumes, which store their settings and state.
//!
//! A volume that is created implicitly by `-v name:/path` has no record, and several servers may each have one of that name. A
//! volume with a record exists once in the cluster. `volume add`, `volume set` and `volume move` write the record.

pub mod agent_request;
pub mod anonymous;
pub mod database_lease;
pub mod external;
pub mod lease;
pub mod request;
pub mod shared_health;
pub mod shared_storage;
pub mod unprotected;

use crate::{Bytes, Error, Name, Span, Timestamp, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The storage driver of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeDriver")]
#[serde(rename_all = "snake_case")]
pub enum Driver {
    /// A directory on any file system.
    #[default]
    Dir,
    /// A btrfs subvolume. If the volume has a size, it is stored in a preallocated file of its own.
    Btrfs,
    /// An NFS share.
    Nfs,
    /// A GlusterFS pool.
    Gluster,
    /// A MooseFS pool.
    Moosefs,
    /// A directory that a Kubernetes PersistentVolume names.
    External,
}

impl Driver {
    /// The drivers with which users can create a volume.
    pub const ALL: [Self; 5] = [Self::Dir, Self::Btrfs, Self::Nfs, Self::Gluster, Self::Moosefs];

    /// Returns the driver's name, as users type it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Dir => "dir",
            Self::Btrfs => "btrfs",
            Self::Nfs => "nfs",
            Self::Gluster => "gluster",
            Self::Moosefs => "moosefs",
            Self::External => "external",
        }
    }

    /// Returns the features that the driver supports.
    pub const fn capabilities(self) -> Capabilities {
        match self {
            Self::Dir => Capabilities { shared: false, snapshots: SnapshotCost::Copy, quota: false, idmap: true },
            Self::Btrfs => Capabilities { shared: false, snapshots: SnapshotCost::Instant, quota: true, idmap: true },
            Self::Nfs | Self::Gluster | Self::Moosefs | Self::External => Capabilities {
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

/// The features that a volume driver supports. Decisions depend on these, and never on the driver's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeCapabilities")]
pub struct Capabilities {
    /// Whether several servers access the same data. Such a volume belongs to no single server, and is neither moved nor
    /// replicated.
    pub shared: bool,
    /// The cost of a snapshot.
    pub snapshots: SnapshotCost,
    /// Whether the driver enforces a size limit.
    pub quota: bool,
    /// Whether the kernel can map the owners of the volume's files for a container with a user namespace.
    pub idmap: bool,
}

/// The cost of taking a snapshot with a volume driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotCost {
    /// The driver does not support snapshots.
    Unsupported,
    /// Every file is copied, by reflink where the file system can.
    Copy,
    /// A snapshot is instant, because no data is copied.
    Instant,
}

/// How a volume is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeStorage")]
#[serde(default)]
pub struct Storage {
    /// The storage driver.
    pub driver: Driver,
    /// The NFS share or the GlusterFS or MooseFS pool that a shared volume is in.
    pub source: Option<Name>,
    /// The volume's size limit, including its snapshots.
    pub size: Option<Bytes>,
    /// The initial owner of the volume's root directory. Default: as in the image that first mounts it.
    pub uid: Option<u32>,
    /// The initial group of the volume's root directory.
    pub gid: Option<u32>,
    /// The initial permissions of the volume's root directory.
    pub mode: Option<u32>,
}

impl Storage {
    /// Whether the volume with this name is the one that is created with an NFS share and covers the share's whole directory.
    pub fn is_whole_share(&self, name: &str) -> bool {
        self.driver == Driver::Nfs && self.source.as_ref().is_some_and(|share| share.as_str() == name)
    }
}

/// The stored settings and state of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeRecord")]
#[serde(default)]
pub struct Volume {
    /// The name, which is unique in the cluster.
    pub name: String,
    /// The creation time of the record.
    pub created: Timestamp,
    /// The driver and storage settings.
    pub storage: Storage,
    /// User-defined labels.
    #[serde(serialize_with = "content::user_text")]
    pub labels: BTreeMap<String, String>,
    /// The server that has the live data. Absent for a shared volume, and for one that no container has used yet.
    pub holder: Option<Name>,
    /// A counter that increases whenever another server takes over the volume's live data.
    pub epoch: u64,
    /// Whether the current server took over the volume through a fail-over.
    pub failed_over: bool,
    /// The schedule for automatic snapshots.
    pub schedule: Option<Schedule>,
    /// The settings for replication to other servers.
    pub replication: Option<Replication>,
    /// The other servers that keep a replica, each with the point in time that its replica reflects, once it has any data.
    pub copies: BTreeMap<Name, Option<Timestamp>>,
    /// The servers that used to have some of the volume's data, and may still have snapshots.
    pub former: BTreeMap<Name, Departure>,
    /// The move that is under way.
    pub moving: Option<Move>,
    /// Why the last move failed.
    pub move_error: Option<Error>,
    /// Whether the volume is being deleted.
    pub deleting: bool,
    /// Where the data is, if the driver is `external`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<Box<external::ExternalDirectory>>,
}

impl Volume {
    /// Returns the features that the volume's driver supports.
    pub const fn capabilities(&self) -> Capabilities {
        self.storage.driver.capabilities()
    }

    /// Returns every server that may have files of the volume.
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
    /// The age at which a snapshot is deleted. The newest is always kept.
    pub expire: Span,
}

impl Schedule {
    /// The number of snapshots that the default expiry keeps.
    const DEFAULT_SNAPSHOT_COUNT: u64 = 7;

    /// Creates a schedule. `expire` defaults to seven intervals.
    pub fn new(every: Span, expire: Option<Span>) -> Self {
        Self { every, expire: expire.unwrap_or(Span(every.0.saturating_mul(Self::DEFAULT_SNAPSHOT_COUNT))) }
    }
}

/// How a volume is copied to other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeReplication")]
pub struct Replication {
    /// The number of servers that have the data, including the one with the live data.
    pub copies: u8,
    /// The recovery point objective: the longest period of writes that an automatic fail-over may lose.
    pub rpo: Span,
    /// The length of the write lease. If the server with the live data is cut off from the cluster, it stops the volume's
    /// containers within this time.
    pub lease: Span,
}

/// Why a server no longer has a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Departure {
    /// The volume was moved away. The server keeps the data for a day.
    Moved,
    /// The volume failed over. The server keeps the data until a user deletes it.
    Lost,
    /// The server had a copy that is not needed any more.
    Dropped,
}

/// A move of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeMove")]
pub struct Move {
    /// The move's id. Volumes that move together share it.
    pub id: u64,
    /// The target server.
    pub to: Name,
    /// The bandwidth limit in bytes per second. It does not apply to the final copy pass, for which the containers are stopped.
    pub bandwidth: Option<Bytes>,
    /// Present while the containers are stopped for the final copy pass. The number identifies the attempt.
    pub pause: Option<u64>,
}

/// A volume in a server's desired state. The server stores or accesses the volume's data, or one of its pods mounts it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AssignedVolume {
    /// The driver and storage settings.
    pub storage: Storage,
    /// This server's role for the volume.
    pub role: Role,
    /// A counter that increases whenever another server takes over the volume's live data.
    pub epoch: u64,
    /// Whether the volume failed over without the previous server confirming that it stopped writing.
    pub failed_over: bool,
    /// Whether the volume left this server through a move. The data that remains here is then redundant, and may expire.
    pub moved_away: bool,
    /// Whether a move is under way. During a move, no snapshot is taken and none expires.
    pub moving: bool,
    /// If set, the pods that mount the volume are stopped for the move attempt with this number.
    pub pause: Option<u64>,
    /// If set, the pods that mount the volume run only while the server holds a write lease of this length.
    pub lease: Option<Span>,
    /// The servers that have a replica and could take over the volume.
    pub copies: BTreeSet<Name>,
    /// The server with the live data, if it is a worker. No other worker may ask for a promise not to take over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker_holder: Option<Name>,
    /// The schedule on which the server with the live data takes snapshots.
    pub schedule: Option<Schedule>,
}

/// A server's role for a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VolumeRole")]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The volume is being created or deleted. The server changes it only when the manager requests that.
    #[default]
    Pending,
    /// The server has the live data.
    Holder,
    /// The server accesses the data through a shared driver.
    Shared,
    /// The server keeps a copy.
    Copy,
    /// The server is the target of a move.
    Target,
    /// The server used to have the volume's data, and now keeps only snapshots.
    Former,
}

/// The metadata of a volume snapshot. The server stores it next to the snapshot's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    /// The name, which is unique for the volume on its server.
    pub name: String,
    /// The time at which the snapshot was taken.
    pub taken: Timestamp,
    /// The time at which the snapshot is deleted. If absent, it never expires.
    pub expires: Option<Timestamp>,
    /// Whether a schedule took the snapshot.
    pub scheduled: bool,
}
