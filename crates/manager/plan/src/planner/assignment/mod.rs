//! Splits the plan into assignments. An assignment is the complete desired state of one server.

mod feed;
mod membership;
mod pods;
mod tables;

pub use feed::{Refreshed, ServerFeed};
pub use tables::{ClusterTables, Impact};

use api::{ClusterState, Name, assignment::Assignment, cluster::server::Liveness};
use std::collections::BTreeMap;

/// Builds the assignment of one server from scratch, with all names and without generations. Returns `None` if the server or the
/// cluster is not in the store yet. A [`ServerFeed`] follows an assignment as the state changes.
pub fn assignment(state: &ClusterState, server: &Name) -> Option<Assignment> {
    ServerFeed::new(server.clone(), false).unnumbered(&ClusterTables::new(state))
}

/// Builds the assignments of all servers. Each equals the result of [`assignment`] for that server.
pub fn assignments(state: &ClusterState) -> BTreeMap<Name, Assignment> {
    let tables = ClusterTables::new(state);
    let of = |server: &Name| Some((server.clone(), ServerFeed::new(server.clone(), false).unnumbered(&tables)?));
    state.servers.keys().filter_map(of).collect()
}

/// Whether the control plane has enough reports to build DNS names and routes. If a server has not reported since the control
/// plane started, its instances would be missing from both, and agents would close working connections to them.
pub fn has_all_reports(state: &ClusterState) -> bool {
    state.servers.keys().all(|server| match state.liveness(server) {
        Liveness::Lost | Liveness::AgentAway => true,
        Liveness::Unknown => false,
        Liveness::Alive => state.reports.contains_key(server),
    })
}
