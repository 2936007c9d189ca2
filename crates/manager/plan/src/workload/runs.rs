//! Runs: the tasks that the manager makes of a job, at its scheduled times or on request.
//!
//! A run is a job of its own with a copy of the template, so it finishes under its revision whatever happens to the job.

use crate::workload::template::{effective_definition, effective_revision, task_status};
use api::{
    ClusterState, Name, Result, Timestamp,
    plan::Wanted,
    spec::{ClaimedVolumes, JobSpec, Run},
    view::{RunState, RunView},
};
use std::{cmp::Reverse, collections::BTreeSet, ops::Bound};

/// The number of completed runs that are kept for a job by default. As many failed ones are kept.
const KEPT: usize = 10;
/// The length of the longest suffix that [`name_of`] adds to a job's name.
const SUFFIX_MAX: usize = 16;

/// Returns the prefix of the names of a job's runs: the job's name, shortened to leave room for a suffix.
pub(crate) fn stem(job: &Name) -> &str {
    job.as_str().get(..JobSpec::NAME_MAX - SUFFIX_MAX).unwrap_or(job.as_str())
}

/// Returns the runs of one job.
pub fn of_job<'a>(state: &'a ClusterState, job: &Name) -> Vec<&'a JobSpec> {
    let stem = stem(job);
    state
        .jobs
        .range::<_, str>((Bound::Included(stem), Bound::Unbounded))
        .take_while(|(name, _)| name.as_str().starts_with(stem))
        .map(|(_, spec)| &**spec)
        .filter(|spec| spec.run.as_ref().is_some_and(|run| run.job == *job))
        .collect()
}

/// Whether a run has not ended, or still has an instance that is being stopped.
pub fn is_active(state: &ClusterState, run: &JobSpec) -> bool {
    let is_stopping =
        state.job_plans.get(&run.name).is_some_and(|plan| plan.placements.iter().any(|one| one.wanted != Wanted::Run));
    let status = task_status(state, run);
    status.is_none_or(|status| status.ended.is_none() || (status.failure.is_some() && is_stopping))
}

/// Returns the scheduled runs that have not ended. Runs on request do not count for the overlap rule.
pub fn active_scheduled<'a>(state: &ClusterState, all: &[&'a JobSpec]) -> Vec<&'a JobSpec> {
    all.iter().copied().filter(|spec| spec.run.as_ref().is_some_and(|run| run.scheduled) && is_active(state, spec)).collect()
}

/// Returns the runs that are no longer kept.
pub fn expired<'a>(state: &ClusterState, runs: &[&'a JobSpec]) -> Vec<&'a JobSpec> {
    let schedule = runs.first().and_then(|spec| state.jobs.get(&spec.run.as_ref()?.job)?.schedule.as_ref());
    let oldest = |has_failed: bool| {
        let ended = |run: &&'a JobSpec| {
            let status = task_status(state, run).filter(|status| status.failure.is_some() == has_failed)?;
            Some((Reverse(status.ended?), *run))
        };
        let mut all: Vec<_> = runs.iter().filter_map(ended).collect();
        all.sort_by_key(|(ended, _)| *ended);
        let kept = schedule.and_then(|schedule| if has_failed { schedule.keep_failed } else { schedule.keep_completed });
        all.into_iter().skip(kept.map_or(KEPT, |kept| kept as usize)).map(|(_, run)| run)
    };
    oldest(false).chain(oldest(true)).filter(|run| !is_active(state, run)).collect()
}

/// Returns the name of a run, such as `backup-20261130-0200`. The time is in UTC, so that a repeated hour gives other names. A run
/// on request has the seconds too, and a long job name is shortened for it.
fn name_of(job: &Name, at: Timestamp, scheduled: bool) -> Result<Name> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(at.0).unwrap_or_default()).unwrap_or_default();
    let suffix = time.strftime(if scheduled { "-%Y%m%d-%H%M" } else { "-%Y%m%d-%H%M%S" }).to_string();
    let stem: String = job.as_str().chars().take(JobSpec::NAME_MAX - suffix.len()).collect();
    Name::parse("run", &(stem + &suffix))
}

