//! Adds to `roost why` what is special about tasks, schedules, and stopped, held or global jobs.

use super::why::{self, split_failure};
use crate::diagnosis::{self, failed_run};
use crate::workload::{cron, slots::Slots, template::task_status};
use api::{
    ClusterState, Result, Target, Timestamp,
    spec::JobSpec,
    view::{Explanation, JobState},
};
use std::sync::Arc;

/// Explains the state of a container, a job, one slot of a job (with or without an instance), or a server. Fails with `NotFound`
/// if the target does not exist.
pub fn why(state: &ClusterState, target: &Target, now: Timestamp) -> Result<Explanation> {
    let Some(spec) = state.jobs.get(&target.name) else { return why::why(state, target, now) };
    if let Some(explanation) = explain_inactive(state, spec, now).or_else(|| explain_task(state, spec, target)) {
        return Ok(explanation);
    }
    let mut seen = state.clone();
    if spec.placement.global {
        let slots = Slots::of(state, spec);
        let count = if target.slot.is_some() { slots.highest() } else { slots.count() };
        if let Some(slot) = target.slot.filter(|slot| !slots.contains(*slot)) {
            let answer =
                format!("{target} should not run: job {} is global, and server number {slot} is not eligible", spec.name);
            return Ok(Explanation::new(answer, Vec::new(), Some("see: roost server list".to_owned())));
        }
        seen.jobs.insert(spec.name.clone(), Arc::new(JobSpec { count, ..JobSpec::clone(spec) }));
    }
    let mut explanation = why::why(&seen, target, now)?;
    let hold = state.job_plans.get(&spec.name).and_then(|plan| plan.hold.as_ref());
    explanation.facts.extend(hold.map(|hold| format!("the upgrade to revision {} waits: {}", hold.revision, hold.reason)));
    if spec.awaits_pages.is_some() && diagnosis::of_job(state, spec, now).state == JobState::Upgrading {
        explanation.facts.push("the upgrade waits until the new version has answered the pages of its sites".to_owned());
    }
    if spec.update.ordered {
        explanation.facts.push("the job is ordered, so an instance starts only when all lower ones are available".to_owned());
    }
    if spec.paused {
        explanation.facts.push(format!("its rollout is paused; to continue: roost job resume {}", spec.name));
    }
    Ok(explanation)
}

/// Explains a job that has no instances because it is stopped or scheduled.
fn explain_inactive(state: &ClusterState, spec: &JobSpec, now: Timestamp) -> Option<Explanation> {
    let name = &spec.name;
    if spec.stopped && spec.run.is_none() {
        let answer = format!("{name} is stopped");
        return Some(Explanation::new(answer, Vec::new(), Some(format!("roost job start {name}"))));
    }
    let handled = spec.timetable.as_ref().map_or(now, |timetable| timetable.handled);
    let schedule = spec.schedule.as_ref()?;
    let fix = Some(format!("see: roost job runs {name}"));
    if let Some((run, failure)) = failed_run(state, spec) {
        let (message, last_lines) = split_failure(failure);
        // An alert quotes only the last few facts, so a list of times would displace the failure.
        let next = cron::Times::parse(schedule).ok().and_then(|times| Some(times.format(times.next(handled)?)));
        let mut facts = vec![format!("{run}: {message}")];
        facts.extend(next.map(|time| format!("the next run is on {time}")));
        return Some(Explanation { answer: format!("the latest run of {name} failed"), facts, last_lines, fix, problem: None });
    }
    let mut facts = cron::describe(schedule, handled);
    let latest = crate::workload::runs::list(state, spec).pop();
    facts.extend(latest.and_then(|run| Some(format!("the run of {}: {}", run.at, split_failure(&run.message?).0))));
    Some(Explanation::new(format!("{name} runs on a schedule, and has no instances of its own"), facts, fix))
}

/// Explains a task that has ended. An instance that still exists is explained like any other.
fn explain_task(state: &ClusterState, spec: &JobSpec, target: &Target) -> Option<Explanation> {
    let (name, status) = (&spec.name, task_status(state, spec)?);
    status.ended?;
    let has_instance = state.job_plans.get(name)?.placements.iter().any(|one| Some(one.slot) == target.slot);
    let Some(failure) = status.failure.as_ref().filter(|_| !has_instance) else {
        let answer = format!("task {name} has completed, on revision {}", spec.revision);
        return target.slot.is_none().then_some(Explanation::new(answer, Vec::new(), None));
    };
    let (message, last_lines) = split_failure(failure);
    let fix = spec.run.is_none().then(|| format!("to run it again: roost job restart {name}"));
    Some(Explanation { answer: format!("task {name} has failed: {message}"), facts: Vec::new(), last_lines, fix, problem: None })
}
