//! Determines whether a change to a job has succeeded, so that every caller that waits for one reports the same result.

use super::{ContainerView, JobView};
use crate::{
    error::{Error, Kind, Reason},
    plan::{Rollout, RolloutState, Waiting, Wanted},
    primitives::name::Name,
    report::{Health, Phase},
};

/// The change to a job that a caller waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobChange {
    /// Wait until the desired number of instances is ready, at whichever revision is active.
    Count,
    /// Wait until the job's newest revision is rolled out.
    Revision,
}

impl JobView {
    /// Returns the job's active revision: the newest, or the previous one if the upgrade is being or has been rolled back.
    pub fn active_revision(&self) -> u32 {
        let failed = |rollout: &&Rollout| matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack);
        self.newest_rollout().filter(failed).map_or(self.spec.revision, |rollout| rollout.from)
    }

    /// Returns the number of instances that the job should have. It is 0 for a stopped or scheduled job.
    pub const fn wanted(&self) -> u32 {
        if self.spec.is_idle() { 0 } else { self.spec.count }
    }

    /// Returns `Ok` if the job has completed the change, an error if it cannot, and `None` while the change is under way.
    pub fn outcome(&self, change: JobChange) -> Option<Result<(), Error>> {
        Some(self.verdict(change)?.map_err(|error| match error.reason {
            Some(Reason::Retrying) => error.detail("the job still exists, and retries with increasing delays"),
            _ => error,
        }))
    }

    /// Like [`Self::outcome`], for a caller that undoes a failed change. The error does not say that the job remains.
    pub fn verdict(&self, change: JobChange) -> Option<Result<(), Error>> {
        if self.spec.is_idle() {
            let is_kept = |one: &ContainerView| self.spec.is_persistent() && has_ended(one);
            return self.instances.iter().all(|one| one.is_server_lost() || is_kept(one)).then_some(Ok(()));
        }
        if self.hold.is_some() || self.stuck {
            return self.stuck.then(|| Err(stuck_error(self)));
        }
        if self.spec.is_task() {
            return self.task_outcome();
        }
        let settled = match self.newest_rollout() {
            Some(rollout) if rollout.state == RolloutState::RolledBack && change == JobChange::Revision => {
                let why = rollout.message.as_deref().unwrap_or("new instances were not healthy");
                return Some(Err(rolled_back_error(self, rollout.from, why)));
            }
            // Old instances that are still stopping after an upgrade are not awaited, because they no longer receive traffic.
            Some(rollout) if matches!(rollout.state, RolloutState::Done | RolloutState::RolledBack) => true,
            // An instance that ran to completion may already be removed, so there can be fewer instances than `count`.
            None if self.spec.revision == 1 && self.rollout.is_none() => self.instance_count() <= self.spec.count as usize,
            // While an upgrade is running or about to start, the planner decides whether its instances have failed.
            _ => return None,
        };
        // Instances that keep an earlier revision on purpose count as well.
        let ready = if self.spec.update.keeps(1) { self.running.saturating_add(self.completed) } else { self.ready() };
        if settled && ready == self.spec.count { Some(Ok(())) } else { fatal_error(self).map(Err) }
    }

    /// Returns how a task has ended. Retries, and instances that wait for others of the task to free capacity, are not errors.
    fn task_outcome(&self) -> Option<Result<(), Error>> {
        let status = self.task_status.as_ref()?;
        if let Some(failure) = &status.failure {
            return Some(Err(task_error(&self.spec.name, failure)));
        }
        if self.completed >= self.spec.count {
            return Some(Ok(()));
        }
        let is_busy = self.instances.iter().any(|one| one.phase != Some(Phase::Exited) || one.exit_code != Some(0));
        placement_error(self).filter(|_| !is_busy).map(Err)
    }

    /// Returns the number of instances that are done while a change is under way, and a description of the progress.
    pub fn progress(&self) -> (u32, String) {
        let rollout = self.newest_rollout();
        let awaited = self.waiting.iter().find(|waiting| waiting.after.is_some()).and_then(|waiting| waiting.reasons.first());
        if let Some(reason) = self.hold.as_ref().map(|hold| hold.reason.clone()).or_else(|| awaited.map(ToString::to_string)) {
            return (0, format!("waiting: {reason}"));
        }
        if self.awaits_servers {
            let text = format!("{} instances wait for new servers; see: roost fleet list", self.waiting_count());
            return (self.ready().min(self.spec.count), text);
        }
        if self.spec.is_idle() {
            return (0, format!("{} instances left", self.instance_count()));
        }
        if self.spec.is_task() {
            let retried = self.last_failure.as_deref().and_then(|failure| failure.lines().next());
            let retried = retried.map(|failure| format!("; retrying after {failure}")).unwrap_or_default();
            return (self.completed, format!("{}/{} completed{retried}", self.completed, self.spec.count));
        }
        if rollout.is_some_and(|rollout| rollout.state == RolloutState::RollingBack) {
            return (self.running, "rolling back".to_owned());
        }
        let (ready, count) = (self.ready().min(self.spec.count), self.spec.count);
        let watched = rollout.is_some_and(|rollout| rollout.state == RolloutState::Running && rollout.healthy_since.is_some());
        let of = if watched { " with the new revision, which is being monitored" } else { "" };
        (ready, format!("{ready}/{count} healthy{}", if self.spec.paused { ", paused" } else { of }))
    }

    /// Returns the rollout of the job's newest revision, once the planner has started it.
    fn newest_rollout(&self) -> Option<&Rollout> {
        self.rollout.as_ref().filter(|rollout| rollout.to == self.spec.revision)
    }

    /// Counts the replicas of the active revision that are healthy or have run to completion.
    fn ready(&self) -> u32 {
        if self.totals.is_some() {
            return self.healthy.saturating_add(self.completed);
        }
        let revision = self.active_revision();
        let counts = |view: &&ContainerView| view.wanted == Some(Wanted::Run) && view.revision == revision && is_ready(view);
        u32::try_from(self.instances.iter().filter(counts).count()).unwrap_or(u32::MAX).saturating_add(self.completed)
    }
}

