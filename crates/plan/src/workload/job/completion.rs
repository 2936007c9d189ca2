//! Jobs that run to completion: a slot whose program ended well has done its work.
//!
//! That is so for jobs whose restart policy is `on-failure`. The plan remembers it, so that nothing
//! is done twice when a server is lost or emptied afterwards. The instance stays for its logs and files, as long as its server does.

use super::Draft;
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{is_completed, template_of},
};
use api::plan::{Completed, JobPlan, Wanted};

impl Draft<'_> {
    /// Notes what has been done, and forgets what was done for another job or in a revision that is forgotten.
    pub(super) fn record_completions(&mut self, view: &ClusterView<'_>) {
        let (spec, now) = (self.spec, view.now.max(self.spec.created));
        for one in
            self.plan.placements.iter().filter(|one| one.wanted == Wanted::Run && view.observe(one) == ObservedState::Completed)
        {
            if !is_completed(&self.plan, one.slot, one.revision) {
                self.plan.completed.push(Completed { slot: one.slot, revision: one.revision, at: now });
            }
        }
        self.plan.completed.retain(|done| done.at >= spec.created && template_of(spec, done.revision).is_some());
        let plan = &self.plan;
        let failures = plan.failures.iter().filter(|failures| !is_completed(plan, failures.slot, self.target)).cloned().collect();
        self.plan.failures = failures;
    }

    /// Forgets slots that the job has no more, once nothing else changes: as long as their instances are there, these need no room.
    pub fn prune_completions(&mut self) {
        let JobPlan { placements, completed, .. } = &mut self.plan;
        let is_there = |done: &Completed| placements.iter().any(|one| (one.slot, one.revision) == (done.slot, done.revision));
        completed.retain(|done| done.slot <= self.spec.count || is_there(done));
    }
}
