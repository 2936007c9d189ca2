//! Plans tasks: jobs whose instances each run once, with retries, a deadline and a limit on how many run at a time.
//!
//! Without `restart_in_place`, an agent never starts a task's program again, so every further attempt is a new instance that is
//! decided here. A task has no rolling upgrade and no rollback. A new revision stops the old instances, and starts when they are
//! gone.

use super::{Cause, Draft, Groups, Need, slot::eviction_reason};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{failures_of, is_completed},
};
use api::{
    Span, Timestamp,
    cluster::event::EventReason,
    plan::{Placement, TaskStatus, Wanted},
    report::{InstanceReport, Phase},
    spec::JobSpec,
};
use std::collections::HashSet;

/// How long a task waits for a lost server before the attempt there counts as failed. The program may still be running there.
const LOST_GRACE: Span = Span::seconds(300);
/// How long the instances of a failed task or of a run stay after the end, so that a client can read their last output.
const LINGER: Span = Span::seconds(60);

/// Whether an ended instance stays because of `keep_instances`. It also stays while its server does not report.
pub(super) fn is_kept(view: &ClusterView<'_>, groups: &Groups, spec: &JobSpec, one: &Placement) -> bool {
    spec.keeps_ended_instances()
        && !spec.is_idle()
        && one.wanted == Wanted::Run
        && one.belongs_to(spec.created)
        && !spec.replaced.contains(&one.id)
        && !matches!(view.observe(one), ObservedState::Absent | ObservedState::NoServer)
        && eviction_reason(view, groups, spec, one).is_none()
}

/// Counts an instance's restarts in place, including those that it is waiting for.
fn failed_runs(report: &InstanceReport) -> u32 {
    let is_down = report.phase == Phase::BackOff && report.exit_code.is_some();
    report.restarts.saturating_add((is_down || report.containers.values().any(|one| one.restarting)).into())
}

