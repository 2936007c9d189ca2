//! Changes the cluster's record to the side of a conflict that a user has chosen.

use super::{active, explain::view, held_by};
use crate::storage::volume::{SKIPPED_EPOCHS, adopted, group};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflict, KeptData},
    plan::{ContainerPlan, Placement, ServerChoice},
    volume::{Departure, anonymous::Slot},
};
use std::{collections::BTreeSet, sync::Arc};

/// Returns the conflicts with these ids, and those that hold the same instances. Containers come before volumes, so that a volume
/// that moves finds its container on the target already.
pub fn with_related(state: &ClusterState, ids: &BTreeSet<u64>) -> Result<Vec<DataConflict>> {
    if let Some(id) = ids.iter().find(|id| active(state).all(|conflict| conflict.id != **id)) {
        return Err(Error::not_found(format!("no data conflict {id}")).hint("see: roost cluster conflicts"));
    }
    let chosen = active(state).filter(|conflict| ids.contains(&conflict.id));
    let instances: BTreeSet<_> = chosen.flat_map(|conflict| held_by(state, conflict)).map(|one| one.id).collect();
    let is_related = |conflict: &DataConflict| held_by(state, conflict).iter().any(|one| instances.contains(&one.id));
    let mut all: Vec<_> = active(state).filter(|conflict| ids.contains(&conflict.id) || is_related(conflict)).cloned().collect();
    all.sort_by_key(|conflict| conflict.subject == ConflictSubject::Volume);
    Ok(all)
}

/// Returns the state in which the volumes, plans and containers follow one side of a conflict. The conflict itself stays, and so
/// does the record of a database, which has its own admission.
pub fn resolved(state: &ClusterState, conflict: &DataConflict, keep: KeptData, now: Timestamp) -> Result<ClusterState> {
    let refusal = |why: &str| Error::conflict(format!("{} {why}", conflict.name)).hint(view(conflict).fix);
    let newer = match (keep, &conflict.newer) {
        (KeptData::Recorded, _) => return Ok(confirmed(state, conflict)),
        (KeptData::Newer, Some(newer)) if state.servers.contains_key(newer) => newer,
        (KeptData::Newer, _) => return Err(refusal("has no newer data on any server")),
    };
    match conflict.subject {
        ConflictSubject::Database if conflict.cause == ConflictCause::Superseded => Ok(state.clone()),
        ConflictSubject::Database => Err(refusal("has its newer data in a replica, which must be promoted")),
        ConflictSubject::Instance => Ok(with_home(state, &conflict.name, newer, now)),
        ConflictSubject::Container if conflict.stray.is_none() => Err(refusal("was created again from another image")),
        ConflictSubject::Container => with_stray(state, conflict, newer, now)
            .ok_or_else(|| refusal(&format!("is not among the strays that {newer} reports"))),
        ConflictSubject::Volume if !super::is_active(state, conflict) => Ok(state.clone()),
        ConflictSubject::Volume => {
            let together = group(state, &conflict.name);
            let has_newer = |name: &String| {
                let has_copy = state.volumes.get(name).is_some_and(|one| one.copies.get(newer).is_some_and(Option::is_some));
                has_copy || state.reports.get(newer).is_some_and(|report| report.usage.volumes.contains(name))
            };
            match together.iter().find(|name| **name != conflict.name && !has_newer(name)) {
                Some(other) => Err(refusal(&format!("is mounted together with volume {other}, which {newer} does not have"))),
                None => Ok(adopted(state, &together, newer)),
            }
        }
    }
}

/// Gives a superseded volume an epoch above the lost ones, so that the other server keeps its data as a snapshot. The volume of a
/// deleted server loses its holder, and is created again where it is mounted next.
fn confirmed(state: &ClusterState, conflict: &DataConflict) -> ClusterState {
    let mut next = state.clone();
    let volume = next.volumes.get_mut(&conflict.name).filter(|_| conflict.subject == ConflictSubject::Volume);
    match (volume.map(Arc::make_mut), conflict.cause) {
        (Some(volume), ConflictCause::Superseded) => {
            volume.epoch += SKIPPED_EPOCHS;
            volume.copies.values_mut().for_each(|taken| *taken = None);
            volume.former.extend(conflict.newer.clone().map(|newer| (newer, Departure::Lost)));
        }
        (Some(volume), ConflictCause::ServerDeleted) => volume.holder = None,
        _ => {}
    }
    next
}

/// Records a slot's data on another server. The planner then places the slot there.
fn with_home(state: &ClusterState, instance: &str, server: &Name, now: Timestamp) -> ClusterState {
    let (mut next, slot) = (state.clone(), Slot::from_instance_name(instance));
    if let Some((slot, plan)) = slot.and_then(|slot| Some((slot.number, Arc::make_mut(next.job_plans.get_mut(slot.job)?)))) {
        plan.placements.retain(|one| one.slot != slot);
        plan.failures.retain(|failures| failures.slot != slot);
        plan.homes.iter_mut().filter(|home| home.slot == slot).for_each(|home| (home.server, home.since) = (server.clone(), now));
    }
    next
}

/// Makes the stray that has a container's newer files the container's instance.
fn with_stray(state: &ClusterState, conflict: &DataConflict, server: &Name, now: Timestamp) -> Option<ClusterState> {
    let stray = state.recovery_strays().into_iter().find(|one| one.server == *server && Some(one.id) == conflict.stray)?;
    let (mut next, old) = (state.clone(), super::container_placement(state, &conflict.name)?);
    let spec = Arc::make_mut(next.containers.get_mut(conflict.name.as_str())?);
    (spec.server, spec.address) = (Some(server.clone()), None);
    let is_free = |address| state.placements().all(|(_, one)| one.id == old.id || one.address != address);
    let placement = Placement {
        id: stray.id,
        server: server.clone(),
        address: stray.addresses.first().copied().filter(|address| is_free(*address))?,
        placed: now.max(spec.created),
        reason: ServerChoice::Requested.into(),
        ..old.clone()
    };
    next.container_plans.insert(spec.name.clone(), Arc::new(ContainerPlan { placement: Some(placement), waiting: Vec::new() }));
    Arc::make_mut(&mut next.lost_ids).removed.entry(server.clone()).or_default().insert(stray.id);
    Some(next)
}
