//! Runs the same lifecycle tests against MariaDB and PostgreSQL, using each engine's own client.

pub mod clients;
mod dropped;
mod extensions;
pub mod point_in_time;
pub mod promotion;
pub mod settings;
pub mod trash;
pub mod upgrades;

use crate::{Login, TIMEOUT, assert_rejected, cluster, file, ok, words};
use lab::{Lab, eventually, is_long};
use std::fs;

#[test]
#[ignore = "long: runs MariaDB from packages on three servers"]
fn mariadb_keeps_its_data() {
    check_lifecycle(&cluster(3, &["mariadb"]), "mysql");
}

#[test]
fn postgresql_keeps_its_data() {
    check_lifecycle(&cluster(3, &["postgresql"]), "postgresql");
}

#[test]
#[ignore = "long: runs MariaDB from packages on three servers"]
fn start_fails_at_once_if_the_primarys_server_has_left() {
    let lab = &cluster(3, &["mariadb"]);
    let leaves = |server: &str| drop(lab.command_on(server, &["leave", "-y"]).run().assert_code(0));
    ok(lab, "adddb mysql s2 ann shop -n db --replica s3");
    leaves("s2");
    assert_rejected(lab, &[("db start db", 6, "roost db promote db")]);
    eventually(TIMEOUT, "why names the promotion", || lab.roost(&["why", "db"]).to_string().contains("roost db promote db"));
    ok(lab, "db promote db");
    leaves("s3");
    assert_rejected(lab, &[("db start db", 6, "the primary of db was on s3, which has left the cluster")]);
    ok(lab, "deldb db");
}

pub fn check_lifecycle(lab: &Lab, engine: &str) {
    let password = (' '..='~').chain("äß€".chars()).collect::<String>();
    lab.command(&words(&format!("adddb {engine} s2 ann my_shop -n db -p -")))
        .stdin(password.clone())
        .timeout(TIMEOUT * 3)
        .run()
        .assert_code(0);
    let ann = Login { engine, instance: "db", user: "ann", password: &password, database: "my_shop" };
    ann.query(lab, "s2", "CREATE TABLE t (n INT PRIMARY KEY, s TEXT); CREATE VIEW v AS SELECT * FROM t");
    check_invalid_input(lab, engine);
    check_access(lab, ann);
    check_users(lab, ann);
    check_crash_recovery(lab, ann);
    check_settings_survive(lab, engine, || check_backup(lab, ann));
    check_promotion(lab, ann);
    check_upgrade(lab, ann);
    let before = ann.query(lab, "s1", CONTENT_QUERY);
    let found = lab.exec_on("s3", &words("grep -rlF }~äß€ /var/lib/roost/agent")).run();
    assert_eq!(found.stdout, "", "the password is in no file");
    let home = lab.container("db").server.unwrap();
    let logs = ok(lab, "logs db");
    assert!(!logs.to_string().contains("Peer authentication failed"), "{logs}");
    assert!(ok(lab, "deldb db").stderr.contains(&format!("is kept on {home};")));
    let added = ok(lab, &format!("adddb {engine} {home} ann my_shop -n db -p new -a 10.0.0.0/16"));
    assert!(added.stderr.contains("db takes over the") && !added.stderr.contains("has a volume db.db too"), "{added}");
    assert_eq!(Login { password: "new", ..ann }.query(lab, "s1", CONTENT_QUERY), before);
}

const CONTENT_QUERY: &str = "SELECT n, s FROM v ORDER BY n";

fn check_invalid_input(lab: &Lab, engine: &str) {
    assert_rejected(
        lab,
        &[
            (&format!("adddb {engine} s1 a';DROP-- shop"), 2, "is not a name for a user"),
            (&format!("adddb {engine} s1 root shop"), 2, "root is reserved"),
            (&format!("adddb {engine} s1 a b --replica s1"), 2, "another server"),
            (&format!("adddb {engine} s1 a b -n db"), 4, "there is a db db already"),
            ("db grant db ann \"x\"", 2, "is not a name for a database"),
            ("db allow db 10.0.1.1/24", 2, "did you mean 10.0.1.0/24"),
            ("db show db --password", 3, "no generated password"),
            ("db promote db", 4, "has no replica"),
            ("pub db 9999", 2, "nothing listens at port 9999"),
            ("db drop db my_shop", 2, "add -y"),
        ],
    );
}

