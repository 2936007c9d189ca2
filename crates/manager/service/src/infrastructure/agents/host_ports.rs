//! Fetches the host ports that are in use from the agents before a port is published, because a program may have started or
//! stopped since the last report.

use super::Agents;
use api::{
    Name,
    cluster::server::{Liveness, ServerSpec},
    path,
    report::{HeldPort, Report},
    spec::PublishedPort,
};
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

/// The timeout for one agent. If it expires, that server's last report is used.
const AGENT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for an agent whose last report shows a wanted port as taken. It is longer, because that report may be outdated.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(10);

impl Agents {
    /// Updates the ports in use in the state cache, for the server `only` or for all servers. Does nothing if `wanted` is empty.
    pub async fn refresh_ports(&self, wanted: &[PublishedPort], only: Option<&Name>) {
        if wanted.is_empty() {
            return;
        }
        let state = self.cluster.state();
        let timeout = |server: &Name| match state.liveness(server) {
            Liveness::Lost => None,
            _ if state.reports.get(server).is_some_and(|report| holds_any(report, wanted)) => Some(CONFLICT_TIMEOUT),
            liveness => (liveness == Liveness::Alive).then_some(AGENT_TIMEOUT),
        };
        let asked = state.servers.values().filter(|server| only.is_none_or(|only| *only == server.name));
        let answers = asked.filter_map(|server| Some(self.fetch_ports(server, timeout(&server.name)?)));
        for (server, ports) in join_all(answers).await {
            match ports {
                Ok(ports) => self.cluster.cache().set_ports(&server, ports),
                Err(error) => tracing::debug!(%server, %error, "cannot fetch the ports in use"),
            }
        }
    }

    async fn fetch_ports(&self, server: &Arc<ServerSpec>, timeout: Duration) -> (Name, api::Result<Vec<HeldPort>>) {
        let answer = match self.client(server) {
            Ok(client) => client.with_timeout(timeout).get(path::PORTS).await,
            Err(error) => Err(error),
        };
        (server.name.clone(), answer)
    }
}

fn holds_any(report: &Report, wanted: &[PublishedPort]) -> bool {
    report.ports.iter().any(|held| wanted.iter().any(|port| port.host_ports().is_blocked_by(held.port, held.protocol)))
}
