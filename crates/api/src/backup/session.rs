//! A backup session, as lines of JSON: the manager sends [`Order`]s to an agent, which sends [`Task`]s to its worker process.
//!
//! A session has a scratch directory. When its connection ends, the worker is killed and the directory is removed.

use super::contents::{Contents, ManagerState};
use crate::{Error, InstanceId, Span, volume::Storage};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// Begins a session, in an agent's API. The body is an [`Access`].
pub const PATH: &str = "/v1/backups:session";
/// The first argument of a worker process. The second is the scratch directory, and its first line of input is an [`Access`].
pub const WORKER: &str = "backup-worker";
/// The directory in the scratch directory that becomes a snapshot, or is restored from one.
pub const DATA: &str = "data";

/// A repository and what opens it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Its location.
    pub repository: String,
    /// Its passphrase.
    pub passphrase: String,
    /// A private SSH key, or an AWS credentials file.
    pub credentials: Option<String>,
    /// Lines of `known_hosts`.
    pub known_hosts: Option<String>,
}

/// Work with files and the repository.
#[derive(Serialize, Deserialize)]
pub enum Task {
    /// Creates the repository unless it exists.
    Create,
    /// Answers with its snapshots.
    List,
    /// Copies trees that are in use to these places of the scratch directory.
    Copy(BTreeMap<String, PathBuf>),
    /// Copies what has changed since.
    CatchUp,
    /// Makes a snapshot of the scratch directory, and answers with its short id.
    Save { host: String, tags: Vec<String>, contents: Contents, state: Option<ManagerState> },
    /// Reads and verifies the whole repository.
    Check,
    /// Chooses a snapshot, and answers with its contents.
    Open(String),
    /// Answers with the size and digest of each volume of a snapshot whose tags lack them.
    Stats(String),
    /// Restores one file or directory of a volume in the chosen snapshot into `to`, the top of a volume. Answers with [`Merged`].
    Merge { files: Files, to: PathBuf },
    /// Restores and verifies these items of the chosen snapshot, or all. Answers with the directory that has them.
    Fetch(Option<Vec<String>>),
    /// Answers with the cluster's state that was fetched.
    State,
    /// Moves something that was fetched to its place.
    Install { item: String, to: PathBuf, replace: bool },
    /// Removes snapshots, and the data that only they need.
    Forget(Vec<String>),
}

/// Work that needs the agent.
#[derive(Serialize, Deserialize)]
pub enum Order {
    /// Passed on to the worker.
    Task(Task),
    /// Copies volumes and containers' files as they are at one moment.
    Capture(Capture),
    /// Copies the server's key and certificate.
    Identity,
    /// Copies the image with this digest.
    Export(String),
    /// Takes in a fetched image, and answers with its record.
    Import(String),
    /// Makes the fetched volume `from` the volume `to`, which is stored as its record says.
    InstallVolume { from: String, to: String, storage: Option<Storage> },
    /// Gives the fetched files of the container `from` to an instance that has never run.
    InstallFiles { from: String, to: InstanceId },
    /// Restores one file or directory into the existing volume `to`. Answers with [`Merged`].
    Merge { files: Files, to: String, storage: Option<Storage> },
}

/// A file or directory to restore. Both paths are relative to the top of their volumes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Files {
    /// The volume's name in the snapshot.
    pub volume: String,
    /// The path in the snapshot.
    pub from: String,
    /// The path to restore it at.
    pub to: String,
    /// Files that exist are overwritten.
    pub replace: bool,
}

/// What a restore of files did. A directory that was missing counts as one entry.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Merged {
    /// Entries that were restored.
    pub restored: u64,
    /// Entries that existed and were left as they were.
    pub kept: u64,
}

/// Data that has to be of one moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Capture {
    /// Names of volumes.
    pub volumes: BTreeSet<String>,
    /// How those are stored that have a record.
    pub storage: BTreeMap<String, Storage>,
    /// The instances that write to it.
    pub writers: Vec<Writer>,
    /// Longest time for a hook, and for the freeze.
    pub limit: Span,
}

/// An instance that is frozen during a capture.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Writer {
    /// Its id.
    pub id: InstanceId,
    /// Its name.
    pub name: String,
    /// Its own files are captured too.
    pub files: bool,
    /// The command that runs before the freeze.
    pub before: Option<Vec<String>>,
    /// The command that runs after it.
    pub after: Option<Vec<String>>,
}

/// The answer to an order or task: any number of `Progress`, then one `Done`.
#[derive(Serialize, Deserialize)]
pub enum Reply {
    /// What is being done.
    Progress(String),
    /// The result.
    Done(Result<serde_json::Value, Error>),
}
