//! Carries out the moves that a rebalance has requested.
//!
//! A moving instance is treated like one on a draining server, with two differences. Its replacement goes to the requested server
//! or nowhere. A replacement that fails is kept and not tried again, until the operation has judged it and withdrawn the request.

use super::{Draft, Groups, Job, eviction_reason};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{effective_revision, is_completed, is_rollout_finished},
};
use api::{
    ClusterState, InstanceId, Name,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    spec::InstanceMove,
};

/// A requested move that the planner carries out in this pass.
#[derive(Clone, Copy)]
pub(super) struct ActiveMove {
    pub slot: u32,
    /// The instance that leaves.
    pub instance: InstanceId,
    /// The position of the replacement's server.
    pub target: usize,
}

impl ActiveMove {
    /// Whether a placement is the one that was made for this move.
    pub fn is_replacement(self, placement: &Placement) -> bool {
        placement.slot == self.slot && placement.id > self.instance
    }
}

/// Returns the moves that are requested for a job.
pub(super) fn requested<'a>(state: &'a ClusterState, job: &'a Name) -> impl Iterator<Item = &'a InstanceMove> {
    state.cluster.iter().flat_map(|cluster| &cluster.rebalancing.moves).filter(move |one| one.job == *job)
}

/// Returns why a requested move is no longer carried out. Every other reason to replace an instance takes precedence over a move.
pub(crate) fn move_obstacle(view: &ClusterView<'_>, groups: &Groups, job: Job<'_>, asked: &InstanceMove) -> Option<String> {
    let Job { spec, plan } = job;
    if spec.is_idle() || asked.slot > spec.count {
        return Some("it was stopped or scaled down meanwhile".to_owned());
    }
    if !is_rollout_finished(spec, plan) {
        return Some("an upgrade began meanwhile".to_owned());
    }
    if is_completed(plan, asked.slot, effective_revision(spec, Some(plan))) {
        return Some(format!("{}/{} has completed meanwhile", asked.job, asked.slot));
    }
    let is_sound = |one: &&Placement| {
        one.wanted == Wanted::Run
            && one.belongs_to(spec.created)
            && one.revision == effective_revision(spec, Some(plan))
            && matches!(view.observe(one), ObservedState::Serving | ObservedState::Pending)
    };
    let Some(old) = plan.placements.in_slot(asked.slot).iter().find(|one| one.id == asked.instance).filter(is_sound) else {
        return Some(format!("{}/{} had to be replaced meanwhile", asked.job, asked.slot));
    };
    match view.server(&asked.to) {
        None => Some(format!("{} has left the cluster", asked.to)),
        Some(server) if server.liveness == Liveness::Lost => Some(format!("{} is lost", asked.to)),
        Some(server) if server.spec.draining => Some(format!("{} is draining", asked.to)),
        Some(server) if server.spec.cordoned => Some(format!("{} is cordoned", asked.to)),
        Some(_) => eviction_reason(view, groups, spec, old),
    }
}

impl Draft<'_> {
    /// Selects the requested moves that still apply.
    pub(super) fn update_moves(&mut self, view: &ClusterView<'_>, groups: &Groups) {
        if requested(view.state, self.name).next().is_some() {
            self.update_plan();
        }
        let job = self.job();
        let open = requested(view.state, self.name).filter(|asked| move_obstacle(view, groups, job, asked).is_none());
        let active = |asked: &InstanceMove| {
            Some(ActiveMove { slot: asked.slot, instance: asked.instance, target: view.index(&asked.to)? })
        };
        self.moves = open.filter_map(active).collect();
    }

    /// Whether an instance was started beside one that still holds its slot, as for a move that is open or has been withdrawn.
    /// Its exit does not complete the slot, because that would stop the instance that serves.
    pub(super) fn is_on_trial(&self, view: &ClusterView<'_>, groups: &Groups, new: &Placement) -> bool {
        let holds_slot = |old: &Placement| {
            (old.slot, old.revision, old.wanted) == (new.slot, new.revision, Wanted::Run)
                && old.id < new.id
                && view.observe(old) == ObservedState::Serving
                && eviction_reason(view, groups, self.spec, old).is_none()
        };
        self.move_of(new.slot).is_some_and(|moving| moving.is_replacement(new)) || self.placements.iter().any(holds_slot)
    }

    /// Returns the move of a slot's instance, if it has one.
    pub(super) fn move_of(&self, slot: u32) -> Option<ActiveMove> {
        self.moves.iter().copied().find(|one| one.slot == slot)
    }
}
