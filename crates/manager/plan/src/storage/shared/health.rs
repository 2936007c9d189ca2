//! Reports the health of NFS shares and storage pools, for `roost show`, `roost why` and metrics.

use super::{find, lost_changes::successor, report, sources, volumes};
use api::{
    ClusterState, Name, Result, Target,
    cluster::server::Liveness,
    object::ObjectRef,
    problem::{Problem, ProblemCode},
    resource::{
        Record,
        pool::{self, PoolType, REPLICA_SET_SIZE},
    },
    view::Explanation,
    volume::{
        shared_health::{PartHealth, StorageHealth, StorageState},
        shared_storage::{MountState, PartReport, Source, SourceReport},
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// The usage, in percent, from which a share or pool is reported as full. GlusterFS reserves the last percent for itself.
const FULL_PERCENT: u8 = 98;

/// Returns the status of the part of a share or pool that `server` provides at `port`, such as a GlusterFS brick. The last report
/// of a server that is not alive is ignored.
pub fn part_report(state: &ClusterState, name: &Name, server: &Name, port: u16) -> PartReport {
    let said = report(state, server, name).and_then(|report| report.parts.iter().find(|part| part.port == port));
    let fault = match (state.liveness(server), said) {
        (Liveness::Alive, Some(said)) => return said.clone(),
        (Liveness::Alive, None) => "it is starting",
        _ if !state.servers.contains_key(server) => "its server has left the cluster",
        (Liveness::Lost, _) => "its server is down",
        _ => "its server's agent does not answer",
    };
    PartReport { port, fault: Some(fault.to_owned()), ..PartReport::default() }
}

/// Returns the health of a share or pool, or `None` if the record is neither.
pub fn health(state: &ClusterState, record: &Record) -> Option<StorageHealth> {
    let (name, source) = (&record.name, record.spec.storage_source()?);
    let mut health = StorageHealth {
        settled: true,
        volumes: volumes(state, name).map(|volume| volume.name.clone()).collect(),
        ..StorageHealth::default()
    };
    let disconnected = disconnected_parts(state, name, &source);
    let superseded = successor(state, record).map(|newer| format!("the newer pool {newer} has its ports"));
    for (index, place) in source.directories().into_iter().enumerate() {
        let PartReport { port, fault, pending, damaged, orphaned, disk_unusable, .. } =
            part_report(state, name, place.server, place.port);
        let fault = superseded.clone().or(fault).or(orphaned.map(|_| "it cannot reach the master".to_owned()));
        let fault = fault.or_else(|| disconnected.get(&port).cloned());
        (health.pending, health.damaged) = (health.pending.max(pending), health.damaged.max(damaged));
        health.settled &= fault.is_none() || disk_unusable || state.liveness(place.server) != Liveness::Alive;
        if let Some(fault) = &fault {
            let problem = Problem::new(ProblemCode::PartDown).with_fact("server", place.server).with_fact("path", place.path);
            add_problem(&mut health, record, problem.with_fact("fault", fault).with_cause(state.outage(place.server)));
        }
        health.parts.push(PartHealth {
            server: place.server.clone(),
            path: place.path.to_owned(),
            port,
            role: role(&source, index).to_owned(),
            fault,
        });
    }
    let is_unusable = is_down(&source, &health.parts);
    // Of several parts that are down, none is the one cause.
    let outage = health.coded_problems.first().filter(|_| is_unusable && health.coded_problems.len() == 1).cloned();
    add_mounts(state, record, outage.as_ref(), &mut health);
    let is_unconfirmed = matches!(source, Source::Pool(_)) && !is_confirmed(state, record);
    health.settled &= !is_unconfirmed;
    for problem in data_problems(&source, &health) {
        add_problem(&mut health, record, problem);
    }
    health.fix = suggest_fix(name, &source, &health);
    health.state = if is_unusable {
        StorageState::Down
    } else if !health.problems.is_empty() {
        StorageState::Degraded
    } else if health.pending > 0 || is_unconfirmed {
        StorageState::Healing
    } else {
        StorageState::Healthy
    };
    Some(health)
}

/// Describes each pool that may lack a current copy of a file without the working parts on this server. Only reports from after
/// the pool's last change can show that it does not.
pub fn pools_relying_on(state: &ClusterState, server: &Name) -> Vec<String> {
    let mut found = Vec::new();
    for (record, _) in sources(state).filter(|(_, source)| matches!(source, Source::Pool(_))) {
        let is_served = |part: &PartHealth| part.server == *server && part.fault.is_none();
        let Some(seen) = health(state, record).filter(|seen| seen.parts.iter().any(is_served)) else { continue };
        let why = match seen.parts.iter().find(|part| part.server != *server && part.fault.is_some()) {
            Some(part) => format!("{}:{} is down", part.server, part.path),
            None if seen.pending > 0 || !is_confirmed(state, record) => "it is healing".to_owned(),
            None => continue,
        };
        found.push(format!("{server} may have the only current copy of files in pool {}, because {why}", record.name));
    }
    found
}

/// Returns the fault of each part whose chunk server offers the MooseFS master no storage, by port.
fn disconnected_parts(state: &ClusterState, name: &Name, source: &Source) -> BTreeMap<u16, String> {
    let Source::Pool(pool) = source else { return BTreeMap::new() };
    let Some((master, own)) = pool.master.zip(pool.master_part()) else { return BTreeMap::new() };
    let fault = format!("its chunk server has no disk, or is not connected to TCP port {} of the master", master.chunks);
    part_report(state, name, &own.server, own.port).disconnected.into_iter().map(|port| (port, fault.clone())).collect()
}

/// Whether every live server that reports on a pool has observed it since its last change. Earlier evidence is void.
fn is_confirmed(state: &ClusterState, record: &Record) -> bool {
    let alive = state.servers.keys().filter(|server| state.liveness(server) == Liveness::Alive);
    alive.filter_map(|server| report(state, server, &record.name)).all(|said| said.changed == record.changed && !said.unconfirmed)
}

/// Returns a problem for each part that is served, but to which a server cannot connect.
fn closed_ports(server: &Name, said: &SourceReport, parts: &[PartHealth]) -> Vec<Problem> {
    let closed = parts.iter().filter(|part| part.fault.is_none() && said.unreachable.contains(&part.port));
    let problem = Problem::new(ProblemCode::PartUnreachable).with_fact("server", server);
    closed.map(|part| problem.clone().with_fact("peer", &part.server).with_fact("port", part.port)).collect()
}

fn add_problem(health: &mut StorageHealth, record: &Record, problem: Problem) {
    health.problems.push(problem.to_string());
    health.coded_problems.push(problem.with_object(ObjectRef::new(record.spec.kind(), &record.name)));
}

fn role(source: &Source, index: usize) -> &'static str {
    match source {
        Source::Share(share) if share.export.kernel => "kernel nfsd",
        Source::Share(_) => "nfs-ganesha",
        Source::Pool(pool) if pool.is_arbiter(index) => "arbiter",
        Source::Pool(pool) if pool.kind == PoolType::Gluster => "brick",
        Source::Pool(pool) if pool.master_part() == pool.parts.get(index) => "chunks, master",
        Source::Pool(_) => "chunks, metalogger",
        Source::External(_) => "external",
    }
}

/// Adds the state of each live server's mount. `outage` is a problem that makes the whole share or pool unusable.
fn add_mounts(state: &ClusterState, record: &Record, outage: Option<&Problem>, health: &mut StorageHealth) {
    for server in state.servers.keys().filter(|server| state.liveness(server) == Liveness::Alive) {
        let said = report(state, server, &record.name);
        health.settled &= said.is_some_and(|said| said.changed == record.changed);
        match said.map(|said| &said.mount) {
            Some(MountState::Ready(space)) => {
                health.space = Some(*space);
                health.mounted.push(server.clone());
            }
            Some(MountState::Failed(why)) => {
                health.settled = false;
                let problem = Problem::new(ProblemCode::MountFailed).with_fact("server", server).with_fact("error", why);
                add_problem(health, record, problem.with_cause(outage.cloned()));
            }
            Some(MountState::Absent) | None => {}
        }
        let Some(said) = said else { continue };
        let closed = closed_ports(server, said, &health.parts);
        health.settled &= closed.is_empty();
        for problem in closed.into_iter().chain(said.problems.iter().cloned()) {
            add_problem(health, record, problem);
        }
    }
}

fn data_problems(source: &Source, health: &StorageHealth) -> Vec<Problem> {
    let full = health
        .space
        .filter(|space| space.used_percent >= FULL_PERCENT)
        .map(|space| Problem::new(ProblemCode::StorageFull).with_fact("percent", space.used_percent));
    let Source::Pool(pool) = source else { return full.into_iter().collect() };
    let code = if pool.kind == PoolType::Gluster { ProblemCode::SplitBrain } else { ProblemCode::ChunksLost };
    let damaged = (health.damaged > 0).then(|| Problem::new(code).with_fact("count", health.damaged));
    let few = (pool::count_servers(&pool.parts) < pool.replicas.into())
        .then(|| Problem::new(ProblemCode::TooFewReplicas).with_fact("replicas", pool.replicas));
    [full, damaged, few].into_iter().flatten().collect()
}

fn is_down(source: &Source, parts: &[PartHealth]) -> bool {
    let down = |parts: &[PartHealth]| parts.iter().filter(|part| part.fault.is_some()).count();
    match source {
        Source::Share(_) | Source::External(_) => down(parts) > 0,
        Source::Pool(pool) => match pool.master {
            Some(master) => parts.iter().any(|part| part.port == master.part && part.fault.is_some()),
            None => parts.chunks(REPLICA_SET_SIZE).any(|set| down(set) > 1),
        },
    }
}

fn suggest_fix(name: &Name, source: &Source, health: &StorageHealth) -> Option<String> {
    let Source::Pool(pool) = source else { return None };
    let Some(PartHealth { server, .. }) = health.parts.iter().find(|part| part.fault.is_some()) else {
        if health.coded_problems.iter().any(|problem| problem.code == ProblemCode::StorageNoSpace) {
            return Some(format!("free bytes or inodes on the full disks, or add parts: roost pool grow {name} <server>:<path>"));
        }
        let list = match pool.kind {
            PoolType::Gluster => format!("/usr/lib/*/glusterfs/glfsheal pool volfile-path /run/roost/shared/{name}/mount.vol"),
            PoolType::Moosefs => format!("find /run/roost/mounts/{name} -type f -exec mfscheckfile {{}} + | grep -B1 'with 0'"),
        };
        return (health.damaged > 0).then(|| format!("to list the damaged files, run this on a server of the pool: {list}"));
    };
    match is_down(source, &health.parts) {
        true => pool.master.map(|_| format!("if the master is gone for good, or stays stopped: roost pool promote {name}")),
        false => Some(format!("if the part is gone for good: roost pool replace {name} {server} <server>:<path>")),
    }
}

/// Adds storage problems to the `roost why` explanation of a container or job. If no container or job has the target's name,
/// explains the share or pool of that name instead.
pub fn explain(cluster: &ClusterState, target: &Target, answer: Result<Explanation>) -> Result<Explanation> {
    let about = |name: &Name| {
        let record = find(cluster, name)?;
        let StorageHealth { state, mut problems, fix, pending, .. } = health(cluster, record)?;
        problems.extend((pending > 0).then(|| format!("files or chunks that lack a copy: {pending}")));
        Some(Explanation::new(format!("{} {name} is {}", record.spec.kind().as_str(), state.as_str()), problems, fix))
    };
    let name = &target.name;
    let template =
        cluster.jobs.get(name).map(|job| &job.template).or_else(|| cluster.containers.get(name).map(|one| &one.template));
    let Some(template) = template else { return answer.or_else(|error| about(name).ok_or(error)) };
    let mut why = answer?;
    let used: BTreeSet<_> =
        template.volumes().filter_map(|volume| cluster.volumes.get(volume)?.storage.source.as_ref()).collect();
    for Explanation { answer, facts, fix, .. } in used.into_iter().filter_map(about) {
        why.facts.extend(facts.first().map(|fact| format!("{answer}: {fact}")));
        why.fix = why.fix.or(fix);
    }
    Ok(why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::testing::{PORTS, cluster, name};
    use serde_json::{Value, json};

    /// Returns the health of a pool whose servers report nothing wrong, apart from `first` on s1.
    fn health_with(kind: &str, first: Value) -> StorageHealth {
        let (state, record) = cluster(kind, [first, json!({}), json!({})]);
        health(&state, &record).unwrap()
    }

    #[test]
    fn a_pool_is_healthy_only_on_evidence_from_after_its_last_change() {
        let outcome = |first| {
            let health = health_with("gluster", first);
            (health.state, health.settled)
        };
        assert_eq!(outcome(json!({})), (StorageState::Healthy, true));
        assert_eq!(outcome(json!({"changed": 1})), (StorageState::Healing, false));
        assert_eq!(outcome(json!({"unconfirmed": true})), (StorageState::Healing, false));
        assert_eq!(outcome(json!({"unreachable": [PORTS[1]]})), (StorageState::Degraded, false));
    }

    #[test]
    fn a_closed_port_is_named() {
        let closed = health_with("gluster", json!({"unreachable": [PORTS[1]]}));
        assert_eq!(closed.problems, ["s1 cannot connect to s2: let TCP port 7501 through"]);
        let alone = health_with("moosefs", json!({"parts": [{"port": PORTS[0], "disconnected": [PORTS[2]]}]}));
        assert_eq!(Vec::from_iter(alone.parts.iter().map(|part| part.fault.is_some())), [false, false, true]);
        assert!(alone.problems[0].contains("TCP port 7504"), "{alone:?}");
    }

    #[test]
    fn a_pool_relies_on_each_server_until_the_other_copies_are_confirmed() {
        let relies_on_s2 = |first: Value| {
            let (state, _) = cluster("gluster", [first, json!({}), json!({})]);
            !pools_relying_on(&state, &name("s2")).is_empty()
        };
        assert!(!relies_on_s2(json!({})));
        assert!(relies_on_s2(json!({"changed": 1})));
        assert!(relies_on_s2(json!({"parts": [{"port": PORTS[0], "pending": 1}]})));
        assert!(relies_on_s2(json!({"parts": [{"port": PORTS[0], "fault": "gone"}]})));
    }

    #[test]
    fn damaged_files_come_with_a_command_that_lists_them() {
        let fix = |kind, damaged: u64| health_with(kind, json!({"parts": [{"port": PORTS[0], "damaged": damaged}]})).fix;
        assert!(fix("moosefs", 1).unwrap().contains("mfscheckfile") && fix("gluster", 1).unwrap().contains("glfsheal"));
        assert_eq!(fix("moosefs", 0), None);
    }

    #[test]
    fn a_lack_of_space_may_be_one_of_inodes() {
        let full = health_with("gluster", json!({"problems": [{"code": "storage_no_space"}]}));
        assert!(full.fix.unwrap().contains("inodes"));
    }

    #[test]
    fn commands_do_not_wait_for_a_failed_disk() {
        let part = |disk_unusable: bool| json!({"parts": [{"port": PORTS[0], "fault": "down", "disk_unusable": disk_unusable}]});
        assert_eq!([true, false].map(|failed| health_with("gluster", part(failed)).settled), [true, false]);
    }
}
