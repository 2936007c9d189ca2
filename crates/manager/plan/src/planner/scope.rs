//! Chooses the workloads that a planning pass has to examine.
//!
//! *Invariant:* a workload that is left out is one that planning from scratch would leave unchanged. A rule that makes a settled
//! workload depend on more of the cluster state must be added here.

use crate::{planner::changes::Changes, storage::locality, workload::template::templates};
use api::{ClusterState, Name, cluster::state::Baseline, plan::WorkloadId, resource::Kind, spec::JobSpec};
use std::collections::{BTreeMap, BTreeSet};

/// What a planning pass has to examine.
pub(crate) struct Scope {
    pub workloads: BTreeSet<WorkloadId>,
    /// The slots of each job that have changed since the baseline, or `None` if any may have.
    pub slots: Option<BTreeMap<Name, BTreeSet<u32>>>,
}

/// Returns the workloads whose plans may have to change. Without a baseline, these are all.
pub(crate) fn workloads_to_plan(state: &ClusterState) -> Scope {
    let Some(Baseline { state: old, unsettled, .. }) = state.baseline.as_deref() else {
        let jobs = state.jobs.keys().chain(state.job_plans.keys()).cloned().map(WorkloadId::Job);
        let containers = state.containers.keys().chain(state.container_plans.keys()).cloned().map(WorkloadId::Container);
        return Scope { workloads: jobs.chain(containers).collect(), slots: None };
    };
    let Changes { workloads: mut scope, servers, slots } = Changes::between(old, state);
    scope.extend(unsettled.iter().cloned());
    let moves = state.cluster.iter().flat_map(|cluster| &cluster.rebalancing.moves);
    scope.extend(moves.map(|one| WorkloadId::Job(one.job.clone())));
    let has_new_networks =
        !old.records.is_same(&state.records) && old.records.of_kind(Kind::Network).ne(state.records.of_kind(Kind::Network));
    if has_new_networks {
        scope.extend(jobs_where(state, |spec| {
            templates(spec).any(|template| !template.attachments.is_empty() || template.service().is_some())
        }));
        let attached = state.containers.values().filter(|spec| !spec.template.attachments.is_empty());
        scope.extend(attached.map(|spec| WorkloadId::Container(spec.name.clone())));
    }
    let has_new_images = !old.images.ptr_eq(&state.images);
    if has_new_images || !old.volumes.ptr_eq(&state.volumes) {
        scope.extend(jobs_where(state, |spec| templates(spec).any(|template| locality::has_data(state, template))));
    }
    if has_new_images || !servers.is_empty() {
        scope.extend(jobs_where(state, |spec| spec.placement.global));
    }
    let groups: BTreeSet<&Name> = scope.iter().flat_map(|one| [group(old, one), group(state, one)]).flatten().collect();
    if !groups.is_empty() {
        scope.extend(jobs_where(state, |spec| spec.placement.group.as_ref().is_some_and(|group| groups.contains(group))));
    }
    Scope { workloads: scope, slots: (!has_new_networks).then_some(slots) }
}

fn jobs_where(state: &ClusterState, test: impl Fn(&JobSpec) -> bool) -> impl Iterator<Item = WorkloadId> {
    state.jobs.iter().filter(move |(_, spec)| test(spec)).map(|(name, _)| WorkloadId::Job(name.clone()))
}

fn group<'a>(state: &'a ClusterState, workload: &WorkloadId) -> Option<&'a Name> {
    state.jobs.get(workload.job()?)?.placement.group.as_ref()
}
