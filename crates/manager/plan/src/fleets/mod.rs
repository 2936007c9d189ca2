//! Decides when a fleet adds and removes servers. Each answer comes from running the planner on a changed copy of the cluster, so
//! it follows every placement rule.
//!
//! Additions, removals and the repair of failed machines are decided independently, so that none of them can block another.

mod blockers;
mod decision;
mod grow;
mod machines;
mod shrink;
mod what_if;

pub use blockers::data_on;
pub use decision::{Action, Decision, Listing, Memory, Reason, Timers};
pub use grow::{awaits_servers, could_make_room};
pub use machines::{failure_after, is_deleted, machine_name, owner_of};
pub use what_if::runs_manager_binary;

use api::{ClusterState, Name, Timestamp, cluster::server::Liveness};
use decision::Inputs;

/// Decides what the fleet with this name does next. `memory` is that of the previous decision.
pub fn decide(state: &ClusterState, name: &Name, memory: &Memory, now: Timestamp) -> Decision {
    let mut decision = Decision::default();
    let Some(fleet) = state.fleets.get(name) else { return decision };
    let inputs = Inputs { state, name, fleet, memory, now, deleted: is_deleted(state, name) };
    if fleet.spec.paused {
        decision.explain_all(&inputs, "the fleet is paused");
        decision.actions.extend((inputs.deleted && fleet.machines.is_empty()).then_some(Action::Forget));
        return decision;
    }
    machines::supervise(&inputs, &mut decision);
    if !is_informed(state) {
        decision.explain_all(&inputs, "the manager waits for the reports of the servers");
        decision.timers.short_since = memory.timers.short_since;
        decision.timers.unneeded_since.clone_from(&memory.timers.unneeded_since);
        return decision;
    }
    shrink::decide(&inputs, &mut decision);
    grow::decide(&inputs, &mut decision);
    decision
}

/// Whether the manager knows what runs on each server, apart from those that fleets are still adding.
fn is_informed(state: &ClusterState) -> bool {
    let is_pending =
        |name: &Name| state.fleets.values().any(|fleet| fleet.machines.get(name).is_some_and(|own| own.phase.is_pending()));
    state.servers.keys().all(|name| match state.liveness(name) {
        Liveness::Lost | Liveness::AgentAway => true,
        Liveness::Alive if state.reports.contains_key(name) => true,
        Liveness::Alive | Liveness::Unknown => is_pending(name),
    })
}
