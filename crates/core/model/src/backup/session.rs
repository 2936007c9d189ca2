//! A backup session, as lines of JSON: the manager sends [`Order`]s to an agent, which sends [`Task`]s to its worker process.
//!
//! A session has a scratch directory. When its connection ends, the worker is killed and the directory is removed.

use super::{
    BucketLookup,
    contents::{Contents, ManagerState},
};
use crate::{Error, InstanceId, Span, volume::Storage};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// The agent's API path that starts a backup session. The request body is an [`Access`].
pub const PATH: &str = "/v1/backups:session";
/// The agent's API path that lists the mount points below the directory in the request's body, relative to that directory.
pub const INNER_MOUNTS_PATH: &str = "/v1/backups:mounts";
/// The first argument of a worker process. The second is the scratch directory, and the first line of input is an [`Access`].
pub const WORKER: &str = "backup-worker";
/// The subdirectory of the scratch directory that is saved as a restic snapshot, or restored from one.
pub const DATA: &str = "data";

/// A repository's location and credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The repository's location, in restic's syntax.
    pub repository: String,
    pub passphrase: String,
    /// A private SSH key, or an AWS credentials file.
    pub credentials: Option<String>,
    /// Lines of `known_hosts`.
    pub known_hosts: Option<String>,
    #[serde(default)]
    pub s3_region: Option<String>,
    #[serde(default)]
    pub s3_lookup: Option<BucketLookup>,
}

/// The data that a capture could not copy: the reason for each item, which is a volume or a container's own files.
pub type Skipped = BTreeMap<String, Error>;

/// What has gone wrong in a capture.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CaptureFailures {
    pub skipped: Skipped,
    /// The failures of after hooks. They skip nothing, because the data has been copied by then.
    pub after_hooks: Vec<Error>,
}

/// An operation on files or the repository, which the worker process performs.
#[derive(Serialize, Deserialize)]
pub enum Task {
    /// Creates the repository unless it exists.
    Create,
    /// Returns the repository's snapshots.
    List,
    /// Copies directory trees, which may still be in use, into the scratch directory. Each key is the destination of one tree.
    /// Returns `true` if copying took little longer than listing the old copies. A [`Task::CatchUp`] before the writers are frozen
    /// would then not shorten the freeze, but the one during the freeze is still needed.
    Copy(BTreeMap<String, PathBuf>),
    /// Copies the changes made since the `Copy` task.
    CatchUp,
    /// Removes these items from the scratch directory, so that they are not saved.
    Discard(Vec<String>),
    /// Saves the scratch directory as a restic snapshot and returns its short id.
    Save {
        host: String,
        tags: Vec<String>,
        contents: Box<Contents>,
        state: Option<ManagerState>,
        /// The short ids of the snapshots that lack data. No file is taken for unchanged because one of them has it.
        #[serde(default)]
        damaged: BTreeSet<String>,
    },
    /// Reads and verifies the whole repository. Returns [`super::Findings`] if it is damaged, and otherwise null.
    Check,
    /// Takes corrupt files out of the repository and rebuilds its index, so that the next snapshot stores the lost data again.
    /// Returns [`super::Repaired`].
    Repair,
    /// Returns the repository's locks, as [`super::RepositoryLock`]s.
    Locks,
    /// Removes the locks that restic knows to be stale, and then these, unless others remain. With `None`, removes all locks.
    Unlock(Option<Vec<String>>),
    /// Selects the snapshot that later tasks restore from, and returns its table of contents.
    Open(String),
    /// Returns the size and digest of each volume in a snapshot whose tags lack them.
    Stats(String),
    /// Restores one file or directory of a volume from the selected snapshot into `to`, the root of a volume. Returns [`Merged`].
    Merge { files: Files, to: PathBuf },
    /// Restores and verifies these items (paths that are restored as a whole) of the selected snapshot, or all items. Returns the
    /// directory that contains them.
    Fetch(Option<Vec<String>>),
    /// Returns the [`ManagerState`] that an earlier `Fetch` restored.
    State,
    /// Moves an item that `Fetch` restored from the scratch directory to `to`.
    Install { item: String, to: PathBuf, replace: bool },
    /// Removes these snapshots, which may be none, and then the data that no snapshot needs.
    Forget(Vec<String>),
    /// Deletes these snapshots and the files with only unused data, in a repository that is too full for a [`Task::Forget`]. The
    /// index still lists the deleted data, so nothing may be saved until a `Forget` or a [`Task::Repair`] has succeeded.
    MakeRoom(Vec<String>),
    /// Removes these snapshots, and leaves their data to the next [`Task::Forget`].
    Drop(Vec<String>),
}

