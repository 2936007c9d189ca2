//! The change feed that discovery endpoints follow: the whole state once, then every change in order. An endpoint that reconnects
//! soon enough receives only the changes that it missed.

use base::sync::IgnorePoison as _;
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
#[derive(Default)]
pub struct Feed {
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
}

impl Feed {
    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().ignore_poison()
    }

    /// Resets the feed to the state that this manager loaded at start.
    pub(super) fn reset(&self, state: State) {
        let index = state.index();
        *self.lock() = History { since: index, state, batches: VecDeque::new() };
        self.latest_index.send_replace(index);
    }

    pub(super) fn publish(&self, state: State, batches: Vec<Batch>) {
        let index = state.index();
        let mut inner = self.lock();
        inner.state = state;
        inner.batches.extend(batches.into_iter().map(Arc::new));
        while inner.batches.len() > MAX_RETAINED_BATCHES {
            inner.since = inner.batches.pop_front().map_or(index, |oldest| oldest.index);
        }
        drop(inner);
        self.latest_index.send_replace(index);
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
