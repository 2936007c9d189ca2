//! Jobs.

use super::{
    Answer, commits, images,
    list::{Listing, answer},
    watch::{Watching, watch},
    write::{Decision, Trying, change, given_up, heard, settled},
};
use crate::{
    Control,
    access::{Actor, Verb},
    admit,
    clock::now,
    ports, view,
    world::World,
};
use api::{
    Error, Name,
    image::ImageRecord,
    key, path,
    spec::JobSpec,
    view::{Changed, JobMade, JobRequest, JobView, ScaleRequest, UpgradeRequest},
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use plan::data::warnings;
use std::sync::Arc;
use wire::server::{ApiError, Body};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{name}}", path::JOBS);
    Router::new()
        .route(path::JOBS, get(list).post(create))
        .route(&one, get(show).delete(delete))
        .route(&format!("{one}/scale"), post(scale))
        .route(&format!("{one}/upgrade"), post(upgrade))
        .route(&format!("{one}/start-empty/{{slot}}"), post(start_empty))
}

async fn list(State(control): State<Control>, Extension(actor): Extension<Actor>, Query(query): Query<Listing>) -> Response {
    if !query.watch {
        heard(&control).await;
    }
    let all = |world: &World| world.snapshot.jobs.keys().map(|name| (name.to_string(), name.clone())).collect();
    answer(&control, query, all, move |world, name| shown(&actor, &world.snapshot, name))
}

async fn show(
    State(control): State<Control>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<Name>,
    Query(query): Query<Watching>,
) -> Response {
    if query.watch {
        return watch(&control, move |world| shown(&actor, &world.snapshot, &name));
    }
    heard(&control).await;
    let snapshot = control.world.now().snapshot;
    match shown(&actor, &snapshot, &name) {
        Some(job) => Json(job).into_response(),
        None => ApiError(absent(&actor, &snapshot, &name)).into_response(),
    }
}

/// A job as this caller may see it.
fn shown(actor: &Actor, snapshot: &api::Snapshot, name: &Name) -> Option<JobView> {
    let mut job = view::job(snapshot, name)?;
    actor.redact(&mut job.spec.template);
    job.spec.history.iter_mut().for_each(|former| actor.redact(&mut former.template));
    job.spec.offers.checks.values_mut().for_each(|check| actor.redact_probe(&mut check.probe));
    Some(job)
}

/// Names other jobs only to a caller who may list them.
fn absent(actor: &Actor, snapshot: &api::Snapshot, name: &Name) -> Error {
    let error = no_job(snapshot, name);
    if actor.may(Verb::List).is_ok() { error } else { Error { hint: None, ..error } }
}

/// The error for a job that is not there, with the ones that are.
pub fn no_job(snapshot: &api::Snapshot, name: &Name) -> Error {
    Error::not_found(format!("no job {name}")).suggest(name.as_str(), snapshot.jobs.keys().map(Name::as_str))
}

fn find<'a>(snapshot: &'a api::Snapshot, name: &Name) -> api::Result<&'a Arc<JobSpec>> {
    snapshot.jobs.get(name).ok_or_else(|| no_job(snapshot, name))
}

async fn create(State(control): State<Control>, Body(request): Body<JobRequest>) -> Answer<JobMade> {
    // The servers' reports say where the job's volumes are.
    if request.template.as_ref().is_none_or(|template| template.volumes().next().is_some()) {
        heard(&control).await;
    }
    let snapshot = settled(&control).await;
    // What cannot be is refused before anything is read.
    let spec = admit::job::create(&snapshot, request.clone(), now())?;
    admit::references::avoided(&snapshot, &spec)?;
    ports::look(&control, &spec.template.publish, None).await;
    if !spec.template.publish.is_empty() {
        admit::job::create(&control.world.now().snapshot, request.clone(), now())?;
    }
    let _coming = images::coming(&control).await;
    let base = admit::job::container(&snapshot, &request.base).filter(|_| !request.dry_run);
    let image = match base {
        Some(base) => Some(commits::committed(&control, &base).await?),
        None => None,
    };
    let changed = change(&control, request.dry_run, |world| {
        let seen = image.as_ref().map(|image| admit::job::committed(&world.snapshot, &request.base, image));
        let spec = admit::job::create(seen.as_ref().unwrap_or(&world.snapshot), request.clone(), now())?;
        let seen = seen.as_ref().unwrap_or(&world.snapshot);
        let mut decision = Decision::saying(format!("make job {} of {} instances", spec.name, spec.count));
        decision.summary.extend(warnings::create_job(seen, &spec, &admit::job::homes(seen, &spec, &request.base)?));
        with_image(decision, world, image.as_ref())?.put(world, key::of(key::JOBS, &spec.name), &spec)
    });
    Ok(Json(JobMade { changed: changed.await?, name: spec.name }))
}

/// The image is named in the same commit as what needs it.
fn with_image(decision: Decision, world: &World, image: Option<&ImageRecord>) -> api::Result<Decision> {
    match image {
        Some(image) => decision.put(world, format!("{}{}", key::IMAGES, image.name), image),
        None => Ok(decision),
    }
}

