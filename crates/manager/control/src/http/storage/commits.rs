//! The routes that create images, clones and snapshots from a container's current files.

use crate::http::{
    Acting, ApiState, JsonResult,
    query::DryRun,
    scoped::{NamedBody, NamedTarget},
    storage::images::started_response,
};
use api::{
    Target,
    image::ImageRecord,
    object::WithMetadata,
    path,
    project::ObjectNames as _,
    view::{ChangeSummary, CloneRequest, CommitRequest, SnapshotRequest},
    volume::request::ContainerSchedule,
};
use axum::{
    Router,
    extract::{Path, Query, State},
    response::{IntoResponse as _, Response},
    routing::{delete, get, post},
};
use service::workloads::commits::{Accepted, Commits, SnapshotRestoreQuery};
use wire::server::{ApiError, Body, Json};

pub fn routes() -> Router<ApiState> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    Router::new()
        .route(&format!("{one}/commit"), post(commit))
        .route(&format!("{one}/clone"), post(clone))
        .route(&format!("{one}/schedule"), get(schedule).put(set_schedule))
        .route(&format!("{one}/snapshots"), get(list).post(add))
        .route(&format!("{one}/snapshots/{{name}}"), delete(remove))
        .route(&format!("{one}/snapshots/{{name}}/restore"), post(restore))
}

fn accepted_response(accepted: Accepted) -> Response {
    match accepted {
        Accepted::DryRun(summary) => Json(summary).into_response(),
        Accepted::Started(started) => started_response(started),
    }
}

async fn commit(
    Acting { subject: commits, actor }: Acting<Commits>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<CommitRequest>,
) -> Result<Response, ApiError> {
    query.merge_into(&mut request.dry_run);
    Ok(accepted_response(commits.commit(&actor, &target, &request).await?))
}

async fn clone(
    Acting { subject: commits, actor }: Acting<Commits>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<CloneRequest>,
) -> Result<Response, ApiError> {
    query.merge_into(&mut request.dry_run);
    Ok(accepted_response(commits.clone_container(&actor, &target, request).await?))
}

async fn list(State(commits): State<Commits>, NamedTarget(target): NamedTarget) -> JsonResult<Vec<WithMetadata<ImageRecord>>> {
    Ok(Json(commits.snapshots(&target)?))
}

async fn add(
    Acting { subject: commits, actor }: Acting<Commits>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<SnapshotRequest>,
) -> Result<Response, ApiError> {
    query.merge_into(&mut request.dry_run);
    Ok(accepted_response(commits.start_snapshot(&actor, &target, &request).await?))
}

async fn remove(
    Acting { subject: commits, actor }: Acting<Commits>,
    Path((target, name)): Path<(String, String)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(commits.remove_snapshot(&actor, &target.parse::<Target>()?.qualified(actor.scope)?, &name, query.dry_run).await?))
}

async fn restore(
    Acting { subject: commits, actor }: Acting<Commits>,
    Path((target, name)): Path<(String, String)>,
    Query(query): Query<SnapshotRestoreQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(commits.restore_snapshot(&actor, &target.parse::<Target>()?.qualified(actor.scope)?, &name, query).await?))
}

async fn schedule(State(commits): State<Commits>, NamedTarget(target): NamedTarget) -> JsonResult<ContainerSchedule> {
    Ok(Json(commits.schedule(&target)?))
}

async fn set_schedule(
    Acting { subject: commits, actor }: Acting<Commits>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    Body(plan): Body<ContainerSchedule>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(commits.set_schedule(&actor, &target, &plan, query.dry_run).await?))
}
