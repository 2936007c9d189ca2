//! Compares the data that a server presents with the cluster's record, after one of the two has gone back.

use crate::storage::inventory::holdings::{self, Holding, volume_conflict};
use api::{
    ClusterState, InstanceId, Name, Timestamp,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflict, PresentInstance, ServerData},
    volume::Volume,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A server, with the data that its agent has presented.
#[derive(Clone, Copy)]
pub struct Presented<'a> {
    pub server: &'a Name,
    pub data: &'a ServerData,
}

/// Returns the instances that lost changes have put on a server: new ones from the id `first` on, and those that moved there.
pub fn lost_instances(state: &ClusterState, server: &Name, data: &ServerData, first: u64) -> BTreeSet<InstanceId> {
    let planned: BTreeMap<_, _> = state.placements().map(|(owner, one)| (one.id, (owner, one))).collect();
    let is_lost = |present: &&PresentInstance| match planned.get(&present.id) {
        Some((owner, one)) => {
            one.server != *server || present.name.as_ref().is_some_and(|name| *name != owner.instance_name(one))
        }
        None => present.id.0 >= first,
    };
    data.instances.iter().filter(is_lost).map(|present| present.id).collect()
}

/// Returns the conflicts between a server and a store that has lost changes. `lost` is the result of [`lost_instances`].
pub fn after_lost_changes(
    state: &ClusterState,
    Presented { server, data }: Presented<'_>,
    lost: &BTreeSet<InstanceId>,
    now: Timestamp,
) -> Vec<DataConflict> {
    let successors = data.instances.iter().filter(|present| lost.contains(&present.id));
    let mut found: Vec<_> = successors.filter_map(|present| superseded(state, server, present, now)).collect();
    for (name, epoch) in data.epochs.iter().filter(|(name, _)| data.volumes.contains(*name)) {
        let volume = state.volumes.get(name).filter(|volume| volume.holder.as_ref() != Some(server) && volume.epoch < *epoch);
        found.extend(volume.and_then(|volume| volume_conflict(volume, ConflictCause::Superseded, now)).map(|conflict| {
            let (recorded_generation, found_generation) = (Some(conflict.version), Some(*epoch));
            DataConflict { newer: Some(server.clone()), recorded_generation, found_generation, ..conflict }
        }));
    }
    for holding in holdings::on(state, server).filter(|holding| !has_instance(data, holding)) {
        let cause = match holding.replica {
            _ if is_missing(state, &holding, data) => ConflictCause::Missing,
            Some(_) => ConflictCause::Demoted,
            None => continue,
        };
        found.push(holding.conflict(state, cause, now));
    }
    let lacking = held_by(state, server).filter(|volume| !data.volumes.contains(&volume.name));
    found.extend(lacking.filter_map(|volume| with_newest_copy(volume, ConflictCause::Missing, now)));
    found
}

/// Returns the registered volumes whose live data is recorded on a server.
fn held_by<'a>(state: &'a ClusterState, server: &'a Name) -> impl Iterator<Item = &'a Arc<Volume>> {
    state.volumes.values().filter(move |volume| volume.holder.as_ref() == Some(server) && volume.external.is_none())
}

/// Returns a volume's conflict, in which its newest copy is the newer data.
fn with_newest_copy(volume: &Volume, cause: ConflictCause, now: Timestamp) -> Option<DataConflict> {
    let newest = volume.copies.iter().filter(|(_, taken)| taken.is_some()).max_by_key(|(_, taken)| **taken);
    Some(DataConflict { newer: newest.map(|(copy, _)| copy.clone()), ..volume_conflict(volume, cause, now)? })
}

/// Returns the conflict if a lost instance has continued the data of a recorded one.
fn superseded(state: &ClusterState, server: &Name, present: &PresentInstance, now: Timestamp) -> Option<DataConflict> {
    let holding = holdings::named(state, present.name.as_ref()?)?;
    let is_container = holding.subject == ConflictSubject::Container;
    // On the same server, the recorded instance finds the newer volumes. Only a container's own files are left behind.
    let has_moved = holding.server != server && !holding.follows_volume(state);
    let image = holding.template.containers.first().and_then(|first| first.image.digest.as_ref());
    (is_container || has_moved).then(|| DataConflict {
        newer: Some(server.clone()),
        recorded_generation: holding.instance.map(|id| id.0).filter(|id| *id != present.id.0),
        found_generation: Some(present.id.0).filter(|_| holding.instance != Some(present.id)),
        stray: Some(present.id).filter(|_| is_container && image == present.image.as_ref()),
        ..holding.conflict(state, ConflictCause::Superseded, now)
    })
}

