//! The routes for resource usage, the network check and `roost why`.

use super::{ApiState, JsonResult};
use api::{
    Timestamp,
    network::connectivity::{PathCheckQuery, PathCheckView},
    path,
    view::{Explanation, StatsView},
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{explain::Explainer, instances::Instances};

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::STATS, get(stats))
        .route(path::CHECK, get(check))
        .route(&format!("{}/{{target}}", path::WHY), get(why))
}

/// The query parameters for resource usage.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Looking")]
pub struct StatsQuery {
    /// Also return the samples since this time. Agents retain two hours of samples.
    #[serde(default)]
    since: Option<Timestamp>,
    /// A comma-separated list of the containers or instances to include.
    #[serde(default)]
    names: Option<String>,
    /// Names of standalone containers and jobs to include, separated by commas.
    #[serde(default)]
    of: Option<String>,
    /// Include only what runs on this server.
    #[serde(default)]
    server: Option<api::Name>,
}

async fn stats(State(instances): State<Instances>, Query(query): Query<StatsQuery>) -> JsonResult<Vec<StatsView>> {
    let selection = service::containers::Selection::of(query.of.as_deref(), query.server);
    Ok(Json(instances.stats(&selection, query.names.as_deref().map(|names| names.split(',').collect()), query.since).await))
}

async fn check(State(instances): State<Instances>, Query(ends): Query<PathCheckQuery>) -> JsonResult<Vec<PathCheckView>> {
    Ok(Json(instances.check_network(&ends).await?))
}

async fn why(State(explainer): State<Explainer>, Path(target): Path<String>) -> JsonResult<Explanation> {
    Ok(Json(explainer.why(&target.parse()?)?))
}
