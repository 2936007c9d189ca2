//! Rotation of WireGuard keys: when one begins, and its next step.
//!
//! A server makes a new key; all others accept it beside the old one; the server switches; the old key is forgotten. Each step is stored
//! before the next begins, and the mesh works after each, so a rotation can stop anywhere for any time.

use crate::noun::network;
use api::{
    Error, Name, Result, Snapshot, Span, Timestamp,
    mesh::{KEY_AGE, Rotation},
    noun::NetworkType,
    server::{Liveness, ServerSpec},
    wireguard::PublicKey,
};

/// The records that begin a rotation for these servers, or for all when none is named. A rotation that is under way goes on.
pub fn request(snapshot: &Snapshot, names: &[Name]) -> Result<Vec<ServerSpec>> {
    if let Some(name) = names.iter().find(|name| !snapshot.servers.contains_key(*name)) {
        return Err(Error::not_found(format!("no server {name}")).hint("see: roost server list"));
    }
    if let Some(name) = silent(snapshot) {
        return Err(Error::conflict(format!("server {name} does not answer, and a key that it does not know would cut it off"))
            .hint(format!("start it, or remove it: roost server delete {name}")));
    }
    let asked = snapshot.servers.values().filter(|server| names.is_empty() || names.contains(&server.name));
    Ok(asked.filter(|server| server.mesh.rotation.is_none()).filter_map(|server| begin(server)).collect())
}

/// The records that change now: rotations take their next step, or the oldest key begins one.
pub fn steps(snapshot: &Snapshot, now: Timestamp) -> Vec<ServerSpec> {
    let aged = oldest(snapshot).filter(|(_, due)| *due <= now).and_then(|(server, _)| begin(server));
    snapshot.servers.values().filter_map(|server| advance(snapshot, server, now)).chain(aged).collect()
}

/// The time until a key is too old. None: only a change of the cluster can begin a rotation.
pub fn due(snapshot: &Snapshot, now: Timestamp) -> Option<Span> {
    oldest(snapshot).map(|(_, due)| due.since(now))
}

/// The next key to be rotated by age, and when. One is rotated at a time, and none in a cluster that encrypts nothing.
fn oldest(snapshot: &Snapshot) -> Option<(&ServerSpec, Timestamp)> {
    let cluster = snapshot.cluster.as_ref()?;
    let mut kinds = std::iter::once(cluster.network).chain(network::all(snapshot).map(|(_, network)| network.kind));
    let is_busy = || snapshot.servers.values().any(|server| server.mesh.rotation.is_some());
    if !kinds.any(|kind| kind == NetworkType::Wireguard) || is_busy() || silent(snapshot).is_some() {
        return None;
    }
    let server =
        snapshot.servers.values().filter(|server| server.facts.wireguard.is_some()).min_by_key(|server| server.keyed())?;
    Some((server, server.keyed().after(cluster.key_age.unwrap_or(KEY_AGE))))
}

/// A server that the manager does not hear may still exchange packets with the others.
fn silent(snapshot: &Snapshot) -> Option<&Name> {
    snapshot.servers.keys().find(|name| snapshot.liveness(name) != Liveness::Alive)
}

fn begin(server: &ServerSpec) -> Option<ServerSpec> {
    Some(rotating(server, Rotation { old: server.facts.wireguard?, new: None, accepted: false }))
}

fn rotating(server: &ServerSpec, rotation: Rotation) -> ServerSpec {
    let mut fresh = server.clone();
    fresh.mesh.rotation = Some(rotation);
    fresh
}

fn advance(snapshot: &Snapshot, server: &ServerSpec, now: Timestamp) -> Option<ServerSpec> {
    let rotation = server.mesh.rotation?;
    // The agent began a session after the switch, and told the key with its facts.
    if let Some(key) = server.facts.wireguard.filter(|key| *key != rotation.old) {
        return Some(finish(server, key, now));
    }
    let own = snapshot.reports.get(&server.name)?.keys.own?;
    if Some(own.current) == rotation.new {
        return Some(finish(server, own.current, now));
    }
    let new = own.next.filter(|_| own.current == rotation.old)?;
    let accepted = rotation.new == Some(new) && (rotation.accepted || is_accepted(snapshot, server, new));
    let next = Rotation { new: Some(new), accepted, ..rotation };
    (next != rotation).then(|| rotating(server, next))
}

fn is_accepted(snapshot: &Snapshot, owner: &ServerSpec, key: PublicKey) -> bool {
    let accepts = |name: &Name| snapshot.reports.get(name).is_some_and(|report| report.keys.accepted.contains(&key));
    silent(snapshot).is_none() && snapshot.servers.keys().filter(|name| **name != owner.name).all(accepts)
}

fn finish(server: &ServerSpec, key: PublicKey, now: Timestamp) -> ServerSpec {
    let mut fresh = server.clone();
    (fresh.facts.wireguard, fresh.mesh.rotation, fresh.mesh.rotated) = (Some(key), None, Some(now));
    fresh
}
