//! A manager's use of a replicated store: the election, the leader's heartbeats, the members and the shared keys.

pub mod election;
mod heartbeat;
mod local_copy;
pub mod shared_keys;
mod term;

pub use heartbeat::Heartbeat;
pub use local_copy::LocalCopy;
pub(crate) use term::Term;

use crate::codec::{decode, store_error};
use api::{
    Error, Name, Result,
    cluster::{
        managers::{Membership, StoreMember},
        store_key,
    },
};
use std::{path::PathBuf, sync::Arc};
use store::{MemberChange, Replica, Store, StoreError};
use wire::identity::Authority;

/// This server's member of a replicated store. Cheap to clone.
#[derive(Clone)]
pub struct Replication {
    pub replica: Arc<dyn Replica>,
    /// The CA of the connections between members.
    pub authority: Authority,
    /// The file with a copy of the store, for the time when the member does not answer.
    pub mirror: PathBuf,
}

impl Replication {
    /// Lists the members.
    pub async fn members(&self) -> Result<Vec<StoreMember>> {
        let convert = |store::Member { id, name, address, is_learner }| {
            Ok(StoreMember { id, name: name.map(|name| Name::parse("server", &name)).transpose()?, address, is_learner })
        };
        self.replica.members().await.map_err(store_error)?.into_iter().map(convert).collect()
    }

    /// Changes the members.
    pub async fn change(&self, change: MemberChange) -> Result<()> {
        self.replica.change_members(change).await.map_err(|error| match error {
            StoreError::Unavailable(cause) => Error::conflict(cause),
            error => store_error(error),
        })
    }

    /// Returns etcd's term, which each of its elections raises.
    pub async fn term(&self) -> Result<u64> {
        Ok(self.replica.status().await.map_err(store_error)?.term)
    }

    /// Returns the version of this member's etcd.
    pub async fn version(&self) -> Result<String> {
        Ok(self.replica.status().await.map_err(store_error)?.version)
    }
}

/// Reads the requested members from a store.
pub async fn membership(store: &dyn Store) -> Result<Membership> {
    let entry = store.get(store_key::MEMBERSHIP).await.map_err(store_error)?;
    Ok(entry.map(|entry| decode(&entry.key, &entry.value)).transpose()?.unwrap_or_default())
}

/// Whether this server is the only member that is left and that is requested, so that it needs no etcd.
pub async fn should_embed(replica: &dyn Replica, own: &Name) -> bool {
    let is_alone = |membership: Membership| !membership.needs_replication(own);
    // The local copy is read first, because that needs no quorum.
    let local = replica.read_local(store_key::MEMBERSHIP).await.ok().and_then(|(_, entries)| entries.into_iter().next());
    local.is_some_and(|entry| decode(&entry.key, &entry.value).is_ok_and(is_alone))
        && replica.members().await.is_ok_and(|members| members.len() == 1)
        && membership(replica).await.is_ok_and(is_alone)
}
