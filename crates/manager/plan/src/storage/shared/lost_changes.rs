//! Finds the shares and pools that a server knows in a newer version than a store that has lost changes.
//!
//! Unlike for other data, there is no conflict for a user to decide. The older version of a pool is never right, because it lacks
//! the parts that have the newer files, and has those that missed them.

use super::{check_paths_disjoint, find};
use api::{
    ClusterState, Name,
    resource::{Record, Spec, pool::PORTS},
    volume::shared_storage::{PresentSource, Source},
};
use std::{collections::BTreeMap, sync::Arc};

/// The most shares and pools that one server's word can restore.
const MAX_RESTORED: usize = 500;

/// Returns the records to store. It leaves out what could not be admitted beside the stored shares and pools.
///
/// A worker's word restores only pools. Root on a worker can change all their files anyway, and a pool serves only directories
/// that were formatted for it. A share could export any directory of another server.
pub fn newer_sources(state: &ClusterState, server: &Name, present: &BTreeMap<Name, PresentSource>) -> Vec<Record> {
    let is_trusted = state.servers.get(server).is_some_and(|spec| !spec.worker);
    let (mut next, mut found) = (state.clone(), Vec::new());
    for (name, PresentSource { created, changed, source }) in present.iter().take(MAX_RESTORED) {
        let spec: Spec = match source {
            Source::Pool(pool) if pool.ports().all(|port| PORTS.contains(&port)) => pool.clone().into(),
            Source::Share(share) if is_trusted => share.clone().into(),
            _ => continue,
        };
        let stored = find(state, name);
        let is_newer = stored.is_none_or(|stored| stored.spec.kind() == spec.kind() && stored.changed < *changed);
        let is_valid = name.project().is_default() && spec.validate().is_empty();
        if is_newer && is_valid && check_paths_disjoint(&next, name, source).is_ok() {
            let (name, generation) = (name.clone(), stored.map_or(0, |stored| stored.generation) + 1);
            let record =
                Record { name, generation, created: *created, changed: *changed, image_changed: None, spec, history: Vec::new() };
            next.records.insert(Arc::new(record.clone()));
            found.push(record);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::testing::{CHANGED, cluster, name};
    use serde_json::{Value, json};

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
        assert!(restored(false, json!({"overlaps": pool(2, "/srv/tank"), "invalid": pool(2, "/etc")})).is_empty());
    }

    #[test]
    fn a_worker_restores_no_share() {
        let share = json!({"created": 1, "changed": 1, "source": {"share": {"server": "s1", "path": "/home"}}});
        let present = json!({"files": share, "new": pool(2, "/srv/b")});
        assert_eq!(restored(false, present.clone()), ["files 1", "new 1"]);
        assert_eq!(restored(true, present), ["new 1"]);
    }
}
