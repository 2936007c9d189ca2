//! Sends this manager's address to silent servers, which may still be trying to reach it at an old address.

use api::{cluster::server::Liveness, path};
use base::supervise::Scope;
use cluster::Cluster;
use futures_util::future::join_all;
use serde::de::IgnoredAny;
use service::infrastructure::{agents::Agents, servers::Servers};
use std::time::Duration;

/// The interval between announcements. Servers keep running on their last assignment for much longer than this.
const PERIOD: Duration = Duration::from_secs(3);
/// The timeout for one announcement. A server that is up responds within this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// In a cluster of up to this many servers, a new leader tells all of them at once. In a larger one, they find it themselves.
const MAX_TOLD_AT_START: usize = 256;
/// How many servers are told at once. Many may be silent because the manager is behind, and each costs it a handshake.
const BATCH: usize = MAX_TOLD_AT_START;
const BATCH_PAUSE: Duration = Duration::from_secs(1);

/// Starts the task that announces the manager's address until shutdown.
pub fn start(scope: &Scope, cluster: &Cluster, agents: &Agents, servers: &Servers) {
    let (cluster, agents, servers) = (cluster.clone(), agents.clone(), servers.clone());
    scope.component("call", async move {
        if !cluster.state().membership.members.is_empty() && cluster.state().servers.len() <= MAX_TOLD_AT_START {
            announce(&cluster, &agents, &servers, &[Liveness::Unknown]).await;
        }
        loop {
            tokio::time::sleep_until(base::env::next_tick(PERIOD)).await;
            announce(&cluster, &agents, &servers, &[Liveness::AgentAway, Liveness::Lost]).await;
        }
    });
}

async fn announce(cluster: &Cluster, agents: &Agents, servers: &Servers, to: &[Liveness]) {
    let Ok(here) = servers.advertised_address() else { return };
    let state = cluster.state();
    let silent =
        state.servers.values().filter(|server| server.name != *cluster.server() && to.contains(&state.liveness(&server.name)));
    let silent: Vec<_> = silent.filter(|server| server.accepts_inbound()).collect();
    for (number, batch) in silent.chunks(BATCH).enumerate() {
        if number > 0 {
            tokio::time::sleep(BATCH_PAUSE).await;
        }
        let (current, mut calls) = (cluster.state(), Vec::new());
        for server in batch.iter().filter(|server| to.contains(&current.liveness(&server.name))) {
            calls.push(async {
                let client = agents.client(server)?.with_timeout(REQUEST_TIMEOUT);
                client.post::<_, IgnoredAny>(path::MANAGER, &here).await
            });
        }
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "cannot announce the manager's address to a silent server");
        }
    }
}
