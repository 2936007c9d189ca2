//! The routes for image updates: listing outdated images, and setting which jobs are upgraded automatically when their image's
//! tag changes.

use super::{
    JsonResult, images,
    jobs::no_job,
    write::{Decision, DryRun, change},
};
use crate::{Control, agents::with_server_name, proxy};
use api::{
    ClusterState, Error, Name, Result,
    cluster::{server::Liveness, store_key},
    image::{
        ImageRecord,
        registry::external,
        updates::{FollowRequest, Freshness, ImageUse, OutdatedRequest, TagCheck},
    },
    path,
    spec::{Follow, JobSpec, PodTemplate},
    view::{ChangeSummary, Login, PullRequest},
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::Method,
    routing::post,
};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use wire::server::Body;

/// The number of tags that are checked concurrently.
const MAX_PARALLEL_CHECKS: usize = 8;

pub fn routes() -> Router<Control> {
    Router::new()
        .route(&format!("{}/{{name}}/follow", path::JOBS), post(set))
        .route(&format!("{}:outdated", path::IMAGES), post(outdated))
}

async fn set(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    Body(request): Body<FollowRequest>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let job = cached.state.jobs.get(&name).ok_or_else(|| no_job(&cached.state, &name))?;
        let follow = request.follow.then(|| admit_follow(&cached.state, job, &request)).transpose()?;
        let tags: Vec<&str> =
            plan::workload::follow_tag::tagged_images(&cached.state, job).map(|image| image.name.as_str()).collect();
        let line = format!("job {name} follows {}", if request.follow { tags.join(", ") } else { "no image".to_owned() });
        if follow == job.follow {
            return Ok(Decision::unchanged(line));
        }
        Decision::with_summary(line).put(
            cached,
            store_key::for_name(store_key::JOBS, &name),
            &JobSpec { follow, ..job.as_ref().clone() },
        )
    });
    let mut changed = changed.await?;
    let state = control.cache.current().state;
    let job = state.jobs.get(&name).filter(|_| request.follow);
    let tags: Vec<&ImageRecord> =
        job.into_iter().flat_map(|job| plan::workload::follow_tag::tagged_images(&state, job)).collect();
    for image in tags {
        let error = check(&control, image, None).await.err();
        changed.summary.extend(error.map(|error| format!("for now, only pulls of {} by hand are followed: {error}", image.name)));
    }
    Ok(Json(changed))
}

fn admit_follow(state: &ClusterState, job: &JobSpec, request: &FollowRequest) -> Result<Follow> {
    if plan::workload::follow_tag::tagged_images(state, job).next().is_none() {
        return Err(Error::usage(format!(
            "job {} has no tag to follow: its image is a digest, or made of a container",
            job.name
        ))
        .hint(format!("first: roost job upgrade {} --image <image>", job.name)));
    }
    if request.every.is_some_and(|every| every < Follow::MIN_INTERVAL) {
        return Err(Error::usage(format!("the interval is too short: use at least {}", Follow::MIN_INTERVAL)));
    }
    let before = job.follow.clone().unwrap_or(Follow { every: Follow::DEFAULT_INTERVAL, monitor: None, rejected: Vec::new() });
    Ok(Follow { every: request.every.unwrap_or(before.every), monitor: request.monitor.or(before.monitor), ..before })
}

/// Returns the request that pulls an image's tag again, or `None` if the image was not pulled from a registry.
fn repull_request(control: &Control, image: &ImageRecord) -> Option<PullRequest> {
    let pulled = image.upstream()?;
    let server = pull_server(&control.cache.current().state, &control.server, image);
    Some(PullRequest { server, insecure: pulled.insecure, ..PullRequest::new(&pulled.reference) })
}

/// Chooses the server that contacts the registry. It must be able to run the image, so that the image keeps its architecture.
/// Prefers the manager's server, then a live one.
fn pull_server(state: &ClusterState, manager: &Name, image: &ImageRecord) -> Option<Name> {
    let able = state.servers.values().filter(|server| plan::runs_image(server, image)).map(|server| &server.name);
    able.min_by_key(|name| (*name != manager, state.liveness(name) != Liveness::Alive)).cloned()
}

