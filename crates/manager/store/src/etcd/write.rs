//! Applies a commit exactly once, however often its transaction is sent.
//!
//! A commit first checks its guards and reads one of 256 marker keys. Its transaction then requires that the marker is unchanged,
//! and writes the commit's random id to it, so at most one attempt can succeed. If the marker has changed, its history shows
//! whether the next write was this commit's. Markers have no owner, so other clients and dropped futures need no cleaning up.
//!
//! A commit whose first guard names a revision, as all of a leader's do, is expected to succeed. It takes a marker that this client
//! has just written, and skips the read. If another client has written that marker since, the transaction fails as in any race.
//!
//! The marker also makes etcd raise its revision for a commit that changes nothing.

use super::{
    call::{Call, Connection, Consistency},
    client::{Answer, Condition, Failure, Operation, Outcome, Range, Record},
    layout::{Offset, data_key, encode, marker_key},
    settings::MAX_REQUEST,
};
use crate::{Commit, Guard, KeyState, Result, Revision, StoreError, commit::Prepared};
use base::{
    env::{instant, random_bytes},
    supervise::Scope,
    sync::IgnorePoison as _,
};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

/// The maximum number of commits in progress. It is well below the number of markers, so that commits rarely share one.
const MAX_CONCURRENT: usize = 64;
/// An upper bound on the bytes that one condition or operation adds to its key and value, including the key's prefix.
const FRAMING: usize = 32;
/// The maximum size of an encoded commit, in bytes. It leaves room for the marker and etcd's header.
const MAX_ENCODED: usize = MAX_REQUEST - 4_096;
/// The size in bytes above which a commit is compressed on another thread.
const MAX_INLINE: usize = 256 << 10;
/// How long a marker is used without a read. A resent commit needs its history since then, which etcd keeps for five minutes.
const MAX_MARKER_AGE: Duration = Duration::from_secs(10);

/// The state that the commits of one client share.
pub(super) struct Writer {
    next_marker: AtomicU8,
    /// The markers that can be used without a read, and when they were written. A commit adds one only after it has tried to take
    /// one, so there are at most [`MAX_CONCURRENT`].
    written: Mutex<Vec<(Record, Instant)>>,
    permits: Semaphore,
}

impl Writer {
    pub(super) fn new() -> Self {
        Self { next_marker: AtomicU8::new(0), written: Mutex::default(), permits: Semaphore::new(MAX_CONCURRENT) }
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
        let is_optimistic = matches!(encoded.guards.first(), Some(Guard::Unchanged { revision: 1.., .. }));
        let mut known = if is_optimistic { self.take_written() } else { None };
        loop {
            let marker = match known.take() {
                Some(marker) => Some(marker),
                None => encoded.check(&mut call, marker_key(self.next_marker.fetch_add(1, Ordering::Relaxed))).await?,
            };
            if let Some(marker) = marker
                && let Some(revision) = encoded.apply(&mut call, &marker).await?
            {
                if is_optimistic {
                    let written = Record { revision, version: marker.version + 1, ..marker };
                    self.written.lock().ignore_poison().push((written, instant()));
                }
                return Ok(call.offset().await?.to_store(revision));
            }
            // Another client may be using the same markers in the same order.
            self.next_marker.fetch_add(random_bytes::<1>()[0], Ordering::Relaxed);
        }
    }

    fn take_written(&self) -> Option<Record> {
        let (marker, at) = self.written.lock().ignore_poison().pop()?;
        (instant() < at + MAX_MARKER_AGE).then_some(marker)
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

    /// Checks the guards and reads the marker with this key. Returns `None` if the check must be repeated.
    async fn check(&self, call: &mut Call<'_>, key: Vec<u8>) -> Answer<Option<Record>> {
        let offset = call.offset().await?;
        let mut checked = transact(call, &self.conditions(offset), &[Operation::Inspect(key.clone())]).await?;
        if !checked.succeeded {
            self.check_guards(&checked.records, offset)?;
            return Ok(None);
        }
        Ok(Some(Record { key, ..checked.records.pop().unwrap_or_default() }))
    }

    /// Returns etcd's revision of the commit, or `None` if it was not applied because another commit took the marker `before`.
    async fn apply(&mut self, call: &mut Call<'_>, before: &Record) -> Answer<Option<i64>> {
        let offset = call.offset().await?;
        let (mut conditions, marker) = (self.conditions(offset), before.key.as_slice());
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
