//! Start-order dependencies: an instance is placed only once the containers and jobs in its template's `after` list meet their
//! conditions.

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::{
        power,
        slots::Slots,
        template::{effective_revision, is_completed, is_rollout_finished, task_status},
    },
};
use api::{
    ClusterState, Name,
    plan::{DependencyState, JobPlan, Placement, WaitReason, Wanted},
    report::{InstanceReport, Phase},
    spec::{Condition, JobSpec, PodTemplate, Restart, StartDependency},
};
use std::collections::BTreeSet;

/// Returns the template's first dependency whose condition is not met yet.
pub(crate) fn unmet_dependency<'t>(view: &ClusterView<'_>, template: &'t PodTemplate) -> Option<&'t StartDependency> {
    template.after.iter().find(|after| !is_met(view, after))
}

/// Returns the first dependency that the newest revision of a job in a stack must still wait for. A job among them must have
/// finished its own rollout too.
pub(crate) fn awaited_by_revision<'s>(view: &ClusterView<'_>, spec: &'s JobSpec) -> Option<&'s StartDependency> {
    spec.template.stack.as_ref()?;
    let is_pending =
        |after: &StartDependency| is_upgrading(view.state, after) || failed_together(view.state, spec, after).is_some();
    spec.template.after.iter().find(|after| is_pending(after) || !is_met(view, after))
}

/// Like [`unmet_dependency`], but a persistent job does not wait for a dependency that is stopped, has failed or was removed.
pub(crate) fn awaited_by_replacement<'t>(view: &ClusterView<'_>, template: &'t PodTemplate) -> Option<&'t StartDependency> {
    let counts = |after: &StartDependency| {
        !template.persistent || exists(view.state, &after.name) && dead_end(view.state, after).is_none()
    };
    template.after.iter().find(|after| counts(after) && !is_met(view, after))
}

/// Returns the first dependency that a persistent instance waits for before it starts again. Stopped and removed jobs do not count.
pub(crate) fn awaited_by_start<'s>(view: &ClusterView<'_>, spec: &'s JobSpec) -> Option<&'s StartDependency> {
    let counts = |after: &StartDependency| view.state.jobs.get(&after.name).is_some_and(|job| !job.stopped);
    spec.template.after.iter().find(|after| counts(after) && (is_upgrading(view.state, after) || !is_met(view, after)))
}

/// Returns a deleted job that still has an instance on data which this template of a stack mounts. That is the case after a
/// service was renamed, and two copies of a database must not work on the same files.
pub(crate) fn stopping_predecessor(view: &ClusterView<'_>, template: &PodTemplate) -> Option<Name> {
    template.stack.as_ref()?;
    let state = view.state;
    let is_stopping = |name: &Name| {
        let plan = state.job_plans.get(name).filter(|_| !state.jobs.contains_key(name));
        plan.is_some_and(|plan| plan.placements.iter().any(|one| !view.is_gone(one, Wanted::Stop)))
    };
    template.containers.iter().flat_map(|container| &container.mounts).find_map(|mount| {
        let users = state.deleted_jobs.iter().filter(|(_, record)| record.sources.contains(mount.source.as_str()));
        users.map(|(name, _)| name).find(|name| is_stopping(name)).cloned()
    })
}

fn is_upgrading(state: &ClusterState, after: &StartDependency) -> bool {
    state.jobs.get(&after.name).zip(state.job_plans.get(&after.name)).is_some_and(|(spec, plan)| !is_rollout_finished(spec, plan))
}

/// Returns the failure of a dependency whose upgrade was rolled back, if it got that revision in the same commit as `dependant`.
/// An upgrade that failed at another time says nothing about the dependant's revision.
fn failed_together<'s>(state: &'s ClusterState, dependant: &JobSpec, after: &StartDependency) -> Option<&'s str> {
    let (spec, plan) = (state.jobs.get(&after.name)?, state.job_plans.get(&after.name)?);
    let is_back = is_rollout_finished(spec, plan) && effective_revision(spec, Some(plan)) != spec.revision;
    plan.rollout.as_ref().filter(|_| is_back && spec.revised() == dependant.revised())?.message.as_deref()
}

