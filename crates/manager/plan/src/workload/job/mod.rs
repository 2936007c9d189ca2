//! Plans jobs: compares the spec, the plan and the reports, and decides what has to change. Changes that need no new placement
//! come first (this file, `slot`, `rollout`), so that all released capacity is known before any is allocated (`place`).

mod addresses;
mod availability;
mod backlog;
mod classes;
mod completion;
mod data_homes;
mod group;
mod hold;
mod limits;
mod moves;
mod notes;
mod open_slots;
mod persistent;
mod place;
mod project_server;
mod rollout;
mod slot;
mod steady;
mod stop_first;
mod task;
mod unplaced;
mod waiting;

pub use availability::is_available;
pub(crate) use classes::classify;
pub(crate) use group::Groups;
pub(crate) use moves::move_obstacle;
pub(crate) use place::{count_slots, place, scheduling_request};
pub(crate) use rollout::{failure_message, healthy_deadline};
pub(crate) use slot::eviction_reason;
pub(crate) use steady::are_instances_steady;
pub(crate) use unplaced::{explain_unplaced, explain_waiting};
pub(crate) use waiting::abridge_waiting;

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    schedule::fleet::Fleet,
    workload::{
        slots::Slots,
        start_order,
        template::{effective_revision, template_of},
    },
};
use api::{
    ClusterState, Name, Span, Timestamp,
    cluster::{event::EventReason, slot_classes::SlotClasses},
    plan::{JobPlan, Placement, SlotFailures, WaitReason, Waiting, Wanted, retry_delay},
    spec::JobSpec,
};
use std::collections::{BTreeSet, HashMap, HashSet};

/// A slot's failure count is reset once its instance is ready and at least this old. If the slot's instances always fail before
/// this age, they count as repeated failures, even if each was briefly ready.
pub(crate) const FAILURE_RESET_AGE: Span = Span::seconds(10);

/// The maximum number of times that an upgrading job is reconciled in one planning pass. Each repetition retires instances or
/// ends a wait, and there are only a few kinds of such steps.
const MAX_RECONCILE_ROUNDS: usize = 8;

/// The working copy of a job's plan during one planning pass.
pub(crate) struct Draft<'a> {
    pub name: &'a Name,
    pub spec: &'a JobSpec,
    /// The whole plan. Its placements follow `placements` at each call of `update_plan`.
    pub plan: JobPlan,
    /// The slots that this pass examines.
    open: BTreeSet<u32>,
    /// The placements of the open slots, in the order of their ids.
    placements: Vec<Placement>,
    /// The classes of the other slots.
    closed: SlotClasses,
    /// The revision that instances should run.
    pub target: u32,
    /// The slots that should have an instance.
    wanted: Slots,
    pub needs: Vec<Need>,
    /// The number of the job's slots (numbered replicas) in each state, counted before this planning pass placed anything.
    slots: slot::SlotSummary,
    /// The slots that fit on no server.
    pub unplaced: Vec<u32>,
    /// The number of instances that this planning pass has placed, or stopped to free capacity.
    pub started: u32,
    /// The number of replacements that an upgrade may start in this planning pass.
    batch: u32,
    /// Messages for the event log.
    pub notes: Vec<(EventReason, String)>,
    /// The time at which the job must be planned again even if no new report arrives.
    pub wake: Option<Timestamp>,
    /// The servers on which each failing slot ran recently.
    failed_servers: HashMap<u32, Vec<usize>>,
    /// The moves that a rebalance has requested, and that still apply.
    moves: Vec<moves::ActiveMove>,
}

/// A job's spec together with its plan.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub spec: &'a JobSpec,
    pub plan: &'a JobPlan,
}

impl<'a> Job<'a> {
    /// Returns a job of the state, if it has a plan.
    fn stored(state: &'a ClusterState, name: &Name) -> Option<Self> {
        Some(Self { spec: state.jobs.get(name)?, plan: state.job_plans.get(name)? })
    }
}

/// The read-only cluster data that is needed to search for a placement.
#[derive(Clone, Copy)]
pub(crate) struct PlacementInputs<'a, 'f> {
    pub view: &'a ClusterView<'f>,
    pub fleet: &'a Fleet<'f>,
    pub groups: &'a Groups,
}

/// A slot (a job's numbered replica) that needs a new instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Need {
    pub slot: u32,
    pub cause: Cause,
}

