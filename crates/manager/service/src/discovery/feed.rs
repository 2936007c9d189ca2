//! The change feed that discovery endpoints follow: the whole state once, then every change in order. An endpoint that reconnects
//! soon enough receives only the changes that it missed.

use super::limits::{PROJECT_BYTES_MAX, size};
use api::project::ProjectId;
use base::{supervise::Signal, sync::IgnorePoison as _};
use discovery::{Batch, State};
use futures_util::{Stream, StreamExt as _, stream};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::sync::watch;

/// The number of recent batches retained for followers that are behind.
const MAX_RETAINED_BATCHES: usize = 16_384;
/// The number of entries per batch when the whole state is sent.
const ENTRIES_PER_PART: usize = 1000;

/// The latest published discovery state and its recent changes.
pub struct Feed {
    project: ProjectId,
    /// The signal that the feeds of all projects share.
    changed: Signal,
    history: Mutex<History>,
    latest_index: watch::Sender<u64>,
}

#[derive(Default)]
struct History {
    state: State,
    /// The most recent batches, without gaps.
    batches: VecDeque<Arc<Batch>>,
    /// The index just before the first of `batches`. A follower at this index or later can catch up from them.
    since: u64,
    /// The counted size of `batches`.
    bytes: usize,
}

impl Feed {
    pub(super) fn new(project: ProjectId, changed: Signal) -> Self {
        Self { project, changed, history: Mutex::default(), latest_index: watch::Sender::new(0) }
    }

    /// Returns the bytes that a retained batch counts for. The default project has no limit on them.
    fn counted_size(&self, batch: &Batch) -> usize {
        if self.project.is_default() { 0 } else { batch.changes.iter().map(size).sum() }
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().ignore_poison()
    }

    /// Replaces the state, and drops the retained batches.
    pub(super) fn reset(&self, state: State) {
        let index = state.index();
        *self.lock() = History { since: index, state, batches: VecDeque::new(), bytes: 0 };
        self.latest_index.send_replace(index);
    }

    pub(super) fn publish(&self, state: State, batches: Vec<Batch>) {
        let index = state.index();
        let mut inner = self.lock();
        inner.state = state;
        inner.bytes += batches.iter().map(|batch| self.counted_size(batch)).sum::<usize>();
        inner.batches.extend(batches.into_iter().map(Arc::new));
        while (inner.batches.len() > MAX_RETAINED_BATCHES || inner.bytes > PROJECT_BYTES_MAX)
            && let Some(oldest) = inner.batches.pop_front()
        {
            inner.since = oldest.index;
            inner.bytes -= self.counted_size(&oldest);
        }
        drop(inner);
        self.latest_index.send_replace(index);
        self.changed.wake();
    }

    /// Returns a receiver that is notified of the new index whenever the state changes.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.latest_index.subscribe()
    }

    /// Returns the current discovery state.
    pub fn current(&self) -> State {
        self.lock().state.clone()
    }

    /// Returns the batches after index `seen`. Returns the whole state instead if `seen` is too old or comes from another
    /// manager.
    fn batches_after(&self, seen: u64) -> Vec<Arc<Batch>> {
        let inner = self.lock();
        if seen < inner.since || seen > inner.state.index() {
            let state = inner.state.clone();
            drop(inner);
            return full_state_batches(&state);
        }
        let from = inner.batches.partition_point(|batch| batch.index <= seen);
        inner.batches.range(from..).cloned().collect()
    }

    /// Streams all changes after index `seen`, without end. The first batch is empty and is sent at once, to show that the
    /// manager is reachable.
    pub fn follow(self: Arc<Self>, seen: u64) -> impl Stream<Item = Arc<Batch>> + Send {
        let moved = self.latest_index.subscribe();
        let here = Arc::new(Batch { index: seen, ..Batch::default() });
        let batches = stream::unfold((self, moved, seen), |(feed, mut moved, seen)| async move {
            loop {
                moved.mark_unchanged();
                let fresh = feed.batches_after(seen);
                if let Some(last) = fresh.last().map(|batch| batch.index) {
                    return Some((stream::iter(fresh), (feed, moved, last)));
                }
                moved.changed().await.ok()?;
            }
        });
        stream::iter([here]).chain(batches.flatten())
    }
}

/// Splits a state into batches. The first has `begin` set, and all but the last have `more` set.
fn full_state_batches(state: &State) -> Vec<Arc<Batch>> {
    let changes: Vec<_> = state.keys().filter_map(|key| state.entry(&key)).collect();
    let mut parts: Vec<_> =
        changes.chunks(ENTRIES_PER_PART).map(|part| Batch { more: true, changes: part.to_vec(), ..Batch::default() }).collect();
    if parts.is_empty() {
        parts.push(Batch::default());
    }
    parts.iter_mut().for_each(|part| part.index = state.index());
    parts[0].begin = true;
    if let Some(last) = parts.last_mut() {
        last.more = false;
    }
    parts.into_iter().map(Arc::new).collect()
}
