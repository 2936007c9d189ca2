//! Tests the settings, resource limits and TLS of MariaDB and PostgreSQL, using each engine's own client.

use crate::{Login, TIMEOUT, assert_rejected, certificate, cluster, databases::is_replica_ready, file, ok, words};
use lab::{Lab, Output, eventually};
use std::fs;

#[test]
#[ignore = "long: restarts MariaDB from packages several times"]
fn mariadb_takes_settings_limits_and_tls() {
    takes_settings_limits_and_tls(&cluster(1, &["mariadb"]), "mysql");
}

#[test]
#[ignore = "long: restarts and restores a real PostgreSQL"]
fn postgresql_takes_settings_and_restores_dumps() {
    use crate::dumps::postgresql_restores_a_newer_archive_and_grants_an_existing_database;
    lab::share!(
        cluster(1, &["postgresql"]),
        [postgresql_takes_settings_limits_and_tls, postgresql_restores_a_newer_archive_and_grants_an_existing_database]
    );
}

fn postgresql_takes_settings_limits_and_tls(lab: &Lab) {
    takes_settings_limits_and_tls(lab, "postgresql");
}

#[test]
#[ignore = "long: several restarts of a primary and its replica, and a promotion"]
fn a_mariadb_replica_follows_settings_and_tls() {
    check_replica_settings(&cluster(2, &["mariadb"]), "mysql");
}

#[test]
#[ignore = "long: several restarts of a primary and its replica, and a promotion"]
fn a_postgresql_replica_follows_settings_and_tls() {
    check_replica_settings(&cluster(2, &["postgresql"]), "postgresql");
}

pub const fn ann_login(engine: &str) -> Login<'_> {
    Login { engine, instance: "db", user: "ann", password: "secret", database: "my_shop" }
}

/// Returns the value of a setting as seen by a new session.
#[track_caller]
pub fn setting_value(lab: &Lab, login: Login<'_>, name: &str) -> String {
    let query = if login.engine == "mysql" { format!("SELECT @@{name}") } else { format!("SHOW {name}") };
    login.query(lab, "s1", &query)
}

/// Connects to `host` with the engine's client inside the database container. The client verifies the host name against the CA in
/// the file `ca`.
pub fn connect_verified(lab: &Lab, engine: &str, host: &str, ca: &str) -> Output {
    let client = match engine {
        "mysql" => format!(
            "MYSQL_PWD=secret mariadb -Nh {host} -u ann --ssl-ca=/tmp/ca --ssl-verify-server-cert my_shop -e \"SHOW STATUS LIKE 'Ssl_version'\""
        ),
        _ => format!(
            "PGPASSWORD=secret psql -XAt 'host={host} user=ann dbname=my_shop sslmode=verify-full sslrootcert=/tmp/ca' -c '\\conninfo'"
        ),
    };
    let script = format!("cat > /tmp/ca; {client}");
    lab.command(&["exec", "-i", "db", "sh", "-c", &script]).stdin(fs::read(ca).unwrap()).run()
}

#[track_caller]
pub fn assert_verified(lab: &Lab, engine: &str, host: &str, ca: &str) {
    let out = connect_verified(lab, engine, host, ca).assert_code(0);
    assert!(out.stdout.contains("TLSv1."), "{out}");
}

/// Saves the instance's CA certificate to a file and returns its path.
pub fn export_ca(lab: &Lab) -> String {
    let ca = file(lab, "ca.pem");
    fs::write(&ca, ok(lab, "db ca db").stdout).unwrap();
    ca
}

fn accepts_plain_text(lab: &Lab, engine: &str) -> bool {
    let client = match engine {
        "mysql" => "MYSQL_PWD=secret mariadb -h db.internal -u ann --skip-ssl -e 'DO 1'",
        _ => "PGPASSWORD=secret psql 'host=db.internal user=ann dbname=my_shop sslmode=disable' -c 'SELECT 1'",
    };
    lab.roost(&["exec", "db", "sh", "-c", client]).code == 0
}

/// Returns the serial number of the certificate that the primary presents.
fn serial(lab: &Lab, engine: &str) -> String {
    let (protocol, port) = if engine == "mysql" { ("mysql", 3306) } else { ("postgres", 5432) };
    let address = lab.container("db").address.unwrap();
    let script =
        format!("openssl s_client -starttls {protocol} -connect {address}:{port} < /dev/null | openssl x509 -noout -serial");
    lab.exec_on("s1", &["sh", "-c", &script]).run().assert_code(0).stdout
}

