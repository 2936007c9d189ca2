//! The section for the kernel's network state: bridges, links between servers, published ports, allow lists and WireGuard keys.

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status, Task},
        state::State,
    },
    network::{isolation, paths, reconciler::Reconciler},
};
use model::{
    assignment::{Assignment, sections::NETWORKS},
    network::{mesh::KeyReport, paths::Surroundings},
    report::Report,
};
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Default)]
pub struct Networks(Arc<Reconciler>);

impl Section for Networks {
    fn name(&self) -> &'static str {
        NETWORKS
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        vec![
            Task::new("dataplane", Arc::clone(&self.0).run(Arc::clone(ctx))),
            Task::new("path tests", paths::run(Arc::clone(ctx))),
        ]
    }

    fn changed(&self, ctx: &AgentContext, _state: &mut State, change: Change<'_>) {
        self.0.lock().record_change(change.previous.map_or(0, |previous| previous.generation));
        ctx.network.wake();
    }

    fn depends_on_pods(&self, state: &State, assignment: &Assignment) -> bool {
        let pods = state.project_pods(assignment);
        state.applied.as_ref().is_some_and(|(applied, _)| !isolation::is_current(applied, &pods))
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.routes = Arc::default();
    }

    fn report(&self, state: &State, now: Instant, report: &mut Report) -> Status {
        // Another server's new key counts as accepted once it is configured in the kernel and the assignment that names it is on
        // disk.
        let durable = state.applied.iter().filter(|_| !state.unwritten);
        let accepted = durable.flat_map(|(made, _)| made.mesh.successors.values().copied()).collect();
        let held_at = if state.is_joining(now) { Some(0) } else { self.0.lock().held_at };
        report.keys = KeyReport { own: self.0.lock().keys, accepted };
        report.ports.clone_from(&state.host_ports);
        let seen = Some(&state.surroundings).filter(|seen| **seen != Surroundings::default());
        let progress = held_at.map_or(Progress::Applied, Progress::HeldAt);
        Status { progress, observed: serde_json::to_value(seen).unwrap_or_default() }
    }
}
