//! Stops and starts persistent instances in place, in the order of their dependencies.

use super::{Draft, Groups, eviction_reason};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::{power, start_order, template::template_of},
};
use api::{
    Span,
    plan::{InstancePower, Placement, Waiting, Wanted},
    report::Phase,
    spec::Restart,
};
use std::cell::LazyCell;

impl Draft<'_> {
    /// Removes the persistent instances that do not run, if a new revision is about to be rolled out. They have nothing to hand
    /// over, so their successors have a first start and not an upgrade.
    pub(super) fn retire_ended(&mut self, view: &ClusterView<'_>) {
        if self.plan.rollout.as_ref().map_or(1, |rollout| rollout.to) == self.spec.revision {
            return;
        }
        self.retire_where(view, |draft, one| {
            let is_persistent = template_of(draft.spec, one.revision).is_some_and(|template| template.persistent);
            one.revision != draft.spec.revision && is_persistent && (one.power.off || power::has_ended(view.state, one))
        });
    }

    /// Whether an instance whose program has ended stays. One that was to replace another has failed instead. So has one that its
    /// server cannot start, if its restart policy asks for more attempts.
    pub(super) fn keeps_ended(&self, view: &ClusterView<'_>, one: &Placement) -> bool {
        let Some(template) = template_of(self.spec, one.revision).filter(|template| template.persistent) else { return false };
        let is_final = match view.report(one).map(|report| report.phase) {
            Some(Phase::Failed) => template.containers.first().is_some_and(|main| main.restart == Restart::No),
            phase => phase == Some(Phase::Exited),
        };
        let is_older = |other: &Placement| other.slot == one.slot && other.wanted == Wanted::Run && other.id < one.id;
        is_final && !self.placements.iter().any(is_older)
    }

    /// Returns the positions of the instances that a stopped job keeps.
    pub(super) fn stopped_to_keep(&self, view: &ClusterView<'_>, groups: &Groups) -> Vec<usize> {
        let spec = self.spec;
        if !spec.stopped || !spec.is_persistent() {
            return Vec::new();
        }
        let stays = |one: &Placement| {
            one.revision == self.target
                && (one.slot <= spec.count || spec.placement.global)
                && eviction_reason(view, groups, spec, one).is_none()
        };
        self.placements.iter().enumerate().filter(|(_, one)| stays(one)).map(|(at, _)| at).collect()
    }

    /// Orders the stops and starts whose turn has come.
    pub(super) fn switch_power(&mut self, view: &ClusterView<'_>) {
        match self.spec.stopped {
            true if self.spec.is_persistent() => self.power_off(view),
            true => {}
            false => self.power_on(view),
        }
    }

    fn power_off(&mut self, view: &ClusterView<'_>) {
        let spec = self.spec;
        let is_needed = LazyCell::new(|| power::has_stopping_dependant(view.state, spec));
        for one in self.placements.iter_mut().filter(|one| one.wanted == Wanted::Run && !one.power.off) {
            one.power.off = power::grace(spec, one) == Some(Span(0)) || !*is_needed;
        }
    }

    /// A restart is a stop and then a start, so that the grace period of its request applies to that stop alone.
    fn power_on(&mut self, view: &ClusterView<'_>) {
        let spec = self.spec;
        // An instance of another revision is about to be replaced, and must not run its old program first.
        let revision = if self.plan.hold.is_some() { spec.revision } else { self.target };
        let awaited = LazyCell::new(|| start_order::awaited_by_start(view, spec));
        for one in self.placements.iter_mut().filter(|one| one.revision == revision && spec.awaits_start(one)) {
            self.plan.completed.retain(|done| (done.slot, done.revision) != (one.slot, one.revision));
            let may_run = power::may_run(view.state, one);
            // A restart of a running instance does not wait for a dependency that is failing.
            match (*awaited).filter(|after| !may_run || power::is_starting(view, &after.name)) {
                _ if view.observe(one) == ObservedState::Lost => {}
                Some(after) => {
                    let reasons = start_order::waiting_reason(view, after).into();
                    self.plan.waiting.push(Waiting { slot: one.slot, reasons, after: Some(after.name.clone()), paused: false });
                }
                None if may_run => one.power.off = true,
                None => {
                    let requested = spec.request_for(one.id).map_or(0, |request| request.restarts);
                    one.power = InstancePower { off: false, restarts: power::next_start(view.state, one).max(requested) };
                }
            }
        }
    }
}
