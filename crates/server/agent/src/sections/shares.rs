//! The section for shares (NFS exports) and pools (replicated file systems).

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status, Task},
        state::State,
    },
    volumes::shared_storage,
};
use base::supervise::Signal;
use model::{
    assignment::{Assignment, sections::SHARES},
    report::Report,
};
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Default)]
pub struct Shares {
    /// Signalled when the assigned shares or pools have changed.
    changes: Arc<Signal>,
}

impl Section for Shares {
    fn name(&self) -> &'static str {
        SHARES
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        let Some(driver) = ctx.drivers.shared.clone() else { return Vec::new() };
        vec![Task::new("shares and pools", shared_storage::run(Arc::clone(ctx), driver, Arc::clone(&self.changes)))]
    }

    fn changed(&self, _ctx: &AgentContext, _state: &mut State, _change: Change<'_>) {
        self.changes.wake();
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.shared.clear();
    }

    fn report(&self, state: &State, _now: Instant, report: &mut Report) -> Status {
        report.shared.clone_from(&state.gate.sources);
        Status::from(match &state.assignment {
            Some(assignment) if state.gate.has_pending_changes(assignment) => Progress::HeldAt(0),
            Some(assignment) if assignment.shared.keys().all(|name| report.shared.contains_key(name)) => Progress::Applied,
            _ => Progress::Pending,
        })
    }
}
