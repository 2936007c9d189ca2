//! Decides which data cannot be written, from the test writes that the agents report.

use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    object::{ObjectKind, ObjectRef},
    plan::Wanted,
    problem::{Problem, ProblemCode},
};
use std::collections::BTreeSet;

/// Returns the problem of a local volume whose own disk, or whose server's disk, cannot be written.
pub fn unwritable_volume(state: &ClusterState, volume: &str, server: &Name) -> Option<Problem> {
    let report = state.reports.get(server).filter(|_| state.liveness(server) == Liveness::Alive)?;
    let object = ObjectRef::new(ObjectKind::Volume, volume);
    let Some(disk) = report.disk_problem() else {
        let mut own = report.coded_problems.iter().filter(|problem| problem.object.as_ref() == Some(&object));
        return own.find(|problem| problem.code == ProblemCode::VolumeUnwritable).cloned();
    };
    let problem = Problem::new(ProblemCode::VolumeUnwritable).with_fact("volume", volume).with_fact("server", server);
    Some(problem.with_fact("fault", disk.description()).with_object(object).with_cause(Some(disk.clone())))
}

/// Returns the problem of a volume that a workload, or one of its slots, uses and cannot write.
pub(crate) fn unwritable_data(state: &ClusterState, workload: &Name, slot: Option<u32>) -> Option<Problem> {
    let job = state.jobs.get(workload).map(|job| &job.template);
    let template = job.or_else(|| state.containers.get(workload).map(|container| &container.template))?;
    let running = state.placements_named(workload).map(|(_, one)| one).filter(|one| one.wanted == Wanted::Run);
    let servers: BTreeSet<&Name> =
        running.filter(|one| slot.is_none_or(|slot| slot == one.slot)).map(|one| &one.server).collect();
    let mut volumes = crate::storage::volume::local(state, template);
    volumes.find_map(|volume| servers.iter().find_map(|server| unwritable_volume(state, volume, server)))
}
