//! The section for DNS records, which it passes to the server's DNS server.

use crate::engine::{
    context::AgentContext,
    section::{Change, Progress, Section, Status},
    state::State,
};
use api::{
    assignment::{Assignment, sections::NAMES},
    report::Report,
};
use std::sync::Arc;
use tokio::time::Instant;

pub struct Names;

impl Section for Names {
    fn name(&self) -> &'static str {
        NAMES
    }

    fn changed(&self, ctx: &AgentContext, state: &mut State, _change: Change<'_>) {
        publish(ctx, state);
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.names = Arc::default();
    }

    fn report(&self, _state: &State, _now: Instant, _report: &mut Report) -> Status {
        // The records are published before the state is unlocked, so they are never behind the assignment.
        Progress::Applied.into()
    }
}

/// Gives the DNS server the assignment's records, without the backends removed during an outage. The caller holds the state lock,
/// so older records cannot overwrite newer ones. That is cheap, because the callback only sends to a channel.
pub fn publish(ctx: &AgentContext, state: &State) {
    let Some(assignment) = &state.assignment else { return };
    if state.withheld.is_empty() {
        (ctx.drivers.names)(assignment);
    } else {
        (ctx.drivers.names)(&Assignment {
            names: Arc::new(state.withheld.filter_names(&assignment.names)),
            ..Assignment::clone(assignment)
        });
    }
}