impl Draft<'_> {
    /// Applies every change to a task that needs no new placement. While its rollout is held, the old instances are left alone.
    pub(super) fn reconcile_task(&mut self, view: &ClusterView<'_>, groups: &Groups) {
        self.target = self.spec.revision;
        (self.plan.ready, self.plan.kept_revision) = (Vec::new(), None);
        self.record_completions(view, groups);
        if self.plan.hold.is_some() {
            return self.remove_gone(view);
        }
        self.retire_where(view, |draft, one| one.revision != draft.target);
        self.start_rollout(view);
        let known = self.plan.task.take().filter(|status| status.revision == self.target);
        let mut status = known.unwrap_or_else(|| TaskStatus { revision: self.target, ..TaskStatus::default() });
        if status.failure.is_none() {
            self.count_attempts(view, &mut status);
        }
        if status.failure.is_none() && self.spec.template.restart_pause.is_some() {
            self.count_restarts(view, &mut status);
        }
        if status.failure.is_none() {
            self.check_end(view, &mut status);
        }
        self.retire_finished(view, groups, &status);
        self.remove_gone(view);
        if status.ended.is_none() {
            self.request_instances(view, &mut status);
        }
        self.plan.last_failure.take_if(|_| self.plan.failures.is_empty());
        self.plan.task = Some(status);
    }

    /// Stops what is left of a task when the job becomes one that keeps running.
    pub(super) fn leave_task(&mut self) {
        self.plan.task = None;
        for one in self.placements.iter_mut().filter(|one| self.spec.is_task_at(one.revision)) {
            one.wanted = Wanted::Stop;
        }
    }

    /// Stops the instances that match. Those of a revision that was not a task are drained first.
    pub(super) fn retire_where(&mut self, view: &ClusterView<'_>, matches: impl Fn(&Self, &Placement) -> bool) {
        for at in 0..self.placements.len() {
            let one = &self.placements[at];
            if one.wanted == Wanted::Run && matches(self, one) {
                let drained = view.retire(one).filter(|_| !self.spec.is_task_at(one.revision));
                self.placements[at].wanted = drained.unwrap_or(Wanted::Stop);
            }
        }
    }

    /// Returns the instances whose slots have not completed.
    fn unfinished(&self) -> Vec<Placement> {
        let done = self.completed_slots();
        self.placements.iter().filter(|one| one.wanted == Wanted::Run && !done.contains(&one.slot)).cloned().collect()
    }

    fn completed_slots(&self) -> HashSet<u32> {
        self.plan.completed.iter().filter(|done| done.revision == self.target).map(|done| done.slot).collect()
    }

    fn has_retry_left(&self, slot: u32) -> bool {
        let failed = failures_of(&self.plan, slot).map_or(0, |failures| failures.count);
        failed < self.spec.task.as_ref().map_or(0, |task| task.retries)
    }

    /// Counts the attempts that have failed. Stops those that get a retry, and fails the task at the first that does not.
    fn count_attempts(&mut self, view: &ClusterView<'_>, status: &mut TaskStatus) {
        let lost_since = status.lost_since.take().unwrap_or(view.now);
        let mut retried = HashSet::new();
        for one in self.unfinished() {
            let (total, failed) =
                (self.spec.task.as_ref().and_then(|task| task.total_retries), status.failed_attempts.unwrap_or(0));
            let may_retry = total.map_or_else(|| self.has_retry_left(one.slot), |total| failed < total);
            let (name, slot, server) = (self.name, one.slot, &one.server);
            let failure = match view.observe(&one) {
                ObservedState::Ended => self.describe_end(view, &one),
                // A retry could not start elsewhere if the slot is tied to its server.
                ObservedState::Lost
                    if (!may_retry || !self.homes(view, slot).is_empty()) && view.now < lost_since.after(LOST_GRACE) =>
                {
                    status.lost_since = Some(lost_since);
                    self.wake_at(lost_since.after(LOST_GRACE));
                    continue;
                }
                ObservedState::Lost | ObservedState::NoServer => {
                    format!("{name}/{slot} was on {server}, which is lost, so it is not known how its program ended")
                }
                _ => continue,
            };
            status.failed_attempts = total.map(|_| failed.saturating_add(1));
            if !may_retry {
                status.exit_code = view.report(&one).and_then(|report| report.exit_code);
                status.server = Some(one.server.clone());
                self.fail_task(status, failure, view.now);
                break;
            }
            retried.insert(one.id);
            if self.wanted.contains(slot) {
                self.count_failure(slot, view.now);
                self.plan.last_failure = Some(failure);
            }
        }
        self.retire_where(view, |_, one| retried.contains(&one.id));
    }

    /// Fails the task if its failed attempts and the restarts in place of its unfinished instances exceed `total_retries`.
    fn count_restarts(&mut self, view: &ClusterView<'_>, status: &mut TaskStatus) {
        let Some(total) = self.spec.task.as_ref().and_then(|task| task.total_retries) else { return };
        let working = self.unfinished();
        let reports = || working.iter().filter_map(|one| Some((one, view.report(one)?)));
        let failed = status.failed_attempts.unwrap_or(0);
        let all = reports().fold(failed, |sum, (_, report)| sum.saturating_add(failed_runs(report)));
        let Some((one, report)) = reports().max_by_key(|(_, report)| failed_runs(report)).filter(|_| all > total) else { return };
        status.exit_code = report.last_crash.as_ref().map(|crash| crash.exit_code);
        (status.server, status.failed_attempts) = (Some(one.server.clone()), Some(failed.saturating_add(1)));
        let (name, slot, server) = (self.name, one.slot, &one.server);
        self.fail_task(status, format!("{name}/{slot} on {server} has failed, and all {total} retries are used"), view.now);
    }

    fn describe_end(&self, view: &ClusterView<'_>, one: &Placement) -> String {
        match view.report(one) {
            Some(report) if report.exit_code.is_none() && report.message.is_none() => {
                format!("{}/{} on {} was interrupted, for example by a restart of the server", self.name, one.slot, one.server)
            }
            _ => self.describe_failure(view, one, ObservedState::Ended, false),
        }
    }

    fn fail_task(&mut self, status: &mut TaskStatus, failure: String, now: Timestamp) {
        self.notes.push((EventReason::TaskFailed, format!("failed: {}", failure.lines().next().unwrap_or_default())));
        (status.failure, status.ended, status.lost_since) = (Some(failure), Some(now), None);
        self.plan.failures.clear();
    }

    /// Ends the task if every slot has completed or its deadline has passed. A task that gains slots continues, but a run does
    /// not.
    fn check_end(&mut self, view: &ClusterView<'_>, status: &mut TaskStatus) {
        let (done, is_run) = (self.completed_slots(), self.spec.run.is_some());
        if status.ended.is_some() && (is_run || self.wanted.iter().all(|slot| done.contains(&slot))) {
            return;
        }
        if status.ended.take().is_some() {
            (status.started, status.exit_code) = (None, None);
        }
        let newest = self.placements.iter().filter(|one| one.revision == self.target).max_by_key(|one| one.id);
        let server = newest.map(|one| one.server.clone());
        let is_waiting_for_server = status.lost_since.is_some();
        if self.wanted.count() == 0 && is_run && (self.spec.stopped || !is_waiting_for_server) {
            let why = if self.spec.stopped { "it was stopped" } else { "it has no server to run on" };
            self.fail_task(status, why.to_owned(), view.now);
        } else if self.wanted.count() == 0 {
            status.started = None;
        } else if !is_waiting_for_server && self.wanted.iter().all(|slot| done.contains(&slot)) {
            (status.ended, status.exit_code) = (Some(view.now), Some(0));
            self.notes.push((EventReason::TaskCompleted, format!("revision {} completed", self.target)));
        } else if let Some((deadline, _)) = self.deadline(status).filter(|(_, due)| *due <= view.now) {
            status.timed_out = true;
            self.fail_task(status, format!("it has not completed within its deadline of {deadline}"), view.now);
        }
        status.server = server.filter(|_| status.ended.is_some());
    }

    /// Returns the task's deadline and the time at which it passes.
    fn deadline(&self, status: &TaskStatus) -> Option<(Span, Timestamp)> {
        let deadline = self.spec.task.as_ref()?.deadline?;
        Some((deadline, status.started?.after(deadline)))
    }

    /// Stops the instances that are no longer needed. One that still works stays even on a draining server, because moving it
    /// would run its program again.
    fn retire_finished(&mut self, view: &ClusterView<'_>, groups: &Groups, status: &TaskStatus) {
        let is_brief = (status.failure.is_some() || self.spec.run.is_some()) && !self.spec.keeps_ended_instances();
        // The pass that ended the task has stopped every instance that still worked.
        let was_over = status.ended.is_some_and(|ended| ended < view.now);
        let leaves = status.ended.filter(|_| is_brief).map(|ended| ended.after(LINGER));
        if let Some(leaves) = leaves.filter(|leaves| view.now < *leaves) {
            self.wake_at(leaves);
        }
        let stays = |at: usize, one: &Placement| {
            let observed = view.observe(one);
            let is_done = is_completed(&self.plan, one.slot, one.revision);
            if leaves.is_some_and(|leaves| leaves <= view.now) || self.spec.is_idle() {
                false
            } else if self.spec.keeps_ended_instances() && (was_over || is_done || observed == ObservedState::Ended) {
                self.wanted.contains(one.slot) && is_kept(view, groups, self.spec, one)
            } else if is_done {
                self.wanted.contains(one.slot) && self.should_keep_completed(view, groups, at)
            } else if status.failure.is_some() {
                self.wanted.contains(one.slot) && observed == ObservedState::Ended
            } else {
                self.wanted.contains(one.slot) || self.spec.placement.global
            }
        };
        let kept: HashSet<_> =
            self.placements.iter().enumerate().filter(|(at, one)| stays(*at, one)).map(|(_, one)| one.id).collect();
        self.retire_where(view, |_, one| !kept.contains(&one.id));
    }

    /// Requests instances for the slots that have work left, as far as the task's parallelism allows.
    fn request_instances(&mut self, view: &ClusterView<'_>, status: &mut TaskStatus) {
        if self.placements.iter().any(|one| one.revision != self.target) {
            return;
        }
        let (done, working) = (self.completed_slots(), self.unfinished());
        let busy: HashSet<u32> = working.iter().map(|one| one.slot).collect();
        let limit = self.spec.task.as_ref().and_then(|task| task.parallelism).map_or(usize::MAX, |limit| limit as usize);
        let open = self.wanted.iter().filter(|slot| !done.contains(slot) && !busy.contains(slot));
        // An instance that was stopped while it worked must be gone before its slot runs again.
        let mut stopping = self.terminating_slots();
        stopping.retain(|slot| failures_of(&self.plan, *slot).is_none());
        let ready = open.take(limit.saturating_sub(busy.len())).filter(|slot| !stopping.contains(slot));
        self.needs = ready.map(|slot| Need { slot, cause: Cause::New }).collect();
        self.apply_backoff(view);
        self.apply_start_order(view);
        if !self.needs.is_empty() || !busy.is_empty() {
            status.started.get_or_insert(view.now);
        }
        if let Some((_, due)) = self.deadline(status) {
            self.wake_at(due);
        }
    }
}
