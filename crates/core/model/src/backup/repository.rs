//! The locks and the damage of a repository, and the requests that remove restore points and repair it.

use super::restore_point::{Point, SHORT_ID_LEN};
use crate::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A lock that restic has written to a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryLock {
    pub id: String,
    /// The host name of the machine on which restic ran.
    pub hostname: String,
}

/// What a failed check of a repository has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    /// Whether files of the repository are corrupt or missing. A new snapshot may then refer to data that cannot be read.
    pub has_bad_files: bool,
    /// The short ids of the snapshots that lack data. They are not determined while the repository has bad files.
    pub snapshots: BTreeSet<String>,
    /// The first lines of restic's report.
    pub details: Vec<String>,
}

/// The result of repairing a repository.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Repaired {
    /// A description of each corrupt file that was taken out of use.
    pub changes: Vec<String>,
    /// The short ids of the snapshots that lack data after the repair.
    pub snapshots: BTreeSet<String>,
}

/// What is known about the damage of a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RepositoryDamage {
    /// When this record was written. Among the backups that share a repository, the newest record counts.
    pub updated: Timestamp,
    /// Since when the repository has needed a repair. The next run repairs it before it saves anything.
    pub repair_due: Option<Timestamp>,
    /// The short ids of the restic snapshots that lack data.
    pub snapshots: BTreeSet<String>,
}

impl RepositoryDamage {
    /// Returns the short form of a snapshot's id.
    pub fn short_id(snapshot: &str) -> &str {
        snapshot.get(..SHORT_ID_LEN).unwrap_or(snapshot)
    }

    /// Whether the snapshot with this short or full id lacks data.
    pub fn affects(&self, snapshot: &str) -> bool {
        self.snapshots.contains(Self::short_id(snapshot))
    }

    /// Whether one of a restore point's snapshots lacks data.
    pub fn affects_point(&self, point: &Point) -> bool {
        point.parts.values().any(|snapshot| self.affects(snapshot))
    }
}

/// A request to remove restore points from a backup's repository.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupForget {
    /// The ids of the restore points.
    pub points: Vec<String>,
    /// Also remove a point that is held, that is the last proven or the last complete one, or that another backup has saved.
    pub force: bool,
}

/// A request to repair a backup's repository.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRepair {
    /// First remove all locks, including those of machines that may still use the repository.
    pub unlock: bool,
}