fn takes_settings_limits_and_tls(lab: &Lab, engine: &str) {
    let ann = ann_login(engine);
    ok(lab, &format!("db add {engine} s1 ann my_shop -n db -p secret --set max_connections=77 --memory 512M --cpu 1.5"));
    assert_eq!(setting_value(lab, ann, "max_connections"), "77");
    let started = lab.container("db").started;
    refuses_bad_settings(lab, engine);
    check_live_reload(lab, ann);
    let ca = export_ca(lab);
    assert_verified(lab, engine, "db.internal", &ca);
    assert!(accepts_plain_text(lab, engine));
    let first = serial(lab, engine);
    ok(lab, "db set db --tls required --renew-certificate");
    assert_verified(lab, engine, "db", &ca);
    assert!(!accepts_plain_text(lab, engine) && serial(lab, engine) != first);
    assert_eq!(lab.container("db").started, started, "nothing so far needs a restart");

    let (fixed, expected) = if engine == "mysql" { ("back_log=90", "90") } else { ("shared_buffers=48MB", "48MB") };
    assert!(ok(lab, &format!("db set db {fixed} --memory 400M")).stderr.contains("restarting"));
    assert_eq!(setting_value(lab, ann, fixed.split('=').next().unwrap()), expected);
    let limits = lab.container("db").limits_in_force.unwrap();
    assert_eq!((limits.memory, limits.cpu), (Some(api::Bytes(400 << 20)), Some(api::Cpu(1_500))));
}

fn refuses_bad_settings(lab: &Lab, engine: &str) {
    let own: &[(&str, i32, &str)] = match engine {
        "mysql" => &[
            ("db set db innodb_buffer_pool_size=1G", 2, "the memory limit is 512M"),
            ("db set db plugin_load_add=missing", 2, "missing.so"),
            ("db set db slow_query_log=maybe", 2, "maybe"),
            ("db set db loose_server_id=9", 2, "not the name of a system variable"),
            ("db set db default_time_zone=Mars/Olympus", 2, "Mars/Olympus"),
            ("db set db lower_case_table_names=1", 2, "only when an instance is added"),
        ],
        _ => &[
            ("db set db shared_buffers=1GB", 2, "the memory limit is 512M"),
            ("db set db shared_preload_libraries=missing", 2, "\"missing\""),
            ("db set db session_preload_libraries=missing", 2, "\"missing\""),
            ("db set db max_connections=2", 2, "superuser_reserved_connections"),
            ("db set db wal_level=minimal", 2, "replicas depend on it"),
        ],
    };
    assert_rejected(lab, own);
    assert_rejected(
        lab,
        &[
            ("db set db no_such_setting=1", 2, "no_such_setting"),
            ("db set db max_connections=many", 2, "many"),
            ("db set db port=1", 2, "port cannot be set"),
            ("db set db --memory 64M", 2, "at least 256M"),
            ("db set db --memory 900T", 6, "memory"),
            ("db set db --unset never_set", 3, "has no setting never_set"),
            ("db set db", 2, "name a change"),
        ],
    );
}

fn check_live_reload(lab: &Lab, ann: Login<'_>) {
    let (name, text) =
        if ann.engine == "mysql" { ("ft_boolean_syntax", "+ -><()~*:''&|") } else { ("application_name", "it's # a \\") };
    let (other, number) = if ann.engine == "mysql" { ("max_allowed_packet", "33554432") } else { ("work_mem", "32MB") };
    let default = setting_value(lab, ann, other);
    let size = if ann.engine == "mysql" { "32M" } else { number };
    lab.ok(&["db", "set", "db", &format!("{name}={text}"), &format!("{other}={size}")]);
    assert_eq!(setting_value(lab, ann, other), number);
    let stored = match ann.engine {
        "mysql" => setting_value(lab, ann, name),
        _ => lab
            .command(&words("exec db sh -c").into_iter().chain([FILE_SETTING]).collect::<Vec<_>>())
            .run()
            .assert_code(0)
            .text()
            .to_owned(),
    };
    assert_eq!(stored, text);
    assert!(ok(lab, "db settings db").stdout.contains(other));
    ok(lab, &format!("db set db --unset {other},{name}"));
    assert_eq!(setting_value(lab, ann, other), default);
}

/// A script that prints the `application_name` from PostgreSQL's configuration files. `SHOW` cannot be used, because the client
/// overrides this setting.
const FILE_SETTING: &str =
    "echo \"SELECT setting FROM pg_file_settings WHERE name = 'application_name'\" | /etc/roost/control shell -At";

