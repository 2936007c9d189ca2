//! Leadership: a key whose guard rides on every commit of the leader. A deposed leader's commits are refused by the store itself.

use crate::{ControlError, state_cache::decode};
use api::{Name, cluster::store_key};
use serde::{Deserialize, Serialize};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use store::{Commit, Guard, Revision, Store, StoreError, Write};

/// Who leads, and the how manieth leader that is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    server: Name,
    epoch: u64,
}

/// Proof of leadership, and the source of generations: they grow over all leaders.
#[derive(Clone)]
pub struct Leader {
    revision: Revision,
    next: Arc<AtomicU64>,
}

/// Generations one leader may give out before the next leader's begin. A leader would need years of a million a second.
const GENERATIONS_PER_EPOCH: u64 = 1 << 40;

/// Becomes the leader. A record that cannot be read is an error: generations that begin anew would be refused by every agent.
pub async fn claim(store: &dyn Store, server: &Name) -> Result<Leader, ControlError> {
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

/// Leaders that a restored store skips, beside one for each hour of its age.
const SKIPPED_EPOCHS: u64 = 10_000;

/// The leader's record for a restored store. Agents refuse generations below those of the leaders that came after the backup.
pub fn skip_epochs(stored: &[u8], age: api::Span) -> api::Result<bytes::Bytes> {
    let record: Record = decode(store_key::LEADER, stored).map_err(|error| api::Error::failed(error.to_string()))?;
    crate::store_codec::encode(&Record { epoch: record.epoch + SKIPPED_EPOCHS + age.duration().as_secs() / 3600, ..record })
}

impl Leader {
    /// The guard that makes a commit the leader's.
    pub fn guard(&self) -> Guard {
        Guard::Unchanged { key: store_key::LEADER.to_owned(), revision: self.revision }
    }

    /// Number of this leader. Each one that takes over has a greater number.
    pub fn epoch(&self) -> u64 {
        self.next.load(Ordering::Relaxed) / GENERATIONS_PER_EPOCH
    }

    /// A generation greater than every one before.
    pub fn generation(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }
}
