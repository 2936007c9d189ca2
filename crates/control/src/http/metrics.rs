//! The routes for Prometheus. The manager proxies the agents' metrics, so one address and one credential cover the whole cluster.

use super::{JsonResult, advertised_address, managed_services, write::wait_for_reports};
use crate::{Control, agents, metrics, proxy};
use api::{Error, Name, cluster::server::Liveness, path};
use axum::{
    Json, Router,
    extract::{Path, State},
    response::IntoResponse,
    routing::get,
};
use http::{HeaderMap, Method, Uri, header::HOST};
use schemars::JsonSchema;
use serde::Serialize;
use std::{collections::BTreeMap, time::Duration};
use wire::{
    metrics::{CONTENT_TYPE, Page},
    server::ApiError,
};

/// The timeout for an agent's metrics: a little less than Prometheus's default scrape timeout.
const AGENT_TIMEOUT: Duration = Duration::from_secs(9);

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::METRICS, get(cluster))
        .route(&metrics_path("cluster"), get(cluster))
        .route(&metrics_path("targets"), get(targets))
        .route(&metrics_path("servers/{name}"), get(server))
}

fn metrics_path(rest: &str) -> String {
    format!("{}/{rest}", path::SCRAPE)
}

async fn cluster(State(control): State<Control>) -> Page {
    // A manager that has just started has no reports yet, and would show that nothing runs.
    wait_for_reports(&control).await;
    let Json(certificates) = managed_services::certificates(State(control.clone())).await;
    metrics::collect(&control, &certificates)
}

async fn server(State(control): State<Control>, Path(name): Path<Name>) -> Result<impl IntoResponse, ApiError> {
    let state = control.cache.current().state;
    let agent = proxy::agent(&control, &state, &name)?.with_timeout(AGENT_TIMEOUT);
    if state.liveness(&name) == Liveness::Lost {
        return Err(Error::unreachable(format!("server {name} is lost")).into());
    }
    let answer = agent.relay(Method::GET, path::SCRAPE, bytes::Bytes::new()).await;
    match answer.map_err(|error| agents::with_server_name(&name, error))? {
        (status, text) if status.is_success() => Ok((CONTENT_TYPE, text)),
        (status, _) => Err(Error::unreachable(format!("server {name} has no metrics: its agent answered {status}")).into()),
    }
}

/// A target in the format of the HTTP service discovery of Prometheus.
#[derive(Serialize, JsonSchema)]
pub struct TargetGroup {
    /// The address that the client used to reach the manager.
    targets: Vec<String>,
    /// The path to scrape, and labels for all its series.
    labels: BTreeMap<String, String>,
}

/// Lists the scrape targets for Prometheus. A lost server stays a target, so that its `up` metric is 0 instead of absent.
async fn targets(State(control): State<Control>, uri: Uri, headers: HeaderMap) -> JsonResult<Vec<TargetGroup>> {
    // Return the address that Prometheus used, which works for it even through a forwarded port.
    let asked = uri.authority().map(|own| own.as_str()).or_else(|| headers.get(HOST)?.to_str().ok());
    let address = asked.map_or_else(|| advertised_address(&control).map(|own| own.to_string()), |asked| Ok(asked.to_owned()))?;
    let state = control.cache.current().state;
    let cluster = state.cluster.as_ref().map_or("", |cluster| cluster.name.as_str());
    let group = |component: &str, instance: &Name, rest: &str| {
        let labels = [
            ("__metrics_path__", &*metrics_path(rest)),
            ("cluster", cluster),
            ("component", component),
            ("instance", instance.as_str()),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        TargetGroup { targets: vec![address.clone()], labels: labels.into() }
    };
    let agents = state.servers.keys().map(|name| group("agent", name, &format!("servers/{name}")));
    Ok(Json([group("manager", &control.server, "cluster")].into_iter().chain(agents).collect()))
}