/// Why a slot needs an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The slot has no instance.
    New,
    /// The slot's last instance failed.
    Failed,
    /// The slot's instance was on this server, which is lost.
    Lost(Name),
    /// The slot's instance is running, but its health checks fail.
    Unhealthy,
    /// The slot's instance has to leave this server.
    Moved(Name),
    /// A rebalance moves the slot's instance to the server at this position.
    Rebalanced(usize),
    /// The slot's instance does not run the revision that the job should run.
    Outdated,
}

impl<'a> Draft<'a> {
    /// Creates the working copy of the job's plan, and applies every change that needs no new placement. Returns `None` if there
    /// is nothing to change.
    pub fn prepare(view: &ClusterView<'_>, groups: &Groups, spec: &'a JobSpec, classes: Option<&SlotClasses>) -> Option<Self> {
        let plan = view.state.job_plans.get(&spec.name).map(AsRef::as_ref);
        let has_moves = moves::requested(view.state, &spec.name).next().is_some();
        if !has_moves && plan.is_some_and(|plan| steady::is_steady(view, groups, Job { spec, plan }, classes)) {
            return None;
        }
        let stored = plan;
        let plan = plan.cloned().unwrap_or_else(|| data_homes::initial_plan(view, spec));
        let mut draft = Self {
            name: &spec.name,
            spec,
            target: spec.revision,
            wanted: Slots::of(view.state, spec),
            plan,
            open: BTreeSet::new(),
            placements: Vec::new(),
            closed: SlotClasses::default(),
            needs: Vec::new(),
            slots: slot::SlotSummary::default(),
            unplaced: Vec::new(),
            started: 0,
            batch: 0,
            notes: Vec::new(),
            wake: None,
            failed_servers: HashMap::new(),
            moves: Vec::new(),
        };
        draft.open_first(view, classes);
        draft.reconcile(view, groups);
        Some(draft).filter(|draft| has_moves || !draft.is_settled_schedule(stored))
    }