/// Explains why an instance is waiting for this dependency.
pub(crate) fn waiting_reason(view: &ClusterView<'_>, after: &StartDependency) -> WaitReason {
    let state = match (dead_end(view.state, after), after.is) {
        (Some(why), _) => DependencyState::Stuck(why.lines().next().unwrap_or_default().to_owned()),
        _ if !exists(view.state, &after.name) => DependencyState::Missing,
        _ if is_met(view, after) => DependencyState::Upgrading,
        (None, Condition::Started) => DependencyState::NotStarted,
        (None, Condition::Healthy) => DependencyState::NotHealthy,
        (None, Condition::Completed) => DependencyState::NotCompleted,
    };
    WaitReason::Dependency(after.name.clone(), state)
}

fn exists(state: &ClusterState, name: &Name) -> bool {
    state.containers.contains_key(name) || state.jobs.contains_key(name)
}

/// Whether the template has a dependency that will not meet its condition by itself, so that waiting will not help.
pub fn is_stuck(state: &ClusterState, template: &PodTemplate) -> bool {
    template.after.iter().any(|after| dead_end(state, after).is_some())
}

/// Explains why waiting for its dependencies will not help a job: a sentence, and then the dependency's last lines. The result is
/// empty if waiting may help.
pub fn stuck_reasons(state: &ClusterState, spec: &JobSpec) -> Vec<String> {
    let explain = |after: &StartDependency| {
        let in_stack = || match failed_together(state, spec, after) {
            Some(failure) => Some(format!("was rolled back: {failure}")),
            None => (!exists(state, &after.name)).then(|| "is not there".to_owned()),
        };
        let why = dead_end(state, after).or_else(|| spec.template.stack.as_ref().and_then(|_| in_stack()))?;
        Some(format!("it comes after {}, which {why}", after.name))
    };
    spec.template.after.iter().find_map(explain).iter().flat_map(|text| text.lines()).map(str::to_owned).collect()
}

/// Says what keeps a dependency from ever meeting its condition, such as `is stopped`. A failure's last lines follow.
fn dead_end(state: &ClusterState, after: &StartDependency) -> Option<String> {
    if state.containers.contains_key(&after.name) {
        let code = failed_dependency(state, after)?.exit_code;
        return Some(code.map_or_else(|| "failed".to_owned(), |code| format!("has ended with exit code {code}")));
    }
    let spec = state.jobs.get(&after.name)?;
    let can_complete = spec.is_task() || spec.template.containers.first().is_some_and(|main| main.restart == Restart::OnFailure);
    match task_status(state, spec).map(|status| (&status.failure, status.ended)) {
        Some((Some(failure), _)) => Some(format!("has failed: {failure}")),
        _ if spec.schedule.is_some() => Some("runs on a schedule, and has no instances of its own".to_owned()),
        Some((None, Some(_))) => None,
        _ if spec.stopped => Some("is stopped".to_owned()),
        _ if after.is == Condition::Healthy && has_failed_for_good(state, spec) => Some("has exited with an error".to_owned()),
        _ => (after.is == Condition::Completed && !can_complete).then(|| "is not a task, and so never completes".to_owned()),
    }
}

/// Whether a persistent instance of a job's newest revision has exited with an error, and stays so.
fn has_failed_for_good(state: &ClusterState, spec: &JobSpec) -> bool {
    let has_failed = |one: &Placement| {
        let is_current = one.wanted == Wanted::Run && one.revision == spec.revision && !spec.awaits_start(one);
        is_current && power::has_ended(state, one) && state.report_of(one).is_some_and(|report| !report.has_completed())
    };
    spec.is_persistent() && state.job_plans.get(&spec.name).is_some_and(|plan| plan.placements.iter().any(has_failed))
}

/// Returns the report of a dependency that has ended without meeting its condition and will not be restarted.
fn failed_dependency<'s>(state: &'s ClusterState, after: &StartDependency) -> Option<&'s InstanceReport> {
    let spec = state.containers.get(&after.name)?;
    let placement = state.container_plans.get(&after.name)?.placement.as_ref().filter(|one| one.belongs_to(spec.created))?;
    let report = state.report_of(placement).filter(|report| matches!(report.phase, Phase::Exited | Phase::Failed))?;
    let is_met = match after.is {
        Condition::Started => report.has_run(),
        Condition::Healthy => false,
        Condition::Completed => report.exit_code == Some(0),
    };
    (!is_met).then_some(report)
}

