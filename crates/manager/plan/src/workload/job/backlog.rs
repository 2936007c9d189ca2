//! Keeps the backlog of a manager or an agent from failing an upgrade, whose rollback would add to that backlog.

use crate::planner::cluster_view::ClusterView;
use api::{
    Span, Timestamp,
    plan::Placement,
    report::{InstanceReport, Phase},
};

/// The most that a deadline is extended by.
const MAX_EXTENSION: Span = Span::seconds(120);
/// The time between two checks of an extended deadline. An instance that starts sooner after its placement was not held up.
const STEP: Span = Span::seconds(2);

/// Returns when a new instance, which may take `allowed` from `since`, is late or has to be checked again.
pub(super) fn due(view: &ClusterView<'_>, placement: &Placement, since: Timestamp, allowed: Span) -> Timestamp {
    let due = since.after(allowed);
    let is_extended = (due..due.after(MAX_EXTENSION)).contains(&view.now) && is_held_up(view, placement, allowed);
    if is_extended { view.now.after(STEP) } else { due }
}

/// Whether the instance has not had its time, because it has waited for its assignment or behind other starts.
fn is_held_up(view: &ClusterView<'_>, placement: &Placement, allowed: Span) -> bool {
    let Some(own) = view.report(placement) else { return true };
    let started_late = |one: &InstanceReport| {
        one.restarts == 0 && one.started.is_some_and(|at| at > placement.placed.after(STEP) && view.now < at.after(allowed))
    };
    if own.started.is_some() || own.message.is_some() {
        return started_late(own);
    }
    let report = view.server(&placement.server).and_then(|server| server.report);
    own.phase == Phase::Pending || report.is_some_and(|report| report.instances.values().rev().any(started_late))
}
