//! Has the agents read their servers' routes before a subnet is chosen, because a VPN may have connected since they last did.

use super::Agents;
use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    network::paths::{HostRoutes, ROUTES_PATH, Surroundings},
};
use cluster::CachedState;
use futures_util::future::join_all;
use std::time::Duration;

/// The timeout for one agent's response and report. If it expires, that server's last report is used.
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);

impl Agents {
    /// Waits until the reports of all servers that respond have their present routes.
    pub async fn refresh_routes(&self) {
        let state = self.cluster.state();
        let mut calls = Vec::new();
        for server in state.servers.keys().filter(|server| state.liveness(server) == Liveness::Alive) {
            calls.push(tokio::time::timeout(AGENT_TIMEOUT, self.refresh_routes_of(&state, server)));
        }
        join_all(calls).await;
    }

    async fn refresh_routes_of(&self, state: &ClusterState, server: &Name) {
        let Ok(agent) = self.of(state, server) else { return };
        let routes: HostRoutes = match agent.post(ROUTES_PATH, &()).await {
            Ok(routes) => routes,
            Err(error) => {
                tracing::debug!(%server, %error, "cannot fetch the routes");
                return;
            }
        };
        let is_reported =
            |cached: &CachedState| (Surroundings::of(cached.state.reports.get(server)?).routes == routes).then_some(());
        self.cluster.wait_for(is_reported).await;
    }
}
