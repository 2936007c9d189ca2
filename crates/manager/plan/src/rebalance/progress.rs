//! Judges the moves that a rebalance has requested, from the plans and the reports.

use super::obstacle::active_template;
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::job::{Groups, Job, failure_message, healthy_deadline, move_obstacle},
};
use api::{
    ClusterState, Error, Span, Timestamp,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    spec::InstanceMove,
};

/// How long the planner may take to place a replacement. It needs milliseconds, unless something else has taken the room.
const PLACEMENT_TIMEOUT: Span = Span::seconds(15);

/// How far a move has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveState {
    /// The replacement is not healthy yet.
    Starting,
    /// The replacement is healthy, and the old instance is draining.
    Draining,
    /// The old instance is gone.
    Done,
    /// Another change has taken precedence, for this reason.
    Abandoned(String),
    /// The replacement did not become healthy. The old instance still runs.
    Failed(Error),
}

impl MoveState {
    pub const fn has_ended(&self) -> bool {
        !matches!(self, Self::Starting | Self::Draining)
    }
}

/// Returns the state of each move. `waited` is the time for which the caller has followed them.
pub fn move_states(state: &ClusterState, moves: &[InstanceMove], now: Timestamp, waited: Span) -> Vec<MoveState> {
    let view = ClusterView::new(state, now);
    let groups = Groups::from_view(&view);
    moves.iter().map(|asked| judge(&view, &groups, asked, waited)).collect()
}

fn judge(view: &ClusterView<'_>, groups: &Groups, asked: &InstanceMove, waited: Span) -> MoveState {
    let Some((spec, plan)) = view.state.jobs.get(&asked.job).zip(view.state.job_plans.get(&asked.job)) else {
        return MoveState::Abandoned("it was deleted meanwhile".to_owned());
    };
    let job = Job { spec, plan };
    let old = plan.placements.iter().find(|one| one.id == asked.instance);
    let is_new = |one: &&Placement| one.slot == asked.slot && one.id > asked.instance && one.server == asked.to;
    let new = plan.placements.iter().filter(is_new).find(|one| one.wanted == Wanted::Run);
    let old_runs = old.is_some_and(|old| old.wanted == Wanted::Run);
    if !old_runs && new.is_some_and(|new| view.observe(new) == ObservedState::Serving) {
        return if old.is_some() { MoveState::Draining } else { MoveState::Done };
    }
    match view.server(&asked.to).map(|server| (server.liveness, server.report.is_some())) {
        Some((Liveness::Lost, _)) if old_runs => return failed(asked, &format!("{} is lost", asked.to), &[]),
        // Nothing is known about the replacement until the server reports, or counts as lost.
        Some((Liveness::Unknown | Liveness::AgentAway, _) | (Liveness::Alive, false)) => return MoveState::Starting,
        _ => {}
    }
    if let Some(reason) = move_obstacle(view, groups, job, asked) {
        return MoveState::Abandoned(reason);
    }
    match new {
        Some(new) => judge_replacement(view, job, asked, new),
        None if waited < PLACEMENT_TIMEOUT => MoveState::Starting,
        None => failed(asked, &format!("its replacement no longer fits on {}", asked.to), &[]),
    }
}

fn judge_replacement(view: &ClusterView<'_>, job: Job<'_>, asked: &InstanceMove, new: &Placement) -> MoveState {
    let deadline = healthy_deadline(active_template(job));
    let what = match view.observe(new) {
        ObservedState::Serving => return MoveState::Starting,
        ObservedState::Completed => "its replacement exited".to_owned(),
        ObservedState::Ended => "its replacement failed".to_owned(),
        _ if view.now < new.placed.after(deadline) => return MoveState::Starting,
        _ => format!("its replacement was not healthy after {deadline}"),
    };
    let report = view.report(new);
    let why = report.and_then(failure_message).map(|message| format!(": {message}")).unwrap_or_default();
    failed(asked, &format!("{what}{why}"), report.map_or(&[], |report| report.last_lines.as_slice()))
}

fn failed(asked: &InstanceMove, why: &str, last_lines: &[String]) -> MoveState {
    let InstanceMove { job, slot, from, to, .. } = asked;
    let error = Error::not_placed(format!("{job}/{slot} stays on {from} and was not moved to {to}, because {why}"));
    MoveState::Failed(Error { details: last_lines.to_vec(), ..error })
}
