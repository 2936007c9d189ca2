//! Tests upgrades of MariaDB and PostgreSQL to their next major versions.

use crate::{
    Login, TIMEOUT, assert_rejected, cluster,
    databases::settings::{ann_login, assert_verified, export_ca, setting_value},
    file, ok, words,
};
use lab::{Lab, TestCommand, eventually};
use nix::sys::signal::Signal;
use std::fs;

#[test]
#[ignore = "long: makes an image of Debian 12, and converts the data several times"]
fn mariadb_is_upgraded_to_the_next_major_version() {
    check_major_upgrade(&cluster(2, &["mariadb", "mariadb@bookworm"]), "mysql", ["10.11", "11.8"]);
}

#[test]
#[ignore = "long: makes an image of Debian 12, and converts the data several times"]
fn postgresql_is_upgraded_to_the_next_major_version() {
    check_major_upgrade(&cluster(2, &["postgresql", "postgresql@bookworm"]), "postgresql", ["15", "17"]);
}

/// Two SQL scripts: one that creates the application user's data, and one for objects that an administrator creates manually.
const MYSQL_DATA: [&str; 2] = [
    "CREATE TABLE t (n INT PRIMARY KEY, s TEXT CHARACTER SET utf8mb4); INSERT INTO t SELECT seq, md5(seq) FROM seq_1_to_20000;
     CREATE VIEW v AS SELECT * FROM t; CREATE TABLE writes (n INT)",
    "CREATE DATABASE `By Hand` CHARACTER SET latin1; CREATE TABLE `By Hand`.m (s TEXT) ENGINE = MyISAM; INSERT INTO `By Hand`.m VALUES ('é');
     CREATE USER viewer IDENTIFIED BY 'looks'; GRANT SELECT ON my_shop.t TO viewer; GRANT SELECT ON `By Hand`.* TO viewer",
];
const POSTGRESQL_DATA: [&str; 2] = [
    "CREATE TABLE t (n SERIAL PRIMARY KEY, s TEXT); INSERT INTO t (s) SELECT md5(i::text) FROM generate_series(1, 20000) i;
     CREATE VIEW v AS SELECT * FROM t; CREATE TABLE writes (n INT); CREATE EXTENSION citext",
    "CREATE DATABASE \"By Hand\" TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C';
     CREATE DATABASE german TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de-DE';
     ALTER DATABASE german SET default_transaction_read_only = on; ALTER SYSTEM SET work_mem = '9MB'; SELECT pg_reload_conf();
     CREATE USER viewer PASSWORD 'looks'; GRANT CONNECT ON DATABASE my_shop TO viewer;
     \\c template1
     CREATE FUNCTION in_template() RETURNS int RETURN 1;
     \\c my_shop
     GRANT SELECT ON t TO viewer",
];

/// Returns a checksum of the rows and a listing of the databases' properties. Also checks the privileges of the user `viewer`.
fn checksums(lab: &Lab, ann: Login<'_>) -> [String; 2] {
    let (rows, properties) = match ann.engine {
        "mysql" => (
            "SELECT count(*), md5(group_concat(n, s ORDER BY n)) FROM v; CHECKSUM TABLE t",
            "SELECT hex(s) FROM `By Hand`.m;
             SELECT schema_name, default_collation_name FROM information_schema.schemata WHERE schema_name IN ('By Hand', 'my_shop') ORDER BY 1",
        ),
        _ => (
            "SELECT count(*), md5(string_agg(n || s, '' ORDER BY n)), 'A'::citext = 'a' FROM v; SELECT last_value FROM t_n_seq; SHOW work_mem",
            "SELECT datname, datdba::regrole, encoding, datcollate, datlocprovider FROM pg_database WHERE datallowconn ORDER BY 1;
             \\c german
             SELECT 'ä' < 'b'; SHOW default_transaction_read_only",
        ),
    };
    let viewer = Login { user: "viewer", password: "looks", ..ann };
    assert_eq!(viewer.query(lab, "s1", "SELECT count(*) FROM t"), "20000");
    assert_ne!(viewer.client(lab, "s1", "DELETE FROM t").run().code, 0);
    [ann.query(lab, "s1", rows), shell(lab, properties)]
}

#[track_caller]
fn shell(lab: &Lab, sql: &str) -> String {
    lab.command(&words("db shell db")).stdin(sql).run().assert_code(0).stdout
}

/// Builds a `db upgrade` command whose working directory receives the backups.
fn upgrade(lab: &Lab, flags: &str) -> TestCommand {
    let line = format!("env -C {} {} db upgrade db {flags}", file(lab, "backups"), lab::binary().display());
    lab.exec_on("s1", &words(&line)).timeout(TIMEOUT * 6)
}

fn version(lab: &Lab, login: Login<'_>) -> String {
    setting_value(lab, login, if login.engine == "mysql" { "version" } else { "server_version" })
}

