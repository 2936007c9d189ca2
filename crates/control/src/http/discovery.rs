//! The routes of service discovery: submitting commands and following changes.

use super::{ApiState, JsonResult};
use api::path;
use axum::{
    Json, Router,
    extract::{Query, State},
    response::Response,
    routing::post,
};
use discovery::{Command, Outcome};
use schemars::JsonSchema;
use serde::Deserialize;
use service::discovery::Discovery;
use wire::server::Body;

pub fn routes() -> Router<ApiState> {
    Router::new().route(path::DISCOVERY, post(submit).get(follow))
}

/// The query parameters for following discovery changes.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Seen")]
pub struct FollowDiscoveryQuery {
    /// The index of the last change that the caller has received, or 0 if none.
    #[serde(default)]
    after: u64,
}

async fn submit(State(handle): State<Discovery>, Body(commands): Body<Vec<Command>>) -> JsonResult<Vec<Outcome>> {
    Ok(Json(handle.submit(commands).await?))
}

async fn follow(State(handle): State<Discovery>, Query(seen): Query<FollowDiscoveryQuery>) -> Response {
    wire::server::ndjson(handle.feed().follow(seen.after))
}
