//! Waits for a change to propagate: every live server must have applied DNS names and routes computed from a cluster state that
//! includes the change and the plans that follow from it.

use super::Agents;
use api::{ClusterState, Name, Span, cluster::server::Liveness, collections::CollectMap as _, failure_detection};
use cluster::CachedState;
use imbl::OrdMap;
use plan::diagnosis::overload;
use std::{collections::BTreeMap, time::Duration};
use tokio::sync::watch;

/// The longest wait for propagation to a server without signs of overload. If it takes longer, it is stuck or about to be lost.
const PROPAGATION_TIMEOUT: Span = Span::seconds(3);
/// The longest wait for a server that is overloaded or whose heartbeats are late. Every command pays it if such a server is stuck.
const SLOW_SERVER_TIMEOUT: Span = Span::seconds(15);
/// While more than this many servers are awaited, they are examined only every [`BATCH_DELAY`] and not at each acknowledgment.
const MANY_SERVERS: usize = 100;
const BATCH_DELAY: Duration = Duration::from_millis(20);

/// Identifies the assignment (desired state) that was last sent to a server's agent, or last found to be still current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentRevision {
    /// The sequence number of the last cached state for which the assignment holds.
    pub sequence: u64,
    /// The assignment's generation.
    pub generation: u64,
}

impl SentRevision {
    /// Returns the record of an assignment that stays current until [`Agents::record_dispatch`] names its server.
    pub const fn current(generation: u64) -> Self {
        Self { sequence: u64::MAX, generation }
    }
}

/// What has been sent to the servers.
#[derive(Default)]
pub struct SentRevisions(watch::Sender<Sent>);

#[derive(Default)]
struct Sent {
    /// The sequence number of the latest cached state whose effect on the assignments is known.
    dispatched: u64,
    servers: OrdMap<Name, SentRevision>,
}

impl Agents {
    /// Records which assignment a server's stream has computed.
    pub fn record_sent(&self, server: &Name, sent: SentRevision) {
        self.sent.0.send_if_modified(|all| all.servers.insert(server.clone(), sent) != Some(sent));
    }

    /// Records that the current assignments also hold for the cached state `sequence`, except those of the `outdated` servers.
    pub fn record_dispatch(&self, sequence: u64, outdated: &[Name]) {
        self.sent.0.send_modify(|all| {
            for server in outdated {
                if let Some(sent) = all.servers.get_mut(server) {
                    sent.sequence = sent.sequence.min(all.dispatched);
                }
            }
            all.dispatched = sequence;
        });
    }

    /// Waits until every live server has applied an assignment that reflects the current state. Returns the servers that did not
    /// within [`PROPAGATION_TIMEOUT`], or within their longer timeout if they are slow.
    pub async fn wait_until_applied(&self) -> Vec<Name> {
        let mut waiting = PendingServers::new(&self.planned_state().await);
        let base = PROPAGATION_TIMEOUT.duration();
        let _ = tokio::time::timeout(base, self.wait_for_servers(&mut waiting)).await;
        let longest = waiting.servers.keys().map(|server| self.timeout_for(server, PROPAGATION_TIMEOUT)).max();
        if let Some(longest) = longest.filter(|longest| *longest > base) {
            let _ = tokio::time::timeout(longest - base, self.wait_for_servers(&mut waiting)).await;
        }
        let behind: Vec<Name> = waiting.servers.into_keys().collect();
        if !behind.is_empty() {
            tracing::warn!(?behind, "servers have not followed a change in time");
        }
        behind
    }

    /// Returns how long to wait for something that a quiet server does within `base`.
    pub(crate) fn timeout_for(&self, server: &Name, base: Span) -> Duration {
        match overload::of_server(&self.cluster.state(), server) {
            Some(_) => SLOW_SERVER_TIMEOUT.duration(),
            None => failure_detection::timeout(base, self.delays.recent(server)).min(SLOW_SERVER_TIMEOUT).duration(),
        }
    }

    /// Waits until a server has applied an assignment that reflects the current state, or is not alive. Returns the state in which
    /// that was seen. This wait has no limit of its own.
    pub async fn wait_for_server(&self, server: &Name) -> ClusterState {
        let since = self.planned_state().await.sequence;
        self.wait_for_servers(&mut PendingServers { since, servers: BTreeMap::from([(server.clone(), None)]) }).await
    }

    /// Waits until the live servers of these web servers or load balancers have applied the current state. A busy proxy can take
    /// much longer to reload than [`PROPAGATION_TIMEOUT`].
    pub async fn wait_for_proxies(&self, records: &[std::sync::Arc<api::resource::Record>]) -> api::Result<()> {
        const RELOAD_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
        let servers = records.iter().flat_map(|record| record.spec.instance_servers()).map(|server| (server.clone(), None));
        let mut waiting = PendingServers { since: self.planned_state().await.sequence, servers: servers.collect() };
        let _ = tokio::time::timeout(RELOAD_TIMEOUT, self.wait_for_servers(&mut waiting)).await;
        waiting.servers.keys().next().map_or(Ok(()), |server| {
            Err(api::Error::not_placed(format!("the web server on {server} has not loaded the change yet"))
                .hint("see: roost webserver list"))
        })
    }

