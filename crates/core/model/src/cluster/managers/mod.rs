//! The managers of a cluster: which servers have that role, which of them leads, and how they are doing.

pub mod etcd_version;
pub mod history;
pub mod host;
pub mod rotation;
pub mod status;
pub mod verdict;

use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
};

/// The most managers and witnesses in a cluster. Every write waits for a majority of them.
pub const MAX_MEMBERS: usize = 7;

/// Returns the warning for a number of members that survives no more failures than a smaller one.
pub fn size_warning(members: usize) -> Option<String> {
    match members {
        2 => Some("two managers survive no failure, because the second only keeps a copy: add a third, or a witness".to_owned()),
        4 | 6 => Some(format!("{members} members survive no more failures than {}", members - 1)),
        _ => None,
    }
}

/// The header of a response from a manager without a quorum. Its value is the age of that manager's data, in seconds.
pub const STALE_HEADER: &str = "roost-stale";

/// The role of a server that holds a copy of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// The server serves the API, and can become the leader.
    Manager,
    /// The server votes, and runs no control plane.
    Witness,
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manager => "manager",
            Self::Witness => "witness",
        })
    }
}

/// The requested members of the store. A cluster that has only ever had one manager has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// Each recovery raises this number. A manager with a lower one must not lead.
    pub incarnation: u64,
    pub members: BTreeMap<Name, MemberRole>,
    /// Former members that may still run a manager or have a copy of the store.
    pub retiring: BTreeSet<Name>,
    /// Why the last promotion was withdrawn.
    pub failure: Option<String>,
    /// The latest rotation of the CA. It is part of this record because it decides which managers can lead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<rotation::Rotation>,
}

impl Membership {
    /// Whether a server other than `own` is to hold the store, which must then be on etcd.
    pub fn needs_replication(&self, own: &Name) -> bool {
        self.members.keys().any(|name| name != own)
    }

    /// Whether a server may become the leader.
    pub fn may_lead(&self, server: &Name) -> bool {
        self.members.is_empty() || self.members.get(server) == Some(&MemberRole::Manager)
    }
}

/// A member as the replicated store lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreMember {
    pub id: u64,
    /// The server's name, once the member has started.
    pub name: Option<Name>,
    pub address: IpAddr,
    /// Whether the member receives the data without voting.
    pub is_learner: bool,
}

/// Where a manager's API is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManagerAddress {
    /// The manager's server.
    pub server: Name,
    /// The address and port of its API.
    pub address: SocketAddr,
}

/// What one manager knows about the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leadership {
    /// The manager that answers.
    pub server: Name,
    /// The number of recoveries that this manager's store has been through.
    pub incarnation: u64,
    /// This manager's epoch, if it is the leader. Of two that claim to lead, the one with the greater epoch does.
    pub epoch: Option<u64>,
    /// The manager that this one follows, if any.
    pub leader: Option<ManagerAddress>,
    /// The history of this manager's store, if it is the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<super::generations::StoreHistory>,
}
