//! Rotates the servers' WireGuard keys: decides when a rotation starts, and what its next step is.
//!
//! A server generates a new key, all other servers accept it alongside the old one, the server switches, and the old key is
//! dropped. Each step is stored before the next starts, and the mesh works after each, so a rotation can pause at any step for
//! any length of time.

use crate::resource::network;
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::server::{Liveness, ServerSpec},
    network::{
        mesh::{KEY_AGE, Rotation},
        wireguard::PublicKey,
    },
    resource::NetworkType,
};

/// Returns the updated server specs that start a key rotation on the named servers, or on all servers if `names` is empty. A
/// rotation that is already in progress continues.
pub fn request(state: &ClusterState, names: &[Name]) -> Result<Vec<ServerSpec>> {
    if let Some(name) = names.iter().find(|name| !state.servers.contains_key(*name)) {
        return Err(Error::not_found(format!("no server {name}")).hint("see: roost server list"));
    }
    if let Some(name) = unreachable_server(state) {
        return Err(Error::conflict(format!("server {name} does not answer, and a key that it does not know would cut it off"))
            .hint(format!("start it, or remove it: roost server delete {name}")));
    }
    let asked = state.servers.values().filter(|server| names.is_empty() || names.contains(&server.name));
    Ok(asked.filter(|server| server.mesh.rotation.is_none()).filter_map(|server| start(server)).collect())
}

/// Returns the server specs that change now, because a rotation takes its next step or the oldest key is due for rotation.
pub fn steps(state: &ClusterState, now: Timestamp) -> Vec<ServerSpec> {
    let aged = oldest_key(state).filter(|(_, due)| *due <= now).and_then(|(server, _)| start(server));
    state.servers.values().filter_map(|server| advance(state, server, now)).chain(aged).collect()
}

/// Returns the time until the oldest key is due for rotation. `None` means that no rotation can start until the cluster changes.
pub fn next_due(state: &ClusterState, now: Timestamp) -> Option<Span> {
    oldest_key(state).map(|(_, due)| due.since(now))
}

/// Returns the server with the oldest key, and the time at which that key is due for rotation. Returns `None` while another
/// rotation is in progress or a server is not alive, and in a cluster without an encrypted network.
fn oldest_key(state: &ClusterState) -> Option<(&ServerSpec, Timestamp)> {
    let cluster = state.cluster.as_ref()?;
    let mut kinds = std::iter::once(cluster.network).chain(network::all(state).map(|(_, network)| network.kind));
    let is_busy = || state.servers.values().any(|server| server.mesh.rotation.is_some());
    if !kinds.any(|kind| kind == NetworkType::Wireguard) || is_busy() || unreachable_server(state).is_some() {
        return None;
    }
    let server =
        state.servers.values().filter(|server| server.facts.wireguard.is_some()).min_by_key(|server| server.key_created_at())?;
    Some((server, server.key_created_at().after(cluster.key_age.unwrap_or(KEY_AGE))))
}

/// Returns a server that is not alive from the manager's point of view. Such a server blocks rotation, because it may still
/// exchange packets with the others.
fn unreachable_server(state: &ClusterState) -> Option<&Name> {
    state.servers.keys().find(|name| state.liveness(name) != Liveness::Alive)
}

fn start(server: &ServerSpec) -> Option<ServerSpec> {
    Some(with_rotation(server, Rotation { old: server.facts.wireguard?, new: None, accepted: false }))
}

fn with_rotation(server: &ServerSpec, rotation: Rotation) -> ServerSpec {
    let mut fresh = server.clone();
    fresh.mesh.rotation = Some(rotation);
    fresh
}

fn advance(state: &ClusterState, server: &ServerSpec, now: Timestamp) -> Option<ServerSpec> {
    let rotation = server.mesh.rotation?;
    // The agent reconnected after switching keys, and reported the new key in its server facts.
    if let Some(key) = server.facts.wireguard.filter(|key| *key != rotation.old) {
        return Some(finish(server, key, now));
    }
    let own = state.reports.get(&server.name)?.keys.own?;
    if Some(own.current) == rotation.new {
        return Some(finish(server, own.current, now));
    }
    let new = own.next.filter(|_| own.current == rotation.old)?;
    let accepted = rotation.new == Some(new) && (rotation.accepted || is_accepted(state, server, new));
    let next = Rotation { new: Some(new), accepted, ..rotation };
    (next != rotation).then(|| with_rotation(server, next))
}

fn is_accepted(state: &ClusterState, owner: &ServerSpec, key: PublicKey) -> bool {
    let accepts = |name: &Name| state.reports.get(name).is_some_and(|report| report.keys.accepted.contains(&key));
    unreachable_server(state).is_none() && state.servers.keys().filter(|name| **name != owner.name).all(accepts)
}

fn finish(server: &ServerSpec, key: PublicKey, now: Timestamp) -> ServerSpec {
    let mut fresh = server.clone();
    (fresh.facts.wireguard, fresh.mesh.rotation, fresh.mesh.rotated) = (Some(key), None, Some(now));
    fresh
}
