//! What goes through to the agent that has the container: exec, attach, logs, files, signals.

use super::write::{Decision, change};
use crate::{Control, agents::explain, proxy};
use api::{
    Error, InstanceId, Name, Snapshot, Span, Target, key, path,
    server::{INBOUND_LABEL, Liveness},
    spec::{ContainerSpec, Power, Restart},
    stream::{CALLER, LogQuery},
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
use wire::{identity::Who, server::ApiError};

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    Router::new()
        .route(&format!("{one}/exec"), post(|s, p, r| converse(s, p, r, "exec")))
        .route(&format!("{one}/attach"), post(|s, p, r| converse(s, p, r, "attach")))
        .route(&format!("{one}/logs"), get(logs))
        .route(&format!("{one}/archive"), get(|s, p, r| forward(s, p, r, "archive")).put(|s, p, r| forward(s, p, r, "archive")))
        .route(&format!("{one}/size"), get(|s, p, r| forward(s, p, r, "size")))
        .route(&format!("{one}/diff"), get(|s, p, r| forward(s, p, r, "diff")))
        .route(&format!("{one}/kill"), post(kill))
}

fn home(snapshot: &Snapshot, target: &str) -> api::Result<(Name, InstanceId)> {
    let target: Target = target.parse()?;
    let (_, placement) = proxy::resolve(snapshot, &target)?;
    Ok((reachable(snapshot, &target, &placement.server)?.clone(), placement.id))
}

/// The server of one instance of a target.
fn server_of<'a>(snapshot: &'a Snapshot, target: &Target, id: InstanceId) -> api::Result<&'a Name> {
    let found = snapshot.placements().find(|(owner, placement)| placement.id == id && *owner.name() == target.name);
    let (_, placement) = found.ok_or_else(|| Error::not_found(format!("{target} has no instance with the id {id}")))?;
    reachable(snapshot, target, &placement.server)
}

fn reachable<'a>(snapshot: &Snapshot, target: &Target, server: &'a Name) -> api::Result<&'a Name> {
    if snapshot.liveness(server) == Liveness::Lost {
        return Err(Error::unreachable(format!("server {server} does not answer, and {target} is on it")));
    }
    Ok(server)
}

/// Commands run in, and output is followed of, what is switched on and goes on.
fn is_on(snapshot: &Snapshot, target: &str) -> api::Result<()> {
    let target: Target = target.parse()?;
    let spec = snapshot.containers.get(&target.name).filter(|_| target.slot.is_none());
    match spec.map(|spec| spec.power) {
        Some(Power::Off) => {
            Err(Error::conflict(format!("container {target} is stopped")).hint(format!("start it: roost start {target}")))
        }
        Some(Power::Frozen) => {
            Err(Error::conflict(format!("container {target} is frozen")).hint(format!("let it go on: roost unfreeze {target}")))
        }
        _ => Ok(()),
    }
}

/// Like [`forward`], for what only a running container can do.
async fn converse(
    State(control): State<Control>,
    Path(target): Path<String>,
    request: Request,
    verb: &'static str,
) -> Result<Response<Body>, ApiError> {
    is_on(&control.world.now().snapshot, &target)?;
    forward(State(control), Path(target), request, verb).await
}

async fn forward(
    State(control): State<Control>,
    Path(target): Path<String>,
    request: Request,
    verb: &'static str,
) -> Result<Response<Body>, ApiError> {
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    pass(&control, &target, request, &format!("{verb}{query}")).await
}

/// What an instance says. While none of a job's is there, what the one before it said.
async fn logs(
    state: State<Control>,
    Path(target): Path<String>,
    Query(query): Query<LogQuery>,
    request: Request,
) -> Result<Response<Body>, ApiError> {
    let snapshot = state.world.now().snapshot;
    let asked: Target = target.parse()?;
    let rest = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    if let Some(id) = query.instance {
        let server = server_of(&snapshot, &asked, id)?;
        return send(&state, server, request, &format!("{}/{id}/logs{rest}", path::INSTANCES)).await;
    }
    let is_there = || proxy::resolve(&snapshot, &asked).is_ok_and(|(_, placement)| snapshot.report_of(placement).is_some());
    if asked.slot.is_none() || !query.previous && (query.follow || is_there()) {
        return forward(state, Path(target), request, "logs").await;
    }
    match former(&state, &snapshot, &asked).await {
        Some((server, id)) => send(&state, &server, request, &format!("{}/{id}/logs{rest}", path::FORMER)).await,
        None if query.previous => Err(Error::not_found(format!("no log is kept of an instance that was {asked} before")).into()),
        None => forward(state, Path(target), request, "logs").await,
    }
}

