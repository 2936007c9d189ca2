//! Images, clones and snapshots of containers as they stand.

mod clone;
mod snapshots;

pub use snapshots::{Taking, discard};

use super::{
    Answer,
    containers::lone,
    images::{self, lines, no_progress},
    write::{Decision, Trying, change},
};
use crate::{Control, admit, clock::now, commits, world::World};
use api::{
    Error, Name, Result, Snapshot, Target,
    image::{ImageRecord, normalise},
    key, path,
    spec::ContainerSpec,
    view::{Changed, CommitRequest, SnapshotRequest},
    volume::order::Snapshots,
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
    format!("{}{}", key::IMAGES, image.name)
}

fn would(line: String) -> Response {
    Json(Changed { revision: 0, unchanged: false, summary: vec![line] }).into_response()
}

async fn commit(
    State(control): State<Control>,
    Path(target): Path<String>,
    Body(request): Body<CommitRequest>,
) -> Result<Response, ApiError> {
    let name = normalise(&request.image)?;
    let subject = commits::subject(&control.world.now().snapshot, &target.parse()?)?;
    if request.dry_run {
        return Ok(would(format!("make image {name} of {}", subject.name)));
    }
    Ok(lines(&control.clone(), |progress| async move {
        let _coming = images::coming(&control).await;
        let mut order = commits::order(&subject, None, request.pause);
        order.change.history.iter_mut().for_each(|line| line.comment.clone_from(&request.comment));
        let image = commits::commit(&control, &subject, &order, &progress).await?;
        images::write(&control, ImageRecord { name, ..image }).await
    }))
}

/// The snapshot with one more image.
pub fn with(snapshot: &Snapshot, image: &ImageRecord) -> Snapshot {
    let mut more = snapshot.clone();
    more.images.insert(image.name.clone(), Arc::new(image.clone()));
    more
}

async fn list(State(control): State<Control>, Path(target): Path<String>) -> Answer<Vec<ImageRecord>> {
    let snapshot = control.world.now().snapshot;
    let target: Target = target.parse()?;
    let all = admit::snapshot::of(&snapshot, &target.name);
    if all.is_empty() && !snapshot.containers.contains_key(&target.name) {
        return Err(crate::proxy::no_container(&snapshot, &target).into());
    }
    Ok(Json(all.into_iter().map(|record| record.as_ref().clone()).collect()))
}

async fn add(
    State(control): State<Control>,
    Path(target): Path<String>,
    Body(request): Body<SnapshotRequest>,
) -> Result<Response, ApiError> {
    let taking = Taking::admit(&control.world.now(), &target.parse()?, &request)?;
    if request.dry_run {
        return Ok(would(format!("make snapshot {} of {}", taking.name, taking.container)));
    }
    Ok(lines(&control.clone(), |progress| async move { taking.take(&control, &progress).await }))
}

async fn remove(
    State(control): State<Control>,
    Path((target, name)): Path<(String, String)>,
    Query(trying): Query<Trying>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let record = admit::snapshot::find(&control.world.now().snapshot, &target.name, &name)?.as_ref().clone();
    Ok(Json(discard(&control, &record, trying).await?))
}

async fn restore(
    State(control): State<Control>,
    Path((target, name)): Path<(String, String)>,
    Query(trying): Query<Trying>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let world = control.world.now();
    let before = lone(&world, &target)?;
    let volumes = Snapshots::of(&admit::snapshot::find(&world.snapshot, &before.name, &name)?.config.labels);
    let saved = volumes.as_ref().map(|order| order.volumes.clone()).unwrap_or_default();
    let warnings = plan::data::warnings::restore_snapshot(&world.snapshot, &before, &saved)?;
    let volumes = volumes.filter(|_| !trying.dry_run);
    let power = volumes.as_ref().map(|_| before.power);
    let decide =
        move |world: &World| {
            let spec = lone(world, &target)?;
            let spec = ContainerSpec { power: power.unwrap_or(spec.power), ..spec.as_ref().clone() };
            let found = admit::snapshot::find(&world.snapshot, &spec.name, &name)?;
            // A name of its own for the same content, so that the snapshot can be deleted while the container lives on it.
            let image = ImageRecord { name: commits::name_of(spec.name.as_str(), &found.digest), ..found.as_ref().clone() };
            let fresh = admit::snapshot::restored(&world.snapshot, &spec, &image, now())?;
            Decision::saying(format!("restore container {target} as it was at {name}"))
                .put(world, image_key(&image), &image)?
                .put(world, key::of(key::CONTAINERS, &spec.name), &fresh)
        };
    let own = control.clone();
    let work = async move {
        if let Some(volumes) = volumes {
            change(&own, true, &decide).await?;
            snapshots::restore_volumes(&own, &before, &volumes).await?;
        }
        change(&own, trying.dry_run, &decide).await
    };
    let mut changed = crate::volumes::detached(&control, work).await?;
    changed.summary.extend(warnings);
    Ok(Json(changed))
}

/// The cluster as it would be with the job's base committed: what the job is then made of is the base as it stands.
pub async fn committed(control: &Control, base: &Target) -> Result<ImageRecord> {
    let subject = commits::subject(&control.world.now().snapshot, base)?;
    commits::take(control, &subject, true, &no_progress()).await
}

/// Says what else can be done when the container a job was made of cannot be read.
pub fn explain(error: Error, job: &Name) -> Error {
    let hint = format!("or upgrade to an image: roost job upgrade {job} --image <image>");
    Error { message: format!("job {job} was made of a container, and {}", error.message), hint: Some(hint), ..error }
}
