//! The route that starts a prune.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, post},
    query::StrictDryRun,
};
use admit::Actor;
use api::prune::{PATH, PruneRequest, PruneResponse};
use axum::{
    Extension, Router,
    extract::{Query, State},
    routing,
};
use service::workloads::prune::Prune;
use wire::server::{Body, Json};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[post(PATH, "prune", "Start removing stopped containers, unused volumes or unused images")
    .query::<StrictDryRun>()
    .request_body::<PruneRequest>()
    .json_response::<PruneResponse>()];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::post(start))
}

async fn start(
    State(prune): State<Prune>,
    Extension(actor): Extension<Actor>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<PruneRequest>,
) -> JsonResult<PruneResponse> {
    Ok(Json(prune.start(&actor, &request, query.dry_run).await?))
}
