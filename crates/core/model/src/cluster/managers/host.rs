//! The messages with which the leader makes a server a member of the store, through that server's agent.

use super::{MemberRole, history::History};
use crate::{Bytes, Name, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// The new address of each member that has moved, by the address under which the store still knows it.
pub type Redirects = BTreeMap<Ipv4Addr, Ipv4Addr>;

/// What a server found when it checked whether it can be a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCheck {
    /// The version of the installed etcd, such as `3.5.16`.
    pub etcd_version: Option<String>,
    /// The 99th percentile of the time that the state directory's disk takes to flush a small write.
    pub flush_time: Span,
}

/// The member that a server is set up as. A server that has lost its copy of the store has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostMember {
    pub id: u64,
    pub role: MemberRole,
    /// The address in the member's certificate.
    pub address: IpAddr,
    /// The state of its etcd, if that answers.
    pub store: Option<StoreHealth>,
    #[serde(default)]
    pub fault: Option<MemberFault>,
    #[serde(default)]
    pub history: History,
}

impl HostMember {
    /// Whether the member votes and is in contact with a majority, as far as it knows itself.
    pub fn votes_in_quorum(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.has_quorum && !store.is_learner)
    }
}

/// What is wrong with a server's member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MemberFault {
    /// etcd cannot open the member's copy of the store.
    Damaged,
    /// The disk lacks a generation that another member has recorded for it.
    Reverted { noticed_by: Name },
    /// The same member answers at the address that this one had.
    Cloned { original: IpAddr },
    /// Another member has voted with a reverted disk while this one was away, so this copy may have writes that the store lacks.
    Diverged { reverted: Name },
    /// The member's certificate, or the key of a CA, is missing or damaged.
    DamagedKeys,
    /// etcd does not work, for a reason that its log gives.
    Stopped { cause: String },
}

impl MemberFault {
    /// Whether the leader replaces the member with a new one, which gets a new copy.
    pub const fn needs_new_copy(&self) -> bool {
        matches!(self, Self::Damaged | Self::Reverted { .. } | Self::Cloned { .. })
    }

    /// Whether etcd will not run on the member's copy again.
    pub const fn rejects_copy(&self) -> bool {
        self.needs_new_copy() || matches!(self, Self::Diverged { .. })
    }

    /// Returns a sentence about this fault of the member on `server`.
    pub fn describe(&self, server: &Name) -> String {
        match self {
            Self::Damaged => format!("the copy of the store on {server} is damaged"),
            Self::Reverted { noticed_by } => {
                format!("the disk of {server} is older than {noticed_by} has seen it, so its copy of the store is not used")
            }
            Self::Cloned { original } => {
                format!("the disk of {server} is a clone of the one at {original}, so its copy of the store is not used")
            }
            Self::Diverged { reverted } => format!(
                "the copy on {server} may have changes that the store lacks, because the disk of {reverted} went back in time \
                 while {server} was away; to give them up, demote {server} and promote it again; to continue from them instead, \
                 switch the other members off, and treat the quorum as lost on {server}"
            ),
            Self::DamagedKeys => format!("a certificate or key of the store on {server} is damaged"),
            Self::Stopped { cause } => format!("the store on {server} does not work: {cause}"),
        }
    }
}

/// The state of one member's etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreHealth {
    /// The version of etcd.
    pub version: String,
    /// Whether the member is in contact with a majority.
    pub has_quorum: bool,
    /// Whether the member receives the data without voting.
    #[serde(default)]
    pub is_learner: bool,
    /// The term of the member's log. The member with the highest term, and then index, has the latest data.
    pub term: u64,
    /// The index of the last entry of the log that the member knows to be committed.
    pub index: u64,
    /// The size of the database file.
    pub size: Bytes,
    /// The part of the file that is not free.
    pub in_use: Bytes,
    /// The size at which the store stops taking writes.
    pub quota: Bytes,
    /// The alarms of etcd: `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<String>,
}

/// A certificate and its private key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertifiedKey {
    pub certificate: String,
    pub key: String,
}

/// The certificate authorities, whose keys only managers get.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorities {
    pub cluster: CertifiedKey,
    /// The CA of the connections between the members of the store.
    pub store: CertifiedKey,
}

/// Everything that a server needs to run a member. It contains keys, and so has no `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSetup {
    /// The epoch of the leader that sends this.
    pub epoch: u64,
    /// The member's id. The server sets the data of a member with any other id aside.
    pub id: u64,
    pub role: MemberRole,
    /// All members, including this one.
    pub peers: BTreeMap<Name, IpAddr>,
    /// The member's certificate for connections to other members.
    pub identity: CertifiedKey,
    /// The certificate of the store's CA, in PEM.
    pub trusted: String,
    /// This is `None` for a witness.
    pub authorities: Option<Authorities>,
}

/// Tells a server to stop its manager and its etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    /// The epoch of the leader that sends this.
    pub epoch: u64,
    /// The address of that leader's API.
    pub leader: std::net::SocketAddr,
}
