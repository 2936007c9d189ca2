//! Finds the shares and pools that a server knows in a newer version than a store that has lost changes.
//!
//! Unlike for other data, there is no conflict for a user to decide. The older version of a pool is never right, because it lacks
//! the parts that have the newer files, and has those that missed them.

use super::{entry_of, find};
use api::{
    ClusterState, Name, Timestamp,
    resource::{Kind, Record, Spec, pool::PORTS},
    volume::shared_storage::{PresentSource, Source},
};
use std::collections::BTreeMap;

/// The most shares and pools that one server's word can restore.
const MAX_RESTORED: usize = 500;
/// The latest time of a change that is believed. Each later change needs a higher one, so a worker must not use them up.
const MAX_CHANGED: Timestamp = Timestamp(1 << 48);

/// Returns the records to store.
///
/// A worker's word restores only pools. Root on a worker can change all their files anyway, and a pool serves only directories
/// that were formatted for it. A share could export any directory of another server.
pub fn newer_sources(state: &ClusterState, server: &Name, present: &BTreeMap<Name, PresentSource>) -> Vec<Record> {
    let is_trusted = state.servers.get(server).is_some_and(|spec| !spec.worker);
    let mut found = Vec::new();
    for (name, PresentSource { created, changed, source }) in present.iter().take(MAX_RESTORED) {
        let spec: Spec = match source {
            Source::Pool(pool) if pool.ports().all(|port| PORTS.contains(&port)) => pool.clone().into(),
            Source::Share(share) if is_trusted => share.clone().into(),
            _ => continue,
        };
        let stored = find(state, name);
        let is_newer = stored.is_none_or(|stored| stored.spec.kind() == spec.kind() && stored.changed < *changed);
        // A server that has missed a deletion must not undo it, least of all with an older version than the trash has.
        let is_deleted = entry_of(state, name, *created).is_some_and(|(_, deleted)| deleted.record.changed >= *changed);
        if is_newer && !is_deleted && *changed <= MAX_CHANGED && name.project().is_default() && spec.validate().is_empty() {
            let (name, generation) = (name.clone(), stored.map_or(0, |stored| stored.generation) + 1);
            let (created, changed) = (*created, *changed);
            found.push(Record { name, generation, created, changed, image_changed: None, spec, history: Vec::new() });
        }
    }
    found
}

/// Returns the newer pool that has a port of this one. The lost changes have then deleted this pool, and it must not run.
pub(super) fn successor<'a>(state: &'a ClusterState, record: &Record) -> Option<&'a Name> {
    let Spec::Pool(own) = &record.spec else { return None };
    let has_port = |spec: &Spec| matches!(spec, Spec::Pool(pool) if pool.ports().any(|port| own.ports().any(|one| one == port)));
    let mut others = state.records.of_kind(Kind::Pool).filter(|other| other.name != record.name);
    others.find(|other| other.changed > record.changed && has_port(&other.spec)).map(|other| &other.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::{
        admit, assigned_sources, health,
        testing::{CHANGED, cluster, move_to_trash, name},
    };
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn pool(changed: u64, directory: &str) -> Value {
        let parts = [1, 2].map(|number| json!({"server": format!("s{number}"), "path": directory, "port": 7600 + number}));
        json!({"created": 1, "changed": changed, "source": {"pool": {"type": "moosefs", "replicas": 2, "parts": parts}}})
    }

    fn restored(is_worker: bool, present: Value) -> Vec<String> {
        let (mut state, _) = cluster("moosefs", [json!({}), json!({}), json!({})]);
        Arc::make_mut(state.servers.get_mut(&name("s2")).unwrap()).worker = is_worker;
        let found = newer_sources(&state, &name("s2"), &api::json::from_value(present).unwrap());
        found.iter().map(|record| format!("{} {}", record.name, record.generation)).collect()
    }

    #[test]
    fn newer_and_unknown_pools_are_restored_and_older_ones_are_not() {
        assert_eq!(restored(false, json!({"tank": pool(CHANGED + 1, "/srv/a"), "new": pool(2, "/srv/b")})), ["new 1", "tank 2"]);
        assert!(restored(false, json!({"tank": pool(CHANGED, "/srv/a")})).is_empty());
        assert!(restored(false, json!({"endless": pool(u64::MAX, "/srv/a"), "invalid": pool(2, "/etc")})).is_empty());
    }

    #[test]
    fn a_deleted_pool_gives_way_to_the_one_that_has_its_ports() {
        let (mut state, old) = cluster("gluster", [json!({}), json!({}), json!({})]);
        let present = json!({"new": {"created": 2, "changed": CHANGED + 1, "source": old.spec.storage_source()}});
        for record in newer_sources(&state, &name("s2"), &api::json::from_value(present).unwrap()) {
            state.records.insert(Arc::new(record));
        }
        assert_eq!(Vec::from_iter(assigned_sources(&state).into_keys()), [name("new")]);
        assert_eq!(health(&state, &old).unwrap().problems[0], "s1:/srv/tank: the newer pool new has its ports");
        assert!(admit(&state, old).unwrap_err().message.contains("the newer pool new"));
    }

    #[test]
    fn a_pool_in_the_trash_returns_only_in_a_newer_version() {
        let (mut state, record) = cluster("moosefs", [json!({}), json!({}), json!({})]);
        move_to_trash(&mut state, &record);
        let count = |changed| {
            let present = api::json::from_value(json!({"tank": pool(changed, "/srv/tank")})).unwrap();
            newer_sources(&state, &name("s2"), &present).len()
        };
        assert_eq!([CHANGED - 1, CHANGED, CHANGED + 1].map(count), [0, 0, 1]);
    }

    #[test]
    fn a_worker_restores_no_share() {
        let share = json!({"created": 1, "changed": 1, "source": {"share": {"server": "s1", "path": "/home"}}});
        let present = json!({"files": share, "new": pool(2, "/srv/b")});
        assert_eq!(restored(false, present.clone()), ["files 1", "new 1"]);
        assert_eq!(restored(true, present), ["new 1"]);
    }
}
