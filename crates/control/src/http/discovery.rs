//! The routes of service discovery: submitting commands and following changes.

use super::JsonResult;
use crate::Control;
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
use wire::server::Body;

pub fn routes() -> Router<Control> {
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

async fn submit(State(control): State<Control>, Body(commands): Body<Vec<Command>>) -> JsonResult<Vec<Outcome>> {
    Ok(Json(control.discovery.submit(commands).await?))
}

async fn follow(State(control): State<Control>, Query(seen): Query<FollowDiscoveryQuery>) -> Response {
    wire::server::ndjson(control.discovery.feed().follow(seen.after))
}
