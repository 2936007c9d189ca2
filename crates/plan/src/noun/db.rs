//! A database is a container with a volume on the primary's server, and another on the replica's.
//!
//! The primary's container has the record's name. A promotion makes that container anew on the replica's server, where it finds the
//! replica's data in the volume of the same name. So the name always leads to the primary.

mod sql;
mod upgrade;

pub use upgrade::{advance_upgrade, upgrade_helper};

use super::{Expansion, container_of, folder::Folder, part_name};
use api::name::database_volume;
use api::{
    Bytes, Cpu, Error, Name, Result, Snapshot, Span,
    assignment::GivenText,
    chain::control,
    noun::{
        Db, Kind, Record, Spec,
        db::{DATA, Engine, History, TlsMode, Upgrade, UpgradePhase, settings, settings::TABLE_NAME_CASE},
    },
    plan::Placement,
    report::{InstanceReport, Phase},
    server::Liveness,
    spec::{ContainerSpec, ContainerTemplate, HealthCheck, Mount, PodTemplate, Power, Probe},
};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Recovery after a crash, and a replica's first copy, take as long as the data is large.
const START: Span = Span::seconds(86_400);
/// A clean shutdown writes all changed pages.
const STOP: Span = Span::seconds(120);

/// Fills in the allowed ranges and the history. Refuses a move that is not a safe promotion.
pub fn settle(snapshot: &Snapshot, record: &Record, mut spec: Db, before: Option<&Db>) -> Result<Db> {
    let (name, now) = (&record.name, record.changed);
    replica_name(name)?;
    if spec.allow.is_empty() && spec.clients.is_empty() {
        spec.allow = std::iter::once(&spec.server).chain(&spec.replica).filter_map(|server| subnet(snapshot, server)).collect();
    }
    spec.allow.sort();
    spec.allow.dedup();
    let Some(before) = before else {
        let history = History { primary: now, replica: now, ..History::default() };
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
    spec.history = before.history;
    if before.server != spec.server {
        may_promote(snapshot, name, before, &spec.server)?;
        spec.history.primary = now;
    }
    if before.replica != spec.replica {
        spec.history.replica = now;
    }
    upgrade::admit(snapshot, record, spec, before)
}

/// A replica takes over only with a whole copy, and only when the primary takes no more writes, as far as anybody can know.
fn may_promote(snapshot: &Snapshot, name: &Name, before: &Db, to: &Name) -> Result<()> {
    if before.replica.as_ref() != Some(to) {
        return Err(Error::usage(format!("{name} has no replica on {to}, and its data is on {}", before.server)));
    }
    let replica = replica_name(name)?;
    if !placement(snapshot, &replica).is_some_and(|at| at.server == *to && snapshot.serves(at)) {
        return Err(Error::conflict(format!("the replica of {name} is not ready")).hint(format!("see: roost why {replica}")));
    }
    let is_lost = snapshot.liveness(&before.server) == Liveness::Lost || !snapshot.servers.contains_key(&before.server);
    let report = placement(snapshot, name).and_then(|at| snapshot.report_of(at));
    if is_lost || before.stopped && report.is_some_and(|report| matches!(report.phase, Phase::Exited | Phase::Failed)) {
        return Ok(());
    }
    Err(Error::conflict(format!("the primary of {name} still runs on {}", before.server))
        .hint(format!("stop it first: roost db stop {name}")))
}

fn replica_name(name: &Name) -> Result<Name> {
    part_name(name, "replica")
}

fn placement<'a>(snapshot: &'a Snapshot, container: &Name) -> Option<&'a Placement> {
    snapshot.container_plans.get(container)?.placement.as_ref()
}

/// The report about a container, unless it is about the run before a restart that was asked for.
fn report<'a>(snapshot: &'a Snapshot, container: &Name) -> Option<&'a InstanceReport> {
    let spec = snapshot.containers.get(container)?;
    let at = placement(snapshot, container).filter(|at| at.belongs_to(spec.created))?;
    snapshot.report_of(at).filter(|report| report.asked.is_none_or(|asked| asked >= spec.restarts))
}

