//! The routes for Prometheus. The manager proxies the agents' metrics, so one address and one credential cover the whole cluster.

use crate::http::{Acting, ApiState, JsonResult};
use api::{Error, Name, path};
use axum::{
    Router,
    extract::{Path, State},
    response::IntoResponse,
    routing::get,
};
use http::{HeaderMap, Method, Uri, header::HOST};
use service::{
    infrastructure::agents,
    monitoring::metrics::{Metrics, TargetGroup, scrape_path},
};
use wire::server::Opaque;
use wire::{
    metrics::CONTENT_TYPE,
    server::{ApiError, Json},
};

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::METRICS, get(cluster))
        .route(&scrape_path("cluster"), get(cluster))
        .route(&scrape_path("targets"), get(targets))
        .route(&scrape_path("servers/{name}"), get(server))
}

async fn cluster(Acting { subject: metrics, actor }: Acting<Metrics>) -> Result<impl IntoResponse, ApiError> {
    let text = metrics.collect(&actor).await.to_text()?;
    Ok(Opaque((CONTENT_TYPE, metrics.select(&actor, text.as_bytes()))))
}

async fn server(
    Acting { subject: metrics, actor }: Acting<Metrics>,
    Path(name): Path<Name>,
) -> Result<impl IntoResponse, ApiError> {
    let answer = metrics.agent(&name)?.relay(Method::GET, path::SCRAPE, bytes::Bytes::new()).await;
    match answer.map_err(|error| agents::with_server_name(&name, error))? {
        (status, text) if status.is_success() => Ok(Opaque((CONTENT_TYPE, metrics.select(&actor, &text)))),
        (status, _) => Err(Error::unreachable(format!("server {name} has no metrics: its agent answered {status}")).into()),
    }
}

async fn targets(State(metrics): State<Metrics>, uri: Uri, headers: HeaderMap) -> JsonResult<Vec<TargetGroup>> {
    let asked = uri.authority().map(|own| own.as_str()).or_else(|| headers.get(HOST)?.to_str().ok());
    Ok(Json(metrics.targets(asked)?))
}
