//! Determines whether a change to a job has succeeded, so that every caller that waits for one reports the same result.

use super::{ContainerView, JobView};
use crate::{
    error::{Error, Kind},
    plan::{Rollout, RolloutState, Waiting, Wanted},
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

    /// Returns `Ok` if the job has completed the change, an error if it cannot, and `None` while the change is under way.
    pub fn outcome(&self, change: JobChange) -> Option<Result<(), Error>> {
        let settled = match self.newest_rollout() {
            Some(rollout) if rollout.state == RolloutState::RolledBack && change == JobChange::Revision => {
                let why = rollout.message.as_deref().unwrap_or("new instances were not healthy");
                return Some(Err(rolled_back_error(self, rollout.from, why)));
            }
            // Old instances that are still stopping after an upgrade are not awaited, because they no longer receive traffic.
            Some(rollout) if matches!(rollout.state, RolloutState::Done | RolloutState::RolledBack) => true,
            // An instance that ran to completion may already be removed, so there can be fewer instances than `count`.
            None if self.spec.revision == 1 => self.instances.len() <= self.spec.count as usize,
            // While an upgrade is running or about to start, the planner decides whether its instances have failed.
            _ => return None,
        };
        if settled && self.ready() == self.spec.count { Some(Ok(())) } else { fatal_error(self).map(Err) }
    }

    /// Returns the number of instances that are done while a change is under way, and a description of the progress.
    pub fn progress(&self) -> (u32, String) {
        let rollout = self.newest_rollout();
        if rollout.is_some_and(|rollout| rollout.state == RolloutState::RollingBack) {
            return (self.running, "rolling back".to_owned());
        }
        let (ready, count) = (self.ready().min(self.spec.count), self.spec.count);
        let watched = rollout.is_some_and(|rollout| rollout.state == RolloutState::Running && rollout.healthy_since.is_some());
        let of = if watched { " with the new revision, which is being monitored" } else { "" };
        (ready, format!("{ready}/{count} healthy{of}"))
    }

    /// Returns the rollout of the job's newest revision, once the planner has started it.
    fn newest_rollout(&self) -> Option<&Rollout> {
        self.rollout.as_ref().filter(|rollout| rollout.to == self.spec.revision)
    }

    /// Counts the replicas of the active revision that are healthy or have run to completion.
    fn ready(&self) -> u32 {
        let revision = self.active_revision();
        let counts = |view: &&ContainerView| view.wanted == Some(Wanted::Run) && view.revision == revision && is_ready(view);
        u32::try_from(self.instances.iter().filter(counts).count()).unwrap_or(u32::MAX).saturating_add(self.completed)
    }
}

/// Returns an error if the job cannot reach its desired state, because an instance cannot be placed or has failed.
fn fatal_error(view: &JobView) -> Option<Error> {
    // An instance that waits for a dependency (`--after`) is not an error, unless the job is stuck, meaning that the dependency
    // will not become ready by itself.
    let waiting = view.waiting.iter().filter(|waiting| waiting.after.is_none() || view.stuck);
    let (paused, waiting): (Vec<_>, Vec<_>) = waiting.partition(|waiting| waiting.paused);
    let (name, count) = (&view.spec.name, view.spec.count);
    if let Some(first) = waiting.first() {
        let mut error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", waiting.len()));
        error.details.clone_from(&first.reasons);
        return Some(error.hint(format!("see: roost why {name}/{}", first.slot)));
    }
    let failed = view.instances.iter().find(|v| v.phase == Some(Phase::Failed) && v.wanted == Some(Wanted::Run));
    failed.map(ContainerView::failure).or_else(|| paused.first().map(|first| instance_failed_error(view, first)))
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
    error.detail("the job still exists, and retries with increasing delays").hint(format!("see: roost why {name}"))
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
