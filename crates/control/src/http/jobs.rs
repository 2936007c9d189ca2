//! The routes that create, show, scale, upgrade and delete jobs.

use super::{
    JsonResult, commits, images,
    list::{ListQuery, list_response},
    watch::{WatchQuery, watch},
    write::{Decision, DryRun, change, state_with_liveness, wait_for_reports, wait_until_home_released},
};
use crate::{
    Control,
    access::{Actor, Verb},
    admit,
    clock::now,
    host_ports,
    state_cache::CachedState,
    view,
};
use api::{
    Error, Name,
    cluster::store_key,
    image::ImageRecord,
    path,
    spec::JobSpec,
    view::{ChangeSummary, JobCreated, JobRequest, JobView, ScaleRequest, UpgradeRequest},
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use plan::storage::locality::warnings;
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

async fn list(State(control): State<Control>, Extension(actor): Extension<Actor>, Query(query): Query<ListQuery>) -> Response {
    if !query.watch {
        wait_for_reports(&control).await;
    }
    let all = |cached: &CachedState| cached.state.jobs.keys().map(|name| (name.to_string(), name.clone())).collect();
    list_response(&control, query, all, move |cached, name| redacted_view(&actor, &cached.state, name))
}

async fn show(
    State(control): State<Control>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<Name>,
    Query(query): Query<WatchQuery>,
) -> Response {
    if query.watch {
        return watch(&control, move |cached| redacted_view(&actor, &cached.state, &name));
    }
    wait_for_reports(&control).await;
    let state = control.cache.current().state;
    match redacted_view(&actor, &state, &name) {
        Some(job) => Json(job).into_response(),
        None => ApiError(no_job_for_actor(&actor, &state, &name)).into_response(),
    }
}

/// Returns the view of a job, hiding the values that this caller may not read.
fn redacted_view(actor: &Actor, state: &api::ClusterState, name: &Name) -> Option<JobView> {
    let mut job = view::job(state, name)?;
    actor.redact(&mut job.spec.template);
    job.spec.history.iter_mut().for_each(|former| actor.redact(&mut former.template));
    job.spec.offers.checks.values_mut().for_each(|check| actor.redact_probe(&mut check.probe));
    Some(job)
}

/// Returns the error for an unknown job. Suggests other job names only to a caller that may list jobs.
fn no_job_for_actor(actor: &Actor, state: &api::ClusterState, name: &Name) -> Error {
    let error = no_job(state, name);
    if actor.may(Verb::List).is_ok() { error } else { Error { hint: None, ..error } }
}

/// Returns the error for an unknown job, with suggestions from the existing ones.
pub fn no_job(state: &api::ClusterState, name: &Name) -> Error {
    Error::not_found(format!("no job {name}")).suggest(name.as_str(), state.jobs.keys().map(Name::as_str))
}

fn find<'a>(state: &'a api::ClusterState, name: &Name) -> api::Result<&'a Arc<JobSpec>> {
    state.jobs.get(name).ok_or_else(|| no_job(state, name))
}

async fn create(State(control): State<Control>, Body(request): Body<JobRequest>) -> JsonResult<JobCreated> {
    // The locations of the job's volumes come from the servers' reports.
    if request.template.as_ref().is_none_or(|template| template.volumes().next().is_some()) {
        wait_for_reports(&control).await;
    }
    let state = state_with_liveness(&control).await;
    // Reject an invalid request before the base container's files are read.
    let spec = admit::job::create(&state, request.clone(), now())?;
    admit::references::check_avoided_exist(&state, &spec)?;
    host_ports::refresh(&control, &spec.template.publish, None).await;
    if !spec.template.publish.is_empty() {
        admit::job::create(&control.cache.current().state, request.clone(), now())?;
    }
    let _coming = images::block_pruning(&control).await;
    let base = admit::job::base_container(&state, &request.base).filter(|_| !request.dry_run);
    let image = match base {
        Some(base) => Some(commits::commit_base(&control, &base).await?),
        None => None,
    };
    let changed = change(&control, request.dry_run, |cached| {
        let seen = image.as_ref().map(|image| admit::job::with_committed_base(&cached.state, &request.base, image));
        let spec = admit::job::create(seen.as_ref().unwrap_or(&cached.state), request.clone(), now())?;
        let seen = seen.as_ref().unwrap_or(&cached.state);
        let mut decision = Decision::with_summary(format!("make job {} of {} instances", spec.name, spec.count));
        decision.summary.extend(warnings::create_job(seen, &spec, &admit::job::homes(seen, &spec, &request.base)?));
        with_image(decision, cached, image.as_ref())?.put(cached, store_key::for_name(store_key::JOBS, &spec.name), &spec)
    });
    Ok(Json(JobCreated { changed: changed.await?, name: spec.name }))
}

/// Adds the image's record to the writes in `decision`, so that it is stored in the same commit as the job that uses it.
fn with_image(decision: Decision, cached: &CachedState, image: Option<&ImageRecord>) -> api::Result<Decision> {
    match image {
        Some(image) => decision.put(cached, format!("{}{}", store_key::IMAGES, image.name), image),
        None => Ok(decision),
    }
}

