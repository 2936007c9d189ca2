//! Generates the files of a database's containers. The scripts in this directory serve both engines, and call the functions that
//! the engine's own scripts define.

mod mariadb;
mod postgresql;

use crate::ConfigDir;
use api::{
    Bytes, Span,
    assignment::ProjectedText,
    network::request_chain::{SERVICE_CONFIG_DIR, control_command},
    resource::{
        Db,
        db::{Engine, settings},
    },
    spec::{ContainerTemplate, HealthCheck, Probe, ProjectedFile, Source},
};
use ipnet::Ipv4Net;

/// The database user that a replica connects as.
const REPLICA_USER: &str = "roost_replica";
/// The file that says whether commits wait. Without it, the script runs the database without automatic fail-over.
const COMMITS_FILE: &str = "commits";
/// The health check's start period. It is long because crash recovery and a replica's initial copy take time in proportion to the
/// data size.
const START_PERIOD: Span = Span::seconds(86_400);
/// The grace period for stopping a database. A clean shutdown has to write all dirty pages.
pub const STOP_GRACE: Span = Span::seconds(120);

/// The task of one of a database's containers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Primary,
    Replica,
    /// The helper that checks a new image and converts the primary's data.
    Upgrade,
}

impl Role {
    /// Returns the word that the control script reads from the file `role`.
    const fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Replica => "replica",
            Self::Upgrade => "upgrade",
        }
    }
}

/// The values that the files of one container need in addition to the database's spec.
pub struct Instance {
    pub role: Role,
    /// The DNS name of the primary, which the replica connects to.
    pub primary_host: String,
    /// The version of the database's record, which orders the decisions on whether commits wait for the replica.
    pub round: u64,
    /// The number of the container's server, or 0 if that server has left the cluster.
    pub server_number: u16,
    /// The subnet of the replica's server, from which the primary accepts replication.
    pub replica_subnet: Option<Ipv4Net>,
}

/// Generates the files of one container: its scripts, settings, passwords, certificate and SQL.
pub fn config_dir(spec: &Db, instance: &Instance) -> ConfigDir {
    let mut dir = ConfigDir::new(include_str!("control.sh"));
    let upgrade = spec.upgrades.latest.as_ref().map(|upgrade| format!("{} {}\n", upgrade.phase.as_str(), upgrade.started.0));
    dir.add_text("upgrade", upgrade.unwrap_or_else(|| "none 0\n".to_owned()));
    dir.add_text("settings.sh", include_str!("settings.sh"));
    // A proof mounts the files that its restore point lists, so a new script is appended to an existing file.
    dir.add_text("upgrade.sh", concat!(include_str!("upgrade.sh"), include_str!("log.sh")));
    add_settings(&mut dir, spec);
    let Instance { role, primary_host, round, server_number, replica_subnet } = instance;
    dir.add_text("role", format!("{} {} {primary_host} {server_number}\n", role.as_str(), spec.history.replica.0));
    dir.add_secret("replication", &spec.replication);
    spec.users.iter().for_each(|(user, own)| dir.add_secret(&format!("password.{user}"), &own.password));
    match spec.engine {
        Engine::Mysql => mariadb::add_files(&mut dir, spec, *replica_subnet),
        Engine::Postgresql => postgresql::add_files(&mut dir, spec, *replica_subnet),
    }
    if spec.failover.is_automatic() {
        add_failover(&mut dir, spec, *round);
    }
    dir
}

/// Returns the word that tells a primary's script whether commits wait for the replica.
pub fn commit_mode(spec: &Db) -> &'static str {
    if spec.waits_for_replica() { "wait" } else { "alone" }
}

/// Returns whether a container's file is the one that turns on a database's automatic fail-over.
pub fn enables_failover(file: &ProjectedFile) -> bool {
    matches!(file.from, Source::Rendered(_)) && file.path == format!("{SERVICE_CONFIG_DIR}/{COMMITS_FILE}")
}

/// Returns the directory in the volume to which the present replica has moved the data that it found there.
pub fn set_aside_directory(spec: &Db) -> String {
    format!("{}.before-{}", spec.engine.as_str(), spec.history.replica.0)
}

fn add_failover(dir: &mut ConfigDir, spec: &Db, round: u64) {
    let script = match spec.engine {
        Engine::Mysql => include_str!("mariadb/mysql_failover.sh"),
        Engine::Postgresql => include_str!("postgresql/postgresql_failover.sh"),
    };
    dir.add_text("failover.sh", include_str!("failover.sh"));
    dir.add_text("engine_failover.sh", script);
    let start = if spec.standby().keeps_data { "keeps" } else { "copies" };
    dir.add_text(COMMITS_FILE, format!("{round} {} {start}\n", commit_mode(spec)));
}

/// Returns the files with which a running database container validates the settings, limits and certificate of this spec.
pub fn validation_files(spec: &Db) -> Vec<(String, ProjectedText)> {
    let mut dir = ConfigDir::new("");
    add_settings(&mut dir, spec);
    dir.contents()
}

fn add_settings(dir: &mut ConfigDir, spec: &Db) {
    dir.add_text("settings", settings::render(&spec.settings, spec.limits));
    dir.add_text("tls", spec.tls.mode.as_str());
    spec.tls.active_certificate().into_iter().for_each(|tls| dir.add_certificate("server", tls));
}

/// Gives a database's container the health check, init process, stop signal and shared memory that its engine needs.
pub fn configure_process(main: &mut ContainerTemplate, engine: Engine) {
    main.health = Some(HealthCheck {
        start_period: START_PERIOD,
        start_interval: Some(Span::millis(300)),
        timeout: Span::seconds(10),
        ..HealthCheck::new(Probe::Command(control_command(&["ready"])))
    });
    // As PID 1, PostgreSQL would treat the exit of any orphaned process as a crash. On SIGTERM it would wait for every client to
    // disconnect.
    main.tuning.init = true;
    main.tuning.stop_signal = Some(if engine == Engine::Postgresql { "INT" } else { "TERM" }.to_owned());
    // PostgreSQL's parallel queries need more than the default 64M of shared memory. Only the part in use consumes memory.
    main.tuning.shm = Some(Bytes(1 << 30));
}

/// Returns the path of the file in which a stopped primary has recorded its last transaction, relative to the data volume.
pub const fn position_file(engine: Engine) -> &'static str {
    match engine {
        Engine::Mysql => mariadb::POSITION_FILE,
        Engine::Postgresql => postgresql::POSITION_FILE,
    }
}
