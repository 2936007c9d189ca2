//! Rolling upgrades: starts them, paces their batches, finishes them, and rolls them back on failure.
//!
//! Many bad versions start well and break seconds later. The first batch is therefore monitored for the whole monitor time, while
//! the old instances keep running next to it. Each further batch starts as soon as the previous one is healthy, and at the end
//! all new instances are monitored together. The upgrade fails if an instance that was healthy becomes unhealthy.

use super::{Cause, Draft, backlog, open_slots::End, slot::UpgradePhase};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    resource::proxy::backends::autoscaled::may_sleep,
    workload::{start_order, template::template_of},
};
use api::{
    Span, Timestamp,
    cluster::event::EventReason,
    cluster::server::Liveness,
    plan::{Placement, Rollout, RolloutState, Wanted},
    report::{InstanceReport, Phase, describe_exit_code},
    spec::PodTemplate,
};

/// The longest line of a failure's message and log. They are in the plan's header, which every change to the plan rewrites.
const MAX_FAILURE_LINE_BYTES: usize = 1024;

fn shorten(line: &str) -> &str {
    (0..=MAX_FAILURE_LINE_BYTES.min(line.len())).rev().find_map(|end| line.get(..end)).unwrap_or_default()
}

impl Draft<'_> {
    /// Returns how many instances an upgrade replaces at a time: the configured number, or else a quarter of the job and at least
    /// one.
    fn batch_size(&self) -> u32 {
        self.spec.update.batch_size(self.wanted.count())
    }

    /// Starts an upgrade if the spec has another revision. It supersedes any upgrade in progress.
    pub(super) fn start_rollout(&mut self, view: &ClusterView<'_>) {
        let to = self.spec.revision;
        if self.plan.rollout.as_ref().is_some_and(|rollout| rollout.to == to) {
            return;
        }
        let running = || self.placements.iter().filter(|placement| placement.wanted == Wanted::Run);
        let to_replace = running().filter(|placement| placement.revision != to).map(|placement| placement.revision).max();
        let from = match &self.plan.rollout {
            Some(rollout) => crate::workload::template::last_good_revision(rollout),
            // A first start is not an upgrade.
            None if to_replace.is_none() && to == 1 => return,
            None => to_replace.unwrap_or(to.saturating_sub(1)),
        };
        let is_woken = to_replace.is_none() && self.is_woken_for_upgrade(view, from);
        let is_early = is_woken && self.awaits_start_order(view);
        // An upgrade ignores the start order, so it begins afterwards. A hold would start the old revision during a migration.
        if is_early && !self.is_upgrading() {
            return self.plan.failures.clear();
        }
        let state = if to_replace.is_some() || (is_woken && !is_early) { RolloutState::Running } else { RolloutState::Done };
        // The planner never returns to a task, because that would run it again.
        let from = if self.spec.is_task_at(from) && state == RolloutState::Running { to } else { from };
        let now = view.now.max(self.spec.created);
        let begun = Rollout {
            to,
            from,
            state,
            started: now,
            last_batch: now,
            healthy_since: None,
            proven: false,
            suspended: false,
            message: None,
        };
        self.plan.rollout = Some(begun);
        self.plan.failures.clear();
        self.notes.push(match state {
            RolloutState::Running => (EventReason::RolloutStarted, format!("upgrade from revision {from} to {to} begun")),
            _ => (EventReason::RolloutFinished, format!("revision {to} in force: no instance to replace")),
        });
    }

    /// Whether a job without old instances is upgraded all the same, because it only slept and can return to the revision `from`.
    /// A return to an earlier revision is not judged.
    fn is_woken_for_upgrade(&self, view: &ClusterView<'_>, from: u32) -> bool {
        let spec = self.spec;
        let can_return = from != spec.revision && template_of(spec, from).is_some() && !spec.is_task_at(from);
        let is_exempt = spec.unguarded || spec.unmonitored || spec.update.no_rollback;
        can_return && !is_exempt && self.wanted.count() > 0 && may_sleep(view.state, spec)
    }

    /// Whether [`Self::apply_start_order`] keeps the first instances of the newest revision waiting.
    fn awaits_start_order(&self, view: &ClusterView<'_>) -> bool {
        start_order::awaited_by_revision(view, self.spec).is_some()
            || start_order::awaited_by_replacement(view, &self.spec.template).is_some()
            || start_order::stopping_predecessor(view, &self.spec.template).is_some()
    }

    /// Returns the revision whose upgrade failed, both during the rollback and after it.
    pub(super) fn abandoned_revision(&self) -> Option<u32> {
        let rollout = self.plan.rollout.as_ref()?;
        let given_up = matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack);
        (given_up && self.target != rollout.to).then_some(rollout.to)
    }

    /// Records a pause of instances that restart in place, and restarts the upgrade's deadline when the pause ends.
    fn track_pause(&mut self, now: Timestamp) {
        let is_suspended = self.spec.paused && self.spec.template.restart_in_place;
        let Some(rollout) = self.plan.rollout.as_mut().filter(|rollout| rollout.state == RolloutState::Running) else { return };
        if std::mem::replace(&mut rollout.suspended, is_suspended) && !is_suspended {
            rollout.last_batch = now.max(self.spec.created);
        }
    }

    /// Checks the new instances. The upgrade fails if one has exited, is not ready by its deadline, or is no longer healthy.
    pub(super) fn check_rollout(&mut self, view: &ClusterView<'_>) {
        self.track_pause(view.now);
        if self.rollout_target().is_some() {
            self.open_overdue(view.now, healthy_deadline(&self.spec.template));
        }
        let Some(rollout) = self.plan.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running) else { return };
        if let Some(verdict) = self.spec.guard_failure.as_ref().filter(|verdict| verdict.upgrade == rollout.started) {
            return self.fail_rollout(view, verdict.message.clone());
        }
        let new = |placement: &&Placement| {
            // After the manager's start, a server is alive before its first report arrives. Its instances would look overdue.
            let server = view.server(&placement.server);
            let heard = server.is_some_and(|server| server.liveness == Liveness::Alive && server.report.is_some());
            let counts = placement.revision == rollout.to && self.wanted.contains(placement.slot);
            placement.wanted == Wanted::Run && counts && heard
        };
        let mut new: Vec<&Placement> = self.placements.iter().filter(new).collect();
        new.sort_unstable_by_key(|placement| (placement.placed, placement.id));
        let youngest = new.last().map(|placement| placement.placed);
        let is_tolerant = self.spec.template.restart_in_place && !self.spec.template.persistent;
        // An instance that restarts in place may be unready long after its start, so only a lack of progress fails the upgrade.
        let progress = youngest.max(Some(rollout.last_batch)).filter(|_| is_tolerant);
        let mut wake: Option<Timestamp> = None;
        let mut failure = None;
        for placement in new {
            let is_crashing = self.spec.template.persistent && view.report(placement).is_some_and(keeps_crashing);
            let observed = if is_crashing { ObservedState::Ended } else { view.observe(placement) };
            if matches!(observed, ObservedState::Serving | ObservedState::Completed) {
                continue;
            }
            if progress.is_some() && self.spec.paused && observed != ObservedState::Ended {
                return;
            }
            let due = backlog::due(view, placement, progress.unwrap_or(placement.placed), healthy_deadline(&self.spec.template));
            let relapsed = !is_tolerant
                && rollout.healthy_since.is_some_and(|since| placement.placed < since)
                && has_regressed(view, placement);
            if observed == ObservedState::Ended || relapsed || due <= view.now {
                failure = Some(self.describe_failure(view, placement, observed, relapsed));
                break;
            }
            wake = Some(wake.map_or(due, |at| at.min(due)));
        }
        match (failure, wake) {
            (Some(message), _) if self.spec.update.no_rollback => self.report_failure(message),
            (Some(message), _) => self.fail_rollout(view, message),
            (None, Some(due)) => self.wake_at(due),
            (None, None) => self.monitor_rollout(view.now, youngest),
        }
    }

    pub(super) fn mark_batch(&mut self, now: Timestamp) {
        let now = now.max(self.spec.created);
        if let Some(rollout) = self.plan.rollout.as_mut().filter(|rollout| rollout.state == RolloutState::Running) {
            rollout.last_batch = now;
        }
    }

    /// Returns the time until which a running upgrade waits for capacity.
    pub(super) fn capacity_deadline(&self) -> Option<Timestamp> {
        let rollout = self.plan.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running)?;
        let rules = &self.spec.update;
        Some(rollout.last_batch.after(rules.interval).after(rules.min_ready).after(self.spec.template.healthy_deadline))
    }

    /// Records that the upgrade has started another instance, which ends any failure that it has reported.
    pub(super) fn mark_progress(&mut self, now: Timestamp) {
        self.mark_batch(now);
        let running = self.plan.rollout.iter_mut().filter(|rollout| rollout.state == RolloutState::Running);
        running.for_each(|rollout| rollout.message = None);
    }

    /// Records the failure of an upgrade that continues. It stays recorded until the upgrade starts another instance or ends.
    pub(super) fn report_failure(&mut self, message: String) {
        let Some(rollout) = self.plan.rollout.as_mut().filter(|rollout| rollout.message.is_none()) else { return };
        let sentence = message.lines().next().unwrap_or_default();
        let note = format!("upgrade to revision {} has failed so far, and is not rolled back: {sentence}", rollout.to);
        self.notes.push((EventReason::RolloutFailed, note));
        rollout.message = Some(message);
    }

    /// Tracks how long all new instances have been healthy. Once that reaches the job's monitor time, sets the rollout's `proven`
    /// flag. `youngest` is the time at which the newest instance was placed.
    fn monitor_rollout(&mut self, now: Timestamp, youngest: Option<Timestamp>) {
        let (monitor, awaits_pages) = (self.monitor_time(), self.awaits_pages());
        let Some(rollout) = self.plan.rollout.as_mut() else { return };
        let Some(youngest) = youngest else {
            rollout.healthy_since = None;
            return;
        };
        // If an instance was placed after the monitoring period began, the period starts again.
        let since = rollout.healthy_since.filter(|since| *since > youngest).unwrap_or(now);
        rollout.healthy_since = Some(since);
        if since.after(monitor) <= now {
            rollout.proven |= !awaits_pages;
        } else {
            self.wake_at(since.after(monitor));
        }
    }

    /// Whether the first batch must still answer the pages of the job's sites.
    fn awaits_pages(&self) -> bool {
        self.plan.rollout.as_ref().is_some_and(|rollout| !rollout.proven && self.spec.awaits_pages == Some(rollout.started))
    }

    /// Returns how long the instances that have started last are monitored. The first batch also serves its guard's trial.
    fn monitor_time(&self) -> Span {
        let is_first_batch = self.plan.rollout.as_ref().is_some_and(|rollout| !rollout.proven);
        self.spec.monitor_time().max(self.spec.guard().filter(|_| is_first_batch).map(|guard| guard.time).unwrap_or_default())
    }

    /// Whether an upgrade or a rollback is in progress.
    pub(super) fn is_upgrading(&self) -> bool {
        let busy = |rollout: &Rollout| matches!(rollout.state, RolloutState::Running | RolloutState::RollingBack);
        self.plan.rollout.as_ref().is_some_and(busy)
    }

    /// Returns the phase of the running upgrade.
    pub(super) fn upgrade_phase(&self) -> UpgradePhase {
        let is_unmonitored = self.spec.update.has_limits() && self.spec.monitor_time().0 == 0;
        match &self.plan.rollout {
            Some(rollout) if rollout.state == RolloutState::Running && (rollout.proven || is_unmonitored) => {
                UpgradePhase::LaterBatches
            }
            Some(rollout) if rollout.state == RolloutState::Running => UpgradePhase::FirstBatch,
            _ => UpgradePhase::None,
        }
    }

    /// Whether all new instances have been healthy for the upgrade's whole monitoring period. Also true if there are no new
    /// instances.
    fn has_monitor_elapsed(&self, now: Timestamp) -> bool {
        let monitor = self.monitor_time();
        let since = self.plan.rollout.as_ref().and_then(|rollout| rollout.healthy_since);
        since.is_none_or(|since| since.after(monitor) <= now && !self.awaits_pages())
    }

    fn rollout_target(&self) -> Option<u32> {
        self.plan.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running).map(|rollout| rollout.to)
    }

    /// Describes an instance's failure in one sentence, followed by its last log lines.
    pub(super) fn describe_failure(
        &self,
        view: &ClusterView<'_>,
        placement: &Placement,
        observed: ObservedState,
        relapsed: bool,
    ) -> String {
        let report = view.report(placement);
        let late = match relapsed {
            true => "healthy at first, and then no longer".to_owned(),
            false => format!("not healthy after {}", healthy_deadline(&self.spec.template)),
        };
        let what = match (observed, report.and_then(failure_message)) {
            (ObservedState::Ended, Some(said)) => said,
            (ObservedState::Ended, None) => "its program ended".to_owned(),
            (_, Some(said)) => format!("{late}: {said}"),
            (_, None) => late,
        };
        let (name, slot, server) = (self.name, placement.slot, &placement.server);
        let sentence = format!("{name}/{slot} on {server} at {}: {what}", placement.address);
        let lines = report.into_iter().flat_map(|report| report.last_lines.iter().map(String::as_str));
        std::iter::once(sentence.as_str()).chain(lines).map(shorten).collect::<Vec<_>>().join("\n")
    }

    /// Marks the upgrade as failed and starts the rollback to the previous revision.
    pub(super) fn fail_rollout(&mut self, view: &ClusterView<'_>, mut message: String) {
        let Some(rollout) = &mut self.plan.rollout else { return };
        let has_started = self.placements.iter().any(|placement| placement.revision == rollout.to);
        if has_started && crate::storage::locality::has_volumes(view.state, &self.spec.template) {
            message.insert_str(message.find('\n').unwrap_or(message.len()), "; the data is not rolled back");
        }
        let sentence = message.lines().next().unwrap_or_default();
        let note = match template_of(self.spec, rollout.from) {
            Some(_) => format!("upgrade to revision {} failed, going back to {}: {sentence}", rollout.to, rollout.from),
            None => format!(
                "upgrade to revision {} failed, and revision {} is no longer stored: {sentence}",
                rollout.to, rollout.from
            ),
        };
        self.notes.push((EventReason::RolloutFailed, note));
        rollout.state = RolloutState::RollingBack;
        rollout.message = Some(message);
        self.plan.failures.clear();
    }

    /// Limits the replacements of outdated instances to the number that the current batch allows.
    pub(super) fn pace_rollout(&mut self, view: &ClusterView<'_>) {
        if self.is_limited() {
            return self.apply_limits(view);
        }
        self.slots.stopping_first = self.count_stopping_first();
        let under_way = self.slots.starting + self.slots.stopping_first + self.slots.monitored;
        self.batch = match self.rollout_target() {
            Some(to) => self.next_batch(view, to, under_way),
            None => self.batch_size().saturating_sub(under_way),
        };
        self.open_outdated(self.batch, End::Lowest);
        self.order_by_server(view);
        let mut left = self.batch;
        self.needs.retain(|need| {
            let outdated = need.cause == Cause::Outdated;
            let lets = !outdated || left > 0;
            left = left.saturating_sub(u32::from(outdated));
            lets
        });
    }

    /// Counts the slots that have stopped their old instance and cannot start the new one yet.
    fn count_stopping_first(&self) -> u32 {
        if self.plan.rollout.is_none() {
            return 0;
        }
        let leaving = self.terminating_slots();
        let empty = self.needs.iter().filter(|need| need.cause == Cause::New && leaving.contains(&need.slot));
        u32::try_from(empty.count()).unwrap_or(u32::MAX)
    }

    fn next_batch(&mut self, view: &ClusterView<'_>, to: u32, in_progress: u32) -> u32 {
        let Some(rollout) = &self.plan.rollout else { return 0 };
        if in_progress > 0 || self.spec.paused {
            return 0;
        }
        let due = rollout.last_batch.after(self.spec.update.interval);
        let first = !self.placements.iter().any(|placement| placement.revision == to);
        let waits = !first && view.now < due && self.needs.iter().any(|need| need.cause == Cause::Outdated);
        if waits {
            self.wake_at(due);
            return 0;
        }
        self.batch_size()
    }

    /// Finishes the upgrade or rollback if nothing is left to do. Slots that fit on no server do not delay it.
    pub fn finish_rollout(&mut self, now: Timestamp) {
        let slots = &self.slots;
        let busy = slots.starting + slots.stopping_first + slots.outdated + slots.unhealthy + slots.paused + self.started;
        if busy > 0
            || (slots.serving == 0 && self.wanted.count() > 0)
            || (self.rollout_target().is_some() && !self.has_monitor_elapsed(now))
        {
            return;
        }
        let Some(rollout) = &mut self.plan.rollout else { return };
        let (state, note) = match rollout.state {
            RolloutState::Running => (RolloutState::Done, format!("upgrade to revision {} done", rollout.to)),
            RolloutState::RollingBack => (RolloutState::RolledBack, format!("rolled back to revision {}", rollout.from)),
            RolloutState::Done | RolloutState::RolledBack => return,
        };
        rollout.state = state;
        rollout.message.take_if(|_| state == RolloutState::Done);
        let reason = if state == RolloutState::Done { EventReason::RolloutFinished } else { EventReason::RolledBack };
        self.notes.push((reason, note));
    }
}

