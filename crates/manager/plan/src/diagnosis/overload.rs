//! Finds the overload of servers and workloads in the agents' reports.

use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    object::ObjectKind,
    plan::Wanted,
    problem::{Problem, ProblemCode},
};

/// Returns the problems in the report of a server that is not lost. An overloaded server is often away for a moment.
fn reported<'a>(state: &'a ClusterState, server: &Name) -> impl Iterator<Item = &'a Problem> + use<'a> {
    state.reports.get(server).filter(|_| state.liveness(server) != Liveness::Lost).into_iter().flat_map(|one| &one.coded_problems)
}

/// Returns the problem of a server that is overloaded as a whole.
pub fn of_server<'a>(state: &'a ClusterState, server: &Name) -> Option<&'a Problem> {
    reported(state, server).find(|problem| problem.code == ProblemCode::ServerOverloaded)
}

/// Returns the problem of a job or container that is overloaded on this server.
pub fn on_server<'a>(state: &'a ClusterState, workload: &Name, server: &Name) -> Option<&'a Problem> {
    let is_own = |problem: &Problem| {
        problem.object.as_ref().is_some_and(|one| one.kind != ObjectKind::Server && one.name == workload.as_str())
    };
    reported(state, server).find(|problem| problem.code == ProblemCode::Overloaded && is_own(problem))
}

/// Returns the problem of a job or container, or of one of its slots, that is overloaded on one of its servers. Its cause is the
/// overload of that server, unless the workload's own limit explains it.
pub fn of_workload(state: &ClusterState, workload: &Name, slot: Option<u32>) -> Option<Problem> {
    let placed = state.placements_named(workload).map(|(_, one)| one);
    let mut running = placed.filter(|one| one.wanted == Wanted::Run && slot.is_none_or(|slot| slot == one.slot));
    running.find_map(|one| {
        let problem = on_server(state, workload, &one.server)?;
        Some(problem.clone().with_cause(of_server(state, &one.server).filter(|_| !is_at_own_limit(problem)).cloned()))
    })
}

/// Whether a workload is overloaded because of its own CPU limit, which it would have on any server.
pub fn is_at_own_limit(problem: &Problem) -> bool {
    problem.facts.contains_key("cpu_limit")
}

/// Whether overload can explain why a workload is slow on a server.
pub fn may_be_slow(state: &ClusterState, workload: &Name, server: &Name) -> bool {
    of_server(state, server).or_else(|| on_server(state, workload, server)).is_some()
}
