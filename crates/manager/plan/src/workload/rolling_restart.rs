//! Restarts a job's instances in batches when their projected files change, so that the job stays available.

use crate::workload::{Workload, projected_files};
use api::{
    ClusterState, InstanceId,
    assignment::ProjectedContent,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    report::InstanceReport,
    spec::JobSpec,
};
use std::collections::{BTreeMap, BTreeSet};

/// Whether a ready instance of a job has yet to restart for a changed config or secret.
pub fn awaits_restart(state: &ClusterState, spec: &JobSpec) -> bool {
    let Some(plan) = state.job_plans.get(&spec.name) else { return false };
    let now = projected_files::contents(state, [&spec.template].into_iter());
    let alive = plan.placements.iter().filter(|one| one.wanted == Wanted::Run && state.liveness(&one.server) == Liveness::Alive);
    let ready = alive.filter_map(|one| state.report_of(one)).filter(|report| report.is_ready());
    ready.flat_map(|report| &report.started_with).any(|(key, had)| now.get(key).is_some_and(|now| now.version != *had))
}

/// Whether an instance in one of these slots, or in any slot, was started with other files than the present ones. Unless one
/// was, [`deferred_restarts`] is empty.
pub(crate) fn has_old_files(state: &ClusterState, workload: Workload<'_>, slots: Option<&BTreeSet<u32>>) -> bool {
    let (now, all) = (projected_files::contents(state, [workload.template()].into_iter()), workload.placements());
    let is_old = |one: &Placement| state.report_of(one).is_some_and(|report| is_stale(report, &now));
    let in_slots = |slots: &BTreeSet<u32>| slots.iter().flat_map(|slot| all.in_slot(*slot)).any(is_old);
    !now.is_empty() && slots.map_or_else(|| all.iter().any(is_old), in_slots)
}

fn is_stale(report: &InstanceReport, now: &BTreeMap<String, ProjectedContent>) -> bool {
    report.started_with.iter().any(|(key, had)| now.get(key).is_some_and(|now| now.version != *had))
}

/// Returns the instances that must keep running with their old config files and secrets for now. Instances restart in batches of
/// the same size as in an upgrade.
///
/// Every slot that is not ready reduces the next batch by one, so a change that breaks the first batch reaches no other instance.
pub(crate) fn deferred_restarts(state: &ClusterState, workload: Workload<'_>) -> BTreeSet<InstanceId> {
    let now = projected_files::contents(state, [workload.template()].into_iter());
    let wanted = workload.placements().iter().filter(|one| one.wanted == Wanted::Run);
    let alive = wanted.filter(|one| state.liveness(&one.server) == Liveness::Alive);
    let reports = || alive.clone().filter_map(|one| Some((one.id, state.report_of(one)?)));
    let well = reports().filter(|(_, report)| report.is_ready() || report.has_completed()).count();
    let busy = (workload.count(state) as usize).saturating_sub(well);
    let stale: BTreeSet<_> =
        reports().filter(|(_, report)| report.is_ready() && is_stale(report, &now)).map(|(id, _)| id).collect();
    stale.into_iter().skip((workload.batch_size(state) as usize).saturating_sub(busy)).collect()
}
