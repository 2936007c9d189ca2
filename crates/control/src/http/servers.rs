//! The routes that join, show, drain, change and remove servers, and the routes for tokens.

use super::{
    JsonResult, advertised_address,
    watch::{WatchQuery, watch},
    write::{Decision, DryRun, RemoveQuery, change},
};
use crate::{
    Control,
    admit::container::no_server,
    state_cache::CachedState,
    tokens::{self, Grant},
    view,
};
use api::{
    ClusterState, Error, Name, Timestamp,
    cluster::{
        event::ObjectKind,
        server::{Liveness, ServerSpec},
        store_key,
    },
    path,
    plan::ContainerPlan,
    view::{ChangeSummary, JoinRequest, JoinResponse, ServerView, Token},
};
use axum::{
    Extension, Json, Router,
    extract::{ConnectInfo, Path, Query, State},
    response::{IntoResponse, Response},
    routing::{delete, get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use wire::{
    identity::{Principal, Subject},
    server::Body,
};

/// How long a server's certificate is valid, in days.
pub const CERTIFICATE_DAYS: u64 = 365;

pub fn routes() -> Router<Control> {
    let one = format!("{}/{{name}}", path::SERVERS);
    Router::new()
        .route(path::JOIN, post(join))
        .route(path::TOKENS, get(list_tokens).post(create_token))
        .route(&format!("{}/{{id}}", path::TOKENS), delete(revoke_token))
        .route(path::SERVERS, get(list))
        .route(&one, get(show).patch(set).delete(remove))
        .route(&format!("{one}/drain"), post(|s, p, q| drain(s, p, q, true)))
        .route(&format!("{one}/undrain"), post(|s, p, q| drain(s, p, q, false)))
}

async fn list(State(control): State<Control>, Query(query): Query<WatchQuery>) -> Response {
    let all = |cached: &crate::state_cache::CachedState| -> Vec<ServerView> {
        cached.state.servers.values().map(|spec| view::server(&cached.state, spec)).collect()
    };
    if query.watch {
        return watch(&control, move |cached| Some(all(cached)));
    }
    Json(all(&control.cache.current())).into_response()
}

async fn show(State(control): State<Control>, Path(name): Path<Name>) -> JsonResult<ServerView> {
    let state = control.cache.current().state;
    let spec = state.servers.get(&name).ok_or_else(|| no_server(&state, &name))?;
    Ok(Json(view::server(&state, spec)))
}

async fn drain(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    draining: bool,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let spec = cached.state.servers.get(&name).ok_or_else(|| no_server(&cached.state, &name))?;
        if spec.draining == draining {
            return Ok(Decision::unchanged(format!("server {name} needs no change")));
        }
        let fresh = ServerSpec { draining, ..spec.as_ref().clone() };
        let verb = if draining { "drain" } else { "undrain" };
        Decision::with_summary(format!("{verb} server {name}")).put(
            cached,
            store_key::for_name(store_key::SERVERS, &name),
            &fresh,
        )
    });
    Ok(Json(changed.await?))
}

/// A change to a server's settings. Absent fields are unchanged.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Settings")]
pub struct ServerSettingsRequest {
    /// The labels to set. A label with the value `null` is removed.
    #[serde(default)]
    labels: BTreeMap<String, Option<String>>,
    /// A new subnet for the server's containers. Allowed only while the server has no containers.
    #[serde(default)]
    subnet: Option<ipnet::Ipv4Net>,
}

/// The query parameters of a change to a server.
#[derive(Deserialize, JsonSchema)]
pub struct SettingsQuery {
    /// Report what would change, and change nothing.
    #[serde(default)]
    dry_run: bool,
    /// Fail if a label that is to be removed does not exist.
    #[serde(default)]
    strict: bool,
}

async fn set(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<SettingsQuery>,
    Body(settings): Body<ServerSettingsRequest>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let state = &cached.state;
        let spec = state.servers.get(&name).ok_or_else(|| no_server(state, &name))?;
        let mut fresh = spec.as_ref().clone();
        for (label, value) in &settings.labels {
            if query.strict && value.is_none() && !spec.labels.contains_key(label) {
                let error = Error::not_found(format!("server {name} has no label {label}"));
                return Err(error.hint(format!("see: roost server show {name}")));
            }
            match value {
                Some(value) => fresh.labels.insert(label.clone(), value.clone()),
                None => fresh.labels.remove(label),
            };
        }
        if let Some(subnet) = settings.subnet {
            check_subnet(state, &name, subnet)?;
            if subnet != fresh.subnet && state.placements().any(|(_, placement)| placement.server == name) {
                return Err(Error::conflict(format!("server {name} has containers with addresses of {}", fresh.subnet))
                    .hint("move or remove them first"));
            }
            fresh.subnet = subnet;
        }
        if fresh == **spec {
            return Ok(Decision::unchanged(format!("server {name} needs no change")));
        }
        Decision::with_summary(format!("change server {name}")).put(
            cached,
            store_key::for_name(store_key::SERVERS, &name),
            &fresh,
        )
    });
    Ok(Json(changed.await?))
}

