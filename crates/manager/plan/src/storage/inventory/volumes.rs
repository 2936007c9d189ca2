//! Finds the servers that have a volume, and the workloads that mount it there.

use super::paths::has_volume;
use crate::storage::volume::{mounting, servers_of, servers_with_stray_data};
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    plan::Owner,
    project::ProjectScope,
    volume::Volume,
};
use std::collections::BTreeSet;

/// One of the volumes that have a name.
pub struct VolumePlace<'a> {
    /// The server with the live data.
    pub server: Option<&'a Name>,
    pub record: Option<&'a Volume>,
    /// The containers and jobs that mount it, including stopped ones and those that a server has kept after a recovery.
    pub users: BTreeSet<ObjectRef>,
}

/// Returns the servers that have a volume on disk. If no server has reported the volume yet, returns the servers of the
/// containers that mount it, and the servers without a report on which a job that mounts it has data.
pub fn holders<'a>(state: &'a ClusterState, volume: &str) -> BTreeSet<&'a Name> {
    if let Some(record) = state.volumes.get(volume) {
        return record.holder.iter().collect();
    }
    let reported: BTreeSet<&Name> = state.servers.keys().filter(|server| has_volume(state, server, volume)).collect();
    if !reported.is_empty() {
        return reported;
    }
    let users = state.containers.values().filter(|spec| spec.template.volumes().any(|own| own == volume));
    let placed = users.flat_map(|spec| servers_of(state, Owner::Container(&spec.name)));
    let mut all: BTreeSet<&Name> = placed.filter(|server| state.servers.contains_key(*server)).collect();
    let silent: BTreeSet<&Name> = state.servers.keys().filter(|server| !state.reports.contains_key(*server)).collect();
    if !silent.is_empty() {
        for spec in state.jobs.values().filter(|spec| spec.template.volumes().any(|own| own == volume)) {
            let homes = state.job_plans.get(&spec.name).into_iter().flat_map(|plan| &plan.homes);
            all.extend(homes.map(|home| &home.server).filter(|server| silent.contains(server)));
        }
    }
    all
}

/// Returns the name of every volume in a scope that is registered, or that a server has reported.
pub fn volume_names(state: &ClusterState, scope: ProjectScope) -> BTreeSet<&String> {
    let prefix = scope.project().prefix();
    let mut names: BTreeSet<&String> = scope.entries(&state.volumes).map(|(name, _)| name).collect();
    for report in state.reports.values() {
        let reported = report.usage.volumes.range(prefix.clone()..).take_while(|name| name.starts_with(&prefix));
        names.extend(reported.filter(|name| scope.contains(name)));
    }
    names
}

/// Returns all volumes with this name, since each server may have its own. The registered one comes first.
pub fn volume_places<'a>(state: &'a ClusterState, name: &str) -> Vec<VolumePlace<'a>> {
    let record: Option<&'a Volume> = state.volumes.get(name).map(AsRef::as_ref);
    let is_recorded = |server: &Name| record.is_some_and(|record| record.holder.is_none() || record.servers().contains(server));
    let reported = state.reports.values().filter(|report| report.usage.volumes.contains(name)).map(|report| &report.server);
    let others = reported.filter(|server| state.servers.contains_key(*server) && !is_recorded(server));
    let place = |server: Option<&'a Name>, record: Option<&'a Volume>| VolumePlace {
        server,
        record,
        users: users(state, name, server, record.is_some()),
    };
    let registered = record.map(|record| place(record.holder.as_ref(), Some(record)));
    registered.into_iter().chain(others.map(|server| place(Some(server), None))).collect()
}

fn users(state: &ClusterState, name: &str, server: Option<&Name>, is_registered: bool) -> BTreeSet<ObjectRef> {
    // If the recorded server lacks the volume's data, any volume of this name may have that data. Count those as used too, so
    // that they are not pruned.
    let is_meant = is_registered || !servers_with_stray_data(state, name).is_empty();
    let mut all = BTreeSet::new();
    for (owner, _) in mounting(state, name) {
        let servers = servers_of(state, owner);
        if is_meant || servers.is_empty() || server.is_some_and(|own| servers.contains(own)) {
            all.insert(super::DataOwner::mounting(owner).object);
        }
    }
    for stray in state.recovery_strays() {
        if stray.volumes.contains(name) && (is_registered || server == Some(&stray.server)) {
            all.insert(ObjectRef::new(ObjectKind::Container, api::report::strays::workload_name(&stray.name)));
        }
    }
    all
}
