//! The routes for agents, which fetch their assignments and send their reports here.

use super::{servers::CERTIFICATE_DAYS, write::Decision};
use crate::{Control, access, agent_session, events::Events};
use api::{
    ClusterState, Error, Name,
    cluster::{
        event::ObjectKind,
        server::{ServerFacts, ServerSpec},
        store_key,
    },
    network::mesh::Member,
    path,
    report::{Health, InstanceReport, Phase, Report},
    view::ChangeSummary,
};
use axum::{
    Extension, Json, Router,
    extract::{ConnectInfo, FromRequestParts, Path, Query, State, rejection::QueryRejection},
    http::{HeaderMap, request::Parts},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use wire::{
    heartbeat,
    identity::{Principal, Subject},
    server::{ApiError, Body},
};

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::AGENT_HELLO, post(hello))
        .route(path::AGENT_ASSIGNMENT, get(assignment))
        .route(path::AGENT_REPORT, post(report))
        .route(&format!("{}/{{digest}}", path::AGENT_HOLDERS), get(holders))
        .route(path::AGENT_KEY, get(secrets_key))
        .route(path::AGENT_RENEW, post(renew))
}

/// Returns the spec of the calling server.
fn calling_server(control: &Control, peer: &Principal) -> api::Result<Arc<ServerSpec>> {
    access::calling_server(&control.cache.current().state, peer).cloned()
}

/// Returns the servers that currently have an image. An agent calls this just before it fetches the image.
async fn holders(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Path(digest): Path<String>,
) -> Result<Json<Vec<Name>>, ApiError> {
    let spec = calling_server(&control, &who)?;
    Ok(Json(plan::holders_for(&control.cache.current().state, &digest, &spec)))
}

/// Returns the keys that decrypt secrets. Agents store them, so that a server can start its containers without the manager.
async fn secrets_key(State(control): State<Control>, Extension(who): Extension<Principal>) -> Result<Json<String>, ApiError> {
    calling_server(&control, &who)?;
    Ok(Json(control.secrets.export(&control.cache.current().state.keyring.keys)))
}

/// Issues a new certificate for a server, but only for the key that it joined with.
async fn renew(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Body(request): Body<String>,
) -> Result<Json<String>, ApiError> {
    let spec = calling_server(&control, &who)?;
    let valid = Duration::from_secs(CERTIFICATE_DAYS * 24 * 3600);
    let certificate = control.authority.sign(&request, &Subject::Server(spec.name.clone()), valid, &[spec.address])?;
    if wire::identity::fingerprint(&certificate)? != spec.key_fingerprint {
        return Err(Error::not_allowed(format!("server {} joined with another key", spec.name)).into());
    }
    control.events.record(ObjectKind::Server, spec.name.as_str(), "has its certificate renewed");
    Ok(Json(certificate))
}

/// The addresses that an agent reports for its server.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Whereabouts")]
pub struct AddressQuery {
    /// The address at which other servers now reach this server. Unchanged if absent.
    address: Option<IpAddr>,
    /// The source address of this connection as seen on the server. If the manager sees a different one, the server is behind
    /// NAT.
    source: Option<IpAddr>,
}

/// The addresses that an agent reports for its server, and the peer address that its request came from.
struct AgentAddresses {
    advertised: Option<IpAddr>,
    source: Option<IpAddr>,
    peer: Option<IpAddr>,
}

impl<S: Send + Sync> FromRequestParts<S> for AgentAddresses {
    type Rejection = QueryRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, QueryRejection> {
        let Query(AddressQuery { address, source }) = Query::try_from_uri(&parts.uri)?;
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>().map(|ConnectInfo(peer)| peer.ip().to_canonical());
        Ok(Self { advertised: address, source, peer })
    }
}

async fn hello(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    addresses: AgentAddresses,
    Body(facts): Body<ServerFacts>,
) -> Result<Json<ChangeSummary>, ApiError> {
    let cached = control.cache.current();
    let spec = access::calling_server(&cached.state, &who)?;
    let address = current_address(&control, spec, &addresses);
    let origin = addresses.source.zip(addresses.peer).map(|(sent, seen)| plan::Origin {
        sent,
        seen,
        has_address: addresses.advertised.is_some(),
    });
    let mesh = Member { nat: origin.and_then(|origin| plan::detect_nat(&cached.state, spec, origin)), ..spec.mesh };
    let fresh = ServerSpec { facts, address, mesh, ..spec.as_ref().clone() };
    if fresh == **spec {
        return Ok(Json(ChangeSummary { revision: 0, unchanged: true, summary: Vec::new() }));
    }
    let writes = Decision::default().put(&cached, store_key::for_name(store_key::SERVERS, &fresh.name), &fresh)?;
    let commit = store::Commit { guards: writes.guards, writes: writes.writes };
    match control.store.commit(commit).await {
        Ok(revision) => {
            control.cache.wait_for_revision(revision).await;
            control.wake_planner.wake();
            Ok(Json(ChangeSummary { revision, unchanged: false, summary: Vec::new() }))
        }
        Err(error @ store::StoreError::Refused { .. }) => Err(crate::store_codec::store_error(error).into()),
        // The server's hardware and software details will be stored on a later `hello` request. Until then its reports are
        // accepted and it receives assignments as usual.
        Err(error) => {
            tracing::warn!(server = %spec.name, %error, "cannot store a server's facts");
            Ok(Json(ChangeSummary { revision: 0, unchanged: true, summary: Vec::new() }))
        }
    }
}

