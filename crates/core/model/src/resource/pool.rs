//! The pool resource: directories on several servers that form one replicated file system.

use super::{Resource, share::validate_path};
use crate::{Error, Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt, ops::Range, str::FromStr};

/// The range from which the ports of pools are allocated.
pub const PORTS: Range<u16> = 7500..8000;
/// The number of bricks in a GlusterFS replica set. With fewer there is no majority, and a partition causes split brain.
pub const REPLICA_SET_SIZE: usize = 3;
/// The maximum number of parts (storage directories) in a pool.
const PARTS_MAX: usize = 60;

/// A GlusterFS or MooseFS file system that volumes are created in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    /// The pool's file system.
    #[serde(rename = "type")]
    pub kind: PoolType,
    /// The number of copies of each file. For GlusterFS: 3, or 2 if every third directory in `parts` is an arbiter, which stores
    /// only metadata.
    pub replicas: u8,
    /// The pool's directories. For GlusterFS, each three consecutive parts form a replica set.
    pub parts: Vec<Part>,
    /// The MooseFS master. The manager fills it in.
    #[serde(default)]
    pub master: Option<Master>,
}

/// The file system of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PoolType {
    /// GlusterFS.
    Gluster,
    /// MooseFS.
    Moosefs,
}

/// One directory of a pool: a brick, or the disk of a chunk server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PoolPart")]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// The server that has the directory.
    pub server: Name,
    /// The directory's path. When the directory is added to the pool, it must be empty, missing, or a former part of the pool.
    pub path: String,
    /// The port on which the directory is served, which also identifies it in the pool. Use 0 to add a new directory.
    #[serde(default)]
    pub port: u16,
    /// Whether this directory was added to replace another one in the pool.
    #[serde(default)]
    pub replacement: bool,
}

/// The location and ports of the MooseFS master. Each of the pool's other directories has a metalogger, which copies the master's
/// metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PoolMaster")]
pub struct Master {
    /// The port that identifies the pool directory with the master's metadata.
    pub part: u16,
    /// The master's port for metaloggers.
    pub loggers: u16,
    /// The master's port for chunk servers.
    pub chunks: u16,
    /// The master's port for clients.
    pub clients: u16,
}

/// A request to promote a new MooseFS master.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PoolPromotion")]
#[serde(deny_unknown_fields)]
pub struct Promotion {
    /// The old master's server. Naming it confirms that it is switched off, which the cluster cannot distinguish from a network
    /// partition.
    #[serde(default)]
    pub stopped: Option<Name>,
}

impl Pool {
    /// Returns every port that the pool listens on, on any server.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.parts
            .iter()
            .map(|part| part.port)
            .chain(self.master.into_iter().flat_map(|own| [own.loggers, own.chunks, own.clients]))
    }

    /// Returns the pool directory that the MooseFS master runs on.
    pub fn master_part(&self) -> Option<&Part> {
        self.parts.iter().find(|part| self.master.is_some_and(|master| master.part == part.port))
    }

    /// Whether the directory at this index of `parts` is a GlusterFS arbiter, which keeps file names and attributes but no data.
    pub fn is_arbiter(&self, index: usize) -> bool {
        self.kind == PoolType::Gluster && self.replicas == 2 && index % REPLICA_SET_SIZE == REPLICA_SET_SIZE - 1
    }

    /// Returns the indices in `parts` of the GlusterFS replica set that contains this index.
    pub const fn replica_set(index: usize) -> Range<usize> {
        let first = index - index % REPLICA_SET_SIZE;
        first..first + REPLICA_SET_SIZE
    }

    fn validate_layout(&self) -> Option<String> {
        let (replicas, count) = (usize::from(self.replicas), self.parts.len());
        Some(match self.kind {
            _ if !(1..=PARTS_MAX).contains(&count) => format!("a pool has 1 to {PARTS_MAX} parts"),
            PoolType::Gluster if !(2..=REPLICA_SET_SIZE).contains(&replicas) => "a gluster pool has 3 replicas, or 2 and an arbiter".to_owned(),
            PoolType::Gluster if count % REPLICA_SET_SIZE != 0 => "gluster needs parts in sets of three, because two replicas end in split brain: with --replicas 2 the third is an arbiter and stores no data".to_owned(),
            PoolType::Gluster if self.parts.chunks(REPLICA_SET_SIZE).any(|set| count_servers(set) < REPLICA_SET_SIZE) => "the three parts of a replica set must be on three servers".to_owned(),
            PoolType::Moosefs if !(2..=9).contains(&replicas) => "a moosefs pool has 2 to 9 replicas".to_owned(),
            PoolType::Moosefs if count_servers(&self.parts) < replicas => format!("{replicas} replicas need parts on at least {replicas} servers"),
            _ => return None,
        })
    }
}

/// Returns the number of distinct servers that these parts are on.
pub fn count_servers(parts: &[Part]) -> usize {
    parts.iter().map(|part| &part.server).collect::<BTreeSet<_>>().len()
}

impl Resource for Pool {
    fn validate(&self) -> Vec<String> {
        self.parts.iter().filter_map(|part| validate_path(&part.path)).chain(self.validate_layout()).collect()
    }
}

impl PoolType {
    /// Returns the volume driver for this type of pool.
    pub const fn driver(self) -> crate::volume::Driver {
        match self {
            Self::Gluster => crate::volume::Driver::Gluster,
            Self::Moosefs => crate::volume::Driver::Moosefs,
        }
    }
}

impl FromStr for PoolType {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "gluster" | "glusterfs" => Ok(Self::Gluster),
            "moosefs" | "mfs" => Ok(Self::Moosefs),
            _ => Err(Error::usage(format!("{text:?} is not a type of pool: use gluster or moosefs"))),
        }
    }
}

impl FromStr for Part {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (server, path) = text
            .split_once(':')
            .ok_or_else(|| Error::usage(format!("{text:?} is not a part: use SERVER:PATH, as in s1:/srv/pool")))?;
        Ok(Self {
            server: Name::parse("server", server)?,
            path: path.trim_end_matches('/').to_owned(),
            port: 0,
            replacement: false,
        })
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.server, self.path)
    }
}
