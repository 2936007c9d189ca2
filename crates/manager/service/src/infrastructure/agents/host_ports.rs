//! Fetches the host ports that are in use from the agents before a port is published, because a program may have started since
//! the last report.

use super::Agents;
use api::{
    Name,
    cluster::server::{Liveness, ServerSpec},
    path,
    report::HeldPort,
    spec::PublishedPort,
};
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

/// The timeout for one agent. If it expires, that server's last report is used.
const AGENT_TIMEOUT: Duration = Duration::from_secs(1);

impl Agents {
    /// Updates the ports in use in the state cache, for the server `only` or for all servers. Does nothing if `wanted` is empty.
    pub async fn refresh_ports(&self, wanted: &[PublishedPort], only: Option<&Name>) {
        if wanted.is_empty() {
            return;
        }
        let state = self.cluster.state();
        let asked = state
            .servers
            .values()
            .filter(|server| state.liveness(&server.name) == Liveness::Alive && only.is_none_or(|only| *only == server.name));
        for (server, ports) in join_all(asked.map(|server| self.fetch_ports(server))).await {
            match ports {
                Ok(ports) => self.cluster.cache().set_ports(&server, ports),
                Err(error) => tracing::debug!(%server, %error, "cannot fetch the ports in use"),
            }
        }
    }

    async fn fetch_ports(&self, server: &Arc<ServerSpec>) -> (Name, api::Result<Vec<HeldPort>>) {
        let answer = match self.client(server) {
            Ok(client) => client.with_timeout(AGENT_TIMEOUT).get(path::PORTS).await,
            Err(error) => Err(error),
        };
        (server.name.clone(), answer)
    }
}
