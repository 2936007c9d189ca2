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
/// The path of the agent's endpoint that accepts the name of a pool, and returns a [`Survey`].
pub const SURVEY_PATH: &str = "/v1/shared:survey";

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

/// The version of a share or pool that a server was last assigned. A store that has lost changes takes it over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PresentSource {
    /// The creation time, which distinguishes the share or pool from an earlier one of the same name.
    pub created: Timestamp,
    /// The time of the last change, which is the generation of this version.
    pub changed: Timestamp,
    /// The spec of the share or pool.
    pub source: Source,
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
    /// The ports of the pool's parts on other servers to which this server could not connect. It tried before it counted the
    /// missing copies, so the counts cover every part that is not listed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable: BTreeSet<u16>,
    /// Whether the pool has changed since the last test write through the mount, or since MooseFS last counted its copies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unconfirmed: bool,
}

impl SourceReport {
    /// Whether the server waits for nothing, and so need not look again soon.
    pub fn is_steady(&self) -> bool {
        let is_whole = |part: &PartReport| part.fault.is_none() && part.orphaned.is_none() && part.pending == 0;
        !matches!(self.mount, MountState::Failed(_))
            && !self.unconfirmed
            && self.unreachable.is_empty()
            && self.parts.iter().all(|part| is_whole(part) && part.disconnected.is_empty())
    }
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
    /// Present while a MooseFS metalogger cannot reach its master, and while the agent keeps the master itself stopped: the version
    /// of the directory's metadata, or 0 if it has none.
    pub orphaned: Option<u64>,
    /// Whether the fault is one of the directory's disk, so that waiting does not end it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disk_unusable: bool,
    /// From a MooseFS master: the ports of the parts whose chunk servers offer it no storage.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub disconnected: BTreeSet<u16>,
}

/// What a server finds out about the copies in a pool when the manager asks. Unlike a report, it is never older than the request.
/// Parts are identified by their ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Survey {
    /// The version of the pool that the server has.
    pub changed: Timestamp,
    /// The parts on this server that accept connections, and whose disks have taken a test write or are only full.
    pub served: BTreeSet<u16>,
    /// The parts on other servers to which this server could not connect, before it looked at its own.
    pub unreachable: BTreeSet<u16>,
    /// The GlusterFS bricks that lack changes which a brick on this server has.
    pub outdated: BTreeSet<u16>,
    /// The count of the MooseFS master, if it runs on this server.
    pub chunks: Option<ChunkCount>,
}

/// A MooseFS master's count of the copies of its chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChunkCount {
    /// The ports of the parts whose copies are counted.
    pub counted: BTreeSet<u16>,
    /// Whether a chunk server is still joining or leaving, or one that has left the pool is still counted.
    pub is_provisional: bool,
    /// The number of chunks with fewer copies than they should have, but at least one.
    pub pending: u64,
    /// The number of chunks with exactly one copy.
    pub single: u64,
    /// The number of chunks without any copy.
    pub missing: u64,
}

/// Says which pool a directory belongs to. Each part keeps one on its disk, so that it can be taken back after its removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The directory's server. Another server that sees the same disk must not take a part that is in use.
    pub server: Name,
    /// The creation time of the pool.
    pub created: Timestamp,
    /// The port of the MooseFS master's part. A directory records it only if that part is on its own server.
    pub master: Option<u16>,
}

impl Membership {
    /// Whether both records are of the same pool and server.
    pub fn is_of(&self, pool: &Self) -> bool {
        self.created == pool.created && self.server == pool.server
    }

    /// Whether a directory with this record may return to a pool. It may not if its server's master has been replaced, because
    /// the new master may have given the ids of its newest chunks to others.
    pub fn may_return_to(&self, pool: &Self) -> bool {
        self.is_of(pool) && self.master.is_none_or(|master| pool.master == Some(master))
    }
}

/// A check that the manager runs on a server before it stores a change to a share or pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Checks that the server can mount NFS.
    Client,
    /// Checks that the server can export this directory. With `claim`, also creates the directory and, for a pool, marks it so
    /// that it may be formatted once. The directory of a pool must be empty, or a former part of the existing `pool`.
    Directory {
        driver: Driver,
        source: Name,
        path: String,
        port: u16,
        claim: bool,
        #[serde(default)]
        pool: Option<Membership>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_returns_only_to_its_own_pool_and_not_after_its_master_was_replaced() {
        let of =
            |server: &str, created, master| Membership { server: server.parse().unwrap(), created: Timestamp(created), master };
        let all = [of("s1", 1, None), of("s1", 1, Some(7501)), of("s1", 1, Some(7500)), of("s1", 2, None), of("s2", 1, None)];
        assert_eq!(all.map(|own| own.may_return_to(&of("s1", 1, Some(7501)))), [true, true, false, false, false]);
    }
}
