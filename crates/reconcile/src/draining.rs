//! Notifies agents when a draining instance no longer gets new requests, so that they stop it only then.
//!
//! The result is soft state. A restarted manager waits again, and an agent that is never notified stops the instance at its drain
//! timeout.

use crate::{Control, http::write::wait_for_reports, propagation::wait_until_applied, state_cache::CachedState};
use api::{ClusterState, InstanceId, cluster::server::Liveness, plan::Wanted};
use discovery::{Origin, State};
use plan::Withdrawal;
use std::collections::BTreeSet;
use tokio::time::{sleep, timeout};

pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("withdrawals", async move { run(&own).await });
}

async fn run(control: &Control) -> Result<(), String> {
    // Until the servers have reported, no instance appears ready and no server would be waited for.
    wait_for_reports(control).await;
    let (mut worlds, mut known) = (control.cache.subscribe(), BTreeSet::new());
    loop {
        let state = worlds.borrow_and_update().state.clone();
        for withdrawal in plan::withdrawals(&state, &known) {
            let own = control.clone();
            control.scope.job(async move { withdraw(&own, withdrawal).await });
        }
        known = draining(&state);
        worlds.changed().await.map_err(|error| error.to_string())?;
    }
}

fn draining(state: &ClusterState) -> BTreeSet<InstanceId> {
    state.placements().filter(|(_, one)| one.wanted == Wanted::Drain).map(|(_, one)| one.id).collect()
}

async fn withdraw(control: &Control, withdrawal: Withdrawal) {
    let applied = async { tokio::join!(wait_for_servers(control), wait_for_discovery(control, &withdrawal)) };
    if timeout(withdrawal.timeout.duration(), applied).await.is_err() {
        tracing::warn!(instances = ?withdrawal.instances, "not every server has confirmed the withdrawal of draining instances in time");
    }
    sleep(withdrawal.delay.duration()).await;
    control.cache.update(|cached| {
        let state = &mut cached.state;
        let draining = draining(state);
        let all = state.withdrawn.iter().copied().chain(withdrawal.instances);
        state.withdrawn = all.filter(|id| draining.contains(id)).collect();
    });
}

/// Waits until every server that is not lost has the current DNS names and routes, and its load balancers have their current
/// configurations.
async fn wait_for_servers(control: &Control) {
    // The load balancers on a server keep their old backends while the server's agent restarts.
    let agents_answer = |cached: &CachedState| cached.state.liveness.values().all(|liveness| *liveness != Liveness::AgentAway);
    let _ = control.cache.subscribe().wait_for(agents_answer).await;
    while !wait_until_applied(control).await.is_empty() {}
}

async fn wait_for_discovery(control: &Control, withdrawal: &Withdrawal) {
    let feed = control.discovery.feed();
    let mut changes = feed.subscribe();
    while is_listed(&feed.current(), withdrawal) {
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn is_listed(state: &State, withdrawal: &Withdrawal) -> bool {
    let groups = withdrawal.services.iter().filter_map(|name| state.group(name.as_str()));
    let mut offered = groups.flat_map(|group| group.healthy()).filter(|one| one.service.origin == Origin::Cluster);
    offered.any(|one| withdrawal.addresses.iter().any(|address| one.ip == Some((*address).into())))
}