/// Returns the address to record for a server. An address recorded for another server is accepted only if the request comes from
/// that address. This proves that the other server has moved too, for example after a power cut in which all servers got new
/// addresses.
fn current_address(control: &Control, spec: &ServerSpec, addresses: &AgentAddresses) -> IpAddr {
    let Some(now) = addresses.advertised.filter(|now| *now != spec.address) else { return spec.address };
    let state = control.cache.current().state;
    let other = state.servers.values().find(|other| other.address == now);
    if let Some(other) = other.filter(|_| addresses.peer != Some(now)) {
        control.events.record(
            ObjectKind::Server,
            spec.name.as_str(),
            format!("has the address {now}, which is that of {}", other.name),
        );
        return spec.address;
    }
    control.events.record(ObjectKind::Server, spec.name.as_str(), format!("is at {now} now, and was at {}", spec.address));
    now
}

async fn assignment(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let spec = calling_server(&control, &who)?;
    if let Some(text) = headers.get(heartbeat::HEADER).and_then(|value| value.to_str().ok()) {
        control.heartbeats.set_key(&spec.name, heartbeat::Key::from_hex(text)?);
    }
    control.heartbeats.record_contact(&spec.name);
    Ok(wire::server::ndjson(agent_session::assignments(control, spec.name.clone())).into_response())
}

async fn report(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Body(report): Body<Report>,
) -> Result<Json<()>, ApiError> {
    let spec = calling_server(&control, &who)?;
    if report.server != spec.name {
        return Err(Error::not_allowed(format!("server {} may not report for {}", spec.name, report.server)).into());
    }
    control.heartbeats.record_report(&spec.name);
    let name = spec.name.clone();
    if let Some(former) = control.cache.set_report(report) {
        let state = control.cache.current().state;
        record_report_events(&control.events, &state, &name, former.as_deref());
        control.wake_planner.wake();
    }
    Ok(Json(()))
}

/// Records events for the instance changes between two reports of a server.
fn record_report_events(events: &Events, state: &ClusterState, server: &Name, previous: Option<&Report>) {
    let Some(report) = state.reports.get(server) else { return };
    for (owner, placement) in state.placements().filter(|(_, placement)| placement.server == *server) {
        let Some(now) = report.instances.get(&placement.id) else { continue };
        let before = previous.and_then(|former| former.instances.get(&placement.id));
        if let Some(message) = transition(before, now) {
            let name = owner.instance_name(placement);
            let message =
                if now.phase == Phase::Running { format!("{message} on {server} at {}", placement.address) } else { message };
            events.record(ObjectKind::Container, name, message);
        }
    }
}

/// Returns the event message for an instance's new state, or `None` if the change is not worth an event.
fn transition(before: Option<&InstanceReport>, now: &InstanceReport) -> Option<String> {
    let (phase, health) = before.map_or((None, None), |before| (Some(before.phase), Some(before.health)));
    let because = now.message.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    if phase != Some(now.phase) {
        return match now.phase {
            Phase::Running => Some("running".to_owned()),
            Phase::Failed => Some(format!("failed{because}")),
            Phase::BackOff => Some(format!("ended, will be started again{because}")),
            Phase::Exited => {
                Some(now.exit_code.map_or_else(|| "stopped".to_owned(), |code| format!("ended with exit code {code}")))
            }
            Phase::Frozen => Some("frozen".to_owned()),
            Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping => None,
        };
    }
    // The count of out-of-memory kills restarts with each run, so only reports of the same run are compared.
    let starved =
        before.filter(|before| before.started == now.started).map_or(0, |before| now.starved.saturating_sub(before.starved));
    if starved > 0 {
        return Some(match starved {
            1 => "a process beside its program was killed for want of memory".to_owned(),
            several => format!("{several} processes beside its program were killed for want of memory"),
        });
    }
    let changed = health != Some(now.health);
    match now.health {
        Health::Unhealthy if changed => Some(format!("unhealthy{because}")),
        Health::Healthy if changed && health == Some(Health::Unhealthy) => Some("healthy again".to_owned()),
        Health::Unready if changed => Some(format!("not ready{because}")),
        Health::Healthy if changed && health == Some(Health::Unready) => Some("ready again".to_owned()),
        _ => None,
    }
}
