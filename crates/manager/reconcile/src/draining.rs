//! Notifies agents when a draining instance no longer gets new requests, so that they stop it only then.
//!
//! The result is soft state. A restarted manager waits again, and an agent that is never notified stops the instance at its drain
//! timeout.

use api::{ClusterState, InstanceId, cluster::server::Liveness};
use base::supervise::Scope;
use cluster::{CachedState, Cluster};
use discovery::{Origin, State};
use plan::Withdrawal;
use service::{discovery::Discovery, infrastructure::agents::Agents};
use std::collections::BTreeSet;
use tokio::time::{sleep, timeout};

pub fn start(scope: &Scope, cluster: &Cluster, agents: &Agents, discovery: &Discovery) {
    let reconciler =
        Reconciler { scope: scope.clone(), cluster: cluster.clone(), agents: agents.clone(), discovery: discovery.clone() };
    scope.component("withdrawals", async move { reconciler.run().await });
}

#[derive(Clone)]
struct Reconciler {
    scope: Scope,
    cluster: Cluster,
    agents: Agents,
    discovery: Discovery,
}

impl Reconciler {
    async fn run(&self) -> Result<(), String> {
        // Until the servers have reported, no instance appears ready and no server would be waited for.
        self.cluster.wait_for_reports().await;
        let (mut worlds, mut known) = (self.cluster.subscribe(), BTreeSet::new());
        loop {
            let state = worlds.borrow_and_update().state.clone();
            let index = state.index();
            for withdrawal in plan::withdrawals(&state, &known) {
                let own = self.clone();
                self.scope.job(async move { own.withdraw(withdrawal).await });
            }
            known = draining(&state);
            let differs = |cached: &CachedState| cached.state.index().draining() != index.draining();
            worlds.wait_for(differs).await.map_err(|error| error.to_string())?;
        }
    }

    async fn withdraw(&self, withdrawal: Withdrawal) {
        let applied = async { tokio::join!(self.wait_for_servers(), self.wait_for_discovery(&withdrawal)) };
        if timeout(withdrawal.timeout.duration(), applied).await.is_err() {
            let instances = &withdrawal.instances;
            tracing::warn!(?instances, "not every server has confirmed the withdrawal of draining instances in time");
        }
        sleep(withdrawal.delay.duration()).await;
        self.cluster.cache().update(|cached| {
            let state = &mut cached.state;
            let draining = draining(state);
            let all = state.withdrawn.iter().copied().chain(withdrawal.instances);
            state.withdrawn = all.filter(|id| draining.contains(id)).collect();
        });
    }

    /// Waits until every server that is not lost has the current DNS names and routes, and its load balancers have their current
    /// configurations.
    async fn wait_for_servers(&self) {
        // The load balancers on a server keep their old backends while the server's agent restarts.
        let agents_answer =
            |cached: &CachedState| cached.state.liveness.values().all(|liveness| *liveness != Liveness::AgentAway);
        let _ = self.cluster.subscribe().wait_for(agents_answer).await;
        while !self.agents.wait_until_applied().await.is_empty() {}
    }

    async fn wait_for_discovery(&self, withdrawal: &Withdrawal) {
        let Some(Ok(partition)) = withdrawal.services.first().map(|name| self.discovery.of(name.project())) else { return };
        let feed = partition.feed();
        let mut changes = feed.subscribe();
        while is_listed(&feed.current(), withdrawal) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

fn draining(state: &ClusterState) -> BTreeSet<InstanceId> {
    state.index().draining().keys().copied().collect()
}

fn is_listed(state: &State, withdrawal: &Withdrawal) -> bool {
    let groups = withdrawal.services.iter().filter_map(|name| state.group(name.local()));
    let mut offered = groups.flat_map(|group| group.healthy()).filter(|one| one.service.origin == Origin::Cluster);
    offered.any(|one| withdrawal.addresses.iter().any(|address| one.ip == Some((*address).into())))
}