fn has_instance(data: &ServerData, holding: &Holding<'_>) -> bool {
    let is_own = |present: &PresentInstance| {
        present.name.as_ref().map_or(Some(present.id) == holding.instance, |name| *name == holding.name)
    };
    data.instances.iter().any(is_own)
}

/// Whether the recorded instance would start with nothing in place of its data.
fn is_missing(state: &ClusterState, holding: &Holding<'_>, data: &ServerData) -> bool {
    let lacks_files = holding.subject == ConflictSubject::Container && !has_instance(data, holding);
    !holding.follows_volume(state) && (lacks_files || holding.lacks_volumes(state, &data.volumes))
}

/// Returns the conflicts of a server whose disk has gone back. `presented` is its data, with the disk's recorded generation. It is
/// absent for a manager's server, whose disk has gone back together with the store.
///
/// A container that has only its own files runs on, because no newer version of them exists anywhere.
pub fn after_reverted_disk(
    state: &ClusterState,
    server: &Name,
    presented: Option<(&ServerData, u64)>,
    now: Timestamp,
) -> Vec<DataConflict> {
    let instances = holdings::on(state, server).filter_map(|holding| {
        let has_volumes = !holding.volumes(state).is_empty()
            || holding.subject == ConflictSubject::Instance
                && crate::storage::locality::has_anonymous_volumes(state, &holding.template);
        let cause = match presented {
            Some((data, _)) if is_missing(state, &holding, data) => ConflictCause::Missing,
            _ if has_volumes && !holding.follows_volume(state) => ConflictCause::DiskReverted,
            _ => return None,
        };
        Some(DataConflict { newer: holding.replica.cloned(), ..holding.conflict(state, cause, now) })
    });
    let volumes = held_by(state, server).filter_map(|volume| {
        let is_missing = presented.is_some_and(|(data, _)| !data.volumes.contains(&volume.name));
        with_newest_copy(volume, if is_missing { ConflictCause::Missing } else { ConflictCause::DiskReverted }, now)
    });
    let (found_generation, recorded_generation) = presented.map(|(data, recorded)| (data.disk.generation, recorded)).unzip();
    instances.chain(volumes).map(|conflict| DataConflict { recorded_generation, found_generation, ..conflict }).collect()
}

/// Returns the conflicts of a server that has another disk, as after `roost restore`. The user has asked for the data of that disk,
/// so only missing volumes and databases with a newer replica are in doubt. `is_newer` says whether a server's disk has outlived
/// the former disk of this one.
pub fn after_other_disk(
    state: &ClusterState,
    Presented { server, data }: Presented<'_>,
    is_newer: impl Fn(&Name) -> bool,
    now: Timestamp,
) -> Vec<DataConflict> {
    let conflict = |holding: Holding<'_>| {
        let newer = holding.replica.filter(|replica| is_newer(replica)).cloned();
        let cause = match &newer {
            _ if holding.follows_volume(state) => return None,
            _ if holding.lacks_volumes(state, &data.volumes) => ConflictCause::Missing,
            Some(_) => ConflictCause::DiskReplaced,
            None => return None,
        };
        Some(DataConflict { newer, ..holding.conflict(state, cause, now) })
    };
    holdings::on(state, server).filter_map(conflict).collect()
}

/// Returns the conflicts that keep the data of a deleted server from being replaced by nothing.
pub fn after_deletion(state: &ClusterState, server: &Name, now: Timestamp) -> Vec<DataConflict> {
    let conflict = |holding: Holding<'_>| DataConflict {
        newer: holding.replica.cloned(),
        ..holding.conflict(state, ConflictCause::ServerDeleted, now)
    };
    // A volume with a complete copy fails over instead.
    let only = held_by(state, server).filter(|volume| volume.copies.values().all(Option::is_none));
    let volumes = only.filter_map(|volume| volume_conflict(volume, ConflictCause::ServerDeleted, now));
    holdings::on(state, server).filter(|holding| !holding.follows_volume(state)).map(conflict).chain(volumes).collect()
}
