//! The routes that create, show, change, run and delete jobs.

use crate::http::{
    Acting, ApiState, JsonResult,
    list::{ListQuery, list_response},
    query::DryRun,
    scoped::{Named, NamedBody},
    watch::{WatchQuery, watch_only},
};
use api::{
    Error, Name, path,
    view::{ChangeSummary, JobCreated, JobRequest, RunRequest, RunView, ScaleRequest, UpgradeRequest},
};
use axum::{
    Router,
    extract::{Path, Query},
    response::{IntoResponse, Response},
    routing::{MethodRouter, get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{
    state::{
        scoped::{ScopedCluster, ScopedState},
        updates::Interest,
        view::Listed,
    },
    workloads::jobs::{Jobs, PutJobRequest, StateChange},
};
use wire::server::{ApiError, Body, Json};

/// The query parameters that select the instances and waiting slots in the view of a job.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct InstancesQuery {
    /// For a job with more than 64 instances and waiting slots, list only the first in each condition, and add `totals`.
    #[serde(default)]
    brief: bool,
    /// List only this slot and those after it.
    #[serde(default)]
    first_slot: Option<u32>,
    /// List only this slot and those before it.
    #[serde(default)]
    last_slot: Option<u32>,
    /// In a list of jobs, include only those with a schedule.
    #[serde(default)]
    scheduled: bool,
}

impl InstancesQuery {
    fn listed(&self) -> Result<Listed, Error> {
        match (self.brief, self.first_slot, self.last_slot) {
            (false, first, last) => Ok(Listed::Slots(first.unwrap_or(0), last.unwrap_or(u32::MAX))),
            (true, None, None) => Ok(Listed::Brief),
            (true, ..) => Err(Error::usage("brief cannot be combined with first_slot or last_slot")),
        }
    }
}

pub fn routes() -> Router<ApiState> {
    let one = format!("{}/{{name}}", path::JOBS);
    Router::new()
        .route(path::JOBS, get(list).post(create))
        .route(&one, get(show).put(put).delete(delete))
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
    post(move |Acting { subject: jobs, actor }: Acting<Jobs>, Named(name): Named<Name>, Query(query): Query<DryRun>| async move {
        jobs.change_state(&actor, &name, change, query.dry_run).await.map(Json).map_err(ApiError)
    })
}

async fn list_runs(Acting { subject: jobs, .. }: Acting<Jobs>, Named(name): Named<Name>) -> JsonResult<Vec<RunView>> {
    Ok(Json(jobs.runs(&name)?))
}

async fn start_run(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    Body(mut request): Body<RunRequest>,
) -> JsonResult<JobCreated> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(jobs.start_run(&actor, &name, &request).await?))
}

async fn list(
    cluster: ScopedCluster,
    Query(query): Query<ListQuery>,
    Query(instances): Query<InstancesQuery>,
) -> Result<Response, ApiError> {
    let listed = instances.listed()?;
    if !query.watch {
        cluster.wait_for_reports().await;
    }
    let all = move |view: &ScopedState| {
        let jobs = view.jobs().filter(|job| job.run.is_none());
        let jobs = jobs.filter(|job| !instances.scheduled || job.schedule.is_some());
        jobs.map(|job| (job.name.to_string(), job.name.clone())).collect()
    };
    Ok(list_response(&cluster, query, all, move |view, (_, name)| view.job(name, listed)))
}

async fn show(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<WatchQuery>,
    Query(instances): Query<InstancesQuery>,
) -> Result<Response, ApiError> {
    let listed = instances.listed()?;
    if query.watch {
        let interest = Interest::Jobs(vec![name.clone()]);
        return Ok(watch_only(&ScopedCluster::new(jobs.cluster(), actor), interest, move |view| view.job(&name, listed)));
    }
    Ok(Json(jobs.show(&actor, &name, listed).await?).into_response())
}

async fn create(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<JobRequest>,
) -> JsonResult<JobCreated> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(jobs.create(&actor, &request).await?))
}

async fn put(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(request): NamedBody<PutJobRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.put(&actor, &name, &request, query.dry_run).await?))
}

async fn scale(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<ScaleRequest>,
) -> JsonResult<ChangeSummary> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(jobs.scale(&actor, &name, &request).await?))
}

async fn upgrade(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<UpgradeRequest>,
) -> JsonResult<ChangeSummary> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(jobs.upgrade(&actor, &name, request).await?))
}

async fn start_empty(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Path((name, slot)): Path<(api::project::LocalName, u32)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.start_empty(&actor, &name.in_scope(actor.scope)?, slot, query.dry_run).await?))
}

async fn delete(
    Acting { subject: jobs, actor }: Acting<Jobs>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(jobs.delete(&actor, &name, query.dry_run).await?))
}