/// Checks that a subnet lies in the cluster's range, is large enough, and overlaps no other server's subnet.
fn check_subnet(state: &api::ClusterState, name: &Name, subnet: ipnet::Ipv4Net) -> api::Result<()> {
    let range = state.cluster.as_ref().map(|cluster| cluster.range);
    if subnet.prefix_len() > 29 || subnet.trunc() != subnet {
        return Err(Error::usage(format!(
            "{subnet} is not a subnet for containers: use a network address and a prefix of 8 to 29"
        )));
    }
    if let Some(range) = range.filter(|range| !range.contains(&subnet)) {
        return Err(Error::usage(format!("subnet {subnet} is outside the cluster's range {range}")));
    }
    let overlap = |other: &&std::sync::Arc<ServerSpec>| {
        other.name != *name && (other.subnet.contains(&subnet) || subnet.contains(&other.subnet))
    };
    match state.servers.values().find(overlap) {
        Some(other) => Err(Error::conflict(format!("subnet {subnet} overlaps {} of server {}", other.subnet, other.name))),
        None => Ok(()),
    }
}

async fn remove(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<RemoveQuery>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let state = &cached.state;
        let spec = state.servers.get(&name).ok_or_else(|| no_server(state, &name))?;
        if spec.manager {
            return Err(Error::conflict(format!("server {name} is the cluster's manager and cannot leave it")));
        }
        if !query.force && state.liveness(&name) != Liveness::Lost {
            check_no_containers(state, spec)?;
        }
        let lone = |plan: &ContainerPlan| plan.placement.as_ref().is_some_and(|placement| placement.server == name);
        if let Some((first, _)) = state.container_plans.iter().find(|(_, plan)| lone(plan)).filter(|_| !query.force) {
            return Err(Error::conflict(format!("{first} is on server {name}, which does not answer, and its files go with it"))
                .hint("start the server again, or repeat with --force"));
        }
        let data =
            plan::storage::shared::data_on(state, &name).or_else(|| plan::storage::locality::slot_with_data_on(state, &name));
        if let Some(data) = data.filter(|_| !query.force) {
            return Err(Error::conflict(format!("server {name} has the data of {data}"))
                .hint("move that data to another server first, or repeat with --force"));
        }
        Ok(Decision::with_summary(format!("remove server {name}")).delete(cached, store_key::for_name(store_key::SERVERS, &name)))
    });
    Ok(Json(changed.await?))
}

/// Rejects a server that still has containers.
fn check_no_containers(state: &ClusterState, server: &ServerSpec) -> api::Result<()> {
    let name = &server.name;
    let held: Vec<_> = state.placements().filter(|(_, placement)| placement.server == *name).collect();
    let Some((first, _)) = held.first() else { return Ok(()) };
    let count = if held.len() == 1 { "1 container".to_owned() } else { format!("{} containers", held.len()) };
    let step = match server.draining {
        true => format!("the drain has not moved {}: wait for it, move or remove what stays", first.name()),
        false => format!("roost server drain {name}"),
    };
    Err(Error::conflict(format!("server {name} still has {count}")).hint(format!("{step}, or repeat with --force")))
}

async fn list_tokens(State(control): State<Control>) -> JsonResult<Vec<Token>> {
    Ok(Json(tokens::list(&control.cache.current(), &control.token_usage)))
}

async fn create_token(State(control): State<Control>, who: Principal, Body(grant): Body<Grant>) -> JsonResult<Token> {
    let (token, write) = tokens::grant(&grant, advertised_address(&control)?, control.authority.fingerprint())?;
    // A token may be used as soon as it is printed, so it must be in the state cache by then. `change` waits for that.
    let decision = |_: &CachedState| Ok(Decision { writes: vec![write.clone()], ..Decision::default() });
    change(&control, false, decision).await?;
    if let Some(asked) = &grant.api {
        control.events.record(
            ObjectKind::Cluster,
            "tokens",
            format!("{who} made token {} with the role {}", token.id, asked.role),
        );
    }
    Ok(Json(token))
}

