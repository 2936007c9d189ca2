//! Leadership. Every commit of the leader is guarded by the leader key, so the store itself rejects the commits of a deposed
//! leader.

use crate::{OpenError, codec::decode};
use api::{Name, cluster::store_key};
use serde::{Deserialize, Serialize};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use store::{Commit, Guard, Revision, Store, StoreError, Write};

/// The current leader and its epoch, as stored under the leader key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    server: Name,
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
        let revision = current.as_ref().map_or(0, |entry| entry.revision);
        let former = current.map(|entry| decode::<Record>(store_key::LEADER, &entry.value)).transpose()?;
        let epoch = former.map_or(0, |former| former.epoch) + 1;
        let record = Record { server: server.clone(), epoch };
        let value = serde_json::to_vec(&record).unwrap_or_default().into();
        let commit = Commit {
            guards: vec![Guard::Unchanged { key: store_key::LEADER.to_owned(), revision }],
            writes: vec![Write::Put { key: store_key::LEADER.to_owned(), value }],
        };
        match store.commit(commit).await {
            Ok(revision) => {
                return Ok(Leader { revision, next: Arc::new(AtomicU64::new(epoch * GENERATIONS_PER_EPOCH)) });
            }
            Err(StoreError::Refused { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// How many epochs a restored store skips, in addition to one for each hour of the backup's age.
const SKIPPED_EPOCHS: u64 = 10_000;

/// Returns the leader record for a restored store, with its epoch advanced past those of any leaders since the backup. Agents
/// would otherwise reject the new leader's assignments as outdated.
pub fn skip_epochs(stored: &[u8], age: api::Span) -> api::Result<bytes::Bytes> {
    let record: Record = decode(store_key::LEADER, stored).map_err(|error| api::Error::failed(error.to_string()))?;
    crate::codec::encode(&Record { epoch: record.epoch + SKIPPED_EPOCHS + age.duration().as_secs() / 3600, ..record })
}

impl Leader {
    /// Returns the guard that lets a commit succeed only while this manager is the leader.
    pub(crate) fn guard(&self) -> Guard {
        Guard::Unchanged { key: store_key::LEADER.to_owned(), revision: self.revision }
    }

    /// Returns this leader's epoch. Each new leader has a greater one.
    pub fn epoch(&self) -> u64 {
        self.next.load(Ordering::Relaxed) / GENERATIONS_PER_EPOCH
    }

    /// Returns a new generation number for an agent's assignment, greater than all earlier ones.
    pub fn generation(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }
}
