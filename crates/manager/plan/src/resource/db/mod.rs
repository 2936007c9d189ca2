//! Expands a database resource into a container with a volume on the primary's server, and another on the replica's server.
//!
//! The primary's container has the resource's name. A promotion recreates that container on the replica's server, where it finds
//! the replica's data in the volume of the same name. The name therefore always resolves to the primary.

pub mod clients;
pub mod failover;
mod upgrade;

pub use upgrade::{advance_upgrade, upgrade_helper};

use super::{Expansion, container_spec, managed_container, part_name};
use crate::{network::job_vip::free_address, storage::conflicts};
use api::{
    Bytes, ClusterState, Cpu, Error, Name, Result, Span,
    cluster::{
        generations::{ConflictCause, ConflictSubject},
        server::Liveness,
    },
    plan::Placement,
    primitives::name::database_volume,
    report::{InstanceReport, Phase},
    resource::{
        Db, Kind, Record, Spec,
        db::{
            DATA, History, StandbyState, Upgrade, UpgradePhase,
            settings::{self, TABLE_NAME_CASE},
        },
    },
    spec::{ContainerSpec, ContainerTemplate, Mount, PodTemplate, Power},
};
use ipnet::Ipv4Net;
use programs::{
    ConfigDir,
    database::{self, Instance, Role, STOP_GRACE},
};
use std::net::Ipv4Addr;

/// Validates a database spec, and fills in its allowed address ranges and its `history` field. Rejects a change of server unless
/// it safely promotes the replica.
pub fn admit(state: &ClusterState, record: &Record, mut spec: Db, before: Option<&Db>) -> Result<Db> {
    let (name, now) = (&record.name, record.changed);
    replica_name(name)?;
    failover::admit(state, name, &mut spec, before)?;
    if spec.allow.is_empty() && spec.clients.is_empty() {
        spec.allow = std::iter::once(&spec.server).chain(&spec.replica).filter_map(|server| subnet(state, server)).collect();
    }
    spec.allow.sort();
    spec.allow.dedup();
    if let Some(project) = state.projects.get(name.project()) {
        // An instance that has run without a limit stays without one.
        let cpu = project.settings.default_cpu.filter(|_| before.is_none_or(|before| before.limits.cpu.is_some()));
        let memory = project.settings.default_memory.filter(|_| before.is_none_or(|before| before.limits.memory.is_some()));
        spec.limits.cpu = spec.limits.cpu.or(cpu.map(|cpu| cpu.max(settings::CPU_MIN)));
        spec.limits.memory = spec.limits.memory.or(memory.map(|memory| memory.max(settings::MEMORY_MIN)));
    }
    let address = virtual_address(state, &spec, before)?;
    let Some(before) = before else {
        let history = History { primary: now, replica: now, address, ..History::default() };
        return Ok(Db { history, upgrades: Default::default(), ..spec });
    };
    if before.settings.get(TABLE_NAME_CASE) != spec.settings.get(TABLE_NAME_CASE) {
        return Err(Error::usage(format!(
            "{TABLE_NAME_CASE} can be set only when an instance is added: a change hides its tables"
        )));
    }
    if before.engine != spec.engine {
        return Err(Error::usage(format!("{name} cannot change its engine")));
    }
    spec.history = History { address, ..before.history };
    failover::note_mode_change(&mut spec, before);
    if before.server != spec.server {
        check_promotion(state, name, before, &spec.server)?;
        spec.history.primary = now;
    }
    if before.replica != spec.replica {
        spec.history.replica = now;
    }
    upgrade::admit(state, record, spec, before)
}

/// Returns the virtual address of a database with automatic fail-over: the one that it has, or else a free one.
fn virtual_address(state: &ClusterState, spec: &Db, before: Option<&Db>) -> Result<Option<Ipv4Addr>> {
    let kept = before.and_then(|before| before.history.address);
    spec.failover.is_automatic().then(|| kept.map_or_else(|| free_address(state, None), Ok)).transpose()
}