async fn revoke_token(
    State(control): State<Control>,
    Path(id): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let key = tokens::find(cached, &id)?;
        Ok(Decision::with_summary(format!("revoke token {id}")).delete(cached, key))
    });
    Ok(Json(changed.await?))
}

async fn join(
    State(control): State<Control>,
    peer: Option<Extension<ConnectInfo<SocketAddr>>>,
    Body(request): Body<JoinRequest>,
) -> JsonResult<JoinResponse> {
    tokens::redeem_token(&control.cache.current(), &request.secret)?;
    let peer = peer.map(|Extension(ConnectInfo(peer))| peer.ip().to_canonical());
    let address = request.address.or(peer).ok_or_else(|| Error::usage("a server joins over the network, or says its address"))?;
    let subject = Subject::Server(request.name.clone());
    let valid = Duration::from_secs(CERTIFICATE_DAYS * 24 * 3600);
    let certificate = control.authority.sign(&request.csr, &subject, valid, &[address])?;
    let key_fingerprint = wire::identity::fingerprint(&certificate)?;
    let changed = change(&control, false, |cached| {
        let (token, spend) = tokens::redeem_token(cached, &request.secret)?;
        let server = admit_server(cached, &request, address, &key_fingerprint)?;
        let mut decision = Decision::with_summary(format!("server {} joined", server.name))
            .put(cached, store_key::for_name(store_key::SERVERS, &server.name), &server)?
            .put(cached, store_key::NEXT_SERVER.to_owned(), &(server.number + 1))?;
        decision.guards.push(cached.guard_unchanged(&token));
        decision.writes.push(spend);
        Ok(decision)
    });
    changed.await?;
    let state = control.cache.current().state;
    let server = state.servers.get(&request.name).ok_or_else(|| Error::conflict("the server was removed at once"))?;
    control.events.record(
        ObjectKind::Server,
        request.name.as_str(),
        format!("joined from {address}, containers get {}", server.subnet),
    );
    let authority = control.authority.certificate_pem().to_owned();
    Ok(Json(JoinResponse { server: server.as_ref().clone(), certificate, authority }))
}

fn admit_server(cached: &CachedState, request: &JoinRequest, address: IpAddr, key_fingerprint: &str) -> api::Result<ServerSpec> {
    let state = &cached.state;
    if state.servers.contains_key(&request.name) {
        let name = &request.name;
        return Err(Error::conflict(format!("there is a server {name} already"))
            .hint(format!("join under another name: --name, or roost server delete {name}")));
    }
    if state.containers.contains_key(&request.name) || state.jobs.contains_key(&request.name) {
        return Err(Error::conflict(format!("there is a container or job {} already", request.name))
            .hint("join under another name: --name"));
    }
    if let Some(other) = state.servers.values().find(|server| server.address == address) {
        return Err(Error::conflict(format!("server {} has the address {address} already", other.name))
            .hint("servers behind one NAT router join with their own addresses: --advertise"));
    }
    if let Some(cluster) = state.cluster.as_ref().filter(|cluster| ipnet::IpNet::V4(cluster.range).contains(&address)) {
        return Err(Error::usage(format!("the address {address} is in {}, the range for containers", cluster.range))
            .hint("join with another address of the machine: --advertise"));
    }
    let subnet = match request.subnet {
        Some(subnet) => {
            check_subnet(state, &request.name, subnet)?;
            subnet
        }
        None => plan::next_subnet(state)?,
    };
    Ok(ServerSpec {
        name: request.name.clone(),
        number: cached.next_server,
        address,
        subnet,
        manager: false,
        draining: false,
        labels: request.labels.clone(),
        key_fingerprint: key_fingerprint.to_owned(),
        facts: request.facts.clone(),
        joined: Timestamp(base::env::now_millis()),
        mesh: Default::default(),
    })
}

#[cfg(test)]
mod tests {
    use super::{super::sample, *};
    use api::{image::registry::Access, primitives::quantity::Span};

    /// A user or a script may use a token as soon as it is printed.
    #[tokio::test]
    async fn a_token_is_valid_as_soon_as_it_is_returned() {
        let control = sample::control().await;
        for registry in [None, Some(Access::Pull)] {
            let grant = Grant { valid: Some(Span::seconds(60)), registry, ..Grant::default() };
            let Json(token) = create_token(State(control.clone()), Principal::Root, Body(grant)).await.unwrap();
            assert!(
                tokens::list(&control.cache.current(), &control.token_usage).iter().any(|known| known.id == token.id),
                "{registry:?}"
            );
        }
    }
}