fn check_major_upgrade(lab: &Lab, engine: &str, [old, new]: [&str; 2]) {
    let (ann, replica) = (ann_login(engine), Login { instance: "db-replica", ..ann_login(engine) });
    fs::create_dir(file(lab, "backups")).unwrap();
    ok(
        lab,
        &format!(
            "db add {engine} s1 ann my_shop -n db -p secret --replica s2 --set max_connections=77 -m 512M --tls required \
             --engine-version {old}"
        ),
    );
    let [own, by_hand] = if engine == "mysql" { MYSQL_DATA } else { POSTGRESQL_DATA };
    ann.query(lab, "s1", own);
    shell(lab, by_hand);
    let (before, ca) = (checksums(lab, ann), export_ca(lab));
    let runs = |expected: &str| {
        assert!(version(lab, ann).starts_with(expected));
        assert_eq!((checksums(lab, ann), setting_value(lab, ann, "max_connections")), (before.clone(), "77".to_owned()));
        assert_verified(lab, engine, "db.internal", &ca);
        ann.query(lab, "s1", "INSERT INTO writes VALUES (0)");
        let count = "SELECT count(*) FROM writes";
        eventually(TIMEOUT, "the replica follows", || {
            replica.client(lab, "s1", count).run().text() == ann.query(lab, "s1", count)
        });
        assert!(version(lab, replica).starts_with(expected));
    };
    runs(old);
    fails_safely(lab, engine, new);
    runs(old);
    loses_no_write(lab, ann, new);
    runs(new);
    if engine == "mysql" {
        ann.query(lab, "s1", "CREATE TABLE later (s TEXT) CHARACTER SET utf8mb4; SELECT 1 FROM later JOIN t USING (s)");
    }
    let started = lab.container("db").started;
    let downgrade = upgrade(lab, &format!("--engine-version {old} --no-backup")).run().assert_code(7);
    assert!(downgrade.stderr.contains("cannot be downgraded") && lab.container("db").started == started, "{downgrade}");
    assert_rejected(lab, &[("db upgrade db --rollback", 2, "add -y")]);
    upgrade(lab, "--rollback -y").run().assert_code(0);
    runs(old);
    upgrade(lab, &format!("--engine-version {new} --no-backup")).run().assert_code(0);
    ok(lab, "db upgrade db --finalize -y");
    eventually(TIMEOUT, "the old data is gone", || !ok(lab, "exec db ls /var/lib/database").stdout.contains("upgrade"));
    assert_rejected(lab, &[("db upgrade db --rollback -y", 4, "no data from before")]);
    ["stop", "promote"].iter().for_each(|verb| drop(ok(lab, &format!("db {verb} db"))));
    assert_eq!(checksums(lab, ann), before);
}

/// Checks three failed upgrades: one rejected because of a removed setting, one that fails during conversion, and one that is
/// interrupted.
fn fails_safely(lab: &Lab, engine: &str, new: &str) {
    let flags = format!("--engine-version {new} --no-backup");
    let (removed, default) = if engine == "mysql" { ("innodb_defragment", "OFF") } else { ("vacuum_defer_cleanup_age", "0") };
    ok(lab, &format!("db set db {removed}={default}"));
    let failed = upgrade(lab, &flags).run().assert_code(7);
    assert!(failed.stderr.contains(removed), "{failed}");
    ok(lab, &format!("db set db --unset {removed}"));

    let (obstacle, cure, says) = match engine {
        "mysql" => (
            "XA START 'x'; INSERT INTO my_shop.writes VALUES (0); XA END 'x'; XA PREPARE 'x'",
            "XA ROLLBACK 'x'",
            "XA transactions",
        ),
        // PostgreSQL 17 no longer has this extension.
        _ => ("CREATE EXTENSION adminpack", "DROP EXTENSION adminpack", "lacks the extension adminpack"),
    };
    shell(lab, obstacle);
    let failed = upgrade(lab, &flags).run().assert_code(7);
    assert!(failed.stderr.contains(says), "{failed}");
    shell(lab, cure);

    let interrupted = upgrade(lab, &flags).start();
    eventually(TIMEOUT, "the conversion starts", || interrupted.stderr().contains("stopping"));
    interrupted.signal(Signal::SIGTERM);
    let interrupted = interrupted.wait(TIMEOUT * 2);
    assert!(interrupted.code != 0 && interrupted.stderr.contains("was cancelled"), "{interrupted}");
}

fn loses_no_write(lab: &Lab, ann: Login<'_>, new: &str) {
    let sleep = if ann.engine == "mysql" { "sleep" } else { "pg_sleep" };
    let writes: String =
        (1..=20_000).map(|n| format!("INSERT INTO writes VALUES ({n});\nSELECT {n}, {sleep}(0.02);\n")).collect();
    let writer = ann.client(lab, "s1", &writes).start();
    eventually(TIMEOUT, "the client is writing", || !writer.stdout().is_empty());
    let done = upgrade(lab, &format!("--engine-version {new}")).run().assert_code(0);
    assert!(done.stderr.contains("--rollback") && done.stderr.contains("checked by restoring"), "{done}");
    assert_eq!(fs::read_dir(file(lab, "backups")).unwrap().count(), 1);
    let acknowledged = writer.stdout().lines().count();
    let found = ann.query(lab, "s1", &format!("SELECT count(*) FROM writes WHERE n BETWEEN 1 AND {acknowledged}"));
    assert_eq!(found, acknowledged.to_string());
}