async fn scale(State(control): State<Control>, Path(name): Path<Name>, Body(request): Body<ScaleRequest>) -> Answer<Changed> {
    let changed = change(&control, request.dry_run, |world| {
        let spec = find(&world.snapshot, &name)?;
        let fresh = admit::job::scale(&world.snapshot, spec, &request, now())?;
        if fresh == **spec {
            return Ok(Decision::unchanged(format!("job {name} has {} instances", spec.count)));
        }
        let mut decision = Decision::saying(format!("scale job {name} from {} to {}", spec.count, fresh.count));
        decision.summary.extend(warnings::scale_job(&world.snapshot, &fresh, spec.count));
        decision.put(world, key::of(key::JOBS, &name), &fresh)
    });
    Ok(Json(changed.await?))
}

async fn upgrade(
    State(control): State<Control>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<Name>,
    Body(request): Body<UpgradeRequest>,
) -> Answer<Changed> {
    let snapshot = control.world.now().snapshot;
    actor.may_upgrade(&snapshot, snapshot.jobs.get(&name).ok_or_else(|| absent(&actor, &snapshot, &name))?, &request)?;
    let _coming = images::coming(&control).await;
    // A new image of the base container is a copy of its files.
    let image = if actor.may(Verb::Exec).is_ok() { afresh(&control, &name, &request).await? } else { None };
    let asked = UpgradeRequest { image: image.as_ref().map(|image| image.name.clone()).or(request.image), ..request };
    let changed = change(&control, asked.dry_run, |world| {
        let spec = find(&world.snapshot, &name)?;
        let seen = image.as_ref().map(|image| commits::with(&world.snapshot, image));
        let fresh = admit::job::upgrade(seen.as_ref().unwrap_or(&world.snapshot), spec, &asked, now())?;
        actor.may_control(&fresh.template)?;
        let mut decision = Decision::saying(format!("upgrade job {name} to revision {}", fresh.revision));
        decision.summary.extend(warnings::upgrade_job(seen.as_ref().unwrap_or(&world.snapshot), &fresh));
        with_image(decision, world, image.as_ref())?.put(world, key::of(key::JOBS, &name), &fresh)
    });
    Ok(Json(changed.await?))
}

/// A job that was made of a container is made of it afresh, as it stands now, unless another image or an earlier revision is
/// asked for.
async fn afresh(control: &Control, name: &Name, request: &UpgradeRequest) -> api::Result<Option<ImageRecord>> {
    if request.image.is_some() || request.rollback.is_some() || request.dry_run {
        return Ok(None);
    }
    let snapshot = settled(control).await;
    let spec = find(&snapshot, name)?;
    let in_force = plan::effective_revision(spec, snapshot.job_plans.get(name).map(AsRef::as_ref));
    let template = plan::template_of(spec, in_force).unwrap_or(&spec.template);
    let Some(base) = crate::commits::base_of(&snapshot, template) else { return Ok(None) };
    let other = !request.env.is_empty() || request.command.is_some() || request.limits.is_some() || request.changes_files();
    // Alone, its name could also mean the job that was made of it.
    let there = base.slot.is_some() || snapshot.containers.contains_key(&base.name);
    let subject = match there {
        true => crate::commits::subject(&snapshot, &base),
        false => Err(Error::not_found(format!("no container {base}"))),
    };
    match subject {
        // Its base is gone, and something else is wanted: the image stays.
        Err(error) if error.kind == api::Kind::NotFound && other => return Ok(None),
        outcome => outcome.map_err(|error| commits::explain(error, name))?,
    };
    // What cannot be is refused before anything is read.
    admit::job::upgrade(&snapshot, spec, request, now())?;
    commits::committed(control, &base).await.map(Some).map_err(|error| commits::explain(error, name))
}

async fn start_empty(
    State(control): State<Control>,
    Path((name, slot)): Path<(Name, u32)>,
    Query(trying): Query<Trying>,
) -> Answer<Changed> {
    let at = now();
    let changed = change(&control, trying.dry_run, |world| {
        let fresh = admit::job::start_empty(&world.snapshot, find(&world.snapshot, &name)?, slot, at)?;
        let what = format!("let {name}/{slot} begin with empty volumes");
        Decision::saying(what).put(world, key::of(key::JOBS, &name), &fresh)
    });
    let changed = changed.await?;
    if !trying.dry_run {
        given_up(&control, &name, slot, at).await;
    }
    Ok(Json(changed))
}

async fn delete(State(control): State<Control>, Path(name): Path<Name>, Query(trying): Query<Trying>) -> Answer<Changed> {
    let changed = change(&control, trying.dry_run, |world| {
        let spec = find(&world.snapshot, &name)?;
        let mut decision = Decision::saying(format!("delete job {name}")).delete(world, key::of(key::JOBS, &name));
        decision.summary.extend(warnings::delete_job(&world.snapshot, spec));
        let Some(record) = plan::data::record_of_deleted(&world.snapshot, spec, now()) else { return Ok(decision) };
        for expired in plan::data::expired_records(&world.snapshot, &name) {
            decision = decision.delete(world, key::of(key::DELETED_JOBS, expired));
        }
        decision.put(world, key::of(key::DELETED_JOBS, &name), &record)
    });
    Ok(Json(changed.await?))
}