/// Returns how long a new instance may take to become healthy: the template's deadline plus the start period of its image or
/// checks.
pub(crate) fn healthy_deadline(template: &PodTemplate) -> Span {
    Span(template.healthy_deadline.0.saturating_add(template.start_allowance().0))
}

/// Whether an instance has exited three times. Its agent would give it up then, if it did not restart in place.
fn keeps_crashing(report: &InstanceReport) -> bool {
    report.phase == Phase::BackOff && report.restarts >= 2
}

/// Whether an instance that was healthy is now failing. A frozen instance, or one whose server was restarted, does not count as
/// failing.
fn has_regressed(view: &ClusterView<'_>, placement: &Placement) -> bool {
    let ended = |report: &InstanceReport| report.phase != Phase::Frozen && report.exit_code.is_some();
    view.observe(placement) == ObservedState::Unhealthy || view.report(placement).is_some_and(ended)
}

/// Returns the agent's message or the exit code for an instance that is not ready.
pub(crate) fn failure_message(report: &InstanceReport) -> Option<String> {
    let exit = report.exit_code.filter(|_| matches!(report.phase, Phase::Exited | Phase::Failed | Phase::BackOff));
    match (&report.message, exit.map(describe_exit_code)) {
        // For a pod of several containers, the message says which one ended, and how.
        (Some(message), Some(exit)) if report.containers.is_empty() => Some(format!("{message}; {exit}")),
        (Some(message), _) => Some(message.clone()),
        (None, exit) => exit.map(|exit| format!("its program ended with {exit}")),
    }
}
