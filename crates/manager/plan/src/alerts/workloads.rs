//! Detects crash loops, failed scheduled runs, lost servers, databases on them, and quotas that are nearly used.

use super::{AlertKey, Detection, Inputs, Symptom};
use crate::{diagnosis, quota, resource::db};
use api::{
    Bytes, Cpu, Name, Span,
    alert::Condition,
    cluster::server::Liveness,
    object::{ObjectKind, ObjectRef},
    project::{Project, ProjectId},
    report::InstanceReport,
    resource::Kind,
    spec::{ContainerSpec, JobSpec},
    view::{InstanceState, JobState, ProblemKind},
};

/// A container that is not restarted counts as a service once it has run for this long.
const BRIEF_RUN: Span = Span::seconds(600);

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    inputs.state.jobs.values().filter(|spec| spec.run.is_none()).for_each(|spec| job(inputs, spec, found));
    inputs.state.containers.values().for_each(|spec| container(inputs, spec, found));
    found.symptoms.extend(inputs.state.projects.all().filter_map(|project| quotas(inputs, project)));
}

fn explained(summary: String, name: &Name) -> Symptom {
    Symptom { workload: Some(name.clone()), ..Symptom::new(summary, String::new(), format!("roost why {name}")) }
}

fn job(inputs: &Inputs<'_>, spec: &JobSpec, found: &mut Detection) {
    let (name, diagnosis) = (&spec.name, diagnosis::of_job(inputs.state, spec, inputs.now));
    let key = |condition| AlertKey::new(condition, ObjectRef::new(ObjectKind::Job, name));
    match diagnosis.problem {
        Some(_) if diagnosis.state == JobState::RunFailed => {
            found.symptoms.insert(key(Condition::RunFailed), explained(format!("a scheduled run of {name} failed"), name));
        }
        // The command that starts a single task reports its failure.
        _ if spec.is_task() => {}
        Some(ProblemKind::Failing) => {
            found.symptoms.insert(key(Condition::CrashLoop), explained(format!("job {name} keeps failing"), name));
        }
        Some(ProblemKind::Unplaced | ProblemKind::Blocked) => {
            if let Some(server) = lost_server_of(inputs, name, name.project()) {
                let (wanted, _) = diagnosis::slot_counts(inputs.state, spec);
                let effect = format!("job {name} has {} of {wanted} instances", diagnosis.healthy);
                let lost = found.symptoms.entry(server).or_default();
                lost.consequences.push(effect);
                lost.affected.push(ObjectRef::new(ObjectKind::Job, name));
            }
            found.unknown.insert(key(Condition::CrashLoop));
        }
        Some(ProblemKind::RolledBack) | None => {}
    }
}

fn container(inputs: &Inputs<'_>, spec: &ContainerSpec, found: &mut Detection) {
    let (name, finding) = (&spec.name, diagnosis::of_container(inputs.state, spec, inputs.now));
    let Some(problem) = finding.diagnosis.problem else { return };
    let key = AlertKey::new(Condition::CrashLoop, ObjectRef::new(ObjectKind::Container, name));
    // A command that was typed by hand has already shown its error.
    let is_brief = |report: &InstanceReport| {
        report.started.zip(report.last_crash.as_ref()).is_none_or(|(from, crash)| crash.at.since(from) < BRIEF_RUN)
    };
    let has_terminal = spec.template.containers.iter().any(|one| one.terminal);
    let ran_once = matches!(finding.reported, InstanceState::Exited | InstanceState::Failed)
        && finding.report.is_none_or(|report| report.restarts == 0 && (has_terminal || is_brief(report)))
        && !inputs.state.owners.contains_key(name);
    let is_primary = inputs.state.records.get(Kind::Db, name).is_some();
    if problem == ProblemKind::Failing {
        let noun = if is_primary { "database" } else { "container" };
        found.symptoms.extend((!ran_once).then(|| (key, explained(format!("{noun} {name} keeps failing"), name))));
    } else if let Some(server) = lost_server_of(inputs, name, name.project()) {
        if is_primary {
            let down = AlertKey::new(Condition::DatabaseDown, ObjectRef::new(Kind::Db, name));
            found.symptoms.insert(down, lost_database(inputs, name, server));
        } else {
            let lost = found.symptoms.entry(server).or_default();
            lost.consequences.push(format!("container {name} is unreachable"));
            lost.affected.push(key.object.clone());
        }
        found.unknown.insert(key);
    }
}

