//! The routes for standalone containers. The list also includes the instances of jobs.

use super::{
    JsonResult,
    list::{ListQuery, list_response},
    watch::{WatchQuery, watch},
    write::{Decision, DryRun, RemoveQuery, change, wait_for_reports, wait_until_name_free, wait_until_planned},
};
use crate::{Control, access::Actor, admit, clock, host_ports, proxy, state_cache::CachedState, view};
use api::{
    ClusterState, Error, Name, Span, Target,
    cluster::store_key,
    path,
    report::Phase,
    spec::{ContainerSpec, Power},
    view::{ChangeSummary, ContainerDetail, ContainerRequest, ContainerView, InstanceState, LimitsRequest},
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    http::Method,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use plan::storage::locality::warnings;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use wire::{
    identity::Principal,
    server::{ApiError, Body},
};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    let verb = |verb: &str| format!("{one}/{verb}");
    Router::new()
        .route(path::CONTAINERS, get(list).post(create))
        .route(&one, get(show).delete(remove))
        .route(&verb("detail"), get(detail))
        .route(&verb("start"), post(|s, p, q| set_power(s, p, q, Power::On)))
        .route(&verb("stop"), post(stop))
        .route(&verb("freeze"), post(|s, p, q| set_frozen(s, p, q, Power::Frozen)))
        .route(&verb("unfreeze"), post(|s, p, q| set_frozen(s, p, q, Power::On)))
        .route(&verb("restart"), post(restart))
        .route(&verb("rename"), post(rename))
        .route(&verb("limits"), post(limits))
}

async fn list(State(control): State<Control>, Query(query): Query<ListQuery>) -> Response {
    if !query.watch {
        wait_for_reports(&control).await;
    }
    list_response(
        &control,
        query,
        |cached| view::container_refs(&cached.state),
        |cached, seen| view::from_ref(&cached.state, seen),
    )
}

async fn show(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    let target: Target = target.parse()?;
    if query.watch {
        return Ok(watch(&control, move |cached| find_view(&cached.state, &target).ok()));
    }
    wait_for_reports(&control).await;
    Ok(Json(find_view(&control.cache.current().state, &target)?).into_response())
}

async fn detail(
    State(control): State<Control>,
    Extension(actor): Extension<Actor>,
    Path(target): Path<String>,
) -> JsonResult<ContainerDetail> {
    let target: Target = target.parse()?;
    wait_for_reports(&control).await;
    let state = control.cache.current().state;
    let detail = view::detail(&state, find_view(&state, &target)?);
    let mut detail = detail.ok_or_else(|| Error::not_found(format!("container {target} is being removed")))?;
    actor.redact(&mut detail.template);
    Ok(Json(detail))
}

fn find_view(state: &ClusterState, target: &Target) -> api::Result<ContainerView> {
    if let (Some(spec), None) = (state.containers.get(&target.name), target.slot) {
        let view = view::container(state, spec);
        if target.server.is_none() || target.server == view.server {
            return Ok(view);
        }
    }
    let (_, placement) = proxy::resolve(state, target)?;
    let id = placement.id;
    let found = view::containers(state).into_iter().find(|view| view.id == Some(id));
    found.ok_or_else(|| Error::not_found(format!("no container {target}")))
}

async fn create(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Body(request): Body<ContainerRequest>,
) -> JsonResult<ChangeSummary> {
    let here = caller_server(&control.cache.current().state, &who);
    host_ports::refresh(&control, &request.spec.template.publish, request.spec.server.as_ref()).await;
    wait_until_name_free(&control, &request.spec.name).await;
    // The locations of the container's volumes come from the servers' reports.
    if request.spec.template.volumes().next().is_some() {
        wait_for_reports(&control).await;
    }
    let changed = change(&control, request.dry_run, |cached| {
        let spec = admit::container::create_near(&cached.state, &request.spec, here.as_ref(), clock::now())?;
        let mut decision = Decision::with_summary(format!("make container {}", spec.name));
        decision.summary.extend(warnings::create_container(&cached.state, &spec, here.as_ref()));
        decision.put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), &spec)
    });
    let changed = changed.await?;
    if !request.dry_run {
        wait_until_planned(&control, &request.spec.name).await;
    }
    Ok(Json(changed))
}

/// Returns the server that the caller's command runs on. For a remote client this is the manager's server, as with a remote
/// Docker daemon.
pub fn caller_server(state: &ClusterState, peer: &Principal) -> Option<Name> {
    match peer {
        Principal::Server { name, .. } => Some(name.clone()),
        Principal::Root | Principal::Token(_) => {
            state.servers.values().find(|server| server.manager).map(|server| server.name.clone())
        }
        Principal::User(_) | Principal::Anonymous => None,
    }
}