/// Checks that the replica can be promoted. It must have a complete copy of the data, and the primary must be stopped or on a
/// lost server. A promotion that the store has lost needs no check.
fn check_promotion(state: &ClusterState, name: &Name, before: &Db, to: &Name) -> Result<()> {
    let conflict = conflicts::find(state, ConflictSubject::Database, name.as_str());
    if conflict.is_some_and(|one| one.cause == ConflictCause::Superseded && one.newer.as_ref() == Some(to)) {
        return Ok(());
    }
    if before.replica.as_ref() != Some(to) {
        return Err(Error::usage(format!("{name} has no replica on {to}, and its data is on {}", before.server)));
    }
    let replica = replica_name(name)?;
    if !placement(state, &replica).is_some_and(|at| at.server == *to && state.is_ready(at)) {
        return Err(Error::conflict(format!("the replica of {name} is not ready")).hint(format!("see: roost why {replica}")));
    }
    let is_lost = state.liveness(&before.server) == Liveness::Lost || !state.servers.contains_key(&before.server);
    let report = placement(state, name).and_then(|at| state.report_of(at));
    let is_held = conflict.is_some_and(|conflict| conflicts::has_stopped(state, conflict));
    if is_lost || is_held || before.stopped && report.is_some_and(|report| matches!(report.phase, Phase::Exited | Phase::Failed))
    {
        return Ok(());
    }
    Err(Error::conflict(format!("the primary of {name} still runs on {}", before.server))
        .hint(format!("stop it first: roost db stop {name}")))
}

pub(crate) fn replica_name(name: &Name) -> Result<Name> {
    part_name(name, "replica")
}

fn placement<'a>(state: &'a ClusterState, container: &Name) -> Option<&'a Placement> {
    state.container_plans.get(container)?.placement.as_ref()
}

/// Returns a container's report, unless the report predates the latest requested restart.
fn current_report<'a>(state: &'a ClusterState, container: &Name) -> Option<&'a InstanceReport> {
    let spec = state.containers.get(container)?;
    let at = placement(state, container).filter(|at| at.belongs_to(spec.created))?;
    state.report_of(at).filter(|report| report.asked.is_none_or(|asked| asked >= spec.restarts))
}

pub(crate) fn is_ready(state: &ClusterState, container: &Name) -> bool {
    current_report(state, container).is_some() && placement(state, container).is_some_and(|at| state.is_ready(at))
}

fn subnet(state: &ClusterState, server: &Name) -> Option<Ipv4Net> {
    state.servers.get(server).map(|server| server.subnet)
}

/// Whether the database with this name has a replica.
pub fn has_replica(state: &ClusterState, name: &Name) -> bool {
    state.records.get(Kind::Db, name).is_some_and(|record| matches!(&record.spec, Spec::Db(db) if db.replica.is_some()))
}

/// Returns the server of a database's replica, if a promotion would be admitted now.
pub fn promotable_replica<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Name> {
    let Spec::Db(db) = &state.records.get(Kind::Db, name)?.spec else { return None };
    db.replica.as_ref().filter(|server| check_promotion(state, name, db, server).is_ok())
}

/// Returns the address of a database's replica, which the primary's firewall allows.
pub fn replica_address(state: &ClusterState, name: &Name) -> Option<Ipv4Addr> {
    placement(state, &replica_name(name).ok()?).map(|at| at.address)
}

