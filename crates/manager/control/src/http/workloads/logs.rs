//! The route for the merged logs of jobs.

use crate::http::{
    Acting, ApiState,
    openapi::operation::{Operation, PathParameter, get},
};
use api::{
    project::ObjectNames as _,
    stream::job_logs::{JobLogEntry, JobLogQuery},
};
use axum::{
    Router,
    extract::{Path, Query},
    response::Response,
    routing,
};
use service::workloads::instances::Instances;
use wire::{
    identity::Principal,
    server::{ApiError, ndjson},
};

const PATH: &str = "/v1/logs/{jobs}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] =
    &[get(PATH, "job_logs", "Read the logs of all present and past instances of jobs, merged by time")
        .query::<JobLogQuery>()
        .lines::<JobLogEntry>()];

/// The path parameters of these routes.
pub const PATH_PARAMETERS: &[PathParameter] =
    &[PathParameter::new::<String>(PATH, "A job, or up to 256 jobs separated by commas. They may have been deleted.")];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::get(job_logs))
}

async fn job_logs(
    Acting { subject: instances, actor }: Acting<Instances>,
    Path(jobs): Path<String>,
    Query(query): Query<JobLogQuery>,
    caller: Principal,
) -> Result<Response, ApiError> {
    let jobs = query.parse_jobs(&jobs)?.qualified(actor.scope)?;
    let entries = instances.job_logs(jobs, query, caller.to_string()).await?;
    Ok(ndjson(entries))
}
