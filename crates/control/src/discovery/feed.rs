//! What endpoints follow: the whole state once, then every change in order; or only what is new, to who was there a moment ago.

use base::sync::IgnorePoison as _;
use discovery::{Batch, State};
use futures_util::{Stream, StreamExt as _, stream};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::sync::watch;

/// Batches that are remembered for who is behind.
const MAX_RETAINED_BATCHES: usize = 16_384;
/// Entries in one part of the whole state.
const ENTRIES_PER_PART: usize = 1000;

/// The state as it was told last, and how it came to be so.
#[derive(Default)]
pub struct Feed {
    history: Mutex<History>,
    latest_index: watch::Sender<u64>,
}

#[derive(Default)]
struct History {
    state: State,
    /// Without gaps. What was before them is forgotten.
    batches: VecDeque<Arc<Batch>>,
    /// Who has seen this index and lacks none of `batches` is up to date with them.
    since: u64,
}

impl Feed {
    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().ignore_poison()
    }

    /// The state as this manager found it.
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

    /// To be told when the state changes.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.latest_index.subscribe()
    }

    /// The state as it is.
    pub fn current(&self) -> State {
        self.lock().state.clone()
    }

    /// What somebody lacks who has seen this index of this manager's; anybody else gets the whole state.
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

    /// Everything that is new to somebody who has seen this index; for ever. The first batch comes at once, also if it is empty: the manager
    /// is there.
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

/// A state in parts, of which the first says that it begins and all but the last that there is more.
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
