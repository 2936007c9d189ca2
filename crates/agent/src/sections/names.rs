//! The section for DNS records, which it passes to the server's DNS server.

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status},
        state::State,
    },
    pod::Pod,
};
use api::{
    assignment::{Assignment, NameTable, sections::NAMES},
    report::Report,
};
use std::sync::Arc;
use tokio::time::Instant;

pub struct Names;

impl Section for Names {
    fn name(&self) -> &'static str {
        NAMES
    }

    fn changed(&self, ctx: &AgentContext, state: &mut State, change: Change<'_>) {
        let pods = &state.pods;
        state.stack_members.update(change.previous, change.current, |id| pods.get(&id).is_some_and(Pod::is_up));
        publish(ctx, state);
    }

    fn depends_on_pods(&self, state: &State, assignment: &Assignment) -> bool {
        !state.stack_members.is_empty() || !assignment.names.stacks.is_empty()
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.names = Arc::default();
    }

    fn report(&self, _state: &State, _now: Instant, _report: &mut Report) -> Status {
        // The records are published before the state is unlocked, so they are never behind the assignment.
        Progress::Applied.into()
    }
}

/// Gives the DNS server the assignment's records, with this server's pods in stacks and without the backends removed during an
/// outage. The caller holds the state lock, so older records cannot overwrite newer ones, and no pod starts before its records are
/// served. That is cheap, because the callback only replaces a pointer.
pub fn publish(ctx: &AgentContext, state: &State) {
    let Some(assignment) = &state.assignment else { return };
    let mut names = match (state.withheld.is_empty(), state.stack_members.is_empty()) {
        (true, true) => return (ctx.drivers.names)(assignment),
        (true, false) => NameTable::clone(&assignment.names),
        (false, _) => state.withheld.filter_names(&assignment.names),
    };
    state.stack_members.add_to(&mut names);
    (ctx.drivers.names)(&Assignment { names: Arc::new(names), ..Assignment::clone(assignment) });
}
