//! The interface of a store that has a copy on several servers.

use crate::{BoxFuture, Entry, Result, Revision, Store};
use std::net::IpAddr;

/// One server's member of a replicated store. The methods of [`Store`] need a quorum and a member that votes, and fail with
/// [`crate::StoreError::Unavailable`] otherwise.
pub trait Replica: Store {
    /// Like [`Store::read`], from this member's copy alone. It needs no quorum, and may be out of date.
    fn read_local(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>>;

    /// Returns this member's state. It needs no quorum.
    fn status(&self) -> BoxFuture<'_, Result<ReplicaStatus>>;

    /// Lists the members, including the effect of every change that has been acknowledged. It needs a quorum.
    fn members(&self) -> BoxFuture<'_, Result<Vec<Member>>>;

    /// Changes the members. A change that the store does not allow at the moment fails with [`crate::StoreError::Unavailable`].
    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<()>>;
}

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub id: u64,
    /// The member that leads the replication, as far as this one knows. It need not be on the server of Roost's leader.
    pub leader: Option<u64>,
    pub is_learner: bool,
    pub version: String,
    pub term: u64,
    pub index: u64,
    /// The size of the database file, in bytes.
    pub size: u64,
    /// The bytes of the file that are not free.
    pub in_use: u64,
    /// The size in bytes at which the store stops taking writes.
    pub quota: u64,
    /// `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<String>,
}

/// A member of a replicated store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    /// The member's name, once it has started.
    pub name: Option<String>,
    pub address: IpAddr,
    /// Whether the member receives the data without voting.
    pub is_learner: bool,
}

/// A change to the members. The numbers are their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a learner. There can be only one at a time.
    AddLearner(IpAddr),
    /// Makes a learner a voter. It must have caught up.
    Promote(u64),
    Remove(u64),
    /// Changes the address of a voter. A learner must be removed and added again instead.
    SetAddress(u64, IpAddr),
}