/// Returns the digest that a pull would fetch, if the image was pulled and its tag has changed since.
async fn check(control: &Control, image: &ImageRecord, login: Option<Login>) -> Result<Option<String>> {
    let (cached, Some(pull)) = (control.cache.current(), repull_request(control, image)) else { return Ok(None) };
    let server = pull.server.clone().unwrap_or_else(|| control.server.clone());
    let asked = TagCheck {
        pull: images::with_registry_settings(&cached, PullRequest { login, ..pull }),
        known: image.target().to_owned(),
    };
    let agent = proxy::agent(control, &cached.state, &server)?;
    agent.send(Method::POST, &format!("{}:check", path::IMAGES), &asked).await.map_err(|error| with_server_name(&server, error))
}

/// Pulls an image again if its tag has changed in its registry.
pub async fn refresh(control: &Control, image: &ImageRecord) -> Result<()> {
    let Some(pull) = check(control, image, None).await?.and(repull_request(control, image)) else { return Ok(()) };
    images::start_pull(control, pull).await?.finish(control, &images::no_progress()).await.map(drop)
}

async fn outdated(State(control): State<Control>, Body(request): Body<OutdatedRequest>) -> Json<Vec<ImageUse>> {
    let state = control.cache.current().state;
    let mut rows = image_uses(&state);
    let names: BTreeSet<&String> = rows.iter().filter(|row| row.latest.is_some()).map(|row| &row.image).collect();
    let images: Vec<_> = names.into_iter().filter_map(|name| state.images.get(name)).collect();
    let mut checked = BTreeMap::new();
    for some in images.chunks(MAX_PARALLEL_CHECKS) {
        let login = |image: &ImageRecord| request.logins.get(external::registry_of_image(&image.name)).cloned();
        let asked: Vec<_> = some.iter().map(|image| check(&control, image, login(image))).collect();
        let answers = join_all(asked).await;
        checked.extend(some.iter().map(|image| &image.name).zip(answers));
    }
    for row in &mut rows {
        if let Some(answer) = checked.get(&row.image) {
            set_freshness(&state, row, answer);
        }
    }
    Json(rows)
}

/// Lists the images of all jobs and containers, each with the digest that its tag resolves to in the cluster.
fn image_uses(state: &ClusterState) -> Vec<ImageUse> {
    let rows = |name: &Name, template: &PodTemplate, job: Option<&JobSpec>| -> Vec<ImageUse> {
        let images = template
            .containers
            .iter()
            .map(|container| (&container.image, plan::workload::follow_tag::resolve_tag(state, &container.image)));
        let rows = images.map(|(image, tag)| ImageUse {
            name: name.clone(),
            job: job.is_some(),
            follows: job.is_some_and(|job| job.follow.is_some()),
            image: tag.map_or(&image.name, |tag| &tag.name).clone(),
            running: image.digest.clone().unwrap_or_default(),
            latest: tag.map(|tag| tag.digest.clone()),
            state: Freshness::Pinned,
            message: None,
        });
        rows.collect()
    };
    let jobs = state
        .jobs
        .values()
        .flat_map(|job| rows(&job.name, plan::workload::follow_tag::effective_template(state, job), Some(job)));
    jobs.chain(state.containers.values().flat_map(|spec| rows(&spec.name, &spec.template, None))).collect()
}

fn set_freshness(state: &ClusterState, row: &mut ImageUse, answer: &Result<Option<String>>) {
    match answer {
        Ok(newer) => row.latest = newer.clone().or(row.latest.take()),
        Err(error) => row.message = Some(error.message.clone()),
    }
    let rejected =
        state.jobs.get(&row.name).filter(|_| row.job).map(|job| plan::workload::follow_tag::rejected_digests(state, job));
    row.state = match &row.latest {
        Some(latest) if rejected.unwrap_or_default().contains(latest) => Freshness::Rejected,
        Some(latest) if *latest != row.running => Freshness::Outdated,
        _ if answer.is_err() => Freshness::Unknown,
        _ => Freshness::Current,
    };
}