    fn job(&self) -> Job<'_> {
        Job { spec: self.spec, plan: &self.plan }
    }

    /// Whether the job only starts scheduled runs, and its unchanged plan has nothing that depends on servers or on the time.
    fn is_settled_schedule(&self, stored: Option<&JobPlan>) -> bool {
        let plan = &self.plan;
        let is_empty = plan.placements.is_empty() && plan.homes.is_empty() && plan.completed.is_empty() && plan.hold.is_none();
        self.spec.schedule.is_some() && is_empty && self.wake.is_none() && self.notes.is_empty() && stored == Some(plan)
    }

    /// Applies every change that needs no new placement. During an upgrade this repeats until the plan stops changing, because
    /// retiring an instance can advance the upgrade, which can in turn retire more instances.
    pub fn reconcile(&mut self, view: &ClusterView<'_>, groups: &Groups) {
        self.reconcile_once(view, groups);
        for _ in 1..MAX_RECONCILE_ROUNDS {
            if !self.is_upgrading() && !self.is_limited() {
                return;
            }
            let before = self.plan.clone();
            self.reconcile_once(view, groups);
            if self.plan == before {
                return;
            }
        }
    }

    fn reconcile_once(&mut self, view: &ClusterView<'_>, groups: &Groups) {
        self.plan.waiting.clear();
        self.needs.clear();
        self.unplaced.clear();
        self.started = 0;
        self.open_slots(self.closed.samples());
        self.discard_predecessor();
        self.stop_drained(view);
        self.update_homes(view);
        self.retire_where(view, |draft, one| draft.spec.replaced.contains(&one.id));
        self.update_hold(view);
        if self.spec.is_task() || self.plan.hold.as_ref().is_some_and(|hold| self.spec.is_task_at(hold.from)) {
            self.reconcile_task(view, groups);
            return self.update_plan();
        }
        if self.plan.hold.is_none() {
            self.leave_task();
            self.retire_ended(view);
            self.start_rollout(view);
        }
        self.check_rollout(view);
        self.target = self.update_held_revision().unwrap_or_else(|| effective_revision(self.spec, Some(&self.plan)));
        self.open_changing_classes();
        self.record_kept_revision();
        self.update_moves(view, groups);
        self.switch_power(view);
        self.stop_exited(view);
        self.record_completions(view, groups);
        self.reset_failures(view);
        self.remove_gone(view);
        self.record_ready(view);
        self.record_first_available(view);
        self.slots = self.evaluate_slots(view, groups);
        self.update_plan();
        self.reopen_rollout(view);
        self.pace_rollout(view);
        self.apply_backoff(view);
        self.apply_start_order(view);
        self.delay_starts(view);
        self.plan.last_failure.take_if(|_| self.plan.failures.is_empty());
        self.update_plan();
    }

    /// Requests another planning pass no later than `at`.
    pub(crate) fn wake_at(&mut self, at: Timestamp) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// Stops the instances of a deleted job that had the same name, and discards its rollout and failures. A recreated job starts
    /// from scratch.
    fn discard_predecessor(&mut self) {
        let created = self.spec.created;
        for placement in &mut self.placements {
            if !placement.belongs_to(created) && placement.wanted == Wanted::Run {
                placement.wanted = Wanted::Stop;
            }
        }
        self.plan.rollout = self.plan.rollout.take().filter(|rollout| rollout.started >= created);
        self.plan.failures.retain(|failures| failures.last >= created && self.wanted.contains(failures.slot));
    }

    /// Stops the draining instances whose process has exited.
    fn stop_drained(&mut self, view: &ClusterView<'_>) {
        for placement in &mut self.placements {
            if placement.wanted == Wanted::Drain
                && matches!(view.observe(placement), ObservedState::Ended | ObservedState::Completed)
            {
                placement.wanted = Wanted::Stop;
            }
        }
    }

    /// Removes the placements of instances that no longer exist, which frees their capacity and addresses.
    fn remove_gone(&mut self, view: &ClusterView<'_>) {
        let failures: HashMap<u32, Timestamp> =
            self.plan.failures.iter().map(|failures| (failures.slot, retry_at(self.spec, failures))).collect();
        let unconfirmed = self.unconfirmed_stops(view);
        let former = &mut self.failed_servers;
        let mut wake = None;
        self.placements.retain(|placement| {
            if placement.wanted == Wanted::Run {
                return view.server(&placement.server).is_some();
            }
            let retry = failures.get(&placement.slot);
            if let (Some(_), Some(server)) = (retry, view.index(&placement.server)) {
                former.entry(placement.slot).or_default().push(server);
            }
            let absent = view.observe(placement) == ObservedState::Absent;
            if absent && view.may_be_in_transit(placement) {
                wake = Some(placement.placed.after(crate::planner::cluster_view::REPORT_GRACE));
            }
            // A failed instance keeps its placement until the slot is retried. The placement keeps the capacity reserved, and
            // records the server on which the instance failed.
            let held = absent && placement.wanted == Wanted::Stop && retry.is_some_and(|at| view.now < *at);
            held || unconfirmed.contains_key(&placement.slot) || !view.is_gone(placement, placement.wanted)
        });
        if let Some(at) = wake {
            self.wake_at(at);
        }
    }

    /// Stops the instances whose process has exited, and counts them as failures. Also stops the instances of a rolled-back
    /// revision that are not ready, after a drain if they may still get requests.
    fn stop_exited(&mut self, view: &ClusterView<'_>) {
        let abandoned = self.abandoned_revision();
        self.retire_where(view, |draft, one| abandoned == Some(one.revision) && draft.drains_while_failing(view, one));
        let is_kept = |one: &&Placement| self.keeps_ended(view, one);
        let kept: HashSet<_> = self.placements.iter().filter(is_kept).map(|one| one.id).collect();
        let mut failed = Vec::new();
        for placement in self.placements.iter_mut().filter(|placement| placement.wanted == Wanted::Run) {
            let observed = view.observe(placement);
            if abandoned == Some(placement.revision) && !matches!(observed, ObservedState::Serving | ObservedState::Completed) {
                placement.wanted = Wanted::Stop;
            } else if observed == ObservedState::Ended
                && !kept.contains(&placement.id)
                && !self.moves.iter().any(|one| one.is_replacement(placement))
            {
                placement.wanted = Wanted::Stop;
                failed.push(placement.clone());
            }
        }
        failed.retain(|placement| self.wanted.contains(placement.slot));
        for placement in &failed {
            self.count_failure(placement.slot, view.now);
            self.plan.last_failure = Some(self.describe_failure(view, placement, ObservedState::Ended, false));
        }
    }

    pub(crate) fn count_failure(&mut self, slot: u32, now: Timestamp) {
        self.plan.last_failure = None;
        match self.plan.failures.binary_search_by_key(&slot, |failures| failures.slot) {
            Ok(at) => {
                let failures = &mut self.plan.failures[at];
                failures.count = failures.count.saturating_add(1);
                failures.last = now;
            }
            Err(at) => self.plan.failures.insert(at, SlotFailures { slot, count: 1, last: now.max(self.spec.created) }),
        }
    }

    /// Resets the failure count of each slot whose instance is ready and older than `FAILURE_RESET_AGE`.
    fn reset_failures(&mut self, view: &ClusterView<'_>) {
        if self.plan.failures.is_empty() {
            return;
        }
        let serving = self.placements.iter().filter(|p| p.wanted == Wanted::Run && view.observe(p) == ObservedState::Serving);
        let since: HashMap<u32, Timestamp> = serving.map(|placement| (placement.slot, placement.placed)).collect();
        let mut wake = None;
        self.plan.failures.retain(|failures| match since.get(&failures.slot).map(|placed| placed.after(FAILURE_RESET_AGE)) {
            Some(steady) if steady <= view.now => false,
            Some(steady) => {
                wake = Some(wake.map_or(steady, |at: Timestamp| at.min(steady)));
                true
            }
            None => true,
        });
        if let Some(at) = wake {
            self.wake_at(at);
        }
    }

    /// Delays the replacement of a failed slot until its backoff has expired.
    fn apply_backoff(&mut self, view: &ClusterView<'_>) {
        let pauses: HashMap<u32, SlotFailures> =
            self.plan.failures.iter().map(|failures| (failures.slot, failures.clone())).collect();
        let mut kept = Vec::new();
        for mut need in std::mem::take(&mut self.needs) {
            match pauses.get(&need.slot).filter(|_| matches!(need.cause, Cause::New | Cause::Unhealthy)) {
                Some(failures) if view.now < retry_at(self.spec, failures) => {
                    self.wake_at(retry_at(self.spec, failures));
                    self.slots.paused += 1;
                    if need.cause == Cause::New {
                        self.plan.waiting.push(backoff_status(self.spec, failures));
                    }
                }
                Some(_) if need.cause == Cause::New => {
                    need.cause = Cause::Failed;
                    kept.push(need);
                }
                _ => kept.push(need),
            }
        }
        self.needs = kept;
    }

    /// Makes slots without an instance wait for the job's start-order dependencies. Slots that have an instance are not affected,
    /// even during an upgrade.
    fn apply_start_order(&mut self, view: &ClusterView<'_>) {
        if self.is_upgrading() || self.plan.hold.is_some() || self.needs.is_empty() {
            return;
        }
        let template = template_of(self.spec, self.target).unwrap_or(&self.spec.template);
        // Only the first instances of a revision wait for the rollouts of a stack. Replacements need the conditions alone.
        let is_first = self.target == self.spec.revision
            && self.plan.failures.is_empty()
            && self.placements.iter().all(|one| one.revision != self.target);
        let awaited = if is_first { start_order::awaited_by_revision(view, self.spec) } else { None };
        let (after, reason) = match awaited.or_else(|| start_order::awaited_by_replacement(view, template)) {
            Some(after) => (after.name.clone(), start_order::waiting_reason(view, after)),
            None => {
                let Some(name) = is_first.then(|| start_order::stopping_predecessor(view, template)).flatten() else { return };
                (name.clone(), WaitReason::Predecessor(name))
            }
        };
        for need in self.needs.extract_if(.., |need| matches!(need.cause, Cause::New | Cause::Failed | Cause::Lost(_))) {
            let reasons = reason.clone().into();
            self.plan.waiting.push(Waiting { slot: need.slot, reasons, after: Some(after.clone()), paused: false });
            self.slots.paused += 1;
        }
    }

    /// Returns the servers on which a slot failed recently, and which it should avoid if possible.
    pub(crate) fn failed_servers(&self, slot: u32) -> &[usize] {
        self.failed_servers.get(&slot).map_or(&[], Vec::as_slice)
    }

    /// Returns the slots that have a draining or stopping instance.
    pub(crate) fn terminating_slots(&self) -> HashSet<u32> {
        self.placements.iter().filter(|placement| placement.wanted != Wanted::Run).map(|placement| placement.slot).collect()
    }
}

/// When a slot that failed may be tried again.
pub(crate) fn retry_at(spec: &JobSpec, failures: &SlotFailures) -> Timestamp {
    failures.last.after(spec.retry_pause(failures.count).unwrap_or_else(|| retry_delay(failures.count)))
}

pub(crate) fn backoff_status(spec: &JobSpec, failures: &SlotFailures) -> Waiting {
    let own = spec.retry_pause(failures.count).map(|pause| format!("failed: tried again after a pause of {pause}"));
    let reason = own.map_or(WaitReason::BackOff(failures.count), WaitReason::Text);
    Waiting { slot: failures.slot, reasons: reason.into(), after: None, paused: true }
}