fn is_serving(snapshot: &Snapshot, container: &Name) -> bool {
    report(snapshot, container).is_some() && placement(snapshot, container).is_some_and(|at| snapshot.serves(at))
}

fn subnet(snapshot: &Snapshot, server: &Name) -> Option<Ipv4Net> {
    snapshot.servers.get(server).map(|server| server.subnet)
}

/// Whether this is the name of an instance that has a replica.
pub fn has_replica(snapshot: &Snapshot, name: &Name) -> bool {
    snapshot.records.get(Kind::Db, name).is_some_and(|record| matches!(&record.spec, Spec::Db(db) if db.replica.is_some()))
}

/// The address of an instance's replica, which the primary's firewall admits.
pub fn replica_address(snapshot: &Snapshot, name: &Name) -> Option<Ipv4Addr> {
    placement(snapshot, &replica_name(name).ok()?).map(|at| at.address)
}

/// What it comes to.
pub fn expand(snapshot: &Snapshot, record: &Record, spec: &Db) -> Expansion {
    let mut out = Expansion::default();
    let name = &record.name;
    let starting = spec.upgrades.active().filter(|upgrade| upgrade.phase == UpgradePhase::Starting);
    let pod = |container: &Name, server: &Name, out: &mut Expansion| {
        let upgraded = starting.filter(|_| *server == spec.server).map(|upgrade| upgraded(spec, upgrade));
        let own = upgraded.as_ref().unwrap_or(spec);
        let role = if *server == spec.server { "primary" } else { "replica" };
        let main = folder(snapshot, name, own, role).container(container, &own.image, out);
        PodTemplate { allow: spec.allow.clone(), stop_grace: STOP, ..PodTemplate::new(tuned(main, name, spec)) }
    };
    let on = |server: &Name, created, template| ContainerSpec {
        server: Some(server.clone()),
        created,
        restarts: spec.history.upgrades + spec.history.restarts,
        ..container_of(record, template)
    };
    let mut primary = PodTemplate { publish: spec.publish.clone(), ..pod(name, &spec.server, &mut out) };
    primary.allow.extend(spec.replica.as_ref().and(replica_address(snapshot, name)).map(Ipv4Net::from));
    let power = if spec.stopped { Power::Off } else { Power::On };
    if starting.is_some_and(|upgrade| upgrade.major) {
        // A failed start returns to the old data, which would lose what a client had written meanwhile.
        primary.allow = vec![Ipv4Net::from(Ipv4Addr::LOCALHOST)];
    }
    let primary = on(&spec.server, spec.history.primary, primary);
    out.containers.push(ContainerSpec { power, restarts: primary.restarts + spec.history.primary_restarts, ..primary });
    if let (Some(server), Ok(name)) = (&spec.replica, replica_name(name)) {
        let template = pod(&name, server, &mut out);
        out.containers.push(ContainerSpec { name, ..on(server, spec.history.replica, template) });
    }
    add_upgrade_helper(snapshot, record, spec, &mut out);
    out
}

/// The instance as it is after an upgrade.
fn upgraded(spec: &Db, upgrade: &Upgrade) -> Db {
    let mut next = Db { image: upgrade.image.clone(), ..spec.clone() };
    next.settings.extend(upgrade.settings.clone());
    next
}

/// Adds the container with the new image that checks and converts the data in the primary's volume.
fn add_upgrade_helper(snapshot: &Snapshot, record: &Record, spec: &Db, out: &mut Expansion) {
    let upgrade = spec.upgrades.active().filter(|upgrade| upgrade.phase != UpgradePhase::Starting);
    let Some((upgrade, name)) = upgrade.zip(upgrade_helper(&record.name).ok()) else { return };
    let main = folder(snapshot, &record.name, spec, "upgrade").container(&name, &upgrade.image, out);
    let mut main = ContainerTemplate { health: None, ..tuned(main, &record.name, spec) };
    // The helper has the primary's limits. It reserves next to nothing, since the primary is idle while the helper works.
    main.limits.memory_reservation = spec.limits.memory.map(|_| Bytes(16 << 20));
    main.limits.cpu_reservation = spec.limits.cpu.map(|_| Cpu(10));
    let template = PodTemplate { stop_grace: Span::seconds(0), ..PodTemplate::new(main) };
    let server = Some(spec.server.clone());
    out.containers.push(ContainerSpec { name, server, created: upgrade.started, ..container_of(record, template) });
}

