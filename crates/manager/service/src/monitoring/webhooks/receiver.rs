//! What the workers of one webhook or channel share: its current record, and the outcomes of their attempts.

use super::retry::{self, Action};
use api::{
    ClusterState, Timestamp,
    resource::{Record, webhook::Deliveries},
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, Write, clock};
use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering},
};
use wire::{delivery::Failure, encryption::Keys};

/// Where a receiver's record comes from.
#[derive(Clone)]
pub enum Source {
    /// The leader's store, which also keeps the progress of deliveries.
    Store(Cluster),
    /// The last state that a manager without a store knows.
    Snapshot(Arc<ClusterState>, Keys),
}

impl Source {
    pub fn state(&self) -> ClusterState {
        match self {
            Self::Store(cluster) => cluster.state(),
            Self::Snapshot(state, _) => ClusterState::clone(state),
        }
    }

    pub fn keys(&self) -> &Keys {
        match self {
            Self::Store(cluster) => cluster.keys(),
            Self::Snapshot(_, keys) => keys,
        }
    }
}

/// A webhook or channel, from its creation to its deletion.
pub struct Receiver {
    pub source: Source,
    /// The version that the receiver started with. Its creation time distinguishes it from a later one of the same name.
    pub first: Arc<Record>,
    statistics: Mutex<Deliveries>,
    /// The version that wants no more messages, or 0.
    disabled: AtomicU64,
}

impl Receiver {
    pub fn new(source: Source, record: &Arc<Record>) -> Self {
        Self { source, first: Arc::clone(record), statistics: Mutex::default(), disabled: AtomicU64::new(0) }
    }

    fn find<'a>(&self, state: &'a ClusterState) -> Option<&'a Arc<Record>> {
        state.records.get(self.first.spec.kind(), &self.first.name).filter(|record| record.created == self.first.created)
    }

    /// Returns the current record, unless it was deleted. Read it for each attempt, because a key rotation re-encrypts its secrets
    /// without creating a new version.
    pub fn record(&self) -> Option<Arc<Record>> {
        self.find(&self.source.state()).cloned()
    }

    /// Waits until this version of the record is replaced or deleted.
    pub async fn changed(&self, record: &Record) {
        let Source::Store(cluster) = &self.source else { return std::future::pending().await };
        cluster
            .wait_for(|cached| self.find(&cached.state).is_none_or(|now| now.generation != record.generation).then_some(()))
            .await;
    }

    pub fn statistics(&self) -> MutexGuard<'_, Deliveries> {
        self.statistics.lock().ignore_poison()
    }

    pub fn disable(&self, generation: u64) {
        self.disabled.fetch_max(generation, Ordering::Relaxed);
    }

    pub fn is_disabled(&self, record: &Record) -> bool {
        self.disabled.load(Ordering::Relaxed) == record.generation
    }

    /// Counts the outcome of an attempt, and decides what follows. `since` is the time from which the message's age is counted.
    pub fn conclude(&self, record: &Record, outcome: Result<(), Failure>, attempts: u32, since: Timestamp) -> Action {
        let (now, failure) = (clock::now(), outcome.err());
        let age = now.since(since).duration();
        let action = failure.as_ref().map_or(Action::Continue, |failure| retry::decide(failure, attempts, age));
        let mut seen = self.statistics();
        (seen.attempted, seen.error) = (Some(now), failure.map(|failure| failure.reason));
        if let Some(reason) = &seen.error {
            tracing::warn!(kind = record.spec.kind().as_str(), name = %record.name, attempts, reason, "delivery failed");
            seen.failed += 1;
        }
        match action {
            Action::Continue => seen.delivered += 1,
            Action::Drop => seen.dropped += 1,
            Action::Disable => self.disable(record.generation),
            Action::Retry(_) => {}
        }
        action
    }

    /// Stores the progress of a worker, if there is a store. Returns `false` after a failure. That is only logged, because it
    /// merely causes messages to be sent again after a restart.
    pub async fn commit(&self, write: api::Result<Write>) -> bool {
        let Source::Store(cluster) = &self.source else { return true };
        let done = async { cluster.write_bookkeeping(vec![write?], None).await }.await;
        done.inspect_err(|error| tracing::warn!(name = %self.first.name, %error, "the progress of deliveries is not stored"))
            .is_ok()
    }
}
