//! Ports that programs of the servers have: asked of the agents before something is published, for a report may be older than a program.

use crate::Control;
use api::{
    Name,
    cluster::server::{Liveness, ServerSpec},
    path,
    report::HeldPort,
    spec::PublishedPort,
};
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

/// A server that does not answer by then is judged by its last report.
const AGENT_TIMEOUT: Duration = Duration::from_secs(1);

/// Makes the world know which ports are in use, if any is to be published: on one server, or on all.
pub async fn refresh(control: &Control, wanted: &[PublishedPort], only: Option<&Name>) {
    if wanted.is_empty() {
        return;
    }
    let state = control.cache.current().state;
    let asked = state
        .servers
        .values()
        .filter(|server| state.liveness(&server.name) == Liveness::Alive && only.is_none_or(|only| *only == server.name));
    for (server, ports) in join_all(asked.map(|server| fetch_ports(control, server))).await {
        match ports {
            Ok(ports) => control.cache.set_ports(&server, ports),
            Err(error) => tracing::debug!(%server, %error, "which ports are in use"),
        }
    }
}

async fn fetch_ports(control: &Control, server: &Arc<ServerSpec>) -> (Name, api::Result<Vec<HeldPort>>) {
    let answer = match control.agents.client(server) {
        Ok(client) => client.with_timeout(AGENT_TIMEOUT).get(path::PORTS).await,
        Err(error) => Err(error),
    };
    (server.name.clone(), answer)
}