fn check_access(lab: &Lab, ann: Login<'_>) {
    let dropped = ann.client(lab, "s1", "SELECT 1").run();
    assert!(dropped.stderr.contains("timeout expired") || dropped.stderr.contains("(110)"), "{dropped}");
    // Even without the firewall rule, the database itself rejects the client. Retry, because the agent may restore the rule at
    // any time.
    eventually(TIMEOUT, "the database refuses", || {
        lab.exec_on("s2", &words("nft flush chain bridge roost fences")).run().assert_code(0);
        let said = ann.client(lab, "s1", "SELECT 1").run().stderr;
        said.contains("no pg_hba.conf entry") || said.contains("init_connect command failed")
    });
    ok(lab, "run -d --name s1:outsider --stop-timeout 0 tiny /bin/sleep 600");
    let check = lab.command_on("s1", &words("network check outsider db")).run().assert_code(1);
    assert!(check.to_string().contains("accepts no connections"), "{check}");
    ok(lab, "db allow db 10.0.1.0/24");
    assert_eq!(ann.query(lab, "s1", "SELECT 1"), "1");
    let neighbour =
        format!("run --rm --server s2 tiny nc -w 1 db {} -e /bin/true", if ann.engine == "mysql" { 3306 } else { 5432 });
    assert!(lab.roost(&words(&neighbour)).stderr.contains("timed out"));
}

fn check_users(lab: &Lab, ann: Login<'_>) {
    let is_refused = |login: Login<'_>| login.client(lab, "s1", "SELECT 1").run().code != 0;
    // If the name `my_shop` were treated as an SQL pattern, it would also match `my-shop`.
    ok(lab, "db grant db bob my-shop");
    ok(lab, "db grant db eve my-shop");
    assert_rejected(lab, &[("db show db --password", 2, "of bob, eve: choose one")]);
    let piped = ok(lab, "db show db --password --user eve").stdout;
    assert!(!piped.is_empty() && !piped.contains('\n'), "a pipe gets one password, without a line end");
    ok(lab, "db revoke db eve");
    let shown = ok(lab, "db show db --password");
    lab.fails(&words("db show db --password"), 3);
    let bob = Login { user: "bob", password: shown.text(), ..ann };
    assert!(
        is_refused(bob) && is_refused(Login { database: "my-shop", ..ann }) && !is_refused(Login { database: "my-shop", ..bob })
    );
    assert!(is_refused(Login { database: "template1", ..ann }));
    ok(lab, "db grant db bob my_shop");
    bob.query(lab, "s1", "CREATE INDEX i ON t (n)");
    ok(lab, "db revoke db bob my_shop");
    assert!(is_refused(bob));
    ok(lab, "db password db bob -p other");
    let bob = Login { password: "other", database: "my-shop", ..bob };
    assert!(!is_refused(bob));
    ok(lab, "db revoke db bob");
    assert!(is_refused(bob));
    ok(lab, "db drop db my-shop -y");
}

/// Checks that no acknowledged write is lost when the server loses power while a client is writing.
fn check_crash_recovery(lab: &Lab, ann: Login<'_>) {
    let writes: String = (1..=50_000).map(|n| format!("INSERT INTO t VALUES ({n}, md5('{n}'));\nSELECT {n};\n")).collect();
    let writer = ann.client(lab, "s1", &writes).start();
    eventually(TIMEOUT, "the client is writing", || writer.stdout().lines().count() > 100);
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    let acknowledged = writer.stdout().lines().count();
    eventually(TIMEOUT, "the database is back", || {
        ann.client(lab, "s1", "SELECT 1").run().code == 0 && lab.roost(&["why", "db"]).code == 0
    });
    assert_eq!(ann.query(lab, "s1", &format!("SELECT count(*) FROM t WHERE n <= {acknowledged}")), acknowledged.to_string());
}

