//! The routes that create, show, change, run and delete jobs.

use super::{
    Acting, ApiState, JsonResult,
    list::{ListQuery, list_response},
    query::DryRun,
    watch::{WatchQuery, watch},
};
use api::{
    Name, path,
    view::{ChangeSummary, JobCreated, JobRequest, RunRequest, RunView, ScaleRequest, UpgradeRequest},
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::{MethodRouter, get, post},
};
use cluster::{CachedState, Cluster};
use service::jobs::{Jobs, StateChange, redacted_view};
use wire::server::{ApiError, Body};

pub fn routes() -> Router<ApiState> {
    let one = format!("{}/{{name}}", path::JOBS);
    Router::new()
        .route(path::JOBS, get(list).post(create))
        .route(&one, get(show).delete(delete))
        .route(&format!("{one}/scale"), post(scale))
        .route(&format!("{one}/upgrade"), post(upgrade))
        .route(&format!("{one}/start-empty/{{slot}}"), post(start_empty))
        .route(&format!("{one}/stop"), change_state(StateChange::Stop))
        .route(&format!("{one}/start"), change_state(StateChange::Start))
        .route(&format!("{one}/restart"), change_state(StateChange::Restart))
        .route(&format!("{one}/pause"), change_state(StateChange::Pause))
        .route(&format!("{one}/resume"), change_state(StateChange::Resume))
        .route(&format!("{one}/runs"), get(list_runs).post(start_run))
}

fn change_state(change: StateChange) -> MethodRouter<ApiState> {
    post(move |Acting { subject: jobs, actor }: Acting<Jobs>, Path(name): Path<Name>, Query(query): Query<DryRun>| async move {
        jobs.change_state(&actor, &name, change, query.dry_run).await.map(Json).map_err(ApiError)
    })
}

async fn list_runs(Acting { subject: jobs, .. }: Acting<Jobs>, Path(name): Path<Name>) -> JsonResult<Vec<RunView>> {
    Ok(Json(jobs.runs(&name)?))
}

async fn start_run(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path(name): Path<Name>,
    Body(request): Body<RunRequest>,
) -> JsonResult<JobCreated> {
    Ok(Json(jobs.start_run(&actor, &name, &request).await?))
}

async fn list(Acting { subject: cluster, actor }: Acting<Cluster>, Query(query): Query<ListQuery>) -> Response {
    if !query.watch {
        cluster.wait_for_reports().await;
    }
    let all = |cached: &CachedState| {
        let jobs = cached.state.jobs.values().filter(|job| job.run.is_none());
        jobs.map(|job| (job.name.to_string(), job.name.clone())).collect()
    };
    list_response(&cluster, query, all, move |cached, name| redacted_view(&actor, &cached.state, name))
}

async fn show(
    State(cluster): State<Cluster>,
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path(name): Path<Name>,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    if query.watch {
        return Ok(watch(&cluster, move |cached| redacted_view(&actor, &cached.state, &name)));
    }
    Ok(Json(jobs.show(&actor, &name).await?).into_response())
}

async fn create(Acting { subject: jobs, actor }: Acting<Jobs>, Body(request): Body<JobRequest>) -> JsonResult<JobCreated> {
    Ok(Json(jobs.create(&actor, &request).await?))
}

async fn scale(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path(name): Path<Name>,
    Body(request): Body<ScaleRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.scale(&actor, &name, &request).await?))
}

async fn upgrade(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path(name): Path<Name>,
    Body(request): Body<UpgradeRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.upgrade(&actor, &name, request).await?))
}

async fn start_empty(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path((name, slot)): Path<(Name, u32)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.start_empty(&actor, &name, slot, query.dry_run).await?))
}

async fn delete(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.delete(&actor, &name, query.dry_run).await?))
}
