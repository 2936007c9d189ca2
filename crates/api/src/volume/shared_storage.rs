//! What the manager and the agents tell each other about *sources*: the shares and pools that shared volumes are in.

use crate::{
    Name, Timestamp,
    resource::{Pool, Share, Spec},
    volume::{Driver, shared_health::Space},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The directory below the run directory where sources are mounted, each under its name.
pub const MOUNTS_DIR: &str = "mounts";
/// On an agent: takes a [`Check`].
pub const CHECK_PATH: &str = "/v1/shared:check";

/// A share or a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StorageSource")]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A share.
    Share(Share),
    /// A pool.
    Pool(Pool),
}

/// One directory of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceDirectory<'a> {
    pub server: &'a Name,
    pub path: &'a str,
    pub port: u16,
}

impl Source {
    /// The source that a noun is, if it is one.
    pub fn from_spec(spec: &Spec) -> Option<Self> {
        match spec {
            Spec::Share(share) => Some(Self::Share(share.clone())),
            Spec::Pool(pool) => Some(Self::Pool(pool.clone())),
            _ => None,
        }
    }

    /// The driver of its volumes.
    pub const fn driver(&self) -> Driver {
        match self {
            Self::Share(_) => Driver::Nfs,
            Self::Pool(pool) => pool.kind.driver(),
        }
    }

    /// Its directories.
    pub fn directories(&self) -> Vec<SourceDirectory<'_>> {
        match self {
            Self::Share(share) => vec![SourceDirectory { server: &share.server, path: &share.path, port: share.port() }],
            Self::Pool(pool) => pool
                .parts
                .iter()
                .map(|part| SourceDirectory { server: &part.server, path: &part.path, port: part.port })
                .collect(),
        }
    }

    /// Every port that it listens on, on any server.
    pub fn ports(&self) -> Vec<u16> {
        match self {
            Self::Share(share) => vec![share.port()],
            Self::Pool(pool) => pool.ports().collect(),
        }
    }
}

/// Every server is told of every source, because each must keep its own containers away from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedSource {
    /// Tells it from an earlier one of the same name.
    pub created: Timestamp,
    /// When this version was made.
    pub changed: Timestamp,
    /// What it is.
    pub source: Source,
    /// The servers that may connect to it.
    pub addresses: BTreeMap<Name, Ipv4Addr>,
    /// Its volumes.
    pub volumes: BTreeSet<String>,
}

/// What one server says about a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceReport {
    /// The version that this is about.
    pub changed: Timestamp,
    /// Its mount here.
    pub mount: MountState,
    /// Its directories here.
    pub parts: Vec<PartReport>,
}

/// How a source is mounted on a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MountState {
    /// It is not shared with the server, or the server lacks the client program.
    #[default]
    Absent,
    /// It is mounted and answers.
    Ready(Space),
    /// Why it cannot be used now.
    Failed(String),
}

/// What a server says about one directory of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartReport {
    /// Which one.
    pub port: u16,
    /// Why it is down.
    pub fault: Option<String>,
    /// Files or chunks that lack a copy.
    pub pending: u64,
    /// Files in split brain, or chunks without any copy.
    pub damaged: u64,
    /// Present while a metalogger cannot reach its master: the version of its metadata, 0 if it has none.
    pub orphaned: Option<u64>,
}

/// What the manager asks a server before it stores a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Can it mount NFS?
    Client,
    /// Can it serve this directory? With `claim` it also creates the directory, and allows a part to be formatted there once.
    Directory { driver: Driver, source: Name, path: String, port: u16, claim: bool },
}
