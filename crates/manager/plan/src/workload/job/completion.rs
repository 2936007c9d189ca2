//! Jobs that run to completion: a slot is completed when its process exits with code 0.
//!
//! This applies to tasks, to persistent jobs, and to other jobs with the restart policy `on-failure`.
//! The plan records completion, so that the work is not repeated when
//! a server is later lost or drained. The instance is kept for its logs and files as long as its server is in the cluster.

use super::{Draft, Groups};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState, runs_to_completion},
    workload::template::{is_completed, template_of},
};
use api::plan::{Completed, Wanted};
use std::collections::HashSet;

impl Draft<'_> {
    /// Records the slots that have just run to completion. Discards the entries that belong to an earlier job of this name, or to
    /// a revision that is no longer in the job's history.
    pub(super) fn record_completions(&mut self, view: &ClusterView<'_>, groups: &Groups) {
        let (spec, now) = (self.spec, view.now.max(self.spec.created));
        let finite = self.placements.iter().filter(|one| one.wanted == Wanted::Run && runs_to_completion(spec, one.revision));
        for one in finite.filter(|one| view.observe(one) == ObservedState::Completed && !spec.awaits_start(one)) {
            if !is_completed(&self.plan, one.slot, one.revision) && !self.is_on_trial(view, groups, one) {
                let at = self.plan.completed.partition_point(|done| done.slot <= one.slot);
                self.plan.completed.insert(at, Completed { slot: one.slot, revision: one.revision, at: now });
            }
        }
        self.plan.completed.retain(|done| done.at >= spec.created && template_of(spec, done.revision).is_some());
        let plan = &self.plan;
        let failures = plan.failures.iter().filter(|failures| !is_completed(plan, failures.slot, self.target)).cloned().collect();
        self.plan.failures = failures;
    }

    /// Forgets the completed slots whose number is above the job's instance count. A slot stays listed while its instance exists,
    /// so that the instance reserves no capacity. Call this after all other changes.
    pub fn prune_completions(&mut self) {
        let (placements, completed) = (&self.placements, &mut self.plan.completed);
        let surplus: HashSet<_> =
            placements.iter().filter(|one| one.slot > self.spec.count).map(|one| (one.slot, one.revision)).collect();
        let is_there = |done: &Completed| surplus.contains(&(done.slot, done.revision));
        completed.retain(|done| done.slot <= self.spec.count || self.spec.placement.global || is_there(done));
    }
}
