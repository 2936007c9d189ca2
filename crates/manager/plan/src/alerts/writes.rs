//! Detects disks, volumes and host directories that cannot be written.

use super::{AlertKey, Detection, Inputs, Symptom};
use crate::{
    diagnosis::{unwritable_directories, unwritable_directory},
    storage::volume::is_shared,
};
use api::{
    Name,
    alert::Condition,
    cluster::server::Liveness,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    project::ProjectId,
    report::Report,
};

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    let state = inputs.state;
    for report in state.reports.values().filter(|report| state.liveness(&report.server) == Liveness::Alive) {
        match report.disk_problem() {
            Some(problem) => disk(inputs, report, problem, found),
            None => found.symptoms.extend(report.coded_problems.iter().filter_map(volume)),
        }
    }
    directories(inputs, found);
    for key in inputs.firing.iter().filter(|key| key.condition == Condition::DiskFailing) {
        let server = state.servers.get(key.object.name.as_str()).filter(|_| key.object.kind == ObjectKind::Server);
        if server.is_some_and(|server| state.liveness(&server.name) != Liveness::Alive) {
            found.unknown.insert(key.clone());
        }
    }
}

pub(super) fn disk_key(server: &Name, project: ProjectId) -> AlertKey {
    AlertKey { condition: Condition::DiskFailing, project, object: ObjectRef::new(ObjectKind::Server, server) }
}

/// Describes a server's disk for the default project, and for every other project that has a volume on it.
fn disk(inputs: &Inputs<'_>, report: &Report, problem: &Problem, found: &mut Detection) {
    let (state, server) = (inputs.state, &report.server);
    let symptom = |next: String| Symptom::new(format!("the disk of {server} cannot be written"), problem.description(), next);
    found.symptoms.insert(disk_key(server, ProjectId::DEFAULT), symptom(format!("roost why {server}")));
    for name in report.usage.volumes.iter().filter(|name| !is_shared(state, name)) {
        if state.volumes.get(name).is_none_or(|volume| volume.holder.as_ref().is_none_or(|holder| holder == server)) {
            let entry = found.symptoms.entry(disk_key(server, ProjectId::of(name)));
            let own = entry.or_insert_with(|| symptom("roost volume list".to_owned()));
            own.consequences.push(format!("volume {name} cannot be written"));
        }
    }
}

fn volume(problem: &Problem) -> Option<(AlertKey, Symptom)> {
    let object =
        problem.object.as_ref().filter(|one| one.kind == ObjectKind::Volume && problem.code == ProblemCode::VolumeUnwritable)?;
    let name = &object.name;
    let symptom =
        Symptom::new(format!("volume {name} cannot be written"), problem.to_string(), format!("roost volume show {name}"));
    Some((AlertKey::new(Condition::DiskFailing, object.clone()), symptom))
}

/// Describes each workload that cannot write to a host directory. The server's other workloads are not affected.
fn directories(inputs: &Inputs<'_>, found: &mut Detection) {
    let state = inputs.state;
    if state.reports.values().all(|report| unwritable_directories(report).next().is_none()) {
        return;
    }
    let jobs = state.jobs.keys().map(|name| (ObjectKind::Job, name));
    for (kind, name) in jobs.chain(state.containers.keys().map(|name| (ObjectKind::Container, name))) {
        let Some(problem) = unwritable_directory(state, name, None) else { continue };
        let summary = format!("the data of {name} cannot be written");
        let symptom = Symptom::new(summary, problem.to_string(), format!("roost why {name}"));
        found.symptoms.insert(AlertKey::new(Condition::DiskFailing, ObjectRef::new(kind, name)), symptom);
    }
}
