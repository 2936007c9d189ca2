//! Leadership. Every commit of the leader is guarded by the leader key, so the store itself rejects the commits of a deposed
//! leader.

use crate::{OpenError, codec::decode};
use api::{Name, cluster::store_key};
use serde::{Deserialize, Serialize};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use store::{Commit, Entry, Guard, Revision, Store, StoreError};

/// The current leader and its epoch, as stored under the leader key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    pub(crate) server: Name,
    epoch: u64,
}

/// Proof that this manager is the leader. It also numbers the assignments sent to agents, with generations that keep increasing
/// across leaders.
#[derive(Clone)]
pub struct Leader {
    revision: Revision,
    next: Arc<AtomicU64>,
}

/// How many assignment generations each leader may use, which is far more than it needs in practice. The next leader starts after
/// that range.
const GENERATIONS_PER_EPOCH: u64 = 1 << 40;

/// Makes this server the leader. An unreadable leader record is an error, because assignment generations would restart from zero
/// and every agent would reject them.
pub(crate) async fn claim(store: &dyn Store, server: &Name) -> Result<Leader, OpenError> {
    loop {
        let current = store.get(store_key::LEADER).await?;
        if let Some(leader) = replace(store, server, current.as_ref(), Commit::new()).await? {
            return Ok(leader);
        }
    }
}

/// Makes this server the successor of the leader in `current`, as part of `commit`. Returns `None` if a guard fails.
pub(crate) async fn replace(
    store: &dyn Store,
    server: &Name,
    current: Option<&Entry>,
    commit: Commit,
) -> Result<Option<Leader>, OpenError> {
    let former = current.map(|entry| decode::<Record>(store_key::LEADER, &entry.value)).transpose()?;
    let epoch = former.map_or(0, |former| former.epoch) + 1;
    let value = serde_json::to_vec(&Record { server: server.clone(), epoch }).unwrap_or_default();
    let commit = commit.if_unchanged(store_key::LEADER, current.map_or(0, |entry| entry.revision)).put(store_key::LEADER, value);
    match store.commit(commit).await {
        Ok(revision) => Ok(Some(Leader { revision, next: Arc::new(AtomicU64::new(epoch * GENERATIONS_PER_EPOCH)) })),
        Err(StoreError::Refused { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// How many epochs a restored store skips, in addition to one for each hour of the backup's age.
/// Agents recognise a recovery by a gap of at least half this size.
const SKIPPED_EPOCHS: u64 = 10_000;

/// Returns the leader record for a restored store, with its epoch advanced past those of any leaders since the backup. Agents
/// would otherwise reject the new leader's assignments as outdated.
pub fn skip_epochs(stored: &[u8], age: api::Span) -> api::Result<bytes::Bytes> {
    let record: Record = decode(store_key::LEADER, stored).map_err(|error| api::Error::failed(error.to_string()))?;
    crate::codec::encode(&Record { epoch: record.epoch + SKIPPED_EPOCHS + age.duration().as_secs() / 3600, ..record })
}

/// Returns the value of the leader key for this server and epoch.
pub(crate) fn encoded_record(server: &Name, epoch: u64) -> api::Result<bytes::Bytes> {
    crate::codec::encode(&Record { server: server.clone(), epoch })
}

impl Leader {
    /// Whether an assignment with this generation is one of this leader's.
    pub fn has_issued(&self, generation: u64) -> bool {
        generation / GENERATIONS_PER_EPOCH == self.next.load(Ordering::Relaxed) / GENERATIONS_PER_EPOCH
    }

    /// Returns the value for a manager that only reads. Its guard holds in no store that has had a leader.
    pub(crate) fn none() -> Self {
        Self { revision: 0, next: Arc::default() }
    }

    /// Returns the guard that lets a commit succeed only while this manager is the leader.
    pub(crate) fn guard(&self) -> Guard {
        Guard::Unchanged { key: store_key::LEADER.to_owned(), revision: self.revision }
    }

    /// Whether another leader has replaced this one, given the revision of the leader key.
    pub(crate) const fn is_replaced_at(&self, revision: Revision) -> bool {
        self.revision != 0 && revision > self.revision
    }

    /// Returns this leader's epoch. Each new leader has a greater one.
    pub fn epoch(&self) -> u64 {
        self.next.load(Ordering::Relaxed) / GENERATIONS_PER_EPOCH
    }

    /// Returns the highest generation that this leader has given to an assignment.
    pub(crate) fn last_generation(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// Returns a new generation number for an agent's assignment, greater than all earlier ones.
    pub fn generation(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }
}