/// Returns an error if the job cannot reach its desired state, because an instance cannot be placed or has failed.
fn fatal_error(view: &JobView) -> Option<Error> {
    let failed = view.instances.iter().find(|v| v.phase == Some(Phase::Failed) && v.wanted == Some(Wanted::Run));
    let paused = || view.waiting.iter().find(|waiting| waiting.paused).map(|first| instance_failed_error(view, first));
    let mut kept = view.instances.iter().filter(|one| view.spec.is_persistent() && has_ended(one));
    placement_error(view)
        .or_else(|| failed.map(ContainerView::failure))
        .or_else(paused)
        .or_else(|| kept.find_map(|one| one.outcome()?.err()))
}

/// Whether an instance's program has ended, and the instance is not being removed.
fn has_ended(one: &ContainerView) -> bool {
    one.wanted == Some(Wanted::Run) && matches!(one.phase, Some(Phase::Exited | Phase::Failed))
}

/// Returns an error if instances fit on no server. Those that wait for a dependency, a back-off or a fleet do not count.
fn placement_error(view: &JobView) -> Option<Error> {
    if view.awaits_servers {
        return None;
    }
    let (name, count, first) = (&view.spec.name, view.spec.count, view.waiting.iter().find(|waiting| waiting.is_unplaced())?);
    let error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", view.unplaced_count()));
    Some(Error { details: first.reasons.lines(), ..error }.hint(format!("see: roost why {name}/{}", first.slot)))
}

/// Builds the error for a job that waits for a dependency which will not meet its condition by itself.
fn stuck_error(view: &JobView) -> Error {
    let (name, count) = (&view.spec.name, view.spec.count);
    let message = match &view.hold {
        Some(hold) => format!("{name} is not upgraded to revision {}", hold.revision),
        None => format!("cannot place {} of {count} instances of {name}", view.waiting_count()),
    };
    Error { details: view.stuck_because.clone(), ..Error::not_placed(message) }.hint(format!("see: roost why {name}"))
}

fn task_error(name: &Name, failure: &str) -> Error {
    let mut lines = failure.lines();
    let mut error = Error::failed(format!("task {name} failed: {}", lines.next().unwrap_or_default()));
    error.details = lines.map(|line| format!("  {line}")).collect();
    if !error.details.is_empty() {
        error.details.insert(0, "last lines:".to_owned());
    }
    error.hint(format!("see: roost logs {name}"))
}

/// Builds the error for an instance that failed and was already removed, from the last failure recorded in the job.
fn instance_failed_error(view: &JobView, slot: &Waiting) -> Error {
    let name = &view.spec.name;
    let mut lines = view.last_failure.iter().flat_map(|failure| failure.lines());
    let what = lines.next().map_or_else(|| format!("{name}/{} is unhealthy", slot.slot), str::to_owned);
    let mut error = Error::not_placed(format!("an instance of {name} failed: {what}"));
    error.details = lines.map(|line| format!("  {line}")).collect();
    if !error.details.is_empty() {
        error.details.insert(0, "last lines:".to_owned());
    }
    error.with_reason(Reason::Retrying).hint(format!("see: roost why {name}"))
}

fn rolled_back_error(view: &JobView, from: u32, why: &str) -> Error {
    let name = &view.spec.name;
    let mut error =
        Error::new(Kind::RolledBack, format!("{name} revision {}: {}", view.spec.revision, why.lines().next().unwrap_or(why)));
    error.details = why.lines().skip(1).map(str::to_owned).collect();
    error.details.push(format!("rolled back to revision {from}, {}/{} healthy", view.running, view.spec.count));
    error
}

fn is_ready(view: &ContainerView) -> bool {
    view.phase == Some(Phase::Running) && view.health == Some(Health::Healthy) && !view.is_server_lost()
}
