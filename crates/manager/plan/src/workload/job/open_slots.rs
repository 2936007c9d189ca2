//! Chooses the slots that a draft examines, which are called open, and accounts for the others by their [class](super::classes).
//!
//! The samples of every class are always open. A question such as "is any instance of this revision overdue?" therefore has the
//! same answer for the open slots as for the whole job. Only counts have to add the classes.

use super::{
    Cause, Draft, Need,
    place::count_slots_of,
    slot::{LiveInstance, SlotState, SlotSummary, evaluate},
};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    schedule::SlotCounts,
};
use api::{
    Span, Timestamp,
    cluster::slot_classes::{SlotClass, SlotClasses},
    plan::Placement,
};
use std::collections::BTreeSet;

/// The end of a job's slots at which an upgrade begins.
#[derive(Clone, Copy)]
pub(super) enum End {
    Lowest,
    Highest,
}

impl Draft<'_> {
    /// Opens the slots that are in no class or have other entries in the plan. Without classes, it opens all.
    pub(super) fn open_first(&mut self, view: &ClusterView<'_>, classes: Option<&SlotClasses>) {
        let Some(classes) = classes else {
            self.placements = self.plan.placements.iter().cloned().collect();
            // A task may want many more slots than it runs at a time, and chooses among them itself.
            let wanted = self.wanted.iter().take_while(|_| !self.spec.is_task());
            self.open = wanted.chain(self.placements.iter().map(|one| one.slot)).collect();
            return;
        };
        (self.closed, self.open) = (classes.clone(), classes.open.iter().copied().collect());
        self.placements = self.open.iter().flat_map(|slot| self.plan.placements.in_slot(*slot)).cloned().collect();
        let recorded = self.plan.failures.iter().map(|one| one.slot).chain(self.plan.completed.iter().map(|one| one.slot));
        self.open_slots(recorded.chain(super::moves::requested(view.state, self.name).map(|one| one.slot)).collect());
    }

    /// Opens more slots, which changes the positions of the draft's placements.
    pub(super) fn open_slots(&mut self, slots: Vec<u32>) {
        for slot in slots {
            let own = self.plan.placements.in_slot(slot);
            if self.closed.remove(slot, own) {
                self.open.insert(slot);
                self.placements.extend_from_slice(own);
            }
        }
        self.placements.sort_unstable_by_key(|one| one.id);
    }

    /// Opens the classes in which every slot needs a change, given the job's target and the phase of its upgrade.
    pub(super) fn open_changing_classes(&mut self) {
        let changing = self.closed.classes.iter().filter(|(class, _)| class.is_wanted && self.state_of(class).is_none());
        self.open_slots(changing.flat_map(|(_, members)| &members.slots).copied().collect());
    }

    /// Opens the slots whose instances have been starting for longer than `allowed`, and the next ones that will be late.
    pub(super) fn open_overdue(&mut self, now: Timestamp, allowed: Span) {
        let orders = self.closed.classes.iter().flat_map(|(class, members)| class.instances.iter().zip(&members.by_age));
        let starting = orders.filter(|(one, _)| one.should_run && one.is_reported && !one.is_serving);
        let late = starting.flat_map(|(_, order)| order.iter().take_while(|(placed, ..)| placed.after(allowed) <= now));
        let late: Vec<u32> = late.map(|(.., slot)| *slot).collect();
        if !late.is_empty() {
            self.open_slots(late);
            self.open_slots(self.closed.samples());
        }
    }

    /// Makes sure that the first `count` outdated slots are open and among the needs.
    pub(super) fn open_outdated(&mut self, count: u32, end: End) {
        let first = |slots: &mut dyn DoubleEndedIterator<Item = &u32>| -> Vec<u32> {
            match end {
                End::Lowest => slots.take(count as usize).copied().collect(),
                End::Highest => slots.rev().take(count as usize).copied().collect(),
            }
        };
        let outdated = self.closed.classes.iter().filter(|(class, _)| self.state_of(class) == Some(SlotState::Outdated));
        let slots: BTreeSet<u32> = outdated.flat_map(|(_, members)| first(&mut members.slots.iter())).collect();
        let slots = first(&mut slots.iter());
        self.needs.extend(slots.iter().map(|slot| Need { slot: *slot, cause: Cause::Outdated }));
        self.needs.sort_by_key(|need| need.slot);
        self.open_slots(slots);
    }

    /// Returns the state of a class's slots if they can stay as they are, or only wait for their turn in an upgrade.
    fn state_of(&self, class: &SlotClass) -> Option<SlotState> {
        let live = class.running().enumerate().map(|(at, one)| LiveInstance {
            at,
            observed: if one.is_serving { ObservedState::Serving } else { ObservedState::Pending },
            current: one.revision == self.target,
            must_move: false,
        });
        let live: Vec<_> = live.collect();
        let (state, kept) = evaluate(&live, self.upgrade_phase());
        let can_stay = match state {
            SlotState::Ready | SlotState::Monitored | SlotState::Starting => true,
            SlotState::Outdated => class.running().all(|one| one.is_serving && one.is_reported),
            _ => false,
        };
        let is_abandoned = class.running().any(|one| !one.is_serving && self.abandoned_revision() == Some(one.revision));
        (can_stay && kept.len() == live.len() && !is_abandoned).then_some(state)
    }

    /// Counts the slots that are not open.
    pub(super) fn summary_of_closed(&self) -> SlotSummary {
        let mut summary = SlotSummary::default();
        for (class, size) in self.closed.sizes() {
            if let Some(state) = self.state_of(class) {
                summary.add(state, class.running().filter(|one| one.revision != self.target).count(), size);
            }
        }
        summary
    }

    /// Adds up a number over the slots that are not open.
    pub(super) fn sum_of_closed(&self, each: impl Fn(&SlotClass) -> usize) -> u32 {
        self.closed.sizes().map(|(class, size)| size.saturating_mul(u32::try_from(each(class)).unwrap_or(u32::MAX))).sum()
    }

    /// Returns the open slots that should have an instance, in ascending order.
    pub(super) fn open_wanted(&self) -> impl Iterator<Item = u32> {
        self.open.iter().copied().filter(|slot| self.wanted.contains(*slot))
    }

    /// Counts all slots of the job on each server.
    pub(super) fn slot_counts(&self, view: &ClusterView<'_>) -> SlotCounts {
        let mut counts = count_slots_of(view, self.job(), &mut self.placements.iter());
        for (server, count) in self.closed.servers.iter().filter_map(|(name, count)| Some((view.index(name)?, count))) {
            *counts.0.entry(server).or_default() += count;
        }
        counts
    }

    /// Copies the placements of the open slots into the plan.
    pub(super) fn update_plan(&mut self) {
        let mut sorted: Vec<&Placement> = self.placements.iter().collect();
        sorted.sort_unstable_by_key(|one| (one.slot, one.id));
        let mut by_slot = sorted.chunk_by(|one, next| one.slot == next.slot).peekable();
        for &slot in &self.open {
            let own = by_slot.next_if(|own| own[0].slot == slot).unwrap_or_default().iter().copied();
            if own.clone().ne(self.plan.placements.in_slot(slot)) {
                self.plan.placements.set_slot(slot, own.cloned().collect());
            }
        }
    }
}