/// Describes a database whose primary is on the server of the alert `lost`. Without a synchronous replica, a person has to act.
fn lost_database(inputs: &Inputs<'_>, name: &Name, lost: AlertKey) -> Symptom {
    let (server, successor) = (&lost.object.name, db::failover::successor(inputs.state, name));
    let replica = db::promotable_replica(inputs.state, name).filter(|_| successor.is_none());
    let (advice, next_command) = match replica {
        Some(replica) => (
            format!("start {server} again, or make sure that it is off and promote the replica on {replica}"),
            format!("roost db promote {name}"),
        ),
        None => (format!("no replica is ready, so start {server} again or restore a backup"), format!("roost why {name}")),
    };
    let (outlook, next_command) = match successor {
        Some(successor) => (format!("its replica on {successor} takes over by itself"), "roost events".to_owned()),
        None => (format!("is not replaced automatically: {advice}"), next_command),
    };
    let cause = format!("the primary of {name} is on {server}, and {outlook}");
    let as_cause = Some(format!("database {name} is on {server}, which does not respond"));
    Symptom {
        as_cause,
        promote: replica.map(|_| name.clone()),
        affected: vec![ObjectRef::new(ObjectKind::Container, name)],
        root: Some(lost),
        ..Symptom::new(format!("database {name} is down"), cause, next_command)
    }
}

/// Returns the alert of a lost server that has an instance or the data of a workload.
pub(super) fn lost_server_of(inputs: &Inputs<'_>, workload: &Name, project: ProjectId) -> Option<AlertKey> {
    diagnosis::servers_of(inputs.state, workload, None).into_iter().find_map(|server| inputs.lost(server, project))
}

/// Describes each lost server for the default project, and for every other project in which it has consequences.
pub(super) fn add_lost_servers(inputs: &Inputs<'_>, found: &mut Detection) {
    let state = inputs.state;
    let own = state.servers.keys().filter_map(|server| inputs.lost(server, ProjectId::DEFAULT));
    let named = found.symptoms.iter().flat_map(|(key, symptom)| symptom.root.iter().chain([key])).cloned();
    let keys: Vec<AlertKey> = own.chain(named).filter(|key| key.condition == Condition::ServerLost).collect();
    for key in keys {
        let Some(server) = state.servers.get(key.object.name.as_str()) else { continue };
        let (name, is_default) = (&server.name, key.project.is_default());
        let symptom = found.symptoms.entry(key).or_default();
        let liveness = state.liveness(name);
        symptom.summary = format!("server {name} {}", if liveness == Liveness::Lost { "is lost" } else { "has a silent agent" });
        symptom.cause = format!("{name} {}", crate::explain::why::describe_liveness(liveness));
        symptom.next_command = if is_default { format!("roost why {name}") } else { "roost ls".to_owned() };
        if is_default && state.membership.members.contains_key(name) {
            symptom.consequences.push("the managers' quorum has one member fewer".to_owned());
        }
    }
    let is_unheard = |key: &&AlertKey| {
        let server = state.servers.get(key.object.name.as_str()).filter(|_| key.condition == Condition::ServerLost);
        server.is_some_and(|server| state.liveness(&server.name) == Liveness::Unknown)
    };
    found.unknown.extend(inputs.firing.iter().filter(is_unheard).cloned());
}

fn quotas(inputs: &Inputs<'_>, project: &Project) -> Option<(AlertKey, Symptom)> {
    let limits = Some(quota::of(inputs.state, project.id)).filter(|limits| *limits != Default::default())?;
    let (usage, percent) = (quota::usage(inputs.state, project.id), (inputs.settings)(project.id).quota_percent);
    let is_near = |used: u64, limit: u64| used > 0 && u128::from(used) * 100 >= u128::from(limit) * u128::from(percent);
    let count = |what, used, limit| is_near(used, limit).then(|| format!("{what}: {used} of {limit}"));
    let size = |what, used: Bytes, limit: Bytes| is_near(used.0, limit.0).then(|| format!("{what}: {used} of {limit}"));
    let cores = |limit: Cpu| is_near(usage.cpu.0.into(), limit.0.into()).then(|| format!("cpu: {} of {limit}", usage.cpu));
    let rows = [
        limits.instances.and_then(|limit| count("instances", usage.instances, limit)),
        limits.cpu.and_then(cores),
        limits.memory.and_then(|limit| size("memory", usage.memory, limit)),
        limits.storage.and_then(|limit| size("storage", usage.storage, limit)),
        limits.ports.and_then(|limit| count("ports", usage.ports, limit)),
    ];
    let (name, cause) = (&project.name, rows.into_iter().flatten().reduce(|all, row| format!("{all}; {row}"))?);
    let object = ObjectRef::new(ObjectKind::Project, name);
    let symptom = Symptom::new(format!("project {name} has nearly used its quota"), cause, format!("roost project show {name}"));
    Some((AlertKey { condition: Condition::QuotaNearlyUsed, project: project.id, object }, symptom))
}
