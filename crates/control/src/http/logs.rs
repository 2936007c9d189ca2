//! The route for the merged logs of jobs.

use super::{
    Acting, ApiState,
    local_names::Verbatim,
    openapi::operation::{Operation, PathParameter, get},
};
use api::{
    project::{NameAction, ObjectNames as _, ProjectId, visit_keys},
    stream::job_logs::{JobLogEntry, JobLogQuery},
};
use axum::{
    Extension, Router,
    extract::{Path, Query},
    response::{IntoResponse as _, Response},
    routing,
};
use futures_util::StreamExt as _;
use service::instances::Instances;
use wire::{
    identity::Principal,
    server::{ApiError, ndjson_results},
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
    let has_prefix = !actor.scope.project().is_default();
    let entries = instances.job_logs(jobs, query, caller.to_string()).await?;
    let entries = entries.map(move |entry| if has_prefix { with_local_names(entry) } else { Ok(entry) });
    Ok((Extension(Verbatim), ndjson_results(entries)).into_response())
}

/// Removes the project's prefix from the names in an entry, but not from the program's output.
fn with_local_names(mut entry: JobLogEntry) -> api::Result<JobLogEntry> {
    let action = NameAction::MoveTo(ProjectId::DEFAULT);
    match &mut entry {
        JobLogEntry::Start(start) => {
            visit_keys(&mut start.instances, action)?;
            start.instances.values_mut().try_for_each(|job| job.visit_names(action))?;
            visit_keys(&mut start.counts, action)?;
        }
        JobLogEntry::Output(output) => {
            output.job.visit_names(action)?;
            output.name.visit_names(action)?;
        }
        JobLogEntry::Missing(_) | JobLogEntry::CaughtUp(_) | JobLogEntry::Searching(_) => {}
    }
    Ok(entry)
}
