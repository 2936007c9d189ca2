//! Recovers volumes whose data is not on the recorded server, because the manager was restored from a backup that is older than
//! their last move.

use super::{Group, mounting, relocated};
use api::{
    ClusterState, Name,
    backup::contents::Contents,
    plan::Owner,
    volume::{Departure, Volume},
};
use std::{collections::BTreeMap, sync::Arc};

/// The amount by which a volume's epoch is raised when it is reassigned to the server that has its data. The epoch counts changes
/// of server, and servers may have stored higher values than the restored manager has seen.
pub(crate) const SKIPPED_EPOCHS: u64 = 1 << 20;

/// Registers backed-up volumes in the cluster state, pinned to the server that saved them, so that they are never recreated empty
/// elsewhere. This applies to each volume that only standalone containers use, and that was on a single server other than the
/// manager.
pub fn pin_saved(state: &mut ClusterState, manager: &Name, parts: &BTreeMap<Name, Contents>) {
    let others = parts.iter().filter(|(server, _)| *server != manager);
    for (server, name) in others.flat_map(|(server, part)| part.volumes.iter().map(move |name| (server, name))) {
        let is_single = parts.values().filter(|part| part.volumes.contains(name)).count() == 1;
        let lone: Vec<bool> = mounting(state, name).map(|(owner, _)| matches!(owner, Owner::Container(_))).collect();
        if is_single && !lone.is_empty() && !lone.contains(&false) && !state.volumes.contains_key(name) {
            let volume = Volume { name: name.clone(), holder: Some(server.clone()), epoch: 1, ..Volume::default() };
            state.volumes.insert(name.clone(), Arc::new(volume));
        }
    }
}

/// Returns the servers that have data under a volume's name, if the server recorded for that volume reports no such data or has
/// left the cluster.
pub fn servers_with_stray_data<'a>(state: &'a ClusterState, name: &str) -> Vec<&'a Name> {
    let has = |server: &Name| state.reports.get(server).map(|report| report.usage.volumes.contains(name));
    let holder = state.volumes.get(name).and_then(|volume| volume.holder.as_ref());
    let is_missing = holder.is_some_and(|holder| !state.servers.contains_key(holder) || has(holder) == Some(false));
    state.servers.keys().filter(|server| is_missing && has(server) == Some(true)).collect()
}

/// Returns the cluster state after a group of volumes has been reassigned to the server `by`, which already has their data.
/// Existing copies are marked as incomplete until they have been made again.
pub fn adopted(state: &ClusterState, group: &Group, by: &Name) -> ClusterState {
    let mut next = relocated(state, group, by, Departure::Lost);
    for name in group {
        let Some(volume) = next.volumes.get_mut(name).map(Arc::make_mut) else { continue };
        volume.epoch += SKIPPED_EPOCHS;
        volume.copies.values_mut().for_each(|taken| *taken = None);
    }
    next
}
