//! The seed with which the manager's planner breaks ties between equally good servers.

use api::ClusterState;

/// Returns the seed for planning this state. It changes with every placement, so that no server is always preferred. It depends
/// only on the state, so that a drill makes the same choices as the planner would.
pub const fn tie_seed(state: &ClusterState) -> u64 {
    // A seed of 0 would turn the shuffling off.
    state.next_instance.saturating_add(1)
}
