//! Messages between the manager and the agents about storage *sources*: the shares and pools that hold shared volumes.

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
}

/// A directory on one server that stores data of a share or pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceDirectory<'a> {
    pub server: &'a Name,
    pub path: &'a str,
    pub port: u16,
}

impl Source {
    /// Returns the resource as a storage source, if it is a share or a pool.
    pub fn from_spec(spec: &Spec) -> Option<Self> {
        match spec {
            Spec::Share(share) => Some(Self::Share(share.clone())),
            Spec::Pool(pool) => Some(Self::Pool(pool.clone())),
            _ => None,
        }
    }

    /// Returns the driver of the volumes in this source.
    pub const fn driver(&self) -> Driver {
        match self {
            Self::Share(_) => Driver::Nfs,
            Self::Pool(pool) => pool.kind.driver(),
        }
    }

    /// Returns the directories that store the source's data.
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

    /// Returns every port that the source listens on, on any server.
    pub fn ports(&self) -> Vec<u16> {
        match self {
            Self::Share(share) => vec![share.port()],
            Self::Pool(pool) => pool.ports().collect(),
        }
    }
}

/// A share or pool in an assignment. Every server receives every source, because each must block its own containers' access to
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedSource {
    /// The creation time, which distinguishes the source from an earlier one of the same name.
    pub created: Timestamp,
    /// The time of the last change, which identifies this version.
    pub changed: Timestamp,
    /// The share or pool.
    pub source: Source,
    /// The servers that may connect to the source.
    pub addresses: BTreeMap<Name, Ipv4Addr>,
    /// The names of the volumes in the source.
    pub volumes: BTreeSet<String>,
}

/// One server's report on a share or pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceReport {
    /// The version of the source that this report describes.
    pub changed: Timestamp,
    /// The state of the source's mount on this server.
    pub mount: MountState,
    /// The state of the source's directories on this server.
    pub parts: Vec<PartReport>,
}

/// The state of a share's or pool's mount on a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MountState {
    /// The source is not shared with the server, or the server lacks the client program.
    #[default]
    Absent,
    /// The source is mounted and responding.
    Ready(Space),
    /// The source is currently unusable, for this reason.
    Failed(String),
}

/// A server's report on one directory of a share or pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartReport {
    /// The port that identifies the directory.
    pub port: u16,
    /// The reason why the part is down, if it is.
    pub fault: Option<String>,
    /// The number of files or chunks that lack a copy.
    pub pending: u64,
    /// The number of files in split brain, or of chunks without any copy.
    pub damaged: u64,
    /// Present while a metalogger cannot reach its master: the version of its metadata, 0 if it has none.
    pub orphaned: Option<u64>,
}

/// A check that the manager runs on a server before it stores a change to a share or pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Checks that the server can mount NFS.
    Client,
    /// Checks that the server can export this directory. With `claim`, also creates the directory and allows a part to be
    /// formatted there once.
    Directory { driver: Driver, source: Name, path: String, port: u16, claim: bool },
}