/// What starts a run, with its time on the wall clock.
#[derive(Clone, Copy)]
pub enum Trigger {
    Schedule(Timestamp),
    Request(Timestamp),
}

/// Builds a run of a job. The run has none of the job's ports, names and addresses, so it gets none of its traffic.
/// If the job's instances are tied to servers by their data, the run goes to one of those.
pub fn build(state: &ClusterState, job: &JobSpec, trigger: Trigger, now: Timestamp) -> Result<JobSpec> {
    let (Trigger::Schedule(at) | Trigger::Request(at)) = trigger;
    let scheduled = matches!(trigger, Trigger::Schedule(_));
    let (definition, plan) = (effective_definition(state, job), state.job_plans.get(&job.name));
    let (mut template, mut placement) = (definition.template, definition.placement);
    template.clear_persistence();
    (template.publish, template.naming.aliases) = Default::default();
    template.attachments.iter_mut().for_each(|own| (own.address, own.aliases) = Default::default());
    template.stack.iter_mut().for_each(|scope| scope.names.clear());
    let homes: BTreeSet<&Name> = plan.iter().flat_map(|plan| &plan.homes).map(|home| &home.server).collect();
    let mounts = || template.containers.iter().flat_map(|container| &container.mounts);
    if !homes.is_empty() && mounts().next().is_some() && job.schedule.is_none() {
        placement.servers = homes.into_iter().cloned().collect();
    }
    let revision = effective_revision(job, plan.map(AsRef::as_ref));
    Ok(JobSpec {
        count: job.count,
        placement,
        claimed: ClaimedVolumes { unavailable: job.claimed.unavailable.clone(), ..ClaimedVolumes::default() },
        task: Some(definition.task.unwrap_or_default()),
        run: Some(Run { job: job.name.clone(), revision, at, scheduled }),
        ..JobSpec::new(name_of(&job.name, at, scheduled)?, template, now)
    })
}

/// Lists a job's runs, with the scheduled times that are queued or were skipped, oldest first.
pub fn list(state: &ClusterState, job: &JobSpec) -> Vec<RunView> {
    let mut all: Vec<RunView> = of_job(state, &job.name).into_iter().filter_map(|run| view(state, run)).collect();
    if let Some(timetable) = &job.timetable {
        all.extend(timetable.queue.iter().map(|at| without_run(*at, RunState::Queued, None)));
        all.extend(timetable.skipped.iter().map(|one| without_run(one.at, RunState::Skipped, Some(one.reason.clone()))));
    }
    all.sort_by_key(|run| run.at);
    all
}

const fn without_run(at: Timestamp, state: RunState, message: Option<String>) -> RunView {
    RunView { name: None, at, scheduled: true, state, revision: None, exit_code: None, duration: None, server: None, message }
}

fn view(state: &ClusterState, spec: &JobSpec) -> Option<RunView> {
    let (run, plan) = (spec.run.as_ref()?, state.job_plans.get(&spec.name));
    let status = task_status(state, spec).cloned().unwrap_or_default();
    let instance = plan.and_then(|plan| plan.placements.iter().filter(|one| one.wanted == Wanted::Run).max_by_key(|one| one.id));
    let waiting = plan.and_then(|plan| plan.waiting.first()).map(|waiting| waiting.reasons.join("; "));
    Some(RunView {
        name: Some(spec.name.clone()),
        at: run.at,
        scheduled: run.scheduled,
        state: match (&status.failure, status.ended, instance) {
            (Some(_), ..) => RunState::Failed,
            (None, Some(_), _) => RunState::Completed,
            (None, None, Some(_)) => RunState::Running,
            (None, None, None) => RunState::Waiting,
        },
        revision: Some(run.revision),
        exit_code: status.exit_code,
        duration: status.ended.zip(status.started).map(|(ended, started)| ended.since(started)),
        server: status.server.or_else(|| instance.map(|one| one.server.clone())),
        message: status.failure.as_deref().and_then(|failure| failure.lines().next()).map(str::to_owned).or(waiting),
    })
}
