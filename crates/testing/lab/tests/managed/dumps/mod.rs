//! Tests restoring dumps written by other tools, with their locales, and using databases that an administrator created manually.

use crate::{Login, TIMEOUT, cluster, file, ok, words};
use lab::{Lab, OUTSIDE, Output, eventually};
use std::fs;

const MYSQL_9: &[u8] = include_bytes!("mysql-9.sql.gz");
const POSTGRESQL_18: &[u8] = include_bytes!("postgresql-18.dump");
const POSTGRESQL_18_ALL: &[u8] = include_bytes!("postgresql-18-all.sql.zst");

/// The instance `db`, whose user ann has the databases `my_app` and `other`.
struct Instance<'a> {
    lab: &'a Lab,
    ann: Login<'a>,
}

impl<'a> Instance<'a> {
    fn new(lab: &'a Lab, engine: &'a str) -> Self {
        ok(lab, &format!("db add {engine} s1 ann my_app -n db -p secret"));
        ok(lab, "db grant db ann other");
        let instance = Self { lab, ann: Login { engine, instance: "db", user: "ann", password: "secret", database: "my_app" } };
        instance.query("other", "CREATE TABLE precious (n INT); INSERT INTO precious VALUES (1)");
        instance
    }

    #[track_caller]
    fn query(&self, database: &str, sql: &str) -> String {
        Login { database, ..self.ann }.query(self.lab, "s1", sql)
    }

    #[track_caller]
    fn run_as_admin(&self, sql: &str) {
        self.lab.command(&words("db shell db")).stdin(sql).run().assert_code(0);
    }

    /// Runs `db restore` with `dump` on standard input. `arguments` starts with the database's name.
    fn restore(&self, arguments: &str, dump: impl Into<Vec<u8>>) -> Output {
        self.lab.command(&words(&format!("db restore db {arguments} -f - -y"))).stdin(dump).timeout(TIMEOUT * 3).run()
    }

    /// Runs a shell command in the instance's container and returns its binary output.
    fn dump(&self, command: &str) -> Vec<u8> {
        ok_in_container(self.lab, &format!("{command} > /dev/shm/dump"));
        let hex = ok_in_container(self.lab, "od -An -v -tx1 /dev/shm/dump").stdout;
        hex.split_whitespace().map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect()
    }

    /// Asserts that each dump is rejected with the given reason, and that both databases keep their data.
    fn assert_rejects(&self, dumps: &[(&[u8], &str)]) {
        let before = self.query("my_app", "SELECT * FROM t");
        for (dump, reason) in dumps {
            let refusal = self.restore("my_app", *dump).assert_code(1);
            assert!(refusal.stderr.contains(reason), "{reason}: {refusal}");
        }
        assert_eq!(self.query("my_app", "SELECT * FROM t"), before);
        assert_eq!(self.query("other", "SELECT count(*) FROM precious"), "1");
    }

    /// Verifies a backup of the database `from` and restores it into `to`, as the CLI of Roost 0.1.0 does: without converting the
    /// dump, and without the final nonce line that marks it as complete.
    fn copy_as_the_first_release(&self, from: &str, to: &str) {
        let script = api::network::request_chain::control_command(&[]).join(" ");
        let backup = self.dump(&format!("{script} dump {from}"));
        let send = |verb: &str, dump: &[u8]| {
            self.lab.command(&["exec", "-i", "db", "--", &script, verb, to]).stdin(dump).timeout(TIMEOUT * 3).run()
        };
        send("verify", &backup).assert_code(0);
        send("restore", &backup).assert_code(0);
        send("restore", &backup[..backup.len() / 2]).assert_code(1);
    }

