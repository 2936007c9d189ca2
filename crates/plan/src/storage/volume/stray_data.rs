//! Volumes whose data is not where the cluster believes, because the manager was restored from a backup older than their last move.

use super::{Group, mounting, relocated};
use api::{
    ClusterState, Name,
    backup::contents::Contents,
    plan::Owner,
    volume::{Departure, Volume},
};
use std::{collections::BTreeMap, sync::Arc};

/// Servers may remember epochs that the restored manager has not seen.
const SKIPPED_EPOCHS: u64 = 1 << 20;

/// Records where the saved volumes of lone containers on other servers were. With a record, a volume is never made again empty.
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

/// The servers that have data under a volume's name, if its holder says that it has none or has left the cluster.
pub fn servers_with_stray_data<'a>(state: &'a ClusterState, name: &str) -> Vec<&'a Name> {
    let has = |server: &Name| state.reports.get(server).map(|report| report.usage.volumes.contains(name));
    let holder = state.volumes.get(name).and_then(|volume| volume.holder.as_ref());
    let is_missing = holder.is_some_and(|holder| !state.servers.contains_key(holder) || has(holder) == Some(false));
    state.servers.keys().filter(|server| is_missing && has(server) == Some(true)).collect()
}

/// The cluster after a server has become the holder of the data that it has. No copy counts until it has been made again.
pub fn adopted(state: &ClusterState, group: &Group, by: &Name) -> ClusterState {
    let mut next = relocated(state, group, by, Departure::Lost);
    for name in group {
        let Some(volume) = next.volumes.get_mut(name).map(Arc::make_mut) else { continue };
        volume.epoch += SKIPPED_EPOCHS;
        volume.copies.values_mut().for_each(|taken| *taken = None);
    }
    next
}
