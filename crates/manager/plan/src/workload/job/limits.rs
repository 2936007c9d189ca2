//! Replaces instances within limits of surge and unavailability, and keeps the order of ordered and exclusive jobs.
//!
//! An old instance is stopped here if the job can spare it, and its slot is filled once it is gone. Otherwise its replacement starts
//! beside it, as far as the surge allows. Instances that are draining or stopping do not count towards the surge.

use super::{Cause, Draft, Need, availability::has_min_ready, open_slots::End, slot::UpgradePhase};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{is_completed, template_of},
};
use api::{
    Name,
    cluster::event::EventReason,
    plan::{Placement, RolloutState, WaitReason, Waiting, Wanted},
};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet},
};

impl Cause {
    /// Whether the slot has no instance that the new one would run beside.
    const fn is_vacancy(&self) -> bool {
        matches!(self, Self::New | Self::Failed | Self::Lost(_))
    }
}

impl Draft<'_> {
    /// Whether the limits apply at present. Outside an upgrade, they do only for an exclusive job.
    pub(super) fn is_limited(&self) -> bool {
        self.spec.update.is_exclusive() || (self.spec.update.has_limits() && self.is_upgrading())
    }

    fn is_paused(&self) -> bool {
        self.spec.paused && self.upgrade_phase() != UpgradePhase::None
    }

    /// Whether an instance needs no upgrade.
    pub(super) fn is_current(&self, one: &Placement) -> bool {
        one.revision == self.target || (self.spec.update.keeps(one.slot) && self.abandoned_revision() != Some(one.revision))
    }

    /// Records the revision that the partition or a paused job runs, so that it is still known when those instances are gone.
    pub(super) fn record_kept_revision(&mut self) {
        let last = if self.is_paused() && self.is_limited() { u32::MAX } else { self.spec.update.partition };
        if last == 0 {
            self.plan.kept_revision = None;
            return;
        }
        let kept = self.placements.iter().filter(|one| one.wanted == Wanted::Run && one.slot <= last);
        let is_usable = |revision: &u32| {
            *revision != self.target
                && self.abandoned_revision() != Some(*revision)
                && template_of(self.spec, *revision).is_some()
        };
        let oldest = kept.filter(|one| is_usable(&one.revision)).min_by_key(|one| (one.placed, one.id));
        self.plan.kept_revision = self.plan.kept_revision.filter(is_usable).or(oldest.map(|one| one.revision));
    }

    /// Returns the revision that a slot is meant to run.
    pub(super) fn revision_of_slot(&self, slot: u32) -> u32 {
        self.plan.kept_revision.filter(|_| slot <= self.spec.update.partition).unwrap_or(self.target)
    }

    /// Returns the revision of a new instance.
    pub(super) fn revision_for(&self, need: &Need) -> u32 {
        let paused = self.plan.kept_revision.filter(|_| self.is_paused() && need.cause.is_vacancy());
        paused.unwrap_or_else(|| self.revision_of_slot(need.slot))
    }

    /// Whether a slot's new instance may run beside its old one.
    pub(super) fn may_overlap(&self, view: &ClusterView<'_>, slot: u32) -> bool {
        let has_data = match self.spec.placement.global {
            _ if self.spec.update.share_volumes => false,
            true => !self.plan.homes.is_empty(),
            false => !self.homes(view, slot).is_empty(),
        };
        !(has_data || self.spec.update.is_exclusive() || self.has_fixed_address() || self.replaces_on_host_network())
    }

    /// Returns the open, wanted slots that have neither an available instance nor completed.
    fn unavailable_slots(&self, view: &ClusterView<'_>) -> BTreeSet<u32> {
        let ready = self.placements.iter().filter(|one| one.wanted == Wanted::Run && view.observe(one) == ObservedState::Serving);
        let available: HashSet<u32> = ready.filter(|one| has_min_ready(self.spec, &self.plan, one)).map(|one| one.slot).collect();
        let is_done = |slot: u32| is_completed(&self.plan, slot, self.revision_of_slot(slot));
        self.open_wanted().filter(|slot| !available.contains(slot) && !is_done(*slot)).collect()
    }

    /// Continues a finished upgrade if it has further instances to replace, as when the partition is lowered.
    pub(super) fn reopen_rollout(&mut self, view: &ClusterView<'_>) {
        let has_work = self.spec.update.has_limits() && self.slots.outdated > 0;
        if let Some(rollout) = self.plan.rollout.as_mut().filter(|rollout| has_work && rollout.state == RolloutState::Done) {
            (rollout.state, rollout.last_batch, rollout.healthy_since) = (RolloutState::Running, view.now, None);
            self.notes.push((EventReason::RolloutStarted, format!("upgrade to revision {} continues", rollout.to)));
        }
    }

    /// Whether the upgrade is neither paused, nor monitoring its first instances, nor waiting for its interval.
    fn may_upgrade(&mut self, view: &ClusterView<'_>) -> bool {
        let Some(rollout) = self.plan.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running) else {
            return true;
        };
        let due = rollout.last_batch.after(self.spec.update.interval);
        let has_begun = self.placements.iter().any(|one| one.revision == self.target);
        if has_begun && view.now < due {
            self.wake_at(due);
            return false;
        }
        !(self.spec.paused || (has_begun && self.upgrade_phase() == UpgradePhase::FirstBatch))
    }

    /// Stops the instances that the job can spare, and drops the replacements that would exceed its surge.
    pub(super) fn apply_limits(&mut self, view: &ClusterView<'_>) {
        let is_old = |one: &Placement| one.wanted == Wanted::Run && one.revision != self.target;
        if self.spec.update.recreate && !self.is_paused() && self.placements.iter().any(is_old) {
            self.needs.retain(|need| need.cause.is_vacancy());
            self.mark_batch(view.now);
            return self.retire_where(view, |draft, one| one.revision != draft.target);
        }
        let may_upgrade = self.may_upgrade(view);
        let limits = self.spec.update.limits(self.wanted.count(), self.spec.placement.global);
        let down = self.sum_of_closed(|class| usize::from(class.is_wanted && class.running().all(|one| !one.is_serving)));
        let mut surge = self.sum_of_closed(|class| class.running().skip(1).count());
        if may_upgrade {
            let most = limits.unavailable.max(1).saturating_sub(down).saturating_add(limits.surge.saturating_sub(surge));
            self.open_outdated(most, End::Highest);
        }
        let mut replacements: Vec<Need> = self.needs.extract_if(.., |need| !need.cause.is_vacancy()).collect();
        replacements.retain(|need| may_upgrade || need.cause != Cause::Outdated);
        replacements.sort_by_key(|need| Reverse(need.slot));
        let (mut unavailable, mut by_slot) = (self.unavailable_slots(view), HashMap::new());
        for (at, one) in self.placements.iter().enumerate().filter(|(_, one)| one.wanted == Wanted::Run) {
            surge += u32::from(by_slot.insert(one.slot, at).is_some());
        }
        for need in replacements {
            let Some(&at) = by_slot.get(&need.slot) else { continue };
            let old = &self.placements[at];
            let is_reported = view.is_up(&old.server) && view.server(&old.server).is_some_and(|server| server.report.is_some());
            let may_overlap = self.may_overlap(view, need.slot);
            let can_spare = unavailable.len() < limits.unavailable.max(u32::from(!may_overlap)).saturating_sub(down) as usize;
            if matches!(need.cause, Cause::Moved(_)) && self.homes(view, need.slot) == view.index(&old.server).as_slice() {
                // The instance could start nowhere else, so it keeps running. An upgrade fails when it finds no room.
                self.needs.push(need);
            } else if is_reported && (can_spare || view.observe(old) != ObservedState::Serving) {
                unavailable.insert(need.slot);
                self.stop_for_replacement(view, at, &need);
            } else if may_overlap && surge < limits.surge {
                surge += 1;
                self.needs.push(need);
            } else if !is_reported && self.spec.update.is_exclusive() {
                break;
            }
        }
    }

    fn stop_for_replacement(&mut self, view: &ClusterView<'_>, at: usize, need: &Need) {
        let old = &mut self.placements[at];
        old.wanted = view.retire(old).unwrap_or(Wanted::Stop);
        self.notes.push((EventReason::Replaced, format!("{}/{} stops before its replacement starts", self.name, need.slot)));
        match need.cause {
            Cause::Unhealthy => self.count_failure(need.slot, view.now),
            _ => self.mark_batch(view.now),
        }
    }

    /// Makes empty slots wait until the instances before them are gone, and in an ordered job until the lower slots are available.
    pub(super) fn delay_starts(&mut self, view: &ClusterView<'_>) {
        if !self.is_limited() {
            return;
        }
        let (rules, stopping) = (&self.spec.update, self.terminating_slots());
        let next = self.unavailable_slots(view).first().copied().filter(|_| rules.ordered).unwrap_or(u32::MAX);
        let revisions: BTreeSet<u32> = self.placements.iter().map(|one| one.revision).collect();
        let mut unconfirmed = self.unconfirmed_stops(view);
        for mut need in std::mem::take(&mut self.needs) {
            if let Some(server) = unconfirmed.remove(&need.slot) {
                need.cause = Cause::Lost(server);
            }
            let has_others = rules.recreate && revisions.iter().any(|revision| *revision != self.revision_for(&need));
            match &need.cause {
                Cause::Lost(server) if rules.is_exclusive() && !self.is_fenced(view) => {
                    let reasons = WaitReason::MayStillRun(server.clone()).into();
                    self.plan.waiting.push(Waiting { slot: need.slot, reasons, after: None, paused: false });
                }
                Cause::Lost(_) if need.slot > next => self.slots.paused += 1,
                Cause::New | Cause::Failed if need.slot > next || has_others || stopping.contains(&need.slot) => {
                    self.slots.paused += 1
                }
                _ => self.needs.push(need),
            }
        }
    }

    /// Returns the wanted slots of an exclusive job whose instances were still draining when their servers were lost, with those
    /// servers. The order to stop may never have arrived.
    pub(super) fn unconfirmed_stops(&self, view: &ClusterView<'_>) -> HashMap<u32, Name> {
        if !self.spec.update.is_exclusive() || self.spec.is_task() || self.is_fenced(view) {
            return HashMap::new();
        }
        let draining = self.placements.iter().filter(|one| one.wanted == Wanted::Drain && self.wanted.contains(one.slot));
        draining.filter(|one| view.observe(one) == ObservedState::Lost).map(|one| (one.slot, one.server.clone())).collect()
    }

    /// Whether the instances have a replicated volume. A lost server kills such an instance before the volume fails over.
    fn is_fenced(&self, view: &ClusterView<'_>) -> bool {
        self.spec
            .template
            .volumes()
            .chain(self.spec.claimed.volumes())
            .any(|name| view.state.volumes.get(name).is_some_and(|volume| volume.replication.is_some()))
    }

    /// Returns the positions of an ordered job's surplus instances that must wait until a higher slot is gone.
    pub(super) fn surplus_to_keep(&self, view: &ClusterView<'_>) -> Vec<usize> {
        if !self.spec.update.ordered {
            return Vec::new();
        }
        let is_surplus = |one: &Placement| !self.wanted.contains(one.slot) && !view.is_gone(one, Wanted::Stop);
        let surplus: Vec<_> = self.placements.iter().enumerate().filter(|(_, one)| is_surplus(one)).collect();
        let highest = surplus.iter().map(|(_, one)| one.slot).max();
        surplus.into_iter().filter(|(_, one)| Some(one.slot) != highest).map(|(at, _)| at).collect()
    }
}