    /// Returns the cached state once it has the plans for all earlier changes. Before that, a server could count as up to date with
    /// an assignment that a change has not reached yet.
    async fn planned_state(&self) -> CachedState {
        self.cluster.wait_for_planner().await;
        self.cluster.cached()
    }

    async fn wait_for_servers(&self, waiting: &mut PendingServers) -> ClusterState {
        let (mut updates, mut sent) = (self.cluster.subscribe(), self.sent.0.subscribe());
        let mut acknowledgments = self.cluster.cache().acknowledgments();
        loop {
            acknowledgments.mark_unchanged();
            let state = updates.borrow_and_update().state.clone();
            let known =
                Some(sent.borrow_and_update()).filter(|sent| sent.dispatched >= waiting.since).map(|sent| sent.servers.clone());
            waiting.update(&known.unwrap_or_default(), &state);
            if waiting.servers.is_empty() {
                return state;
            }
            if waiting.servers.len() > MANY_SERVERS {
                tokio::time::sleep(BATCH_DELAY).await;
            }
            // No channel can close, because their senders live as long as `self`.
            tokio::select! {
                _ = updates.changed() => {}
                _ = sent.changed() => {}
                _ = acknowledgments.changed() => {}
            }
        }
    }
}

/// The servers that have not applied a change yet.
struct PendingServers {
    since: u64,
    /// The generation that each server must apply, once it is known.
    servers: BTreeMap<Name, Option<u64>>,
}

impl PendingServers {
    fn new(cached: &CachedState) -> Self {
        let state = &cached.state;
        let alive = state.servers.keys().filter(|name| state.liveness(name) == Liveness::Alive);
        Self { since: cached.sequence, servers: alive.map(|name| (name.clone(), None)).collect_map() }
    }

    /// Removes the servers that have applied the change or are no longer alive.
    fn update(&mut self, sent: &OrdMap<Name, SentRevision>, state: &ClusterState) {
        let since = self.since;
        self.servers.retain(|name, needed| {
            let late_enough = sent.get(name).filter(|sent| sent.sequence >= since).map(|sent| sent.generation);
            *needed = needed.or(late_enough);
            let has = state.reports.get(name).map_or(0, |report| report.applied);
            state.liveness(name) == Liveness::Alive && needed.is_none_or(|needed| has < needed)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::report::{Report, ServerUsage};
    use std::sync::Arc;

    fn name(text: &str) -> Name {
        Name::parse("server", text).unwrap()
    }

    fn state_with_applied(applied: u64) -> ClusterState {
        let mut state = ClusterState::default();
        state.liveness.insert(name("s1"), Liveness::Alive);
        let (instances, images, problems) = (OrdMap::new(), Vec::new(), Vec::new());
        let report = Report {
            sections: Default::default(),
            shared: Default::default(),
            server: name("s1"),
            generation: applied,
            applied,
            instances,
            images,
            usage: ServerUsage::default(),
            problems,
            coded_problems: Vec::new(),
            ports: Vec::new(),
            keys: Default::default(),
        };
        state.reports.insert(name("s1"), Arc::new(report));
        state
    }

    fn waiting() -> PendingServers {
        PendingServers { since: 10, servers: BTreeMap::from([(name("s1"), None)]) }
    }

    fn sent(sequence: u64, generation: u64) -> OrdMap<Name, SentRevision> {
        OrdMap::unit(name("s1"), SentRevision { sequence, generation })
    }

    #[test]
    fn a_server_is_pending_until_it_applies_a_recent_enough_assignment() {
        let mut all = waiting();
        all.update(&OrdMap::new(), &state_with_applied(9));
        all.update(&sent(9, 4), &state_with_applied(9));
        assert_eq!(all.servers[&name("s1")], None);
        all.update(&sent(10, 5), &state_with_applied(4));
        // A later assignment does not change the generation that is waited for.
        all.update(&sent(12, 7), &state_with_applied(4));
        assert_eq!(all.servers[&name("s1")], Some(5));
        all.update(&sent(12, 7), &state_with_applied(5));
        assert!(all.servers.is_empty());
    }

    #[test]
    fn a_lost_server_is_not_waited_for() {
        let mut all = waiting();
        let mut state = state_with_applied(0);
        state.liveness.insert(name("s1"), Liveness::Lost);
        all.update(&OrdMap::new(), &state);
        assert!(all.servers.is_empty());
    }
}
