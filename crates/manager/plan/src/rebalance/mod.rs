//! Decides which instances a rebalance moves, how far each move has come, and when the manager rebalances by itself.
//!
//! The planner makes the moves (`workload::job::moves`). The `rebalance` operation asks for one batch at a time.

mod choose;
mod obstacle;
mod progress;
mod timer;

pub use progress::{MoveState, move_states};
pub use timer::{Timer, pause_after_failures};

use crate::{planner::cluster_view::ClusterView, workload::job::Groups};
use api::{
    ClusterState, Name, Timestamp,
    rebalance::{MAX_MOVES, RebalanceReport, UnmovedJob},
    spec::{InstanceMove, JobSpec},
};
use choose::{Chooser, ChosenMove};
use std::{collections::BTreeSet, sync::Arc};

/// The jobs and servers that a rebalance may use.
#[derive(Clone, Copy, Default)]
pub struct Selection<'a> {
    /// The jobs that the user named. If empty, all jobs are selected.
    pub jobs: &'a [Name],
    /// The jobs that this rebalance has given up on.
    pub given_up: &'a [UnmovedJob],
    /// The servers that may receive instances. `None` allows all.
    pub targets: Option<&'a BTreeSet<Name>>,
}

impl Selection<'_> {
    fn includes(&self, spec: &JobSpec) -> bool {
        // These jobs have no instance that could be anywhere else, so they are mentioned only if the user names them.
        let is_irrelevant = spec.is_idle() || spec.count == 0 || spec.placement.global || spec.run.is_some();
        let is_wanted = if self.jobs.is_empty() { !is_irrelevant } else { self.jobs.contains(&spec.name) };
        is_wanted && self.given_up.iter().all(|one| one.job != spec.name)
    }
}

/// Returns the moves to make next, which can be made at the same time. The result is empty if the jobs are as even as they can be.
pub fn next_batch(state: &ClusterState, selection: Selection<'_>, now: Timestamp) -> Vec<InstanceMove> {
    choose_batch(state, selection, now).into_iter().map(|chosen| chosen.asked).collect()
}

fn choose_batch(state: &ClusterState, selection: Selection<'_>, now: Timestamp) -> Vec<ChosenMove> {
    let view = ClusterView::new(state, now);
    let groups = Groups::from_view(&view);
    let jobs = state.jobs.values().map(AsRef::<JobSpec>::as_ref).filter(|spec| selection.includes(spec));
    let movable: Vec<_> = jobs.filter_map(|spec| obstacle::movable(&view, &groups, spec).ok()).collect();
    Chooser::new(&view, &groups, selection.targets).batch(&movable)
}

/// Returns the selected jobs that cannot move or are still uneven, each with the reason. Call it once no move is left.
pub fn left_alone(state: &ClusterState, selection: Selection<'_>, now: Timestamp) -> Vec<UnmovedJob> {
    let view = ClusterView::new(state, now);
    let groups = Groups::from_view(&view);
    let chooser = Chooser::new(&view, &groups, selection.targets);
    let jobs = state.jobs.values().filter(|spec| selection.includes(spec));
    let explained = jobs.filter_map(|spec| {
        let reason = obstacle::movable(&view, &groups, spec).map_or_else(Some, |job| chooser.why_uneven(job))?;
        Some(UnmovedJob { job: spec.name.clone(), reason })
    });
    explained.collect()
}

/// Predicts a whole rebalance, by applying one batch after another to a copy of the state.
pub fn forecast(state: &ClusterState, selection: Selection<'_>, now: Timestamp) -> RebalanceReport {
    let (mut state, mut moves) = (state.clone(), Vec::new());
    loop {
        let batch = choose_batch(&state, selection, now);
        if batch.is_empty() {
            return RebalanceReport { moves, left_alone: left_alone(&state, selection, now), truncated: false };
        }
        if moves.len() + batch.len() > MAX_MOVES {
            return RebalanceReport { moves, left_alone: Vec::new(), truncated: true };
        }
        for chosen in batch {
            relocate(&mut state, &chosen);
            moves.push(chosen.asked);
        }
    }
}

/// Changes the state as if a move had been made.
fn relocate(state: &mut ClusterState, ChosenMove { asked, address }: &ChosenMove) {
    let plan = state.job_plans.get_mut(&asked.job).map(Arc::make_mut);
    if let Some(placement) = plan.and_then(|plan| plan.placements.iter_mut().find(|one| one.id == asked.instance)) {
        (placement.server, placement.address) = (asked.to.clone(), *address);
    }
    let running = state.reports.get_mut(&asked.from).and_then(|report| Arc::make_mut(report).instances.remove(&asked.instance));
    if let Some((report, running)) = state.reports.get_mut(&asked.to).zip(running) {
        Arc::make_mut(report).instances.insert(asked.instance, running);
    }
}
