//! The route that creates or upgrades a workload after fetching its images.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, post},
    query::DryRun,
    scoped::NamedBody,
};
use api::view::{LaunchRequest, LaunchResponse, LaunchWorkload};
use axum::{Router, extract::Query, routing};
use service::workloads::launch::Launch;
use wire::server::Json;

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] =
    &[post(LaunchRequest::PATH, "launch", "Create or upgrade a workload, and fetch its images first")
        .query::<DryRun>()
        .request_body::<LaunchRequest>()
        .json_response::<LaunchResponse>()];

pub fn routes() -> Router<ApiState> {
    Router::new().route(LaunchRequest::PATH, routing::post(launch))
}

async fn launch(
    Acting { subject, actor }: Acting<Launch>,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<LaunchRequest>,
) -> JsonResult<LaunchResponse> {
    match &mut request.workload {
        LaunchWorkload::Container(container) => query.merge_into(&mut container.dry_run),
        LaunchWorkload::Job(job) => query.merge_into(&mut job.dry_run),
        LaunchWorkload::Upgrade { request: upgrade, .. } => query.merge_into(&mut upgrade.dry_run),
    }
    Ok(Json(subject.launch(&actor, request).await?))
}
