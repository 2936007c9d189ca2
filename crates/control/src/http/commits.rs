//! The routes that create images, clones and snapshots from a container's current files.

mod clone;
mod snapshots;

pub use snapshots::{PendingSnapshot, delete_snapshot};

use super::{
    JsonResult,
    containers::find_standalone,
    images::{self, no_progress, stream_image_task},
    write::{Decision, DryRun, change},
};
use crate::{Control, admit, clock::now, image_commit, state_cache::CachedState};
use api::{
    ClusterState, Error, Name, Result, Target,
    cluster::store_key,
    image::{ImageRecord, normalise},
    path,
    spec::ContainerSpec,
    view::{ChangeSummary, CommitRequest, SnapshotRequest},
    volume::agent_request::Snapshots,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::{delete, get, post},
};
use std::sync::Arc;
use wire::server::{ApiError, Body};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    Router::new()
        .route(&format!("{one}/commit"), post(commit))
        .route(&format!("{one}/clone"), post(clone::clone))
        .route(&format!("{one}/schedule"), get(snapshots::schedule).put(snapshots::set_schedule))
        .route(&format!("{one}/snapshots"), get(list).post(add))
        .route(&format!("{one}/snapshots/{{name}}"), delete(remove))
        .route(&format!("{one}/snapshots/{{name}}/restore"), post(restore))
}

fn image_key(image: &ImageRecord) -> String {
    format!("{}{}", store_key::IMAGES, image.name)
}

fn dry_run_response(line: String) -> Response {
    Json(ChangeSummary { revision: 0, unchanged: false, summary: vec![line] }).into_response()
}

async fn commit(
    State(control): State<Control>,
    Path(target): Path<String>,
    Body(request): Body<CommitRequest>,
) -> Result<Response, ApiError> {
    let name = normalise(&request.image)?;
    let subject = image_commit::resolve_subject(&control.cache.current().state, &target.parse()?)?;
    if request.dry_run {
        return Ok(dry_run_response(format!("make image {name} of {}", subject.name)));
    }
    Ok(stream_image_task(&control.clone(), |progress| async move {
        let _coming = images::block_pruning(&control).await;
        let mut order = image_commit::commit_order(&subject, None, request.pause);
        order.change.history.iter_mut().for_each(|line| line.comment.clone_from(&request.comment));
        let image = image_commit::commit(&control, &subject, &order, &progress).await?;
        images::store_record(&control, ImageRecord { name, ..image }).await
    }))
}

/// Returns a copy of the cluster state that includes `image`.
pub fn state_with_image(state: &ClusterState, image: &ImageRecord) -> ClusterState {
    let mut more = state.clone();
    more.images.insert(image.name.clone(), Arc::new(image.clone()));
    more
}

async fn list(State(control): State<Control>, Path(target): Path<String>) -> JsonResult<Vec<ImageRecord>> {
    let state = control.cache.current().state;
    let target: Target = target.parse()?;
    let all = admit::snapshot::list(&state, &target.name);
    if all.is_empty() && !state.containers.contains_key(&target.name) {
        return Err(crate::proxy::no_container(&state, &target).into());
    }
    Ok(Json(all.into_iter().map(|record| record.as_ref().clone()).collect()))
}

async fn add(
    State(control): State<Control>,
    Path(target): Path<String>,
    Body(request): Body<SnapshotRequest>,
) -> Result<Response, ApiError> {
    let pending = PendingSnapshot::admit(&control.cache.current(), &target.parse()?, &request)?;
    if request.dry_run {
        return Ok(dry_run_response(format!("make snapshot {} of {}", pending.name, pending.container)));
    }
    Ok(stream_image_task(&control.clone(), |progress| async move { pending.create(&control, &progress).await }))
}

async fn remove(
    State(control): State<Control>,
    Path((target, name)): Path<(String, String)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let record = admit::snapshot::find(&control.cache.current().state, &target.name, &name)?.as_ref().clone();
    Ok(Json(delete_snapshot(&control, &record, query).await?))
}

async fn restore(
    State(control): State<Control>,
    Path((target, name)): Path<(String, String)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let cached = control.cache.current();
    let before = find_standalone(&cached, &target)?;
    let volumes = Snapshots::from_labels(&admit::snapshot::find(&cached.state, &before.name, &name)?.config.labels);
    let saved = volumes.as_ref().map(|order| order.volumes.clone()).unwrap_or_default();
    let warnings = plan::storage::locality::warnings::restore_snapshot(&cached.state, &before, &saved)?;
    let volumes = volumes.filter(|_| !query.dry_run);
    let power = volumes.as_ref().map(|_| before.power);
    let decide = move |cached: &CachedState| {
        let spec = find_standalone(cached, &target)?;
        let spec = ContainerSpec { power: power.unwrap_or(spec.power), ..spec.as_ref().clone() };
        let found = admit::snapshot::find(&cached.state, &spec.name, &name)?;
        // Give the snapshot's image a second name, so that the snapshot can be deleted while the container runs from that image.
        let image =
            ImageRecord { name: image_commit::commit_image_name(spec.name.as_str(), &found.digest), ..found.as_ref().clone() };
        let fresh = admit::snapshot::restore(&cached.state, &spec, &image, now())?;
        Decision::with_summary(format!("restore container {target} as it was at {name}"))
            .put(cached, image_key(&image), &image)?
            .put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), &fresh)
    };
    let own = control.clone();
    let work = async move {
        if let Some(volumes) = volumes {
            change(&own, true, &decide).await?;
            snapshots::restore_volumes(&own, &before, &volumes).await?;
        }
        change(&own, query.dry_run, &decide).await
    };
    let mut changed = crate::volumes::run_detached(&control, work).await?;
    changed.summary.extend(warnings);
    Ok(Json(changed))
}

/// Commits the container that a job is created from to an image, and returns that image for the job to run.
pub async fn commit_base(control: &Control, base: &Target) -> Result<ImageRecord> {
    let subject = image_commit::resolve_subject(&control.cache.current().state, base)?;
    image_commit::commit_with_generated_name(control, &subject, true, &no_progress()).await
}

/// Adds context and a hint to the error when a job's base container cannot be committed.
pub fn base_commit_error(error: Error, job: &Name) -> Error {
    let hint = format!("or upgrade to an image: roost job upgrade {job} --image <image>");
    Error { message: format!("job {job} was made of a container, and {}", error.message), hint: Some(hint), ..error }
}
