//! Chooses the instances that keep their traffic while a new manager waits for the first report of their server.
//!
//! Readiness is not stored. Without this choice, a manager's start would take the instances of a late agent out of all names and
//! routes, although a running manager keeps them there until the server is lost.

use crate::workload::{Workload, template::failures_of, workloads};
use api::{
    ClusterState, InstanceId, Name, OrdMap,
    plan::{JobPlan, Placement, RolloutState, Wanted},
};
use std::{collections::BTreeMap, sync::Arc};

/// Returns the value of [`ClusterState::presumed_ready`] for a manager that has just loaded `state`. `was_silent` tells which
/// servers the previous leader had lost.
pub fn presumed_ready(state: &ClusterState, was_silent: impl Fn(&Name) -> bool) -> OrdMap<Name, Arc<[InstanceId]>> {
    // A plan that a recovery has just restored is out of date, so its addresses may belong to other instances.
    if state.lost_ids.skipped.last().is_some_and(|skipped| skipped.end == state.next_instance) {
        return OrdMap::new();
    }
    let mut servers: BTreeMap<&Name, Vec<InstanceId>> = BTreeMap::new();
    for workload in workloads(state).filter(|workload| !workload.is_powered_off()) {
        let plan = workload.job().and_then(|job| state.job_plans.get(&job.name));
        for one in workload.placements() {
            if is_incumbent(workload, one) && !plan.is_some_and(|plan| may_be_starting(plan, one)) && !was_silent(&one.server) {
                servers.entry(&one.server).or_default().push(one.id);
            }
        }
    }
    servers.values_mut().for_each(|ids| ids.sort_unstable());
    servers.into_iter().map(|(server, ids)| (server.clone(), Arc::from(ids))).collect()
}

/// Whether an instance is the oldest in its slot that is meant to serve. Its replacement is not known to be ready.
fn is_incumbent(workload: Workload<'_>, one: &Placement) -> bool {
    let oldest = workload.placements().in_slot(one.slot).iter().find(|other| other.wanted == Wanted::Run);
    oldest.is_some_and(|oldest| oldest.id == one.id)
        && !one.power.off
        && !workload.is_predecessor(one)
        && !workload.runs_once(one)
}

/// Whether an instance follows a recent failure, or belongs to a batch of an upgrade that has not become healthy.
fn may_be_starting(plan: &JobPlan, one: &Placement) -> bool {
    let rollout = plan.rollout.as_ref().filter(|own| matches!(own.state, RolloutState::Running | RolloutState::RollingBack));
    failures_of(plan, one.slot).is_some()
        || rollout.is_some_and(|own| own.healthy_since.is_none() && one.placed >= own.last_batch)
}
