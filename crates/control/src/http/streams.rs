//! The routes that are proxied to the agent that runs a container: exec, attach, logs, files and signals.

use super::write::{Decision, change};
use crate::{Control, agents::with_server_name, proxy};
use api::{
    ClusterState, Error, InstanceId, Name, Span, Target,
    cluster::{
        server::{INBOUND_LABEL, Liveness},
        store_key,
    },
    path,
    spec::{ContainerSpec, Power, Restart},
    stream::{CALLER_HEADER, LogQuery},
};
use axum::{
    Json, Router,
    body::Body,
    extract::{Path, Query, Request, State},
    http::{Response, Uri},
    response::IntoResponse as _,
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use wire::{identity::Principal, server::ApiError};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    Router::new()
        .route(&format!("{one}/exec"), post(|s, p, r| forward_if_running(s, p, r, "exec")))
        .route(&format!("{one}/attach"), post(|s, p, r| forward_if_running(s, p, r, "attach")))
        .route(&format!("{one}/logs"), get(logs))
        .route(&format!("{one}/archive"), get(|s, p, r| forward(s, p, r, "archive")).put(|s, p, r| forward(s, p, r, "archive")))
        .route(&format!("{one}/size"), get(|s, p, r| forward(s, p, r, "size")))
        .route(&format!("{one}/diff"), get(|s, p, r| forward(s, p, r, "diff")))
        .route(&format!("{one}/kill"), post(kill))
}

fn locate(state: &ClusterState, target: &str) -> api::Result<(Name, InstanceId)> {
    let target: Target = target.parse()?;
    let (_, placement) = proxy::resolve(state, &target)?;
    Ok((check_reachable(state, &target, &placement.server)?.clone(), placement.id))
}

/// Returns the server of the target's instance with this id.
fn server_of<'a>(state: &'a ClusterState, target: &Target, id: InstanceId) -> api::Result<&'a Name> {
    let found = state.placements().find(|(owner, placement)| placement.id == id && *owner.name() == target.name);
    let (_, placement) = found.ok_or_else(|| Error::not_found(format!("{target} has no instance with the id {id}")))?;
    check_reachable(state, target, &placement.server)
}

fn check_reachable<'a>(state: &ClusterState, target: &Target, server: &'a Name) -> api::Result<&'a Name> {
    if state.liveness(server) == Liveness::Lost {
        return Err(Error::unreachable(format!("server {server} does not answer, and {target} is on it")));
    }
    Ok(server)
}

/// Rejects a container that is stopped or frozen, since exec and attach need a running one.
fn check_running(state: &ClusterState, target: &str) -> api::Result<()> {
    let target: Target = target.parse()?;
    let spec = state.containers.get(&target.name).filter(|_| target.slot.is_none());
    match spec.map(|spec| spec.power) {
        Some(Power::Off) => {
            Err(Error::conflict(format!("container {target} is stopped")).hint(format!("start it: roost start {target}")))
        }
        Some(Power::Frozen) => {
            Err(Error::conflict(format!("container {target} is frozen")).hint(format!("unfreeze it: roost unfreeze {target}")))
        }
        _ => Ok(()),
    }
}

/// Like [`forward`], but first checks that the container is running.
async fn forward_if_running(
    State(control): State<Control>,
    Path(target): Path<String>,
    request: Request,
    verb: &'static str,
) -> Result<Response<Body>, ApiError> {
    check_running(&control.cache.current().state, &target)?;
    forward(State(control), Path(target), request, verb).await
}

async fn forward(
    State(control): State<Control>,
    Path(target): Path<String>,
    request: Request,
    verb: &'static str,
) -> Result<Response<Body>, ApiError> {
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    forward_to_instance(&control, &target, request, &format!("{verb}{query}")).await
}

/// Returns an instance's logs. While a job's slot (numbered replica) has no instance, returns the logs of its previous instance.
async fn logs(
    state: State<Control>,
    Path(target): Path<String>,
    Query(query): Query<LogQuery>,
    request: Request,
) -> Result<Response<Body>, ApiError> {
    let cluster = state.cache.current().state;
    let asked: Target = target.parse()?;
    let rest = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    if let Some(id) = query.instance {
        let server = server_of(&cluster, &asked, id)?;
        return send(&state, server, request, &format!("{}/{id}/logs{rest}", path::INSTANCES)).await;
    }
    let is_there = || proxy::resolve(&cluster, &asked).is_ok_and(|(_, placement)| cluster.report_of(placement).is_some());
    if asked.slot.is_none() || !query.previous && (query.follow || is_there()) {
        return forward(state, Path(target), request, "logs").await;
    }
    match find_previous_instance(&state, &cluster, &asked).await {
        Some((server, id)) => send(&state, &server, request, &format!("{}/{id}/logs{rest}", path::PREVIOUS_LOGS)).await,
        None if query.previous => Err(Error::not_found(format!("no log is kept of an instance that was {asked} before")).into()),
        None => forward(state, Path(target), request, "logs").await,
    }
}

