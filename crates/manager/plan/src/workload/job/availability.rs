//! Tracks which instances are available: ready for at least their job's minimum ready time.
//!
//! The plan records this, so it does not depend on the servers' clocks, and readers of the cluster state need no timer.

use super::Draft;
use crate::planner::cluster_view::{ClusterView, ObservedState};
use api::{
    ClusterState,
    plan::{JobPlan, Placement, ReadyInstance, Wanted},
    spec::JobSpec,
};

/// Whether a job's instance should run, is ready, and has been so for the job's minimum ready time.
pub fn is_available(state: &ClusterState, spec: &JobSpec, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run
        && state.is_ready(placement)
        && state.job_plans.get(&spec.name).is_some_and(|plan| has_min_ready(spec, plan, placement))
}

/// Whether a ready instance has been ready for long enough.
pub(super) fn has_min_ready(spec: &JobSpec, plan: &JobPlan, placement: &Placement) -> bool {
    spec.update.min_ready.0 == 0 || spec.is_task() || record(plan, placement).is_some_and(|ready| ready.available)
}

fn record<'p>(plan: &'p JobPlan, placement: &Placement) -> Option<&'p ReadyInstance> {
    plan.ready.binary_search_by_key(&placement.id, |ready| ready.id).ok().map(|at| &plan.ready[at])
}

/// Whether the plan has yet to record that all instances of the job's first revision have been available.
pub(super) fn lacks_first_available(spec: &JobSpec, plan: &JobPlan) -> bool {
    let is_first = spec.revision == 1 && spec.template.restart_in_place && !spec.template.persistent;
    is_first && !plan.placements.is_empty() && plan.first_available.is_none_or(|at| at < spec.created)
}

impl Draft<'_> {
    pub(super) fn record_first_available(&mut self, view: &ClusterView<'_>) {
        let is_available = |one: &Placement| {
            one.belongs_to(self.spec.created)
                && view.observe(one) == ObservedState::Serving
                && has_min_ready(self.spec, &self.plan, one)
        };
        if lacks_first_available(self.spec, &self.plan)
            && self.placements.len() + self.sum_of_closed(|class| class.instances.len()) as usize >= self.wanted.count() as usize
            && !self.placements.is_empty()
            && self.placements.iter().all(is_available)
        {
            self.plan.first_available = Some(view.now.max(self.spec.created));
        }
    }

    /// Updates the plan's list of ready instances. An instance keeps its entry until its server has reported to a new manager.
    pub(super) fn record_ready(&mut self, view: &ClusterView<'_>) {
        let min_ready = self.spec.update.min_ready;
        if min_ready.0 == 0 {
            return self.plan.ready.clear();
        }
        let updated = |one: &Placement| {
            let known = record(&self.plan, one);
            if view.observe(one) != ObservedState::Serving {
                return known.filter(|_| view.server(&one.server).is_some_and(|server| server.report.is_none())).cloned();
            }
            let since = known.map_or(view.now, |known| known.since);
            let available = known.is_some_and(|known| known.available) || since.after(min_ready) <= view.now;
            Some(ReadyInstance { slot: one.slot, id: one.id, since, available })
        };
        let mut ready: Vec<_> = self.placements.iter().filter_map(updated).collect();
        ready.sort_by_key(|one| one.id);
        let times = ready.iter().filter(|one| !one.available).map(|one| one.since.after(min_ready));
        if let Some(due) = times.filter(|due| *due > view.now).min() {
            self.wake_at(due);
        }
        self.plan.ready = ready;
    }
}