impl Task {
    /// Whether nothing may be saved to the repository during the task.
    pub const fn is_exclusive(&self) -> bool {
        matches!(
            self,
            Self::Check | Self::Repair | Self::Locks | Self::Unlock(_) | Self::Forget(_) | Self::MakeRoom(_) | Self::Drop(_)
        )
    }
}

/// A command from the manager to the agent in a backup session.
#[derive(Serialize, Deserialize)]
pub enum Order {
    /// A task that the agent forwards to the worker.
    Task(Task),
    /// Takes a point-in-time copy of volumes and container files. Returns [`CaptureFailures`], or null if there are none.
    Capture(Capture),
    /// Copies the export of a database's log, which is `directory` in the root of its volume, into the scratch directory as `item`.
    CopyLog { volume: String, storage: Option<Storage>, directory: String, item: String },
    /// Copies the server's key and certificate into the scratch directory.
    Identity,
    /// Copies the image with this digest into the scratch directory.
    Export(String),
    /// Imports an image that [`Task::Fetch`] restored, and returns its image record.
    Import(String),
    /// Installs the volume `from`, which [`Task::Fetch`] restored, as the volume `to`. `storage` comes from the volume's record.
    InstallVolume { from: String, to: String, storage: Option<Storage> },
    /// Installs the files of the container `from`, which [`Task::Fetch`] restored, in the instance `to`, which has never run.
    InstallFiles { from: String, to: InstanceId },
    /// Restores one file or directory into the existing volume `to`. Returns [`Merged`].
    Merge { files: Files, to: String, storage: Option<Storage> },
}

/// A file or directory to restore. Both paths are relative to the roots of their volumes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Files {
    /// The volume's name in the snapshot.
    pub volume: String,
    /// The path in the snapshot.
    pub from: String,
    /// The path to restore to.
    pub to: String,
    /// Whether to overwrite existing files.
    pub replace: bool,
}

/// The result of restoring files into a volume. A directory that did not exist in the volume counts as one entry, whatever it
/// contains.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Merged {
    /// Entries that were restored.
    pub restored: u64,
    /// Entries that existed and were left as they were.
    pub kept: u64,
}

/// A set of data that must be copied at a single point in time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Capture {
    /// Names of volumes.
    pub volumes: BTreeSet<String>,
    /// The storage settings by volume name, for the volumes that have a record in the cluster's store.
    pub storage: BTreeMap<String, Storage>,
    /// The instances that write to the data.
    pub writers: Vec<Writer>,
    /// The timeout for each hook command, and for the time that the instances stay frozen.
    pub limit: Span,
}

/// An instance that writes to the data being backed up, and is frozen while that data is copied.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Writer {
    pub id: InstanceId,
    pub name: String,
    /// Whether the instance's files outside its image and volumes are copied too.
    pub files: bool,
    /// The command that runs before the freeze.
    pub before: Option<Vec<String>>,
    /// The command that runs after the freeze.
    pub after: Option<Vec<String>>,
}

/// The response to an [`Order`] or [`Task`]: any number of `Progress` messages, then one `Done`.
#[derive(Serialize, Deserialize)]
pub enum Reply {
    /// A description of the current step.
    Progress(String),
    /// The result.
    Done(Result<serde_json::Value, Error>),
}
