//! Turns a diagnosis into a [`Problem`], and follows it to its causes: a data conflict, a server, a volume, a share or pool, or a
//! start-up dependency.
//!
//! *Invariant:* a cause is set only where the state shows it. Its facts are those that `roost why` shows to the same caller.

use super::{
    due_work,
    instance::{of_container, of_instance},
    job::{of_job, waiting_problem},
    overload,
    writes::unwritable_data,
};
use crate::{
    planner::cluster_view::ClusterView,
    storage::{conflicts, shared},
    workload::start_order,
};
use api::{
    ClusterState, Name, Target, Timestamp,
    cluster::generations::{ConflictSubject, DataConflict},
    object::{ObjectKind, ObjectRef},
    plan::{Placement, Wanted},
    problem::{Problem, ProblemCode},
    report::Phase,
    spec::{JobSpec, PodTemplate},
    view::ProblemKind,
};
use std::collections::BTreeSet;

/// The most start-up dependencies that one chain of causes follows.
const MAX_DEPENDENCIES: usize = 8;

/// Returns the most serious problem of a job, an instance, a container, a server, a share or a pool, with its causes.
pub fn problem_of(state: &ClusterState, target: &Target, now: Timestamp) -> Option<Problem> {
    let name = &target.name;
    if state.jobs.contains_key(name) || state.containers.contains_key(name) {
        let own = of_workload(&ClusterView::new(state, now), name, target.slot, MAX_DEPENDENCIES);
        return own.or_else(|| undone_work(state, target, now));
    }
    if state.servers.contains_key(name) {
        let worst = state.outage(name).or_else(|| state.disk_problem(name).cloned());
        return worst.or_else(|| crate::network::paths::server_problems(state, name).into_iter().next());
    }
    storage_problems(state, name).into_iter().next()
}

/// Returns a workload's problem that the states of its instances do not show: data that cannot be written, a schedule that is
/// behind, or overload.
pub fn undone_work(state: &ClusterState, target: &Target, now: Timestamp) -> Option<Problem> {
    let job = state.jobs.get(&target.name);
    let Some(volume) = unwritable_data(state, &target.name, target.slot) else {
        let behind = job.and_then(|job| due_work::of_schedule(state, job, now));
        return behind.or_else(|| overload::of_workload(state, &target.name, target.slot));
    };
    let object = ObjectRef::new(if job.is_some() { ObjectKind::Job } else { ObjectKind::Container }, &target.name);
    Some(Problem::new(ProblemCode::DataUnwritable).with_object(object).with_cause(Some(volume)))
}

/// Returns the servers that have an instance or the data of a workload, or of one of its slots.
pub(crate) fn servers_of<'a>(state: &'a ClusterState, workload: &Name, slot: Option<u32>) -> Vec<&'a Name> {
    let homes = state.job_plans.get(workload).into_iter().flat_map(|plan| &plan.homes);
    let homes = homes.filter(|home| slot.is_none_or(|slot| slot == home.slot)).map(|home| &home.server);
    placements(state, workload, slot).into_iter().map(|one| &one.server).chain(homes).collect()
}

fn placements<'a>(state: &'a ClusterState, workload: &Name, slot: Option<u32>) -> Vec<&'a Placement> {
    state.placements_named(workload).map(|(_, one)| one).filter(|one| slot.is_none_or(|slot| slot == one.slot)).collect()
}

/// Returns a workload's problem. `depth` is the number of dependencies that may still be followed.
fn of_workload(view: &ClusterView<'_>, name: &Name, slot: Option<u32>, depth: usize) -> Option<Problem> {
    let (state, now) = (view.state, view.now);
    let (kind, object, template) = match (state.jobs.get(name), slot) {
        (Some(spec), None) => (of_job(state, spec, now).problem?, ObjectRef::new(ObjectKind::Job, name), &spec.template),
        (Some(spec), Some(slot)) => {
            (of_slot(view, spec, slot)?, ObjectRef::new(ObjectKind::Container, format!("{name}/{slot}")), &spec.template)
        }
        (None, _) => {
            let spec = state.containers.get(name)?;
            (of_container(state, spec, now).diagnosis.problem?, ObjectRef::new(ObjectKind::Container, name), &spec.template)
        }
    };
    let problem = Problem::new(kind.into()).with_object(object);
    if matches!(kind, ProblemKind::Failing | ProblemKind::RolledBack) {
        return Some(problem.with_cause(unwritable_data(state, name, slot).filter(|_| kind == ProblemKind::Failing)));
    }
    let own = placements(state, name, slot);
    let outage = || servers_of(state, name, slot).into_iter().find_map(|server| state.outage(server));
    let cause = conflicts::holding(state, &own).map(of_conflict).or_else(outage);
    if cause.is_some() || kind == ProblemKind::Unplaced {
        return Some(problem.with_cause(cause));
    }
    let pending = own.iter().filter(|one| state.report_of(one).is_some_and(|report| report.phase == Phase::Pending));
    let servers: BTreeSet<&Name> = pending.map(|one| &one.server).collect();
    // An instance is placed only after its dependencies, so one that is pending on its server waits for something else.
    let cause = if servers.is_empty() {
        let dependency = start_order::unmet_dependency(view, template).filter(|_| depth > 0);
        dependency.and_then(|after| of_workload(view, &after.name, None, depth - 1))
    } else {
        servers.into_iter().find_map(|server| of_volumes(state, template, server))
    };
    Some(problem.with_cause(cause))
}

fn of_slot(view: &ClusterView<'_>, spec: &JobSpec, slot: u32) -> Option<ProblemKind> {
    let plan = view.state.job_plans.get(&spec.name).filter(|_| !spec.stopped)?;
    if let Some(waiting) = plan.waiting.iter().find(|waiting| waiting.slot == slot) {
        return Some(waiting_problem(waiting));
    }
    let newest = plan.placements.in_slot(slot).iter().filter(|one| one.wanted == Wanted::Run).max_by_key(|one| one.id)?;
    of_instance(view.state, plan, newest, view.now).with_requests(spec, newest).diagnosis.problem
}

fn of_conflict(conflict: &DataConflict) -> Problem {
    let kind = if conflict.subject == ConflictSubject::Volume { ObjectKind::Volume } else { ObjectKind::Container };
    let problem = Problem::new(ProblemCode::DataConflict).with_fact("server", &conflict.server);
    problem.with_object(ObjectRef::new(kind, &conflict.name))
}

/// Returns what keeps a server from mounting one of a template's volumes: the volume's own failure, or that of its share or pool.
fn of_volumes(state: &ClusterState, template: &PodTemplate, server: &Name) -> Option<Problem> {
    let reported = state.reports.get(server)?.read_problems();
    template.volumes().find_map(|volume| {
        let object = Some(ObjectRef::new(ObjectKind::Volume, volume));
        reported.iter().find(|problem| problem.object == object).cloned().or_else(|| {
            let source = state.volumes.get(volume)?.storage.source.as_ref()?;
            storage_problems(state, source).into_iter().find(|problem| is_failed_mount_on(problem, server))
        })
    })
}

fn is_failed_mount_on(problem: &Problem, server: &Name) -> bool {
    problem.code == ProblemCode::MountFailed && problem.facts.get("server").map(String::as_str) == Some(server.as_str())
}

fn storage_problems(state: &ClusterState, name: &Name) -> Vec<Problem> {
    shared::find(state, name)
        .and_then(|record| shared::health(state, record))
        .map(|health| health.coded_problems)
        .unwrap_or_default()
}
