//! Checks a worker's report of a volume against the store, because an instance that followed it would bring its secrets.

use crate::storage::{
    inventory::paths::has_volume,
    volume::{mounting, servers_of},
};
use api::{ClusterState, Error, Name, volume::anonymous::Slot};

pub(crate) fn is_worker(state: &ClusterState, server: &Name) -> bool {
    state.servers.get(server).is_some_and(|spec| spec.worker)
}

/// Whether a worker reports an unrecorded volume, and no container, job or deleted job shows that it was given that volume.
pub fn is_unconfirmed(state: &ClusterState, server: &Name, volume: &str) -> bool {
    if !is_worker(state, server) || !has_volume(state, server, volume) || state.volumes.contains_key(volume) {
        return false;
    }
    let job = Slot::from_volume_name(volume).map(|slot| slot.job);
    let was_left = state.deleted_jobs.iter().any(|(name, record)| {
        (record.sources.contains(volume) || job == Some(name.as_str())) && record.homes.iter().any(|home| home.server == *server)
    });
    !was_left && !mounting(state, volume).any(|(owner, _)| servers_of(state, owner).contains(server))
}

/// The user has to choose, because ignoring a true report would give the instance an empty volume.
pub(super) fn unconfirmed_error(server: &Name, volume: &str, flag: &str) -> Error {
    Error::usage(format!("the worker {server} reports a volume {volume}, and the cluster has no record of it there"))
        .hint(format!("use it with {flag} {server}, or choose another server"))
}