/// Finds the standalone container that a target names. Rejects job instances and containers that belong to a resource, which
/// cannot be changed directly.
pub fn find_standalone(cached: &CachedState, target: &Target) -> api::Result<Arc<ContainerSpec>> {
    let state = &cached.state;
    admit::references::check_not_owned(state, target.name.as_str())?;
    let Some(spec) = state.containers.get(&target.name).filter(|_| target.slot.is_none()) else {
        if state.jobs.contains_key(&target.name) {
            let name = &target.name;
            let error = Error::usage(format!("{target} belongs to job {name}, which would only replace it"));
            return Err(error.hint(format!("change the job: roost job scale {name} <count>, or roost job delete {name}")));
        }
        return Err(proxy::no_container(state, target));
    };
    if let Some(server) = &target.server {
        let plan = state.container_plans.get(&target.name);
        let at = plan.and_then(|plan| plan.placement.as_ref()).map(|placement| &placement.server).or(spec.server.as_ref());
        if at != Some(server) {
            admit::container::check_server_alive(state, server)
                .or_else(|error| if error.kind == api::Kind::NotFound { Err(error) } else { Ok(()) })?;
            return Err(proxy::no_container(state, target));
        }
    }
    Ok(Arc::clone(spec))
}

/// Describes an action on a container.
struct Action<'a> {
    /// The verb for the summary, such as `stop`.
    what: &'a str,
    /// The container, as the user named it.
    target: &'a str,
    /// Whether to report the change without committing it.
    dry_run: bool,
}

async fn update(
    control: &Control,
    Action { what, target, dry_run }: Action<'_>,
    edit: impl Fn(&mut ContainerSpec) -> api::Result<()>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let changed = change(control, dry_run, |cached| {
        let spec = find_standalone(cached, &target)?;
        let mut fresh = spec.as_ref().clone();
        edit(&mut fresh)?;
        if fresh == *spec {
            return Ok(Decision::unchanged(format!("container {target} needs no change")));
        }
        Decision::with_summary(format!("{what} container {target}")).put(
            cached,
            store_key::for_name(store_key::CONTAINERS, &spec.name),
            &fresh,
        )
    });
    Ok(Json(changed.await?))
}

/// The query parameters for stopping or restarting a container.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Stopping")]
pub struct StopQuery {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
    /// The grace period before the container is killed, in milliseconds. Default: the container's own setting.
    #[serde(default)]
    grace: Option<Span>,
}

async fn stop(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<StopQuery>,
) -> JsonResult<ChangeSummary> {
    update(&control, Action { what: "stop", target: &target, dry_run: query.dry_run }, |spec| {
        if spec.power != Power::Off {
            (spec.power, spec.grace) = (Power::Off, query.grace);
        }
        Ok(())
    })
    .await
}

async fn set_power(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    power: Power,
) -> JsonResult<ChangeSummary> {
    // If the container's program exited by itself, its spec still says running (or frozen), so starting it counts as a restart.
    let cached = control.cache.current();
    let parsed: Target = target.parse()?;
    let ended = find_view(&cached.state, &parsed)
        .is_ok_and(|view| matches!(view.phase, Some(Phase::Exited | Phase::Failed | Phase::BackOff)));
    let what = if power == Power::Frozen { "freeze" } else { "start" };
    update(&control, Action { what, target: &target, dry_run: query.dry_run }, |spec| {
        if power == Power::On && spec.power != Power::Off && ended {
            spec.restarts += 1;
        }
        spec.power = power;
        Ok(())
    })
    .await
}

/// Freezes or unfreezes a running container. As in Docker, neither starts a stopped one.
async fn set_frozen(
    State(control): State<Control>,
    Path(target): Path<String>,
    query: Query<DryRun>,
    to: Power,
) -> JsonResult<ChangeSummary> {
    let parsed: Target = target.parse()?;
    let state = control.cache.current().state;
    let down =
        |view: &ContainerView| view.state == InstanceState::Stopped || matches!(view.phase, Some(Phase::Exited | Phase::Failed));
    if find_view(&state, &parsed).is_ok_and(|view| down(&view)) {
        let error = Error::conflict(format!("container {target} does not run"));
        return Err(error.hint(format!("start it: roost start {target}")).into());
    }
    set_power(State(control), Path(target), query, to).await
}

