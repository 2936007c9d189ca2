//! The slots whose names, routes and addresses must be computed again after a change.

use crate::{
    planner::changes::Changes,
    workload::{template::effective_revision, workloads},
};
use api::{ClusterState, Name, plan::WorkloadId};
use std::collections::{BTreeMap, BTreeSet};

/// The changed workloads, each with its slots that may differ. These include the slots that it no longer has.
pub(crate) type ChangedSlots = BTreeMap<WorkloadId, BTreeSet<u32>>;

/// Returns the slots of `changes`, and all slots of the workloads that have changed as a whole.
pub(crate) fn between(old: &ClusterState, new: &ClusterState, changes: &Changes) -> ChangedSlots {
    let slots = |workload: &WorkloadId| match workload.job().filter(|job| changes_by_slot(old, new, job)) {
        Some(job) => changes.slots.get(job).cloned().unwrap_or_default(),
        None => &occupied(old, workload) | &occupied(new, workload),
    };
    changes.workloads.iter().map(|workload| (workload.clone(), slots(workload))).collect()
}

/// Returns the difference between the empty state and this one.
pub(crate) fn all(state: &ClusterState) -> ChangedSlots {
    workloads(state).map(|one| one.owner().id()).map(|id| (id.clone(), occupied(state, &id))).collect()
}

/// Returns the slots in which a workload has an instance.
pub(crate) fn occupied(state: &ClusterState, workload: &WorkloadId) -> BTreeSet<u32> {
    state.placements_of(workload.owner()).iter().map(|one| one.slot).collect()
}

/// Whether a job's untouched slots stay as they were. Whether a persistent instance gets traffic depends on the other instances.
fn changes_by_slot(old: &ClusterState, new: &ClusterState, job: &Name) -> bool {
    let specs = (old.jobs.get(job), new.jobs.get(job));
    let (Some(before), Some(after)) = specs else { return specs == (None, None) };
    before.has_same_instances(after)
        && !after.is_persistent()
        && effective_revision(before, old.job_plans.get(job).map(AsRef::as_ref))
            == effective_revision(after, new.job_plans.get(job).map(AsRef::as_ref))
}
