//! Diagnoses a job from its plan and the diagnoses of its instances.

use super::instance::{Finding, of_instance, of_instances};
use crate::{
    autoscale,
    workload::{
        runs,
        slots::eligible_servers,
        template::{effective_revision, task_status},
    },
};
use api::{
    ClusterState, Name, Timestamp,
    plan::{JobPlan, Placement, RolloutState, Waiting},
    spec::JobSpec,
    view::{JobDiagnosis, JobState, ProblemKind},
};
use std::collections::BTreeSet;

pub fn of_job(state: &ClusterState, spec: &JobSpec, now: Timestamp) -> JobDiagnosis {
    of_job_sampling(state, spec, now, &mut |_, _, _| {})
}

/// Like [`of_job_visiting`], but of the instances that are alike, `visit` may get only the first, with their number.
pub fn of_job_sampling<'a>(
    state: &'a ClusterState,
    spec: &JobSpec,
    now: Timestamp,
    visit: &mut dyn FnMut(&'a Placement, Finding<'a>, u32),
) -> JobDiagnosis {
    let samples = state.sample_slots(&spec.name).filter(|_| spec.requests.is_empty());
    let Some((samples, plan)) = samples.zip(state.job_plans.get(&spec.name)) else {
        return of_job_visiting(state, spec, now, &mut |one, found| visit(one, found, 1));
    };
    let mut findings = samples.into_iter().flat_map(|(slot, count)| {
        plan.placements.in_slot(slot).iter().map(move |one| (one, of_instance(state, plan, one, now), count))
    });
    conclude(state, spec, &mut findings, visit)
}

/// Like [`of_job`], but also passes each instance to `visit`, so that the caller needs no second pass over a large job.
pub fn of_job_visiting<'a>(
    state: &'a ClusterState,
    spec: &JobSpec,
    now: Timestamp,
    visit: &mut dyn FnMut(&'a Placement, Finding<'a>),
) -> JobDiagnosis {
    let findings = state.job_plans.get(&spec.name).into_iter().flat_map(|plan| of_instances(state, plan, now));
    conclude(state, spec, &mut findings.map(|(one, found)| (one, found, 1)), &mut |one, found, _| visit(one, found))
}

/// Diagnoses a job from findings in slot order, each with the number of instances that it stands for.
fn conclude<'a>(
    state: &ClusterState,
    spec: &JobSpec,
    findings: &mut dyn Iterator<Item = (&'a Placement, Finding<'a>, u32)>,
    visit: &mut dyn FnMut(&'a Placement, Finding<'a>, u32),
) -> JobDiagnosis {
    let plan = state.job_plans.get(&spec.name).map(AsRef::as_ref);
    let (mut problem, mut healthy, mut counted) = (plan.and_then(|plan| plan_problem(spec, plan)), 0, None);
    for (placement, found, count) in findings {
        let found = found.with_requests(spec, placement);
        problem = problem.into_iter().chain(found.diagnosis.problem.filter(|_| found.is_expected)).min();
        // A slot has two instances while one replaces the other.
        if found.diagnosis.is_healthy() && counted.replace(placement.slot) != Some(placement.slot) {
            healthy += count;
        }
        visit(placement, found, count);
    }
    let (wanted, completed) = slot_counts(state, spec);
    let shown = match (plan.and_then(|plan| rollout_state(spec, plan)), problem) {
        _ if task_status(state, spec).is_some_and(|task| task.failure.is_some()) => JobState::Failed,
        _ if spec.stopped => JobState::Stopped,
        _ if wanted == 0 && autoscale::rule_of(state, &spec.name).is_some() => JobState::Asleep,
        _ if failed_run(state, spec).is_some() => JobState::RunFailed,
        _ if spec.schedule.is_some() => JobState::Scheduled,
        (Some(RolloutState::Running), _) if !spec.paused => JobState::Upgrading,
        (Some(RolloutState::RollingBack), _) => JobState::RollingBack,
        (_, Some(ProblemKind::Failing)) => JobState::Failing,
        (Some(RolloutState::Running), _) => JobState::Paused,
        (_, Some(ProblemKind::Unplaced | ProblemKind::Blocked)) => JobState::Waiting,
        (_, Some(ProblemKind::RolledBack)) => JobState::RolledBack,
        _ if completed > 0 && completed == wanted => JobState::Completed,
        _ if !spec.is_task() && healthy + completed < wanted => JobState::Starting,
        _ => JobState::Running,
    };
    let problem = if matches!(shown, JobState::Failed | JobState::RunFailed) { Some(ProblemKind::Failing) } else { problem };
    JobDiagnosis { state: shown, problem: problem.filter(|_| !spec.stopped), healthy }
}

/// Returns the number of a job's slots, and of those that have run to completion. A global job has one for each eligible server.
pub fn slot_counts(state: &ClusterState, spec: &JobSpec) -> (u32, u32) {
    let plan = state.job_plans.get(&spec.name).map(AsRef::as_ref);
    let (revision, servers) = (effective_revision(spec, plan), spec.placement.global.then(|| eligible_servers(state, spec)));
    let placements = plan.iter().filter(|_| spec.is_persistent()).flat_map(|plan| &plan.placements);
    let restarted: BTreeSet<u32> = placements.filter(|one| spec.awaits_start(one)).map(|one| one.slot).collect();
    let is_wanted =
        |slot: u32| !restarted.contains(&slot) && servers.as_ref().map_or(slot <= spec.count, |servers| servers.contains(&slot));
    let completed = plan.iter().flat_map(|plan| &plan.completed).filter(|done| done.revision == revision && is_wanted(done.slot));
    let narrow = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    (servers.as_ref().map_or(spec.count, |servers| narrow(servers.len())), narrow(completed.count()))
}

fn rollout_state(spec: &JobSpec, plan: &JobPlan) -> Option<RolloutState> {
    plan.rollout.as_ref().filter(|rollout| rollout.to == spec.revision).map(|rollout| rollout.state)
}

fn plan_problem(spec: &JobSpec, plan: &JobPlan) -> Option<ProblemKind> {
    let is_undone = matches!(rollout_state(spec, plan), Some(RolloutState::RollingBack | RolloutState::RolledBack));
    let of_rollout = if is_undone { Some(ProblemKind::RolledBack) } else { plan.hold.is_some().then_some(ProblemKind::Blocked) };
    plan.waiting.iter().map(waiting_problem).chain(of_rollout).min()
}

/// Returns the problem of a slot that has no instance.
pub(super) const fn waiting_problem(slot: &Waiting) -> ProblemKind {
    if slot.paused {
        ProblemKind::Failing
    } else if slot.is_unplaced() {
        ProblemKind::Unplaced
    } else {
        ProblemKind::Blocked
    }
}

/// Returns the name and the failure of a scheduled job's latest finished run, if that run failed.
pub(crate) fn failed_run<'a>(state: &'a ClusterState, spec: &JobSpec) -> Option<(&'a Name, &'a str)> {
    spec.schedule.as_ref()?;
    let finished = runs::of_job(state, &spec.name).into_iter().filter_map(|run| {
        let task = task_status(state, run).filter(|task| task.ended.is_some())?;
        Some((run.run.as_ref()?.at, &run.name, task.failure.as_deref()))
    });
    let (_, name, failure) = finished.max()?;
    Some((name, failure?))
}
