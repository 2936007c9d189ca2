//! Start-order dependencies: an instance is placed only once the containers and jobs in its template's `after` list meet their
//! conditions.

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{effective_revision, is_completed},
};
use api::{
    ClusterState, Name,
    plan::{JobPlan, Placement, Wanted},
    report::{InstanceReport, Phase},
    spec::{Condition, JobSpec, PodTemplate, StartDependency},
};
use std::collections::BTreeSet;

/// Returns the template's first dependency whose condition is not met yet.
pub(crate) fn unmet_dependency<'t>(view: &ClusterView<'_>, template: &'t PodTemplate) -> Option<&'t StartDependency> {
    template.after.iter().find(|after| !is_met(view, after))
}

/// Explains why an instance is waiting for this dependency.
pub(crate) fn waiting_reason(view: &ClusterView<'_>, after: &StartDependency) -> String {
    let name = &after.name;
    let known = view.state.containers.contains_key(name) || view.state.jobs.contains_key(name);
    if let Some(report) = failed_dependency(view.state, after) {
        let how = report.exit_code.map_or_else(|| "failed".to_owned(), |code| format!("has ended with exit code {code}"));
        return format!("it comes after {name}, which {how}");
    }
    if known { after.reason("it") } else { format!("it comes after {name}, which is not there") }
}

/// Whether the template depends on a container that has ended without meeting its condition, so that waiting will not help.
pub fn is_stuck(state: &ClusterState, template: &PodTemplate) -> bool {
    template.after.iter().any(|after| failed_dependency(state, after).is_some())
}

/// Returns the report of a dependency that has ended without meeting its condition and will not be restarted. Only containers are
/// considered, because a job replaces instances that end.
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
    state.jobs.get(name).is_some_and(|spec| all_slots_meet(view, spec, after.is))
}

fn all_slots_meet(view: &ClusterView<'_>, spec: &JobSpec, condition: Condition) -> bool {
    let none = JobPlan::default();
    let plan = view.state.job_plans.get(&spec.name).map_or(&none, |plan| plan.as_ref());
    let revision = effective_revision(spec, Some(plan));
    (1..=spec.count).all(|slot| {
        let own = plan.placements.iter().filter(|one| one.slot == slot && one.belongs_to(spec.created));
        is_completed(plan, slot, revision) || own.into_iter().any(|one| meets_condition(view, one, condition))
    })
}

fn meets_condition(view: &ClusterView<'_>, placement: &Placement, condition: Condition) -> bool {
    let report = view.report(placement);
    placement.wanted == Wanted::Run
        && match condition {
            Condition::Started => report.is_some_and(InstanceReport::has_run),
            Condition::Healthy => view.observe(placement) == ObservedState::Serving,
            Condition::Completed => report.is_some_and(|report| report.phase == Phase::Exited && report.exit_code == Some(0)),
        }
}
