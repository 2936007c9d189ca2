//! The messages with which the leader makes a server a member of the store, through that server's agent.

use super::MemberRole;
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
}

/// The state of one member's etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreHealth {
    /// The version of etcd.
    pub version: String,
    /// Whether the member is in contact with a majority.
    pub has_quorum: bool,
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
    /// The member's id. The server discards the data of a member with any other id.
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