/// Finds the most recent removed instance with this name whose log is still on a server.
async fn find_previous_instance(control: &Control, state: &ClusterState, target: &Target) -> Option<(Name, InstanceId)> {
    let name = Target { server: None, ..target.clone() }.to_string();
    let alive = state.servers.keys().filter(|name| state.liveness(name) == Liveness::Alive);
    let asked = alive.map(|server| {
        let agent = proxy::agent(control, state, server);
        let path = format!("{}?name={}", path::PREVIOUS_LOGS, path::segment(&name));
        async move { Some((server.clone(), agent.ok()?.get::<Option<InstanceId>>(&path).await.ok()??)) }
    });
    futures_util::future::join_all(asked).await.into_iter().flatten().max_by_key(|(_, id)| *id)
}

async fn forward_to_instance(control: &Control, target: &str, request: Request, rest: &str) -> Result<Response<Body>, ApiError> {
    let (server, id) = locate(&control.cache.current().state, target)?;
    send(control, &server, request, &format!("{}/{id}/{rest}", path::INSTANCES)).await
}

/// Forwards a request to a server's agent and returns the agent's response.
async fn send(control: &Control, server: &Name, mut request: Request, uri: &str) -> Result<Response<Body>, ApiError> {
    *request.uri_mut() = uri.parse::<Uri>().map_err(|_| Error::usage(format!("{uri:?} is not a path")))?;
    let who = request.extensions().get::<Principal>().unwrap_or(&Principal::Anonymous).to_string();
    if let Ok(caller) = who.parse() {
        request.headers_mut().insert(CALLER_HEADER, caller);
    }
    let agent = proxy::agent(control, &control.cache.current().state, server)?;
    agent.forward(request).await.map_err(|error| firewall_hint(control, server, with_server_name(server, error)).into())
}

/// Adds a hint to a connection error. A server that sends heartbeats but accepts no connection is probably behind a firewall.
fn firewall_hint(control: &Control, server: &Name, error: Error) -> Error {
    let state = control.cache.current().state;
    let is_direct = state.servers.get(server).is_some_and(|spec| spec.accepts_inbound() && !spec.manager);
    if error.kind != api::Kind::Unreachable || !is_direct || state.liveness(server) != Liveness::Alive {
        return error;
    }
    error.hint(format!("if a firewall closes its port {}: roost server set {server} {INBOUND_LABEL}=false", path::AGENT_PORT))
}

/// The query parameters for sending a signal.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Kill")]
pub struct KillQuery {
    /// The signal's number, from 1 to 64. Default: 9.
    #[serde(default)]
    signal: Option<i32>,
}

/// The default signal, as in `docker kill`.
pub const SIGKILL: i32 = 9;

async fn kill(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<KillQuery>,
    request: Request,
) -> Result<Response<Body>, ApiError> {
    let signal = query.signal.unwrap_or(SIGKILL);
    if !(1..=64).contains(&signal) {
        return Err(Error::usage(format!("{signal} is not a signal: use 1 to 64")).into());
    }
    let stays_down = signal == SIGKILL && stop_after_kill(&control, &target).await?;
    let answer = forward_to_instance(&control, &target, request, &format!("signal/{signal}")).await;
    // If the container was marked as stopped, its agent may have killed it before the signal arrived and so rejected the signal.
    // Ignore the agent's response in that case.
    if stays_down { Ok(Json(()).into_response()) } else { answer }
}

/// Marks a killed container as stopped in two cases: if it would otherwise restart (as Docker does), and if it is frozen, because
/// it would then exit only when unfrozen. Returns whether the spec changed.
///
/// A job's instance is still replaced, and a managed service's container is still restarted.
async fn stop_after_kill(control: &Control, target: &str) -> api::Result<bool> {
    let target: Target = target.parse()?;
    let is_revived = |spec: &ContainerSpec| spec.template.containers.iter().any(|container| container.restart != Restart::No);
    let changed = change(control, false, |cached| match cached.state.containers.get(&target.name) {
        _ if cached.state.owners.contains_key(&target.name) => Ok(Decision::unchanged(format!("{target} is started again"))),
        Some(spec) if target.slot.is_none() && (spec.power == Power::Frozen || spec.power == Power::On && is_revived(spec)) => {
            let fresh = ContainerSpec { power: Power::Off, grace: Some(Span(0)), ..spec.as_ref().clone() };
            Decision::with_summary(format!("kill container {target}")).put(
                cached,
                store_key::for_name(store_key::CONTAINERS, &spec.name),
                &fresh,
            )
        }
        _ => Ok(Decision::unchanged(format!("container {target} ends by itself"))),
    });
    changed.await.map(|changed| !changed.unchanged)
}
