//! Messages between the manager and the agents about storage *sources*: the shares and pools that hold shared volumes.

use crate::{
    Name, Timestamp,
    problem::Problem,
    resource::{Pool, Share},
    volume::{Driver, external::ExternalDirectory, shared_health::Space},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The subdirectory of the run directory in which each share and pool is mounted under its name.
pub const MOUNTS_DIR: &str = "mounts";
/// The path of the agent's endpoint that accepts a [`Check`].
pub const CHECK_PATH: &str = "/v1/shared:check";

/// A share or a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StorageSource")]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// An NFS share.
    Share(Share),
    /// A GlusterFS or MooseFS pool.
    Pool(Pool),
    /// The directory of one external volume. Only the servers that mount it receive it.
    External(ExternalDirectory),
}

/// A directory on one server that stores data of a share or pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceDirectory<'a> {
    pub server: &'a Name,
    pub path: &'a str,
    pub port: u16,
}

impl Source {
    /// Returns the driver of the volumes in this share or pool.
    pub const fn driver(&self) -> Driver {
        match self {
            Self::Share(_) => Driver::Nfs,
            Self::Pool(pool) => pool.kind.driver(),
            Self::External(_) => Driver::External,
        }
    }

    /// Returns the directories that store the data of this share or pool.
    pub fn directories(&self) -> Vec<SourceDirectory<'_>> {
        match self {
            Self::Share(share) => vec![SourceDirectory { server: &share.server, path: &share.path, port: share.port() }],
            Self::Pool(pool) => pool
                .parts
                .iter()
                .map(|part| SourceDirectory { server: &part.server, path: &part.path, port: part.port })
                .collect(),
            Self::External(_) => Vec::new(),
        }
    }

    /// Returns every port that this share or pool listens on, on any server.
    pub fn ports(&self) -> Vec<u16> {
        match self {
            Self::Share(share) => vec![share.port()],
            Self::Pool(pool) => pool.ports().collect(),
            Self::External(_) => Vec::new(),
        }
    }
}

/// A share or pool in a server's desired state. Every server receives all of them, because it must block its own containers from
/// connecting to each one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedSource {
    /// The creation time, which distinguishes the share or pool from an earlier one of the same name.
    pub created: Timestamp,
    /// The time of the last change, which identifies this version.
    pub changed: Timestamp,
    /// The spec of the share or pool.
    pub source: Source,
    /// The servers that may connect to the share or pool, with their addresses.
    pub addresses: BTreeMap<Name, Ipv4Addr>,
    /// The names of the volumes in the share or pool.
    pub volumes: BTreeSet<String>,
}

/// One server's report on a share or pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceReport {
    /// The version of the share or pool that this report describes, identified by the time of its last change.
    pub changed: Timestamp,
    /// The state of this server's mount of the share or pool.
    pub mount: MountState,
    /// The state of the directories on this server that store data of the share or pool.
    pub parts: Vec<PartReport>,
    /// The failed test writes to those directories and through the mount.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

/// The state of a share's or pool's mount on a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MountState {
    /// The server has not been given access to the share or pool, or lacks the client program.
    #[default]
    Absent,
    /// The share or pool is mounted and responding.
    Ready(Space),
    /// The share or pool is currently unusable, for this reason.
    Failed(String),
}

/// A server's report on one directory of a share or pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartReport {
    /// The port that identifies the directory.
    pub port: u16,
    /// The reason why the directory is not being served, if it is not.
    pub fault: Option<String>,
    /// The number of files or chunks that lack a copy.
    pub pending: u64,
    /// The number of files in split brain, or of chunks without any copy.
    pub damaged: u64,
    /// Present while a MooseFS metalogger cannot reach its master: the version of the metalogger's metadata, or 0 if it has none.
    pub orphaned: Option<u64>,
}

/// A check that the manager runs on a server before it stores a change to a share or pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Checks that the server can mount NFS.
    Client,
    /// Checks that the server can export this directory. With `claim`, also creates the directory and, for a pool, marks it so
    /// that it may be formatted once.
    Directory { driver: Driver, source: Name, path: String, port: u16, claim: bool },
}
