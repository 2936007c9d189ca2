//! A database is a container with a volume on the primary's server, and another on the replica's.
//!
//! The primary's container has the record's name. A promotion makes that container anew on the replica's server, where it finds the
//! replica's data in the volume of the same name. So the name always leads to the primary.

mod sql;

use super::{Expansion, container_of, folder::Folder, part_name};
use api::{
    Bytes, Error, Name, Result, Snapshot, Span,
    chain::control,
    noun::{
        Db, Kind, Record, Spec,
        db::{DATA, Engine, History, volume},
    },
    plan::Placement,
    report::Phase,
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
    let Some(before) = before else { return Ok(Db { history: History { primary: now, replica: now, upgrades: 0 }, ..spec }) };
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
    spec.history.upgrades += u32::from(before.image.digest != spec.image.digest);
    Ok(spec)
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
    let pod = |container: &Name, server, out: &mut Expansion| {
        let main = folder(snapshot, name, spec, server).container(container, &spec.image, out);
        PodTemplate { allow: spec.allow.clone(), stop_grace: STOP, ..PodTemplate::new(tuned(main, name, spec.engine)) }
    };
    let on = |server: &Name, created, template| ContainerSpec {
        server: Some(server.clone()),
        created,
        restarts: spec.history.upgrades,
        ..container_of(record, template)
    };
    let mut primary = PodTemplate { publish: spec.publish.clone(), ..pod(name, &spec.server, &mut out) };
    primary.allow.extend(spec.replica.as_ref().and(replica_address(snapshot, name)).map(Ipv4Net::from));
    let power = if spec.stopped { Power::Off } else { Power::On };
    out.containers.push(ContainerSpec { power, ..on(&spec.server, spec.history.primary, primary) });
    if let (Some(server), Ok(name)) = (&spec.replica, replica_name(name)) {
        let template = pod(&name, server, &mut out);
        out.containers.push(ContainerSpec { name, ..on(server, spec.history.replica, template) });
    }
    out
}

fn folder(snapshot: &Snapshot, name: &Name, spec: &Db, server: &Name) -> Folder {
    let mut folder = Folder::new(include_str!("db/control.sh"));
    let role = if *server == spec.server { "primary" } else { "replica" };
    let domain = snapshot.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let number = snapshot.servers.get(server).map_or(0, |server| server.number);
    folder.text("role", format!("{role} {} {name}.{domain} {number}\n", spec.history.replica.0));
    folder.secret("replication", &spec.replication);
    spec.users.iter().for_each(|(user, own)| folder.secret(&format!("password.{user}"), &own.password));
    let replica = spec.replica.as_ref().and_then(|server| subnet(snapshot, server));
    match spec.engine {
        Engine::Mysql => {
            folder.text("engine.sh", include_str!("db/mysql.sh"));
            folder.text("wanted.sql", sql::mysql(spec));
            folder.text("init_connect.sql", sql::init_connect(spec, replica));
        }
        Engine::Postgresql => {
            folder.text("engine.sh", include_str!("db/postgresql.sh"));
            folder.text("wanted.sql", sql::postgresql(spec));
            folder.text("pg_hba.conf", sql::hba(spec, replica));
        }
    }
    folder
}

fn tuned(mut main: ContainerTemplate, name: &Name, engine: Engine) -> ContainerTemplate {
    main.mounts.push(Mount { source: volume(name), target: DATA.to_owned(), read_only: false, ..Default::default() });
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