async fn restart(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<StopQuery>,
) -> JsonResult<ChangeSummary> {
    update(&control, Action { what: "restart", target: &target, dry_run: query.dry_run }, |spec| {
        (spec.power, spec.grace) = (Power::On, query.grace);
        spec.restarts += 1;
        Ok(())
    })
    .await
}

/// Changes a container's resource limits. Its agent applies them without a restart.
async fn limits(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(request): Body<LimitsRequest>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let changed = change(&control, query.dry_run, |cached| {
        let spec = find_standalone(cached, &target)?;
        let now = clock::now();
        let fresh = admit::container::set_limits(&cached.state, &spec, &request, now)?;
        if fresh == *spec {
            return Ok(Decision::unchanged(format!("container {target} has these limits already")));
        }
        Decision::with_summary(format!("change the limits of container {target}")).put(
            cached,
            store_key::for_name(store_key::CONTAINERS, &spec.name),
            &fresh,
        )
    });
    Ok(Json(changed.await?))
}

/// A request to rename a container.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Renaming")]
pub struct RenameContainerRequest {
    /// The new name.
    to: Name,
}

async fn rename(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(request): Body<RenameContainerRequest>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let changed = change(&control, query.dry_run, |cached| {
        let spec = find_standalone(cached, &target)?;
        admit::container::check_name_available(&cached.state, &request.to)?;
        admit::references::check_renamable(&cached.state, &spec.name)?;
        let fresh = ContainerSpec { name: request.to.clone(), ..spec.as_ref().clone() };
        let mut decision = Decision::with_summary(format!("rename container {} to {}", spec.name, fresh.name))
            .delete(cached, store_key::for_name(store_key::CONTAINERS, &spec.name))
            .put(cached, store_key::for_name(store_key::CONTAINERS, &fresh.name), &fresh)?;
        if let Some(schedule) = cached.schedules.get(&spec.name) {
            let [from, to] = [&spec.name, &fresh.name].map(|name| store_key::for_name(store_key::SCHEDULES, name));
            decision = decision.delete(cached, from).put(cached, to, schedule.as_ref())?;
        }
        match cached.state.container_plans.get(&spec.name) {
            Some(plan) => decision.delete(cached, store_key::for_name(store_key::CONTAINER_PLANS, &spec.name)).put(
                cached,
                store_key::for_name(store_key::CONTAINER_PLANS, &fresh.name),
                plan.as_ref(),
            ),
            None => Ok(decision),
        }
    });
    Ok(Json(changed.await?))
}

/// How long a forced removal waits for the agent to confirm that the signal was sent.
const KILL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// The delay before the signal is sent again.
const KILL_RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(20);

pub async fn remove(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<RemoveQuery>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let before = find_view(&control.cache.current().state, &target).ok();
    let changed = change(&control, query.dry_run, |cached| {
        let spec = find_standalone(cached, &target)?;
        let running = find_view(&cached.state, &target).is_ok_and(|view| view.phase == Some(api::report::Phase::Running));
        if running && !query.force {
            return Err(Error::conflict(format!("container {target} is running"))
                .hint(format!("stop it first, or: roost rm -f {target}")));
        }
        let mut decision = Decision::with_summary(format!("remove container {target}"));
        decision.summary.extend(warnings::remove_container(&cached.state, &spec));
        Ok(decision.delete(cached, store_key::for_name(store_key::CONTAINERS, &spec.name)))
    });
    let changed = changed.await?;
    if let Some(view) = before.filter(|_| query.force && !query.dry_run) {
        kill(&control, &view).await;
    }
    Ok(Json(changed))
}

/// Sends SIGKILL for a forced removal, so that the user does not wait for a program that ignores the stop signal. If the agent is
/// unreachable now, it stops the container with the usual grace period once it learns of the removal.
async fn kill(control: &Control, view: &ContainerView) {
    let (Some(id), Some(server)) = (view.id, view.server.as_ref()) else { return };
    let state = control.cache.current().state;
    let Some(client) = state.servers.get(server).and_then(|server| control.agents.client(server).ok()) else { return };
    let signal = format!("{}/{id}/signal/{}", path::INSTANCES, super::streams::SIGKILL);
    let client = client.with_timeout(KILL_TIMEOUT);
    let killed = async {
        // A container that is still starting cannot receive the signal yet.
        while let Err(error) = client.send::<(), serde::de::IgnoredAny>(Method::POST, &signal, &()).await {
            if error.kind != api::Kind::Conflict {
                return tracing::debug!(%server, %id, %error, "kill");
            }
            tokio::time::sleep(KILL_RETRY_DELAY).await;
        }
    };
    let _ = tokio::time::timeout(KILL_TIMEOUT, killed).await;
}
