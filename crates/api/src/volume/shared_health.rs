//! The health of a share or pool, as people see it.

use crate::{Bytes, Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The health of a share or pool, computed from the servers' reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageHealth {
    /// In one word.
    pub state: StorageState,
    /// Every server that is up has carried out the latest change.
    pub settled: bool,
    /// Its directories. A share has one.
    pub parts: Vec<PartHealth>,
    /// The servers whose mount of it answers.
    pub mounted: Vec<Name>,
    /// Its volumes.
    pub volumes: Vec<String>,
    /// Its size, if a mount answers.
    pub space: Option<Space>,
    /// Files (GlusterFS) or chunks (MooseFS) that lack a copy.
    pub pending: u64,
    /// Files in split brain (GlusterFS), or chunks without any copy (MooseFS).
    pub damaged: u64,
    /// What is wrong, a sentence each.
    pub problems: Vec<String>,
    /// A command that helps.
    pub fix: Option<String>,
}

/// The health of a share or pool in one word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StorageState {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// All parts are up, and missing copies are being made.
    Healing,
    /// It can be used, but a part or a mount is down, or data is damaged.
    Degraded,
    /// It cannot be used.
    Down,
}

impl StorageState {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Healthy, Self::Healing, Self::Degraded, Self::Down];

    /// As lists and metrics have it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Healing => "healing",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

/// One directory of a share or pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartHealth {
    /// Its server.
    pub server: Name,
    /// Its directory.
    pub path: String,
    /// Its port.
    pub port: u16,
    /// What runs on it.
    pub role: String,
    /// Why it is down.
    pub fault: Option<String>,
}

/// The size of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StorageSpace")]
pub struct Space {
    /// In all. MooseFS counts every copy.
    pub size: Bytes,
    /// In use. It is coarse, so that writing does not change every report.
    pub used_percent: u8,
}
