//! The stream of one agent's assignments.

use super::{Assignments, Subscriber, worker_secrets::WorkerSecrets};
use api::{Name, assignment::delta::AssignmentUpdate};
use base::sync::IgnorePoison as _;
use futures_util::{Stream, stream};
use plan::{ClusterTables, Refreshed, ServerFeed};
use std::{
    ops::ControlFlow,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// The debounce delay after an assignment is sent to an agent, so that a burst of agent reports does not cause a burst of
/// assignments.
const DEBOUNCE: Duration = Duration::from_millis(5);
/// An assignment that the server has not acknowledged after this time, for any reason, is sent again with a new generation
/// number. Every 100 servers add a second, so that repetitions do not add to a burst.
const RESEND_UNACKNOWLEDGED: Duration = Duration::from_secs(3);
/// The interval at which an acknowledged assignment is repeated. TCP keepalive detects a dead connection long before that
/// (`wire::transport::tcp`).
const RESEND_ACKNOWLEDGED: Duration = Duration::from_secs(120);

struct Session {
    all: Assignments,
    server: Name,
    /// The fingerprint of the server's key. Another server may take its name while the stream is not being read.
    fingerprint: Option<String>,
    secrets: Mutex<WorkerSecrets>,
    /// Whether the agent takes deltas. An older one gets its whole assignment every time.
    deltas: bool,
    wake: Arc<Notify>,
    /// When the last assignment is to be repeated, or `None` before the first.
    due: Option<Instant>,
}

impl Assignments {
    /// Streams a server's assignments until the server is removed from the cluster.
    pub fn stream(&self, server: Name, deltas: bool) -> impl Stream<Item = AssignmentUpdate> + Send + use<> {
        let fingerprint = self.cluster.state().servers.get(&server).map(|spec| spec.key_fingerprint.clone());
        let session = Session {
            all: self.clone(),
            server,
            fingerprint,
            secrets: Mutex::default(),
            deltas,
            wake: Arc::default(),
            due: None,
        };
        stream::unfold(session, |mut session| async move { Some((session.next().await?, session)) })
    }
}

impl Session {
    async fn next(&mut self) -> Option<AssignmentUpdate> {
        match self.due {
            Some(_) => tokio::time::sleep(DEBOUNCE).await,
            None => self.subscribe().await,
        }
        loop {
            let mut dispatcher = self.all.dispatcher.lock().await;
            let polled =
                dispatcher.with_feed(&self.server, &self.wake, &self.all.agents, |feed, tables| self.poll(feed, tables))?;
            drop(dispatcher);
            if let ControlFlow::Break(next) = polled {
                let (update, repeat_after) = next?;
                self.due = Some(base::env::timer() + repeat_after);
                return Some(update);
            }
            let _ = timeout_at(self.due?, self.wake.notified()).await;
        }
    }

    /// Registers the stream, and waits until every server has reported or is not expected to. Until then, DNS names and routes would
    /// lack ready instances, and an agent that applied them would cut working connections.
    async fn subscribe(&self) {
        let subscriber = Subscriber { feed: ServerFeed::new(self.server.clone(), self.deltas), wake: Arc::downgrade(&self.wake) };
        self.all.dispatcher.lock().await.subscribe(&self.server, subscriber, &self.all.agents);
        let informed = async {
            while !self.is_informed().await {
                self.wake.notified().await;
            }
        };
        self.all.admission.wait(&self.all.cluster, &self.server, informed).await;
    }

    async fn is_informed(&self) -> bool {
        let dispatcher = self.all.dispatcher.lock().await;
        // Also wait for this session's own server. An agent that started slowly still counts as absent, but its report is about
        // to arrive.
        dispatcher.has_all_reports && dispatcher.tables.state().reports.contains_key(&self.server)
    }

    /// Breaks with the next item and the time after which it is repeated, or with `None` if the server was removed.
    fn poll(&self, feed: &mut ServerFeed, tables: &ClusterTables) -> ControlFlow<Option<(AssignmentUpdate, Duration)>> {
        let next_generation = || self.all.cluster.leader().generation();
        let patience = RESEND_UNACKNOWLEDGED + Duration::from_secs(tables.state().servers.len() as u64 / 100);
        let spec = tables.state().servers.get(&self.server);
        if spec.is_some_and(|spec| self.fingerprint.as_ref() != Some(&spec.key_fingerprint)) {
            return ControlFlow::Break(None);
        }
        let refreshed = feed.refresh_with(tables, next_generation, |assignment| {
            if let Some(worker) = spec.filter(|spec| spec.worker) {
                self.secrets.lock().ignore_poison().reseal(assignment, self.all.cluster.keys(), &worker.key_fingerprint);
            }
        });
        let (delta, repeat_after) = match refreshed {
            Refreshed::Removed => return ControlFlow::Break(None),
            Refreshed::First => (None, patience),
            Refreshed::Changed(delta) => (Some(delta), patience),
            Refreshed::Unchanged if self.due.is_some_and(|due| base::env::timer() < due) => return ControlFlow::Continue(()),
            Refreshed::Unchanged if self.acknowledged() < feed.generation() => {
                (feed.renumber(next_generation()).map(Box::new), patience)
            }
            Refreshed::Unchanged => (feed.renumber(feed.generation()).map(Box::new), RESEND_ACKNOWLEDGED),
        };
        let update = match delta.filter(|_| self.deltas) {
            Some(delta) => Some(AssignmentUpdate::Delta(delta)),
            None => feed.assignment().map(|whole| AssignmentUpdate::Full(Arc::new(whole))),
        };
        ControlFlow::Break(update.map(|update| (update, repeat_after)))
    }

    /// Returns the generation that the agent has last reported. The dispatcher's state may not have it, because an
    /// acknowledgment does not wake the dispatcher.
    fn acknowledged(&self) -> u64 {
        self.all.cluster.state().reports.get(&self.server).map_or(0, |report| report.generation)
    }
}