    /// Copies a database with curl alone, and checks that an upload that is cut off changes nothing.
    fn copy_with_curl(&self, from: &str, to: &str) {
        let curl = |route: &str, more: &str| {
            let line = format!("curl -sS --unix-socket {} http://roost/v1/{route} {more}", self.lab.socket("s1").display());
            self.lab.exec_on(OUTSIDE, &words(line.trim())).timeout(TIMEOUT * 3).run()
        };
        let (backup, restore) = (file(self.lab, "curl-backup"), format!("dbs/db/restore?database={to}"));
        let headers = curl(&format!("dbs/db/dump?database={from}"), &format!("-f -X POST -D - -o {backup}")).assert_code(0);
        let id = headers.stdout.lines().find_map(|line| line.strip_prefix("roost-operation: ")).unwrap().trim();
        assert!(curl(&format!("operations/{id}"), "").stdout.contains(r#""state":"succeeded""#));

        // The announced length is never reached, so curl gives up after sending a dump that is complete in itself.
        let before = self.query(to, "SHOW TABLES");
        let cut = curl(&restore, &format!("-N -m 5 -H Content-Length:99999999 --data-binary @{backup}")).assert_code(28);
        let started: api::operation::OperationView = serde_json::from_str(cut.stdout.lines().next().unwrap()).unwrap();
        let ended = curl(&format!("operations/{}?wait=true", started.id), "");
        assert!(ended.stdout.contains("the upload broke off"), "{ended}");
        assert_eq!(self.query(to, "SHOW TABLES"), before);

        let restored = curl(&restore, &format!("-f --data-binary @{backup}")).assert_code(0);
        assert!(restored.stdout.lines().last().unwrap().contains(r#""state":"succeeded""#), "{restored}");
        assert_eq!(self.query(to, "SHOW TABLES"), self.query(from, "SHOW TABLES"));
    }

    fn copy(&self, from: &str, to: &str) {
        let backup = file(self.lab, "backup");
        ok(self.lab, &format!("db backup db {from} -f {backup}"));
        self.restore(to, fs::read(backup).unwrap()).assert_code(0);
    }
}

#[track_caller]
fn ok_in_container(lab: &Lab, command: &str) -> Output {
    lab.ok(&["exec", "db", "--", "sh", "-c", command])
}

const BERLIN_SUMMER: &str = "SELECT CONVERT_TZ('2024-07-01 12:00:00', 'UTC', 'Europe/Berlin')";

#[test]
#[ignore = "long: restores into a real MariaDB"]
fn mariadb_restores_a_dump_of_mysql() {
    let lab = &cluster(1, &["mariadb"]);
    let db = Instance::new(lab, "mysql");
    assert_eq!(db.query("my_app", BERLIN_SUMMER), "2024-07-01 14:00:00");
    let restored = db.restore("my_app", MYSQL_9).assert_code(0);
    // MariaDB 11.8 has the dump's collation, so that is not replaced.
    assert!(restored.stderr.contains("bob@10.% with ann@%") && !restored.stderr.contains("utf8mb4_0900_bin"), "{restored}");
    assert_eq!(
        db.query("my_app", "SELECT HEX(b), HEX(l), s LIKE '%USE other;_DEFINER=`x`@`y` utf8mb4_0900%' FROM t"),
        "00FF0D0A275C1A80\tE9\t1"
    );
    let programs = "INSERT INTO t (id2) VALUES (2); SELECT m, f('a'), (SELECT count(*) FROM v) FROM log";
    assert_eq!(db.query("my_app", programs), "it's; */\tax\t2");
    let trigger = "CREATE TABLE t (n INT); CREATE DEFINER=root@localhost TRIGGER x AFTER INSERT ON t FOR EACH ROW \
        DELETE FROM other.precious; INSERT INTO t VALUES (1);";
    let second_load = "CREATE TABLE t (n INT NOT NULL); INSERT INTO t VALUES (IF(DATABASE() = 'my_app', NULL, 1));";
    db.assert_rejects(&[
        (&MYSQL_9[..MYSQL_9.len() - 4], "cut off"),
        (b"CREATE TABLE t (n INT);\n\nINSERT INTO missing VALUES (1);\n", "at line 3"),
        (trigger.as_bytes(), "denied"),
        (b"SET sql_mode = ''; CREATE TABLE t (s TEXT); INSERT INTO t VALUES ('caf\xe9');", "encoding"),
        (second_load.as_bytes(), "the old data was put back"),
    ]);
    db.copy_as_the_first_release("my_app", "other");
    assert_eq!(db.query("other", "INSERT INTO t (id2) VALUES (3); SELECT f('a'), (SELECT count(*) FROM v)"), "ax\t3");
    ok(lab, "db grant db ann western --locale latin1_german2_ci");
    db.copy("western", "my_app");
    db.query("western", "CREATE TABLE through_curl (n INT)");
    db.copy_with_curl("western", "other");
    db.restore("my_app", "CREATE TABLE t (n INT);").assert_code(0);
    assert_eq!(db.query("my_app", "SELECT @@character_set_database, @@collation_database"), "latin1\tlatin1_german2_ci");
}

pub fn postgresql_restores_a_newer_archive_and_grants_an_existing_database(lab: &Lab) {
    let db = Instance::new(lab, "postgresql");
    let restored = db.restore("my_app", POSTGRESQL_18).assert_code(0);
    assert!(restored.stderr.contains("Rea der"), "{restored}");
    assert_shop_restored(&db);
    db.assert_rejects(&[
        (&POSTGRESQL_18[..POSTGRESQL_18.len() / 2], "cut off"),
        (b"CREATE TABLE t (n int);\n\nINSERT INTO missing VALUES (1);\n", "line 3"),
        (b"CREATE TABLE t (s text); COPY t FROM PROGRAM 'date';", "--trusted"),
        (b"CREATE TABLE t (); DO $$ BEGIN RESET ROLE; ALTER DATABASE other RENAME TO lost; END $$;", "must be owner"),
    ]);
    db.copy_as_the_first_release("my_app", "other");
    assert_eq!(db.query("other", "INSERT INTO t (s) VALUES ('more'); SELECT count(*), g(1) FROM t"), "3|3");
    db.run_as_admin(
        "CREATE DATABASE names TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de-DE';\n\\connect names\n\
         CREATE EXTENSION pg_buffercache; CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('ok'); CREATE SEQUENCE s.free;
         CREATE TABLE s.t (id serial, m s.mood) PARTITION BY HASH (id);
         CREATE TABLE s.part PARTITION OF s.t FOR VALUES WITH (MODULUS 1, REMAINDER 0);",
    );
    ok(lab, "db grant db ann names");
    let work = "ALTER TYPE s.mood ADD VALUE 'good'; ALTER TABLE s.t ADD n int; INSERT INTO s.t (m) VALUES ('good'); \
        CREATE TABLE s.more (); CREATE TABLE more (); SELECT nextval('s.free')";
    assert_eq!(db.query("names", work), "1");
    db.copy("names", "my_app");
    assert_eq!(db.query("my_app", "SELECT 'a' < 'B', m, to_regclass('pg_buffercache') FROM s.t"), "t|good|pg_buffercache");
}

#[track_caller]
fn assert_shop_restored(db: &Instance<'_>) {
    let content = "INSERT INTO t (s) VALUES ('new'); REFRESH MATERIALIZED VIEW mv; \
        SELECT (SELECT count(*) FROM mv), g(1), (SELECT encode(lo_get(oid), 'escape') FROM pg_largeobject_metadata), \
        (SELECT count(*) FROM pg_extension), (SELECT count(*) FROM pg_event_trigger), datcollate, current_setting('timezone'), \
        (SELECT s = E'\\\\.\\n\\\\connect other\\nALTER TABLE t OWNER TO x;\\r\\n' || U&'\\+01F426' FROM s.v WHERE id = 1) \
        FROM pg_database WHERE datname = current_database()";
    assert_eq!(db.query("my_app", content), "2|3|abc|4|1|C|Asia/Tokyo|t");
}

#[test]
#[ignore = "long: a restore for each option of mariadb-dump, with a replica"]
fn mariadb_restores_every_form_of_its_dumps() {
    let lab = &cluster(2, &["mariadb"]);
    let db = Instance::new(lab, "mysql");
    ok(lab, "db replica db s2");
    let replica = Login { instance: "db-replica", ..db.ann };
    db.restore("my_app", MYSQL_9).assert_code(0);
    eventually(TIMEOUT, "the replica has the rows", || replica.client(lab, "s1", "SELECT count(*) FROM v").run().text() == "1");
    assert_eq!(replica.query(lab, "s1", BERLIN_SUMMER), "2024-07-01 14:00:00");
    db.query(
        "my_app",
        "CREATE SEQUENCE ids; CREATE TABLE parent (id INT PRIMARY KEY DEFAULT NEXTVAL(ids)); INSERT INTO parent VALUES ();
         CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES parent (id)); INSERT INTO child VALUES (1)",
    );
    let content = "SELECT HEX(s), HEX(b), HEX(l), g, f('a'), (SELECT count(*) FROM child), (SELECT count(*) FROM v) FROM t";
    let expected = db.query("my_app", content);
    ok(lab, "db grant db ann copy");
    for options in
        ["--compact my_app", "--skip-comments --no-autocommit my_app", "--all-databases --master-data", "-B other my_app"]
    {
        let source = if options.ends_with("data") || options.starts_with("-B") { " --from my_app" } else { "" };
        db.restore(&format!("copy{source}"), db.dump(&format!("mariadb-dump --routines --events {options}"))).assert_code(0);
        assert_eq!(db.query("copy", content), expected, "{options}");
    }
    let all = db.dump("mariadb-dump --routines --all-databases");
    db.assert_rejects(&[(&all[..all.len() / 2], "cut off")]);
    db.restore("my_app", all).assert_code(0);
    assert_eq!(db.query("my_app", content), expected);
    db.run_as_admin("CREATE VIEW my_app.across AS SELECT n FROM other.precious");
    let across = db.dump("mariadb-dump my_app");
    db.assert_rejects(&[(&across, "--trusted")]);
    db.restore("my_app --trusted", across).assert_code(0);
    eventually(TIMEOUT, "the replica has the view", || replica.client(lab, "s1", "SELECT n FROM across").run().text() == "1");
}

#[test]
#[ignore = "long: a restore for each format and option of pg_dump"]
fn postgresql_restores_every_form_of_its_dumps() {
    let lab = &cluster(1, &["postgresql"]);
    let db = Instance::new(lab, "postgresql");
    db.restore("my_app --from other", POSTGRESQL_18_ALL).assert_code(0);
    assert_eq!(db.query("my_app", "SELECT octet_length(s), current_setting('server_encoding') FROM o"), "1|LATIN1");
    lab.command(&["db", "restore", "db", "my_app", "--from", "old shop", "-f", "-", "-y"])
        .stdin(POSTGRESQL_18_ALL)
        .run()
        .assert_code(0);
    let options =
        ["", "--clean", "--create --clean", "--format=tar", "--format=custom -Z0", "--inserts --use-set-session-authorization"];
    let dumps = options.map(|options| db.dump(&format!("su postgres -c 'pg_dump {options} my_app'")));
    for dump in dumps {
        db.restore("my_app", dump.clone()).assert_code(0);
        assert_shop_restored(&db);
        db.assert_rejects(&[(&dump[..dump.len() / 2], "cut off")]);
    }
    let absent = "CREATE DATABASE old WITH ENCODING = 'UTF8' LOCALE = 'xx_XX.UTF-8';\n\\connect old\nCREATE TABLE t (n int);\n";
    let restored = db.restore("my_app", absent).assert_code(0);
    assert!(restored.stderr.contains("lacks the dump's locale"), "{restored}");
    let native = "CREATE TABLE t (n int); CREATE FUNCTION size(text) RETURNS int LANGUAGE internal AS 'textlen';";
    db.assert_rejects(&[(native.as_bytes(), "--trusted")]);
    db.restore("my_app --trusted", native).assert_code(0);
    ok(lab, "db grant db ann sorted --locale de_DE.UTF-8");
    db.restore("sorted --keep-locale", POSTGRESQL_18).assert_code(0);
    assert_eq!(db.query("sorted", "SELECT 'a' < 'B'"), "t");
    lab.fails(&words("db grant db ann sorted --locale C"), 4);
}
