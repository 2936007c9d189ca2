//! An endpoint's replica of the manager's discovery state. It applies the manager's changes, and keeps serving reads while the
//! manager is unreachable.

use super::Upstream;
use base::{backoff::Backoff, sync::IgnorePoison as _};
use discovery::{Batch, Change, Entry, Origin, State};
use futures_util::StreamExt as _;
use std::{
    collections::BTreeSet,
    sync::{
        Arc, RwLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout_at},
};

/// The maximum number of batches that are applied before the new state is published.
const MAX_BATCHES_PER_UPDATE: usize = 1024;
/// The initial and the maximum delay between attempts to reconnect to the manager.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The local copy of the discovery state.
pub struct Replica {
    state: RwLock<Arc<State>>,
    index_updates: watch::Sender<u64>,
    /// The monotonic time in milliseconds at which the connection to the manager was lost, or 0 while it is connected.
    disconnected_at: AtomicU64,
}

impl Default for Replica {
    fn default() -> Self {
        Self {
            state: RwLock::default(),
            index_updates: watch::Sender::new(0),
            disconnected_at: AtomicU64::new(base::env::steady_millis()),
        }
    }
}

impl Replica {
    /// Returns the current state. Its index is 0 until the first state has arrived from the manager.
    pub fn current(&self) -> Arc<State> {
        Arc::clone(&self.state.read().ignore_poison())
    }

    /// Returns a receiver that is notified of the state's index after each update.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.index_updates.subscribe()
    }

    /// Returns the milliseconds since the connection to the manager was lost, or 0 while it is connected.
    pub fn last_contact_ms(&self) -> u64 {
        match self.disconnected_at.load(Ordering::Relaxed) {
            0 => 0,
            since => (base::env::steady_millis().saturating_sub(since)).max(1),
        }
    }

    /// Waits until the replica has reached `index`. Returns `false` if that has not happened by the deadline `until`.
    pub async fn wait_for_index(&self, index: u64, until: tokio::time::Instant) -> bool {
        let mut moved = self.subscribe();
        timeout_at(until, moved.wait_for(|seen| *seen >= index)).await.is_ok_and(|seen| seen.is_ok())
    }

    fn publish(&self, state: State) {
        let index = state.index();
        *self.state.write().ignore_poison() = Arc::new(state);
        self.index_updates.send_replace(index);
    }

    /// Applies the manager's changes until shutdown, reconnecting with back-off whenever the stream ends.
    pub async fn follow(self: Arc<Self>, upstream: Arc<dyn Upstream>) -> Result<(), String> {
        let mut backoff = Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1);
        let mut inherited = Vec::new();
        loop {
            let mut batches = upstream.follow(self.current().index()).ready_chunks(MAX_BATCHES_PER_UPDATE);
            let mut taken = PendingState { state: (*self.current()).clone(), is_complete: true, inherited };
            while let Some(together) = batches.next().await {
                let whole = together.into_iter().try_for_each(|batch| batch.map(|batch| taken.apply_batch(&batch)));
                if taken.is_complete {
                    self.publish(taken.state.clone());
                    self.disconnected_at.store(0, Ordering::Relaxed);
                    backoff.reset();
                }
                if let Err(error) = whole {
                    tracing::debug!(%error, "the manager is unreachable");
                    break;
                }
            }
            inherited = taken.inherited;
            let _ = self.disconnected_at.compare_exchange(0, base::env::steady_millis(), Ordering::Relaxed, Ordering::Relaxed);
            sleep(backoff.next_delay()).await;
        }
    }
}

/// A working copy of the state, to which batches from the manager are applied.
struct PendingState {
    state: State,
    /// Whether the state is complete. It is false while a full copy is arriving in several batches.
    is_complete: bool,
    /// The entries derived from containers, as the manager sent them before it restarted. A newly started manager has no such
    /// entries until its servers have reported, and without these copies clients would drop every route in that time.
    inherited: Vec<Change>,
}

impl PendingState {
    fn apply_batch(&mut self, batch: &Batch) {
        if batch.begin {
            let old = std::mem::take(&mut self.state);
            self.inherited = old.derived().filter_map(|key| old.entry(&key)).collect();
        }
        self.state.apply(batch.index, &batch.changes);
        if !self.inherited.is_empty() && batch.changes.iter().any(is_server) {
            self.drop_inherited(batch);
        }
        let was_whole = std::mem::replace(&mut self.is_complete, !batch.more);
        if self.is_complete && (batch.begin || !was_whole) {
            self.state.apply(batch.index, &self.inherited);
            self.state.touch_all();
        }
    }

    /// Removes the entries kept from before the manager's restart, unless `batch` lists them too. `batch` is the first one in
    /// which the restarted manager sends its containers.
    fn drop_inherited(&mut self, batch: &Batch) {
        let current: BTreeSet<&str> = batch.changes.iter().map(|change| change.key.as_str()).collect();
        let keys = std::mem::take(&mut self.inherited).into_iter().map(|change| change.key);
        let gone: Vec<_> =
            keys.filter(|key| !current.contains(key.as_str()) && self.state.is_derived(key)).map(Change::delete).collect();
        self.state.apply(batch.index, &gone);
    }
}

/// Whether a change adds a node for one of the cluster's servers. The manager sends these nodes in the same batch as their
/// containers' services.
fn is_server(change: &Change) -> bool {
    matches!(&change.entry, Some(Entry::Node(node)) if node.origin == Origin::Cluster)
}

#[cfg(test)]
mod tests {
    use super::*;
    use discovery::{Node, Service};

    fn cluster(services: &[&str]) -> Vec<Change> {
        let node = Node { name: "s1".into(), origin: Origin::Cluster, ..Node::default() };
        let service = |name: &&str| {
            let (id, name) = ((*name).to_owned(), (*name).to_owned());
            Entry::Service(Service { node: "s1".into(), id, name, origin: Origin::Cluster, ..Service::default() })
        };
        [Entry::Node(node)].into_iter().chain(services.iter().map(service)).map(Change::set).collect()
    }

    #[test]
    fn services_of_containers_stay_until_a_new_manager_has_listed_them() {
        let mut taken = PendingState { state: State::default(), is_complete: true, inherited: Vec::new() };
        let mut take = |index, begin, changes| {
            taken.apply_batch(&Batch { index, begin, more: false, changes });
            taken.state.groups().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(take(1, true, cluster(&["db", "web"])), "db web");
        assert_eq!(take(10, true, Vec::new()), "db web");
        assert_eq!(take(20, true, Vec::new()), "db web");
        assert_eq!(take(21, false, cluster(&["new", "web"])), "new web");
        assert_eq!(take(22, false, cluster(&[])), "new web");
        assert_eq!(take(30, true, cluster(&["db"])), "db");
    }
}
