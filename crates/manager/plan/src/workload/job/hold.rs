//! Holds the rollout of a job in a stack until the jobs that it comes after have finished theirs.
//!
//! A held rollout has not started, so none of its deadlines run. The job keeps its previous revision meanwhile, and failed
//! instances are replaced at that revision.

use super::Draft;
use crate::{
    planner::cluster_view::ClusterView,
    workload::{start_order, template::template_of},
};
use api::plan::{Hold, RolloutState};

impl Draft<'_> {
    /// Decides whether the rollout of the job's newest revision has to wait. A job without instances needs no hold, because its
    /// new instances wait for their dependencies anyway.
    pub(super) fn update_hold(&mut self, view: &ClusterView<'_>) {
        let (revision, was_held) = (self.spec.revision, self.plan.hold.take().is_some());
        let has_started = self.plan.rollout.as_ref().map_or(revision == 1, |rollout| rollout.to == revision);
        if has_started || self.wanted.count() == 0 || (!was_held && self.placements.is_empty()) {
            return;
        }
        let Some(from) = self.previous_target() else { return };
        let awaited = start_order::awaited_by_revision(view, self.spec);
        self.plan.hold =
            awaited.map(|after| Hold { revision, from, reason: start_order::waiting_reason(view, after).to_string() });
    }

    /// Returns the revision that a held job runs. It changes if the job's previous upgrade fails during the hold.
    pub(super) fn update_held_revision(&mut self) -> Option<u32> {
        self.plan.hold.as_ref()?;
        let from = self.previous_target();
        self.plan.hold = self.plan.hold.take().zip(from).map(|(hold, from)| Hold { from, ..hold });
        from
    }

    /// Returns the revision that the job was meant to run before its newest, unless that is the same or is no longer known.
    fn previous_target(&self) -> Option<u32> {
        let previous = match &self.plan.rollout {
            Some(rollout) if matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack) => rollout.from,
            Some(rollout) => rollout.to,
            None => 1,
        };
        Some(previous).filter(|previous| *previous != self.spec.revision && template_of(self.spec, *previous).is_some())
    }
}
