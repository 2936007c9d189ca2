//! The route that creates or updates several objects in one transaction.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, post},
    query::StrictDryRun,
};
use admit::Actor;
use api::{
    object::{APPLY_PATH, ApplyRequest},
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{Query, State},
    routing,
};
use service::deployments::stacks::Stacks;
use wire::server::{Body, Json};

/// The OpenAPI operation of this route.
pub const OPERATIONS: &[Operation] =
    &[post(APPLY_PATH, "apply_objects", "Create or update several objects, or none if one is invalid")
        .query::<StrictDryRun>()
        .request_body::<ApplyRequest>()
        .json_response::<ChangeSummary>()];

pub fn routes() -> Router<ApiState> {
    Router::new().route(APPLY_PATH, routing::post(apply))
}

async fn apply(
    State(service): State<Stacks>,
    Extension(actor): Extension<Actor>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<ApplyRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(service.apply_objects(&actor, request, query.dry_run).await?))
}
