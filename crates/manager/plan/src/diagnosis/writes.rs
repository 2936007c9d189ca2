//! Decides which data cannot be written, from the test writes that the agents report.

use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    object::{ObjectKind, ObjectRef},
    plan::Wanted,
    problem::{Problem, ProblemCode},
    report::Report,
    spec::PodTemplate,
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

/// Returns the problems of the host directories that a server cannot write. Their fact `volume` is the path.
pub(crate) fn unwritable_directories(report: &Report) -> impl Iterator<Item = &Problem> {
    report.coded_problems.iter().filter(|problem| {
        problem.code == ProblemCode::VolumeUnwritable && problem.object.as_ref().is_some_and(|one| one.kind == ObjectKind::Server)
    })
}

/// Returns the problem of a host directory that a workload, or one of its slots, mounts writable and cannot write.
pub(crate) fn unwritable_directory(state: &ClusterState, workload: &Name, slot: Option<u32>) -> Option<Problem> {
    let template = template(state, workload)?;
    servers(state, workload, slot).into_iter().find_map(|server| unwritable_mount(state, template, server)).cloned()
}

/// Returns the problem of a host directory that a template mounts writable, and that a server cannot write.
pub(super) fn unwritable_mount<'a>(state: &'a ClusterState, template: &PodTemplate, server: &Name) -> Option<&'a Problem> {
    let report = state.reports.get(server).filter(|_| state.liveness(server) == Liveness::Alive)?;
    unwritable_directories(report).find(|problem| {
        let mut mounts = template.containers.iter().flat_map(|container| &container.mounts);
        mounts.any(|mount| !mount.read_only && problem.facts.get("volume") == Some(&mount.source))
    })
}

/// Returns the problem of a volume or host directory that a workload, or one of its slots, uses and cannot write.
pub(crate) fn unwritable_data(state: &ClusterState, workload: &Name, slot: Option<u32>) -> Option<Problem> {
    let (template, servers) = (template(state, workload)?, servers(state, workload, slot));
    let mut volumes = crate::storage::volume::local(state, template);
    let volume = volumes.find_map(|volume| servers.iter().find_map(|server| unwritable_volume(state, volume, server)));
    volume.or_else(|| unwritable_directory(state, workload, slot))
}

fn template<'a>(state: &'a ClusterState, workload: &Name) -> Option<&'a PodTemplate> {
    let job = state.jobs.get(workload).map(|job| &*job.template);
    job.or_else(|| state.containers.get(workload).map(|container| &*container.template))
}

/// Returns the servers on which a workload, or one of its slots, is meant to run.
fn servers<'a>(state: &'a ClusterState, workload: &Name, slot: Option<u32>) -> BTreeSet<&'a Name> {
    let running = state.placements_named(workload).map(|(_, one)| one).filter(|one| one.wanted == Wanted::Run);
    running.filter(|one| slot.is_none_or(|slot| slot == one.slot)).map(|one| &one.server).collect()
}