/// Checks that database-level settings and manual grants survive `restore`.
fn check_settings_survive(lab: &Lab, engine: &str, restore: impl FnOnce()) {
    let (set, read, expected) = match engine {
        "mysql" => {
            ("CREATE PROCEDURE p() SELECT 1; ALTER DATABASE COLLATE utf8mb4_bin", "SELECT @@collation_database", "utf8mb4_bin")
        }
        _ => (
            "SET ROLE postgres; ALTER DATABASE my_shop SET timezone = 'Asia/Tokyo'; CREATE ROLE viewer; \
             GRANT CONNECT ON DATABASE my_shop TO viewer; GRANT SELECT ON t TO viewer",
            "SELECT current_setting('timezone') WHERE has_table_privilege('viewer', 't', 'SELECT') \
             AND has_database_privilege('viewer', 'my_shop', 'CONNECT')",
            "Asia/Tokyo",
        ),
    };
    let shell = |sql: &str| lab.command(&words("db shell db my_shop")).stdin(sql).run().assert_code(0);
    shell(set);
    restore();
    let found = shell(read);
    assert!(found.stdout.contains(expected), "{found}");
}

fn check_backup(lab: &Lab, ann: Login<'_>) {
    let (before, whole, cut) = (ann.query(lab, "s1", CONTENT_QUERY), file(lab, "whole"), file(lab, "cut"));
    assert!(ok(lab, &format!("db backup db -f {whole}")).stderr.contains("checked by restoring"));
    ann.query(lab, "s1", "DELETE FROM t WHERE n > 1; CREATE TABLE later (n INT)");
    let bytes = fs::read(&whole).unwrap();
    fs::write(&cut, &bytes[..bytes.len() - 300]).unwrap();
    lab.roost(&words(&format!("db restore db -f {cut} -y"))).assert_code(1);
    assert_eq!(ann.query(lab, "s1", "SELECT count(*) FROM t"), "1");
    if ann.engine == "mysql" {
        // Change the user in the dump's `DEFINER` clauses, as if the dump came from another instance.
        fs::write(&whole, String::from_utf8(bytes).unwrap().replace("`ann`@`%`", "`gone`@`elsewhere`")).unwrap();
    }
    let sleep = if ann.engine == "mysql" { "sleep" } else { "pg_sleep" };
    let busy = ann.client(lab, "s1", &format!("BEGIN;\nSELECT n FROM t;\nSELECT {sleep}(600);\n")).start();
    eventually(TIMEOUT, "a client holds a lock", || !busy.stdout().is_empty());
    ok(lab, &format!("db restore db -f {whole} -y"));
    assert_eq!(ann.query(lab, "s1", CONTENT_QUERY), before);
    ann.query(lab, "s1", "CREATE TABLE later (n INT); CREATE INDEX j ON t (n)");
    lab.command(&words("db shell db my_shop")).stdin("CREATE TABLE by_hand AS SELECT 42 AS n, 'é🐦' AS s").run().assert_code(0);
    assert_eq!(ann.query(lab, "s1", "SELECT char_length(s) FROM by_hand"), "2");
    assert_eq!(ann.query(lab, "s1", "SELECT n FROM by_hand"), "42");
}

fn check_promotion(lab: &Lab, ann: Login<'_>) {
    ok(lab, "db replica db s3");
    if ann.engine == "postgresql" {
        // Raise `max_connections` on the primary. The replica must raise it too, or it stops replaying the primary's log.
        lab.command(&words("db shell db")).stdin("ALTER SYSTEM SET max_connections = 120").run().assert_code(0);
        ["stop", "start"].iter().for_each(|verb| drop(ok(lab, &format!("db {verb} db"))));
    }
    ann.query(lab, "s1", "INSERT INTO t VALUES (0, 'last')");
    let (before, replica) = (ann.query(lab, "s1", CONTENT_QUERY), Login { instance: "db-replica", ..ann });
    eventually(TIMEOUT, "the replica follows", || {
        replica.client(lab, "s1", CONTENT_QUERY).run().text() == before && is_replica_ready(lab)
    });
    assert!(replica.client(lab, "s1", "DELETE FROM t").run().stderr.contains("read-only"));
    assert_rejected(lab, &[("db promote db", 4, "still runs on s2")]);
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 is lost", || lab.container("db").is_server_lost());
    eventually(TIMEOUT, "why names the promotion", || lab.roost(&["why", "db"]).to_string().contains("roost db promote db"));
    ok(lab, "server drain s3");
    assert_rejected(lab, &[("db promote db", 6, "draining")]);
    ok(lab, "undrain s3");
    let promoted = ok(lab, "db promote db");
    assert!(promoted.stderr.contains("lag 0"), "{promoted}");
    assert_eq!((ann.query(lab, "s1", CONTENT_QUERY), lab.container("db").server.unwrap().as_str()), (before, "s3"));
    assert_eq!(lab.dig("s1", "db.internal"), [lab.container("db").address.unwrap()]);
    ann.query(lab, "s1", "INSERT INTO t VALUES (-1, 'promoted')");
    if is_long() {
        the_old_primary_takes_over_again(lab, ann, replica);
    }
}

