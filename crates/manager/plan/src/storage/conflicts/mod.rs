//! Keeps data from going back in time. It finds [conflicts](DataConflict) between a server's data and the cluster's record of it,
//! says which instances they hold, and resolves them.
//!
//! *Invariant:* a conflict deletes nothing, and an instance that it holds does not run.

mod detect;
mod explain;
mod resolve;

pub use detect::{Presented, after_deletion, after_lost_changes, after_other_disk, after_reverted_disk, lost_instances};
pub(crate) use explain::with_conflicts;
pub use explain::{deletion_effects, view};
pub use resolve::{resolved, with_related};

use super::inventory::holdings::container_placement;
use api::{
    ClusterState, InstanceId, Name,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflict},
    plan::Placement,
    resource::{Db, Kind, Spec},
    volume::anonymous::Slot,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Returns the conflicts that are in force.
pub fn active(state: &ClusterState) -> impl Iterator<Item = &DataConflict> {
    state.data_conflicts.values().flat_map(|all| all.iter()).filter(|conflict| is_active(state, conflict))
}

/// Returns the conflict in force for the object with this name.
pub fn find<'a>(state: &'a ClusterState, subject: ConflictSubject, name: &str) -> Option<&'a DataConflict> {
    active(state).find(|conflict| conflict.subject == subject && conflict.name == name)
}

/// Whether the cluster's record is still the one that the conflict disputes. A promotion, a fail-over, `job start-empty` and a
/// deletion all end a conflict in this way.
fn is_active(state: &ClusterState, conflict: &DataConflict) -> bool {
    let DataConflict { name, server, version, .. } = conflict;
    let is_there = |place: Option<&Name>| conflict.cause == ConflictCause::ServerDeleted || place.is_none_or(|at| at == server);
    match conflict.subject {
        ConflictSubject::Volume => {
            state.volumes.get(name).is_some_and(|volume| volume.epoch == *version && volume.holder.as_ref() == Some(server))
        }
        ConflictSubject::Database | ConflictSubject::Container => {
            state.containers.get(name.as_str()).is_some_and(|spec| spec.created.0 == *version)
                && is_there(container_placement(state, name).map(|placement| &placement.server))
        }
        ConflictSubject::Instance => Slot::from_instance_name(name).is_some_and(|slot| {
            let home = state.job_plans.get(slot.job).and_then(|plan| plan.homes.iter().find(|home| home.slot == slot.number));
            state.jobs.get(slot.job).is_some_and(|spec| {
                let is_emptied = spec.emptied.iter().any(|one| one.slot == slot.number && one.at >= conflict.since);
                spec.created.0 == *version && !is_emptied && is_there(home.map(|home| &home.server))
            })
        }),
    }
}

/// Returns each server's conflicts that are in force, with `found` added. Of two for the same data, the one that says more
/// about the newer data stays.
pub fn merged(state: &ClusterState, found: Vec<DataConflict>) -> BTreeMap<Name, Vec<DataConflict>> {
    let mut all: Vec<DataConflict> = active(state).cloned().collect();
    for conflict in found {
        let id = all.iter().map(|one| one.id + 1).max().unwrap_or(0).max(conflict.since.0);
        match all.iter_mut().find(|one| one.subject == conflict.subject && one.name == conflict.name) {
            Some(known) if rank(&conflict) > rank(known) || conflict.cause == ConflictCause::ServerDeleted => {
                *known = DataConflict { id: known.id, ..conflict };
            }
            Some(_) => {}
            None => all.push(DataConflict { id, ..conflict }),
        }
    }
    let mut by_server = BTreeMap::<Name, Vec<DataConflict>>::new();
    all.into_iter().for_each(|conflict| by_server.entry(conflict.server.clone()).or_default().push(conflict));
    by_server
}

const fn rank(conflict: &DataConflict) -> u8 {
    match (conflict.cause, &conflict.newer) {
        (ConflictCause::Superseded, _) => 3,
        (ConflictCause::Demoted, _) => 2,
        (_, Some(_)) => 1,
        (_, None) => 0,
    }
}

/// The reason why each held instance must not run, by its server and id.
pub(crate) type Holds = BTreeMap<(Name, InstanceId), Arc<str>>;

/// Returns the instances that conflicts hold.
pub(crate) fn holds(state: &ClusterState) -> Holds {
    let mut all = Holds::new();
    for conflict in active(state) {
        let reason: Arc<str> = explain::hold_message(conflict).into();
        all.extend(held_by(state, conflict).into_iter().map(|one| ((one.server.clone(), one.id), Arc::clone(&reason))));
    }
    all
}

/// Returns a conflict that holds one of these instances.
pub(crate) fn holding<'a>(state: &'a ClusterState, placements: &[&Placement]) -> Option<&'a DataConflict> {
    let ids: BTreeSet<InstanceId> = placements.iter().map(|one| one.id).collect();
    active(state).find(|conflict| held_by(state, conflict).iter().any(|one| ids.contains(&one.id)))
}

/// Returns the placements that a conflict holds.
fn held_by<'a>(state: &'a ClusterState, conflict: &DataConflict) -> Vec<&'a Placement> {
    let name = conflict.name.as_str();
    match conflict.subject {
        ConflictSubject::Container => Vec::from_iter(container_placement(state, name)),
        ConflictSubject::Database => {
            // The replica's server may have been the primary's, and a new replica would set that data aside.
            let holds_replica = matches!(conflict.cause, ConflictCause::Superseded | ConflictCause::Demoted);
            let replica = container_placement(state, &format!("{name}-replica")).filter(|_| holds_replica);
            container_placement(state, name).into_iter().chain(replica).collect()
        }
        ConflictSubject::Instance => {
            let found = Slot::from_instance_name(name).and_then(|slot| Some((state.job_plans.get(slot.job)?, slot.number)));
            found.into_iter().flat_map(|(plan, slot)| plan.placements.iter().filter(move |one| one.slot == slot)).collect()
        }
        ConflictSubject::Volume => {
            let users = super::volume::users(state, &conflict.volumes).into_iter().map(|owner| state.placements_of(owner));
            let mut placements = Vec::new();
            users.for_each(|own| placements.extend(own.iter().filter(|one| one.server == conflict.server)));
            placements
        }
    }
}

/// Whether none of the instances that a conflict holds can be running.
pub fn has_stopped(state: &ClusterState, conflict: &DataConflict) -> bool {
    use api::report::Phase::{Exited, Failed, Pending};
    let own = held_by(state, conflict).into_iter().filter(|one| one.server == conflict.server);
    own.into_iter().all(|one| state.report_of(one).is_some_and(|report| matches!(report.phase, Pending | Exited | Failed)))
}

/// Whether a server has the primary or the replica of a replicated database, or a part of a volume with copies.
pub(crate) fn has_replicated_data(state: &ClusterState, server: &Name) -> bool {
    let in_database = |db: &Db| db.replica.as_ref().is_some_and(|replica| replica == server || db.server == *server);
    let mut volumes = state.volumes.values().filter(|volume| volume.replication.is_some());
    volumes.any(|volume| volume.holder.as_ref() == Some(server) || volume.copies.contains_key(server))
        || state.records.of_kind(Kind::Db).any(|record| matches!(&record.spec, Spec::Db(db) if in_database(db)))
}
