//! Agent sessions: each connected agent receives its assignment (the complete, numbered desired state of its server) whenever
//! that changes.

use crate::agents::{Agents, SentRevision};
use api::{
    Name,
    assignment::{
        Assignment,
        delta::{AssignmentDelta, AssignmentUpdate},
    },
};
use cluster::{CachedState, Cluster};
use futures_util::{Stream, stream};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

/// The debounce delay after an assignment is sent to an agent, so that a burst of agent reports does not cause a burst of
/// assignments.
const DEBOUNCE: Duration = Duration::from_millis(5);
/// An assignment that the server has not acknowledged after this time, for any reason, is sent again with a new generation
/// number.
const RESEND_UNACKNOWLEDGED: Duration = Duration::from_secs(3);
/// The interval at which an acknowledged assignment is repeated. TCP keepalive detects a dead connection long before that
/// (`wire::connection::tcp`).
const RESEND_ACKNOWLEDGED: Duration = Duration::from_secs(120);

struct Session {
    cluster: Cluster,
    agents: Agents,
    server: Name,
    updates: watch::Receiver<CachedState>,
    last: Option<Assignment>,
    /// When the last assignment is to be repeated.
    due: Instant,
}

/// Streams a server's assignments (its desired state) until the server is removed from the cluster.
pub fn stream(cluster: Cluster, agents: Agents, server: Name, deltas: bool) -> impl Stream<Item = AssignmentUpdate> + Send {
    let updates = cluster.subscribe();
    let session = Session { cluster, agents, server, updates, last: None, due: base::env::timer() };
    stream::unfold(session, move |mut session| async move {
        let base = session.last.clone().filter(|_| deltas);
        let next = session.next().await?;
        let delta = base.map(|base| Box::new(AssignmentDelta::between(&base, &next)));
        Some((delta.map_or_else(|| AssignmentUpdate::Full(Arc::new(next)), AssignmentUpdate::Delta), session))
    })
}

impl Session {
    async fn next(&mut self) -> Option<Assignment> {
        match self.last {
            Some(_) => tokio::time::sleep(DEBOUNCE).await,
            None => self.wait_for_reports().await,
        }
        loop {
            let cached = self.updates.borrow_and_update().clone();
            let mut fresh = plan::assignment(&cached.state, &self.server, &cached.names())?;
            match &self.last {
                Some(last) => {
                    fresh.copy_generations(last);
                    if fresh != *last {
                        return Some(self.assign_generation(fresh, &cached));
                    }
                    self.agents
                        .record_sent(&self.server, SentRevision { sequence: cached.sequence, generation: last.generation });
                    if base::env::timer() >= self.due {
                        return Some(self.repeat(fresh, &cached));
                    }
                }
                None => return Some(self.assign_generation(fresh, &cached)),
            }
            if let Ok(Err(_)) = tokio::time::timeout_at(self.due, self.updates.changed()).await {
                return None;
            }
        }
    }

    /// Waits until every server has reported or is not expected to. Until then, DNS names and routes would lack ready instances,
    /// and an agent that applied them would cut working connections.
    async fn wait_for_reports(&mut self) {
        // Also wait for this session's own server. An agent that started slowly still counts as absent, but its report is about
        // to arrive.
        let reported = |cached: &CachedState| cached.state.reports.contains_key(&self.server);
        let informed = self.updates.wait_for(|cached| reported(cached) && plan::has_all_reports(&cached.state));
        let _ = tokio::time::timeout(plan::planner::liveness::START_GRACE.duration(), informed).await;
    }

    /// Repeats an unchanged assignment. It keeps its generation if the server has acknowledged it, and gets a new one otherwise.
    fn repeat(&mut self, same: Assignment, cached: &CachedState) -> Assignment {
        let has = cached.state.reports.get(&self.server).map_or(0, |report| report.generation);
        if has < same.generation {
            return self.assign_generation(same, cached);
        }
        self.due = base::env::timer() + RESEND_ACKNOWLEDGED;
        same
    }

    fn assign_generation(&mut self, mut fresh: Assignment, cached: &CachedState) -> Assignment {
        fresh.number(self.cluster.leader().generation(), self.last.as_ref());
        self.agents.record_sent(&self.server, SentRevision { sequence: cached.sequence, generation: fresh.generation });
        (self.last, self.due) = (Some(fresh.clone()), base::env::timer() + RESEND_UNACKNOWLEDGED);
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Services;
    use futures_util::StreamExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_late_agent_gets_no_assignment_before_its_first_report() {
        let Services { cluster, agents, .. } = Services::sample().await;
        let (server, before) = (Name::parse("server", "s1").unwrap(), cluster.state());
        cluster.cache().update(|cached| cached.state.reports.clear());
        for name in before.servers.keys() {
            cluster.cache().set_liveness(name, api::cluster::server::Liveness::AgentAway);
        }
        let mut assignment = Box::pin(stream(cluster.clone(), agents, server, true));
        assert!(tokio::time::timeout(Duration::from_secs(1), assignment.next()).await.is_err());
        cluster.cache().update(|cached| cached.state.reports = before.reports.clone());
        assert!(tokio::time::timeout(Duration::from_secs(1), assignment.next()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unacknowledged_assignment_is_resent_despite_unrelated_changes() {
        let Services { cluster, agents, scope, .. } = Services::sample().await;
        let server = Name::parse("server", "s1").unwrap();
        let mut assignment = Box::pin(stream(cluster.clone(), agents, server.clone(), true));
        let first = assignment.next().await.unwrap();
        let busy = cluster.clone();
        scope.job(async move {
            loop {
                // An unrelated change, which does not affect this server's assignment.
                busy.cache().update(|cached| cached.state.revision += 1);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        let second = assignment.next().await.unwrap();
        assert!(second.generation() > first.generation());
        cluster.cache().update(|cached| {
            let mut report = cached.state.reports.get(&server).unwrap().as_ref().clone();
            report.generation = second.generation();
            cached.state.reports.insert(server.clone(), Arc::new(report));
        });
        assert_eq!(assignment.next().await.unwrap().generation(), second.generation(), "taken, and repeated as it is");
        scope.stop();
    }
}
