//! Applies a commit exactly once, however often its transaction is sent.
//!
//! A commit first checks its guards and reads one of 256 marker keys. Its transaction then requires that the marker is unchanged,
//! and writes the commit's random id to it, so at most one attempt can succeed. If the marker has changed, its history shows
//! whether the next write was this commit's. Markers have no owner, so other clients and dropped futures need no cleaning up.
//!
//! The marker also makes etcd raise its revision for a commit that changes nothing.

use super::{
    call::{Call, Connection, Consistency},
    client::{Answer, Condition, Failure, Operation, Outcome, Range, Record},
    layout::{Offset, data_key, encode, marker_key},
    settings::MAX_REQUEST,
};
use crate::{Commit, Guard, KeyState, Result, Revision, StoreError, commit::Prepared};
use base::{env::random_bytes, supervise::Scope};
use std::sync::atomic::{AtomicU8, Ordering};
use tokio::sync::Semaphore;

/// The maximum number of commits in progress. It is well below the number of markers, so that commits rarely share one.
const MAX_CONCURRENT: usize = 64;
/// An upper bound on the bytes that one condition or operation adds to its key and value, including the key's prefix.
const FRAMING: usize = 32;
/// The maximum size of an encoded commit, in bytes. It leaves room for the marker and etcd's header.
const MAX_ENCODED: usize = MAX_REQUEST - 4_096;
/// The size in bytes above which a commit is compressed on another thread.
const MAX_INLINE: usize = 256 << 10;

/// The state that the commits of one client share.
pub(super) struct Writer {
    next_marker: AtomicU8,
    permits: Semaphore,
}

impl Writer {
    pub(super) fn new() -> Self {
        Self { next_marker: AtomicU8::new(0), permits: Semaphore::new(MAX_CONCURRENT) }
    }

    pub(super) async fn commit(&self, connection: &Connection, commit: Commit) -> Result<Revision> {
        let prepared = commit.prepare()?;
        let mut encoded = if prepared.bytes > MAX_INLINE {
            Scope::blocking(move || Encoded::new(prepared)).await.map_err(StoreError::Unavailable)??
        } else {
            Encoded::new(prepared)?
        };
        let mut call = Call::new(connection, Consistency::Quorum);
        // Waiting through the call makes queued commits fail in time during an outage.
        let _permit = call.send(move || self.permit()).await?;
        loop {
            let marker = marker_key(self.next_marker.fetch_add(1, Ordering::Relaxed));
            if let Some(revision) = encoded.apply(&mut call, &marker).await? {
                return Ok(call.offset().await?.to_store(revision));
            }
            // Another client may be using the same markers in the same order.
            self.next_marker.fetch_add(random_bytes::<1>()[0], Ordering::Relaxed);
        }
    }

    async fn permit(&self) -> Answer<tokio::sync::SemaphorePermit<'_>> {
        self.permits.acquire().await.map_err(|_| Failure::Final(StoreError::Closed))
    }
}

/// A commit whose writes are encoded and fit into one request.
struct Encoded {
    id: [u8; 16],
    guards: Vec<Guard>,
    operations: Vec<Operation>,
}

impl Encoded {
    fn new(commit: Prepared) -> Result<Self> {
        let mut found: usize = commit.guards.iter().map(|guard| 2 * (guard.key().len() + FRAMING)).sum();
        let mut operations = Vec::with_capacity(commit.writes.len() + 1);
        for (key, value) in commit.writes {
            let value = value.as_deref().map(encode);
            found += key.len() + value.as_ref().map_or(0, Vec::len) + FRAMING;
            operations.push(match value {
                Some(value) => Operation::Put(data_key(&key), value),
                None => Operation::Delete(data_key(&key)),
            });
        }
        if found > MAX_ENCODED {
            return Err(StoreError::TooLarge { what: "compressed commit in bytes", found, limit: MAX_ENCODED });
        }
        Ok(Self { id: random_bytes(), guards: commit.guards, operations })
    }

    /// Returns etcd's revision of the commit, or `None` if it was not applied because another commit took the marker.
    async fn apply(&mut self, call: &mut Call<'_>, marker: &[u8]) -> Answer<Option<i64>> {
        let offset = call.offset().await?;
        let mut conditions = self.conditions(offset);
        let mut checked = transact(call, &conditions, &[Operation::Inspect(marker.to_vec())]).await?;
        if !checked.succeeded {
            self.check_guards(&checked.records, offset)?;
            return Ok(None);
        }
        let before = checked.records.pop().unwrap_or_default();
        let unchanged = Condition { key: marker.to_vec(), revision: Some(before.revision) };
        conditions.push(unchanged.clone());
        self.operations.push(Operation::Put(marker.to_vec(), self.id.to_vec()));
        let outcome = transact(call, &conditions, &self.operations).await?;
        self.operations.pop();
        if outcome.succeeded {
            return Ok(Some(outcome.revision));
        }
        let guards = self.check_guards(&outcome.records, offset);
        if call.was_resent {
            // A key never returns to an old revision, but it can be deleted or created again. A delayed attempt could then
            // succeed after the refusal, unless an empty commit changes the marker first.
            if matches!(guards, Err(StoreError::Refused { expected: KeyState::Absent | KeyState::Present, .. })) {
                transact(call, &[unchanged], &[Operation::Put(marker.to_vec(), Vec::new())]).await?;
            }
            let next = read_version(call, marker, before.version + 1).await?;
            if next.value == self.id {
                return Ok(Some(next.revision));
            }
        }
        guards?;
        Ok(None)
    }

    fn conditions(&self, offset: Offset) -> Vec<Condition> {
        let condition = |guard: &Guard| {
            let revision = match guard {
                Guard::Unchanged { revision, .. } => Some(offset.to_etcd(*revision)),
                Guard::Absent(_) => Some(0),
                Guard::Exists(_) => None,
            };
            Condition { key: data_key(guard.key()), revision }
        };
        self.guards.iter().map(condition).collect()
    }

    fn check_guards(&self, found: &[Record], offset: Offset) -> Result<()> {
        self.guards.iter().zip(found).try_for_each(|(guard, record)| guard.check(offset.to_store(record.revision)))
    }
}

pub(super) async fn transact(call: &mut Call<'_>, conditions: &[Condition], operations: &[Operation]) -> Answer<Outcome> {
    let connection = call.connection;
    call.send(move || connection.client.transact(conditions, operations)).await
}

/// Reads the newest record of a key whose version is at most `version`.
async fn read_version(call: &mut Call<'_>, key: &[u8], version: i64) -> Answer<Record> {
    let mut range = Range::key(key);
    loop {
        let record = call.range(&range).await?.records.pop().unwrap_or_default();
        if record.version <= version {
            return Ok(record);
        }
        range.revision = record.revision - 1;
    }
}
