//! The route that creates or upgrades a workload after fetching its images.

use super::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, post},
    scoped::NamedBody,
};
use api::view::{LaunchRequest, LaunchResponse};
use axum::{Json, Router, routing};
use service::launch::Launch;

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] =
    &[post(LaunchRequest::PATH, "launch", "Create or upgrade a workload, and fetch its images first")
        .request_body::<LaunchRequest>()
        .json_response::<LaunchResponse>()];

pub fn routes() -> Router<ApiState> {
    Router::new().route(LaunchRequest::PATH, routing::post(launch))
}

async fn launch(
    Acting { subject, actor }: Acting<Launch>,
    NamedBody(request): NamedBody<LaunchRequest>,
) -> JsonResult<LaunchResponse> {
    Ok(Json(subject.launch(&actor, request).await?))
}