/// Generates the containers of a database: the primary, the replica and, during an upgrade, the helper that checks and converts
/// the data.
pub fn expand(state: &ClusterState, record: &Record, spec: &Db) -> Expansion {
    let mut out = Expansion::default();
    let name = &record.name;
    let starting = spec.upgrades.active().filter(|upgrade| upgrade.phase == UpgradePhase::Starting);
    let pod = |container: &Name, server: &Name, out: &mut Expansion| {
        let is_first = (*server == spec.server) != upgrade::awaits_switch(spec);
        let upgraded = starting.filter(|_| is_first).map(|upgrade| upgraded_spec(spec, upgrade));
        let own = upgraded.as_ref().unwrap_or(spec);
        let role = if *server == spec.server { Role::Primary } else { Role::Replica };
        let main = managed_container::template(config_dir(state, record, own, role), container, &own.image, out);
        PodTemplate {
            allow: spec.allow.clone(),
            stop_grace: STOP_GRACE,
            ..PodTemplate::new(configure_container(main, name, spec))
        }
    };
    let on = |server: &Name, created, template| ContainerSpec {
        server: Some(server.clone()),
        created,
        restarts: spec.history.upgrades + spec.history.restarts,
        ..container_spec(record, template)
    };
    let mut primary = PodTemplate { publish: spec.publish.clone(), ..pod(name, &spec.server, &mut out) };
    primary.allow.extend(spec.replica.as_ref().and(replica_address(state, name)).map(Ipv4Net::from));
    let power = if spec.stopped || spec.standby().state == StandbyState::TakingOver { Power::Off } else { Power::On };
    if starting.is_some_and(|upgrade| upgrade.major) {
        // Keep clients out. If the new version fails to start, the database returns to the old data, and any writes made in
        // between would be lost.
        primary.allow = vec![Ipv4Net::from(Ipv4Addr::LOCALHOST)];
    }
    let primary = on(&spec.server, spec.history.primary, primary);
    out.containers.push(ContainerSpec { power, restarts: primary.restarts + spec.history.primary_restarts, ..primary });
    if let (Some(server), Ok(name)) = (&spec.replica, replica_name(name)) {
        let replica = on(server, spec.history.replica, pod(&name, server, &mut out));
        out.containers.push(ContainerSpec { name, restarts: replica.restarts + spec.history.replica_restarts, ..replica });
    }
    add_upgrade_helper(state, record, spec, &mut out);
    out
}

/// Returns the database spec with the image and settings of an upgrade applied.
fn upgraded_spec(spec: &Db, upgrade: &Upgrade) -> Db {
    let mut next = Db { image: upgrade.image.clone(), ..spec.clone() };
    next.settings.extend(upgrade.settings.clone());
    next
}

/// Adds the container with the new image that checks and converts the data in the primary's volume.
fn add_upgrade_helper(state: &ClusterState, record: &Record, spec: &Db, out: &mut Expansion) {
    let upgrade = spec.upgrades.active().filter(|upgrade| upgrade.phase != UpgradePhase::Starting);
    let Some((upgrade, name)) = upgrade.zip(upgrade_helper(&record.name).ok()) else { return };
    let main = managed_container::template(config_dir(state, record, spec, Role::Upgrade), &name, &upgrade.image, out);
    let mut main = ContainerTemplate { health: None, ..configure_container(main, &record.name, spec) };
    // The helper has the primary's limits. It reserves almost nothing, because the primary is idle while the helper works.
    main.limits.memory_reservation = spec.limits.memory.map(|_| Bytes(16 << 20));
    main.limits.cpu_reservation = spec.limits.cpu.map(|_| Cpu(10));
    let template = PodTemplate { stop_grace: Span::seconds(0), ..PodTemplate::new(main) };
    let server = Some(spec.server.clone());
    out.containers.push(ContainerSpec { name, server, created: upgrade.started, ..container_spec(record, template) });
}

/// Returns the files of one of a database's containers, with the values that they need from the cluster state.
fn config_dir(state: &ClusterState, record: &Record, spec: &Db, role: Role) -> ConfigDir {
    let server = spec.replica.as_ref().filter(|_| role == Role::Replica).unwrap_or(&spec.server);
    let domain = state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let instance = Instance {
        role,
        primary_host: format!("{}.{domain}", record.name),
        round: record.changed.0,
        server_number: state.servers.get(server).map_or(0, |server| server.number),
        replica_subnet: spec.replica.as_ref().and_then(|server| subnet(state, server)),
    };
    database::config_dir(spec, &instance)
}

fn configure_container(mut main: ContainerTemplate, name: &Name, spec: &Db) -> ContainerTemplate {
    (main.limits.memory, main.limits.cpu) = (spec.limits.memory, spec.limits.cpu);
    main.mounts.push(Mount { source: database_volume(name), target: DATA.to_owned(), read_only: false, ..Default::default() });
    database::configure_process(&mut main, spec.engine);
    main
}
