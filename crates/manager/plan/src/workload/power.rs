//! What is asked of persistent instances, and how far they have followed it.

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{is_rollout_finished, task_status},
};
use api::{
    ClusterState, Name, Span,
    cluster::server::Liveness,
    plan::{Owner, Placement, Wanted},
    report::Phase,
    spec::{InstanceRequest, JobSpec, Power},
    stack::PowerAction,
};

/// Whether an instance's program has ended, and its server will not start it again by itself.
pub fn has_ended(state: &ClusterState, one: &Placement) -> bool {
    state
        .report_of(one)
        .is_some_and(|report| matches!(report.phase, Phase::Exited | Phase::Failed) && !one.power.is_ahead_of(report.asked))
}

/// Whether an instance may have processes. Nothing waits for one on a lost server.
pub(crate) fn may_run(state: &ClusterState, one: &Placement) -> bool {
    state.liveness(&one.server) != Liveness::Lost && !has_ended(state, one)
}

/// Whether any instance of a job may have processes.
pub fn is_active(state: &ClusterState, job: &Name) -> bool {
    state.placements_of(Owner::Job(job)).iter().any(|one| may_run(state, one))
}

/// Returns the restart count that makes an instance's server start it again. An older manager drops the count from the plan, so
/// the reported one may be higher.
pub(crate) fn next_start(state: &ClusterState, one: &Placement) -> u32 {
    state.report_of(one).and_then(|report| report.asked).unwrap_or(0).max(one.power.restarts).saturating_add(1)
}

/// Returns the grace period that was requested for the end of an instance's current run.
pub(crate) fn grace(spec: &JobSpec, one: &Placement) -> Option<Span> {
    spec.request_for(one.id).filter(|request| request.restarts > one.power.restarts)?.grace
}

/// Returns the run state for an instance's assignment. A freeze ends with the run that it was requested for.
pub(crate) fn assigned(spec: &JobSpec, one: &Placement) -> Power {
    match spec.request_for(one.id) {
        _ if one.power.off => Power::Off,
        Some(request) if request.frozen && request.restarts == one.power.restarts => Power::Frozen,
        _ => Power::On,
    }
}

/// Returns a persistent job with an action requested of its instances.
pub fn request(state: &ClusterState, spec: &JobSpec, action: PowerAction, grace: Option<Span>) -> JobSpec {
    let of_instance = |one: &Placement| {
        let known = spec.request_for(one.id).copied();
        let again = InstanceRequest { instance: one.id, restarts: next_start(state, one), grace, frozen: false };
        match action {
            PowerAction::Stop | PowerAction::Restart => Some(again),
            PowerAction::Start if has_ended(state, one) => Some(again),
            PowerAction::Start | PowerAction::Thaw => known.map(|known| InstanceRequest { frozen: false, ..known }),
            PowerAction::Freeze if spec.stopped || spec.awaits_start(one) || has_ended(state, one) => known,
            PowerAction::Freeze => Some(InstanceRequest { restarts: one.power.restarts, grace: None, frozen: true, ..again }),
        }
    };
    let own = state.placements_of(Owner::Job(&spec.name)).iter().filter(|one| one.wanted == Wanted::Run);
    let mut requests: Vec<InstanceRequest> = own.filter_map(of_instance).collect();
    requests.sort_by_key(|request| request.instance);
    // Dropping the requests of former instances is not worth a change.
    if requests.iter().all(|request| spec.request_for(request.instance) == Some(request)) {
        requests.clone_from(&spec.requests);
    }
    let stopped = match action {
        PowerAction::Stop => true,
        PowerAction::Start | PowerAction::Restart => false,
        PowerAction::Freeze | PowerAction::Thaw => spec.stopped,
    };
    JobSpec { requests, stopped, ..spec.clone() }
}

/// Whether a stopped job of the same stack still runs, and comes after this one directly or through other jobs.
pub(crate) fn has_stopping_dependant(state: &ClusterState, spec: &JobSpec) -> bool {
    let Some(stack) = &spec.template.stack else { return false };
    let is_in_stack = |job: &&JobSpec| job.template.stack.as_ref().is_some_and(|own| own.name == stack.name);
    let mut others: Vec<&JobSpec> = state.jobs.values().map(|job| &**job).filter(is_in_stack).collect();
    let mut open = vec![&spec.name];
    while let Some(name) = open.pop() {
        for job in others.extract_if(.., |job| job.template.after.iter().any(|after| after.name == *name)) {
            if job.stopped && is_active(state, &job.name) {
                return true;
            }
            open.push(&job.name);
        }
    }
    false
}

/// Whether a job is being started or upgraded, and the result is not known yet.
pub(crate) fn is_starting(view: &ClusterView<'_>, job: &Name) -> bool {
    let Some((spec, plan)) = view.state.jobs.get(job).zip(view.state.job_plans.get(job)) else { return false };
    if spec.is_task() {
        return task_status(view.state, spec).is_none_or(|status| status.ended.is_none());
    }
    let is_stalled = |one: &Placement| view.report(one).is_some_and(|own| matches!(own.phase, Phase::Frozen | Phase::BackOff));
    let is_pending = |one: &Placement| spec.awaits_start(one) || view.observe(one) == ObservedState::Pending && !is_stalled(one);
    !is_rollout_finished(spec, plan) || plan.placements.iter().any(is_pending)
}
