//! The health of a share (NFS export) or pool (GlusterFS or MooseFS file system), as the API reports it.

use crate::{Bytes, Name, problem::Problem};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The health of a share or pool, computed from the servers' reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageHealth {
    /// The overall state.
    pub state: StorageState,
    /// Whether every live server has applied the latest change.
    pub settled: bool,
    /// The health of each directory. A share has one.
    pub parts: Vec<PartHealth>,
    /// The servers on which the mount is responding.
    pub mounted: Vec<Name>,
    /// The volumes in the share or pool.
    pub volumes: Vec<String>,
    /// The size and usage, if a mount is responding.
    pub space: Option<Space>,
    /// Files (GlusterFS) or chunks (MooseFS) that lack a copy.
    pub pending: u64,
    /// Files in split brain (GlusterFS), or chunks without any copy (MooseFS).
    pub damaged: u64,
    /// The current problems, one message each.
    pub problems: Vec<String>,
    /// The same problems as values, in the same order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coded_problems: Vec<Problem>,
    /// A suggested command to fix the problems.
    pub fix: Option<String>,
}

/// The overall state of a share or pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StorageState {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// All storage directories are up, and missing copies are being rebuilt, or a change is not yet confirmed by a test write.
    Healing,
    /// The storage is usable, but a storage directory or a mount is down, or data is damaged.
    Degraded,
    /// The storage is unusable.
    Down,
}

impl StorageState {
    pub const ALL: [Self; 4] = [Self::Healthy, Self::Healing, Self::Degraded, Self::Down];

    /// Returns the name used in lists and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Healing => "healing",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

/// The health of one directory of a share or pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartHealth {
    /// The server that has the directory.
    pub server: Name,
    /// The directory's path.
    pub path: String,
    /// The port on which the directory is served.
    pub port: u16,
    /// The daemons that serve the directory.
    pub role: String,
    /// The reason why the directory is not being served, if it is not.
    pub fault: Option<String>,
}

/// The size of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StorageSpace")]
pub struct Space {
    /// The total size. MooseFS counts every copy.
    pub size: Bytes,
    /// The percentage in use. The value is coarse, so that ordinary writes do not keep changing the server's report.
    pub used_percent: u8,
}