/// The youngest instance of a name that is gone and has left its log on a server.
async fn former(control: &Control, snapshot: &Snapshot, target: &Target) -> Option<(Name, InstanceId)> {
    let name = Target { server: None, ..target.clone() }.to_string();
    let alive = snapshot.servers.keys().filter(|name| snapshot.liveness(name) == Liveness::Alive);
    let asked = alive.map(|server| {
        let agent = proxy::agent(control, snapshot, server);
        let path = format!("{}?name={}", path::FORMER, path::segment(&name));
        async move { Some((server.clone(), agent.ok()?.get::<Option<InstanceId>>(&path).await.ok()??)) }
    });
    futures_util::future::join_all(asked).await.into_iter().flatten().max_by_key(|(_, id)| *id)
}

async fn pass(control: &Control, target: &str, request: Request, rest: &str) -> Result<Response<Body>, ApiError> {
    let (server, id) = home(&control.world.now().snapshot, target)?;
    send(control, &server, request, &format!("{}/{id}/{rest}", path::INSTANCES)).await
}

/// Lets the agent of a server answer a request.
async fn send(control: &Control, server: &Name, mut request: Request, uri: &str) -> Result<Response<Body>, ApiError> {
    *request.uri_mut() = uri.parse::<Uri>().map_err(|_| Error::usage(format!("{uri:?} is not a path")))?;
    let who = request.extensions().get::<Who>().unwrap_or(&Who::Nobody).to_string();
    if let Ok(caller) = who.parse() {
        request.headers_mut().insert(CALLER, caller);
    }
    let agent = proxy::agent(control, &control.world.now().snapshot, server)?;
    agent.forward(request).await.map_err(|error| firewall_hint(control, server, explain(server, error)).into())
}

/// A server that sends heartbeats and takes no connection is probably behind a firewall.
fn firewall_hint(control: &Control, server: &Name, error: Error) -> Error {
    let snapshot = control.world.now().snapshot;
    let is_direct = snapshot.servers.get(server).is_some_and(|spec| spec.accepts_inbound() && !spec.manager);
    if error.kind != api::Kind::Unreachable || !is_direct || snapshot.liveness(server) != Liveness::Alive {
        return error;
    }
    error.hint(format!("if a firewall closes its port {}: roost server set {server} {INBOUND_LABEL}=false", path::AGENT_PORT))
}

/// Query of a kill.
#[derive(Deserialize, JsonSchema)]
pub struct Kill {
    /// Number of the signal, 1 to 64; 9 when absent.
    #[serde(default)]
    signal: Option<i32>,
}

/// Signal 9 when nothing is said, as `docker kill` does.
pub const SIGKILL: i32 = 9;

async fn kill(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<Kill>,
    request: Request,
) -> Result<Response<Body>, ApiError> {
    let signal = query.signal.unwrap_or(SIGKILL);
    if !(1..=64).contains(&signal) {
        return Err(Error::usage(format!("{signal} is not a signal: use 1 to 64")).into());
    }
    let stays_down = signal == SIGKILL && stays_down(&control, &target).await?;
    let answer = pass(&control, &target, request, &format!("signal/{signal}")).await;
    // The stored spec stops it without grace. If its server was quicker than the signal, the manager or the agent refuses the signal.
    if stays_down { Ok(Json(()).into_response()) } else { answer }
}

/// Who kills a container that would be started again means it to stay down, as in docker; and one that is held still would end only once it
/// is let go. An instance of a job is replaced all the same, and a container of a managed service is started again.
async fn stays_down(control: &Control, target: &str) -> api::Result<bool> {
    let target: Target = target.parse()?;
    let is_revived = |spec: &ContainerSpec| spec.template.containers.iter().any(|container| container.restart != Restart::No);
    let changed = change(control, false, |world| match world.snapshot.containers.get(&target.name) {
        _ if world.snapshot.owners.contains_key(&target.name) => Ok(Decision::unchanged(format!("{target} is started again"))),
        Some(spec) if target.slot.is_none() && (spec.power == Power::Frozen || spec.power == Power::On && is_revived(spec)) => {
            let fresh = ContainerSpec { power: Power::Off, grace: Some(Span(0)), ..spec.as_ref().clone() };
            Decision::saying(format!("kill container {target}")).put(world, key::of(key::CONTAINERS, &spec.name), &fresh)
        }
        _ => Ok(Decision::unchanged(format!("container {target} ends by itself"))),
    });
    changed.await.map(|changed| !changed.unchanged)
}