async fn scale(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Body(request): Body<ScaleRequest>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, request.dry_run, |cached| {
        let spec = find(&cached.state, &name)?;
        let fresh = admit::job::scale(&cached.state, spec, &request, now())?;
        if fresh == **spec {
            return Ok(Decision::unchanged(format!("job {name} has {} instances", spec.count)));
        }
        let mut decision = Decision::with_summary(format!("scale job {name} from {} to {}", spec.count, fresh.count));
        decision.summary.extend(warnings::scale_job(&cached.state, &fresh, spec.count));
        decision.put(cached, store_key::for_name(store_key::JOBS, &name), &fresh)
    });
    Ok(Json(changed.await?))
}

async fn upgrade(
    State(control): State<Control>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<Name>,
    Body(request): Body<UpgradeRequest>,
) -> JsonResult<ChangeSummary> {
    let state = control.cache.current().state;
    actor.may_upgrade(&state, state.jobs.get(&name).ok_or_else(|| no_job_for_actor(&actor, &state, &name))?, &request)?;
    let _coming = images::block_pruning(&control).await;
    // Committing the base container copies its files, so it requires the exec permission.
    let image = if actor.may(Verb::Exec).is_ok() { recommit_base(&control, &name, &request).await? } else { None };
    let asked = UpgradeRequest { image: image.as_ref().map(|image| image.name.clone()).or(request.image), ..request };
    let changed = change(&control, asked.dry_run, |cached| {
        let spec = find(&cached.state, &name)?;
        let seen = image.as_ref().map(|image| commits::state_with_image(&cached.state, image));
        let fresh = admit::job::upgrade(seen.as_ref().unwrap_or(&cached.state), spec, &asked, now())?;
        actor.may_control(&fresh.template)?;
        let mut decision = Decision::with_summary(format!("upgrade job {name} to revision {}", fresh.revision));
        decision.summary.extend(warnings::upgrade_job(seen.as_ref().unwrap_or(&cached.state), &fresh));
        with_image(decision, cached, image.as_ref())?.put(cached, store_key::for_name(store_key::JOBS, &name), &fresh)
    });
    Ok(Json(changed.await?))
}

/// Commits the job's base container again, if the job was created from one, and returns the new image. Does nothing if the
/// request names an image or an earlier revision.
async fn recommit_base(control: &Control, name: &Name, request: &UpgradeRequest) -> api::Result<Option<ImageRecord>> {
    if request.image.is_some() || request.rollback.is_some() || request.dry_run {
        return Ok(None);
    }
    let state = state_with_liveness(control).await;
    let spec = find(&state, name)?;
    let in_force = plan::effective_revision(spec, state.job_plans.get(name).map(AsRef::as_ref));
    let template = plan::template_of(spec, in_force).unwrap_or(&spec.template);
    let Some(base) = crate::image_commit::base_of(&state, template) else { return Ok(None) };
    let other = !request.env.is_empty() || request.command.is_some() || request.limits.is_some() || request.changes_files();
    // Check that the base container still exists. A name without an instance number could otherwise resolve to the job that was
    // created from it.
    let there = base.slot.is_some() || state.containers.contains_key(&base.name);
    let subject = match there {
        true => crate::image_commit::resolve_subject(&state, &base),
        false => Err(Error::not_found(format!("no container {base}"))),
    };
    match subject {
        // The base container is gone, but the request changes something else, so keep the current image.
        Err(error) if error.kind == api::Kind::NotFound && other => return Ok(None),
        outcome => outcome.map_err(|error| commits::base_commit_error(error, name))?,
    };
    // Reject an invalid request before the base container's files are read.
    admit::job::upgrade(&state, spec, request, now())?;
    commits::commit_base(control, &base).await.map(Some).map_err(|error| commits::base_commit_error(error, name))
}

async fn start_empty(
    State(control): State<Control>,
    Path((name, slot)): Path<(Name, u32)>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let at = now();
    let changed = change(&control, query.dry_run, |cached| {
        let fresh = admit::job::start_empty(&cached.state, find(&cached.state, &name)?, slot, at)?;
        let what = format!("let {name}/{slot} begin with empty volumes");
        Decision::with_summary(what).put(cached, store_key::for_name(store_key::JOBS, &name), &fresh)
    });
    let changed = changed.await?;
    if !query.dry_run {
        wait_until_home_released(&control, &name, slot, at).await;
    }
    Ok(Json(changed))
}

async fn delete(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let spec = find(&cached.state, &name)?;
        let mut decision =
            Decision::with_summary(format!("delete job {name}")).delete(cached, store_key::for_name(store_key::JOBS, &name));
        decision.summary.extend(warnings::delete_job(&cached.state, spec));
        let Some(record) = plan::storage::locality::deleted_job_record(&cached.state, spec, now()) else { return Ok(decision) };
        for expired in plan::storage::locality::expired_records(&cached.state, &name) {
            decision = decision.delete(cached, store_key::for_name(store_key::DELETED_JOBS, expired));
        }
        decision.put(cached, store_key::for_name(store_key::DELETED_JOBS, &name), &record)
    });
    Ok(Json(changed.await?))
}