/// Returns whether the replica's health check has passed. A replica that has just started accepts queries before that.
pub fn is_replica_ready(lab: &Lab) -> bool {
    lab.container("db-replica").health == Some(api::report::Health::Healthy)
}

/// Checks that the old primary returns as a replica, and cannot be promoted while it lacks a transaction.
fn the_old_primary_takes_over_again(lab: &Lab, ann: Login<'_>, replica: Login<'_>) {
    let fault = |verb| drop(lab.sandbox(&[verb, "s2"]).run().assert_code(0));
    let is_back = || lab.server_views().iter().all(|view| view.liveness == api::cluster::server::Liveness::Alive);
    let count = "SELECT count(*) FROM t WHERE n < 0";
    let misses = |row: i32, [harm, cure]: [&'static str; 2]| {
        fault(harm);
        ann.query(lab, "s1", &format!("INSERT INTO t VALUES (-{row}, 'back')"));
        ok(lab, "db stop db");
        fault(cure);
        eventually(TIMEOUT, "the replica answers", || {
            is_back() && replica.client(lab, "s1", count).run().code == 0 && is_replica_ready(lab)
        });
    };
    let catches_up = |rows: &str| {
        ok(lab, "db start db");
        eventually(TIMEOUT, "the replica catches up", || replica.query(lab, "s1", count) == rows);
    };
    fault("start");
    eventually(TIMEOUT, "s2 is back", is_back);
    ok(lab, "db replica db s2");
    misses(2, ["kill", "start"]);
    assert_rejected(lab, &[("db promote db", 4, "lacks")]);
    catches_up("2");
    // After a partition heals, the kernel may still deliver data that the stopped primary had sent, so this promotion may
    // succeed.
    misses(3, ["cut", "heal"]);
    let first = lab.roost(&words("db promote db"));
    eprintln!("{first}");
    if first.code != 0 {
        assert!(first.code == 4 && first.stderr.contains("lacks"), "{first}");
        catches_up("3");
        ["stop", "promote"].iter().for_each(|verb| drop(ok(lab, &format!("db {verb} db"))));
    }
    assert_eq!(ann.query(lab, "s1", count), "3");
}

fn check_upgrade(lab: &Lab, ann: Login<'_>) {
    let (before, folder) = (ann.query(lab, "s1", CONTENT_QUERY), file(lab, "upgrade"));
    fs::create_dir(&folder).unwrap();
    fs::write(format!("{folder}/Dockerfile"), format!("FROM {}\nCOPY Dockerfile /newer\n", lab.container("db").image)).unwrap();
    ok(lab, &format!("build {folder} -t newer"));
    // `db upgrade` writes its backups to the working directory.
    let upgrade = |image| {
        let line = format!("env -C {folder} {} db upgrade db --image {image}", lab::binary().display());
        lab.exec_on("s1", &words(&line)).timeout(TIMEOUT * 3).run()
    };
    upgrade("tiny").assert_code(7);
    upgrade("newer").assert_code(0);
    ok(lab, "exec db test -e /newer");
    assert_eq!((ann.query(lab, "s1", CONTENT_QUERY), fs::read_dir(&folder).unwrap().count()), (before, 3));
}