/// The files with which a running container tries these settings, limits and certificate.
pub fn database_trial(spec: &Db) -> Vec<(String, GivenText)> {
    let mut folder = Folder::new("");
    add_settings(&mut folder, spec);
    folder.contents()
}

fn add_settings(folder: &mut Folder, spec: &Db) {
    folder.text("settings", settings::render(&spec.settings, spec.limits));
    folder.text("tls", spec.tls.mode.word());
    spec.tls.served().into_iter().for_each(|tls| folder.certificate("server", tls));
}

fn folder(snapshot: &Snapshot, name: &Name, spec: &Db, role: &str) -> Folder {
    let mut folder = Folder::new(include_str!("db/control.sh"));
    let server = spec.replica.as_ref().filter(|_| role == "replica").unwrap_or(&spec.server);
    let upgrade = spec.upgrades.latest.as_ref().map(|upgrade| format!("{} {}\n", upgrade.phase.word(), upgrade.started.0));
    folder.text("upgrade", upgrade.unwrap_or_else(|| "none 0\n".to_owned()));
    folder.text("settings.sh", include_str!("db/settings.sh"));
    folder.text("upgrade.sh", include_str!("db/upgrade.sh"));
    add_settings(&mut folder, spec);
    let domain = snapshot.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let number = snapshot.servers.get(server).map_or(0, |server| server.number);
    folder.text("role", format!("{role} {} {name}.{domain} {number}\n", spec.history.replica.0));
    folder.secret("replication", &spec.replication);
    spec.users.iter().for_each(|(user, own)| folder.secret(&format!("password.{user}"), &own.password));
    let replica = spec.replica.as_ref().and_then(|server| subnet(snapshot, server));
    match spec.engine {
        Engine::Mysql => {
            folder.text("engine.sh", include_str!("db/mysql.sh"));
            folder.text("engine_settings.sh", include_str!("db/mysql_settings.sh"));
            folder.text("engine_upgrade.sh", include_str!("db/mysql_upgrade.sh"));
            folder.text("engine_raw.sh", include_str!("db/mysql_raw.sh"));
            folder.text("my.cnf", include_str!("db/my.cnf"));
            folder.text("wanted.sql", sql::mysql(spec));
            folder.text("init_connect.sql", sql::init_connect(spec, replica));
        }
        Engine::Postgresql => {
            folder.text("engine.sh", include_str!("db/postgresql.sh"));
            folder.text("engine_settings.sh", include_str!("db/postgresql_settings.sh"));
            folder.text("engine_upgrade.sh", include_str!("db/postgresql_upgrade.sh"));
            folder.text("engine_raw.sh", include_str!("db/postgresql_raw.sh"));
            folder.text("wanted.sql", sql::postgresql(spec));
            let kind = if spec.tls.mode == TlsMode::Required { "\nhostssl " } else { "\nhost " };
            folder.text("pg_hba.conf", sql::hba(spec, replica).replace("\nhost ", kind));
        }
    }
    folder
}

fn tuned(mut main: ContainerTemplate, name: &Name, spec: &Db) -> ContainerTemplate {
    let engine = spec.engine;
    (main.limits.memory, main.limits.cpu) = (spec.limits.memory, spec.limits.cpu);
    main.mounts.push(Mount { source: database_volume(name), target: DATA.to_owned(), read_only: false, ..Default::default() });
    main.health = Some(HealthCheck {
        start_period: START,
        start_interval: Some(Span::millis(300)),
        timeout: Span::seconds(10),
        ..HealthCheck::new(Probe::Command(control(&["ready"])))
    });
    // As the first process PostgreSQL would take the end of any orphan for a crash. On TERM it would wait for every client.
    main.tuning.init = true;
    main.tuning.stop_signal = Some(if engine == Engine::Postgresql { "INT" } else { "TERM" }.to_owned());
    // Parallel queries of PostgreSQL need more than the usual 64M. Only what is used takes memory.
    main.tuning.shm = Some(Bytes(1 << 30));
    main
}