/// Returns the dependency cycle that would result if `name` had this template, formatted like `web, db, web`.
pub fn dependency_cycle(state: &ClusterState, name: &Name, template: &PodTemplate) -> Option<String> {
    let of = |name: &Name| {
        let job = state.jobs.get(name).map(|spec| &spec.template);
        job.or_else(|| state.containers.get(name).map(|spec| &spec.template))
    };
    if template.after.iter().all(|after| after.name != *name) && (template.after.is_empty() || dependants(state, name).is_empty())
    {
        return None;
    }
    // Depth-first search. Each stack entry is the path of dependencies that reached it.
    let mut open: Vec<Vec<&Name>> = template.after.iter().map(|after| vec![&after.name]).collect();
    let mut seen = BTreeSet::new();
    while let Some(way) = open.pop() {
        let last = *way.last()?;
        if last == name {
            let names = std::iter::once(name).chain(way);
            return Some(names.map(Name::as_str).collect::<Vec<_>>().join(", "));
        }
        let next = if seen.insert(last) { of(last) } else { None };
        let next = next.into_iter().flat_map(|template| &template.after);
        open.extend(next.map(|after| way.iter().copied().chain([&after.name]).collect()));
    }
    None
}

/// Returns the containers and jobs that depend on `name` for their start order.
pub fn dependants(state: &ClusterState, name: &Name) -> Vec<Name> {
    let follows = |template: &PodTemplate| template.after.iter().any(|after| after.name == *name);
    let lone = state.containers.iter().filter(|(_, spec)| follows(&spec.template)).map(|(name, _)| name);
    let jobs = state.jobs.iter().filter(|(_, spec)| follows(&spec.template)).map(|(name, _)| name);
    lone.chain(jobs).cloned().collect()
}

fn is_met(view: &ClusterView<'_>, after: &StartDependency) -> bool {
    let (state, name) = (view.state, &after.name);
    if let Some(spec) = state.containers.get(name) {
        let placement = state.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
        return placement.is_some_and(|one| one.belongs_to(spec.created) && meets_condition(view, one, after.is));
    }
    state.jobs.get(name).is_some_and(|spec| dead_end(state, after).is_none() && all_slots_meet(view, spec, after.is))
}

fn all_slots_meet(view: &ClusterView<'_>, spec: &JobSpec, condition: Condition) -> bool {
    let none = JobPlan::default();
    let plan = view.state.job_plans.get(&spec.name).map_or(&none, |plan| plan.as_ref());
    let revision = effective_revision(spec, Some(plan));
    if plan.placements.iter().any(|one| spec.awaits_start(one)) {
        return false;
    }
    // An older revision still serves during an upgrade, but its work is not that of the new one.
    let counts = |one: &Placement| one.revision == revision || (condition != Condition::Completed && !spec.is_task());
    let own = plan.placements.iter().filter(|one| one.belongs_to(spec.created) && counts(one));
    let met: BTreeSet<u32> = own.filter(|one| meets_condition(view, one, condition)).map(|one| one.slot).collect();
    Slots::of(view.state, spec).iter().all(|slot| met.contains(&slot) || is_completed(plan, slot, revision))
}

fn meets_condition(view: &ClusterView<'_>, placement: &Placement, condition: Condition) -> bool {
    // Until an instance that is started again runs, its report has the times of its previous run.
    let is_due = |report: &InstanceReport| {
        placement.power.is_ahead_of(report.asked)
            || placement.power.restarts > 0 && matches!(report.phase, Phase::Pending | Phase::Starting)
    };
    let report = view.report(placement).filter(|report| !is_due(report));
    placement.wanted == Wanted::Run
        && match condition {
            Condition::Started => report.is_some_and(InstanceReport::has_run),
            Condition::Healthy => view.observe(placement) == ObservedState::Serving,
            Condition::Completed => report.is_some_and(|report| report.phase == Phase::Exited && report.exit_code == Some(0)),
        }
}
