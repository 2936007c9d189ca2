//! Sends each connected agent its assignment (the numbered desired state of its server) whenever that changes.
//!
//! One task, the dispatcher, follows the cluster state and wakes the streams that a change affects. A stream computes its next item
//! only when its connection can take one, so a slow agent gets several changes at once and nothing is queued for it.

mod admission;
mod stream;
#[cfg(test)]
mod tests;
mod worker_secrets;

use crate::infrastructure::agents::{Agents, SentRevision};
use api::Name;
use base::supervise::Scope;
use cluster::{CachedState, Cluster, pacing};
use plan::{ClusterTables, ServerFeed};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};
use tokio::sync::{Mutex, Notify};

/// The streams of all agents. Cheap to clone.
#[derive(Clone)]
pub struct Assignments {
    cluster: Cluster,
    agents: Agents,
    dispatcher: Arc<Mutex<Dispatcher>>,
    admission: admission::Admission,
}

#[derive(Default)]
struct Dispatcher {
    tables: ClusterTables,
    /// The sequence number of the cached state that `tables` describes.
    sequence: u64,
    /// Whether every server has reported or is not expected to.
    has_all_reports: bool,
    /// The streams of each server, oldest first. There are several until the manager notices that a connection is dead.
    streams: BTreeMap<Name, Vec<Subscriber>>,
}

/// The dispatcher's side of one stream.
struct Subscriber {
    feed: ServerFeed,
    /// Wakes the stream, for as long as it exists.
    wake: Weak<Notify>,
}

impl Assignments {
    pub fn new(cluster: &Cluster, agents: &Agents) -> Self {
        Self { cluster: cluster.clone(), agents: agents.clone(), dispatcher: Arc::default(), admission: Default::default() }
    }

    /// Starts the dispatcher.
    pub fn start(&self, scope: &Scope) {
        let own = self.clone();
        scope.component("assignments", async move {
            let mut updates = own.cluster.subscribe();
            loop {
                let mut dispatcher = own.dispatcher.lock().await;
                let cached = updates.borrow_and_update().clone();
                if own.cluster.is_after_own_term(&cached) {
                    drop(dispatcher);
                    return std::future::pending().await;
                }
                let ((), cost) = pacing::compute(&cached.state, || dispatcher.advance(&cached, &own.agents));
                drop((dispatcher, cached));
                cost.pause().await;
                updates.changed().await.map_err(|error| error.to_string())?;
            }
        });
    }
}

impl Dispatcher {
    /// Takes a newer state, and wakes the streams whose assignments may differ in it.
    fn advance(&mut self, cached: &CachedState, agents: &Agents) {
        let impact = self.tables.update(&cached.state);
        self.has_all_reports = plan::has_all_reports(&cached.state);
        let mut outdated = Vec::new();
        self.streams.retain(|server, streams| {
            let (count, was_current) = (streams.len(), streams.last().is_some_and(|newest| !newest.feed.is_stale()));
            streams.retain(|stream| stream.wake.strong_count() > 0);
            let has_closed = streams.len() < count;
            for stream in streams.iter_mut() {
                stream.feed.invalidate(&impact);
                let may_start = || self.has_all_reports && cached.state.reports.contains_key(server);
                let is_due = has_closed || stream.feed.is_stale() && (stream.feed.generation() > 0 || may_start());
                stream.wake.upgrade().iter().filter(|_| is_due).for_each(|wake| wake.notify_one());
            }
            if was_current && (has_closed || streams.last().is_none_or(|newest| newest.feed.is_stale())) {
                outdated.push(server.clone());
            }
            !streams.is_empty()
        });
        agents.record_dispatch(cached.sequence, &outdated);
        self.sequence = cached.sequence;
    }

    /// Adds a stream, which replaces the older ones of its server as the one that clients wait for.
    fn subscribe(&mut self, server: &Name, subscriber: Subscriber, agents: &Agents) {
        self.streams.entry(server.clone()).or_default().push(subscriber);
        agents.record_dispatch(self.sequence, std::slice::from_ref(server));
    }

    /// Calls `act` with the feed of the stream that `wake` belongs to, and records what the server has been sent.
    fn with_feed<T>(
        &mut self,
        server: &Name,
        wake: &Arc<Notify>,
        agents: &Agents,
        act: impl FnOnce(&mut ServerFeed, &ClusterTables) -> T,
    ) -> Option<T> {
        let streams = self.streams.get_mut(server)?;
        let at = streams.iter().position(|stream| stream.wake.as_ptr() == Arc::as_ptr(wake))?;
        let (is_newest, feed) = (at + 1 == streams.len(), &mut streams[at].feed);
        let result = act(feed, &self.tables);
        if is_newest && !feed.is_stale() {
            agents.record_sent(server, SentRevision::current(feed.generation()));
        }
        Some(result)
    }
}