fn check_replica_settings(lab: &Lab, engine: &str) {
    let (ann, replica) = (ann_login(engine), Login { instance: "db-replica", ..ann_login(engine) });
    let added =
        lab.command(&words(&format!("db add {engine} s1 ann my_shop -n db -p secret --replica s2 --tls off --set nonsense=1")));
    assert!(added.timeout(TIMEOUT * 3).run().assert_code(7).stderr.contains("nonsense"));
    assert_rejected(lab, &[("db ca db", 3, "--tls on")]);
    ann.query(lab, "s1", "CREATE TABLE t (n INT)");
    let follows = |row: u32| {
        ann.query(lab, "s1", &format!("INSERT INTO t VALUES ({row})"));
        eventually(TIMEOUT, "the replica follows", || {
            replica.client(lab, "s1", "SELECT max(n) FROM t").run().text() == row.to_string()
        });
    };
    ok(lab, "db set db max_connections=200 --tls required");
    follows(1);
    assert_eq!(setting_value(lab, replica, "max_connections"), "200");
    let ca = export_ca(lab);
    assert_verified(lab, engine, "db-replica.internal", &ca);
    // Lowering the limit needs care: a PostgreSQL replica cannot start with a `max_connections` below the value in its
    // write-ahead log.
    ok(lab, "db set db --unset max_connections");
    follows(2);
    survives_strict_sessions(lab, ann);
    check_settings_fallback(lab, ann);
    ["none", "s2"].iter().for_each(|server| drop(ok(lab, &format!("db replica db {server}"))));
    follows(3);
    eventually(TIMEOUT, "the replica is ready", || is_replica_ready(lab));
    ["stop", "promote"].iter().for_each(|verb| drop(ok(lab, &format!("db {verb} db"))));
    assert_verified(lab, engine, "db.internal", &ca);
    assert!(!accepts_plain_text(lab, engine));

    let [own, key] = certificate(lab, "own", "DNS:db.internal");
    let [_, other_key] = certificate(lab, "other", "DNS:db.internal");
    lab.fails(&words(&format!("db set db -c {own} -k {other_key}")), 2);
    ok(lab, &format!("db set db -c {own} -k {key}"));
    assert_verified(lab, engine, "db.internal", &own);
    assert_ne!(connect_verified(lab, engine, "db.internal", &ca).code, 0);
    let address = lab.container("db").address.unwrap().to_string();
    ok(lab, &format!("db set db --renew-certificate --tls-name {address}"));
    assert_verified(lab, engine, &address, &ca);
    assert!(ok(lab, "certificates").stdout.contains("db.internal"));
}

/// Checks that strict session settings do not break the statements that Roost uses to manage users.
fn survives_strict_sessions(lab: &Lab, ann: Login<'_>) {
    let (strict, names) = match ann.engine {
        "mysql" => ("sql_mode=ANSI_QUOTES,NO_BACKSLASH_ESCAPES max_statement_time=0.000001", "sql_mode,max_statement_time"),
        _ => {
            ("statement_timeout=1 default_transaction_isolation=serializable", "statement_timeout,default_transaction_isolation")
        }
    };
    ok(lab, &format!("db set db {strict}"));
    ok(lab, "db grant db bob my_shop -p secret");
    ok(lab, "why db");
    ok(lab, &format!("db set db --unset {names}"));
    for login in [ann, Login { user: "bob", ..ann }] {
        login.query(lab, "s1", "SELECT count(*) FROM t");
    }
}

/// Checks that a start with a bad setting falls back to the last good settings. The setting gets past validation because the
/// instance is stopped and has no replica, so no engine is running to check it.
fn check_settings_fallback(lab: &Lab, ann: Login<'_>) {
    let bad = if ann.engine == "mysql" { "default_storage_engine" } else { "shared_preload_libraries" };
    for line in ["db replica db none", "db stop db", &format!("db set db {bad}=missing")] {
        ok(lab, line);
    }
    let started = lab.command(&words("db start db")).timeout(TIMEOUT).run().assert_code(7);
    assert!(started.stderr.contains("last good ones") && started.stderr.contains("missing"), "{started}");
    assert_eq!(ann.query(lab, "s1", "SELECT count(*) FROM t"), "2");
    assert!(lab.roost(&["why", "db"]).to_string().contains("refused its settings"));
    ok(lab, &format!("db set db --unset {bad}"));
    ok(lab, "why db");
}
