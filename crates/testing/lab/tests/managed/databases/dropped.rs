//! Tests a restore to the time before a statement that PostgreSQL carries out before its commit.

use crate::{Login, TIMEOUT, cluster, file, ok, words};
use base::env::now_millis;
use lab::{OUTSIDE, eventually};
use std::fs;

#[test]
#[ignore = "long: backs up PostgreSQL, and restores it as a new instance"]
fn a_restore_to_the_second_before_drop_database_has_the_database() {
    let lab = &cluster(1, &["postgresql"]);
    let ann = Login { engine: "postgresql", instance: "db", user: "ann", password: "secret", database: "shop" };
    ok(lab, "adddb postgresql s1 ann shop -n db -p secret");
    let (repository, passphrase) = (file(lab, "repository"), file(lab, "passphrase"));
    let empty = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage/backup/repository");
    fs::write(&passphrase, "correct horse battery").unwrap();
    lab.exec_on(OUTSIDE, &["cp", "-r", empty, &repository]).run().assert_code(0);
    ok(lab, &format!("backup add db/db --to {repository} --passphrase-file {passphrase} --continuous"));

    ann.query(lab, "s1", "CREATE TABLE t AS SELECT 7 AS n");
    let at = now_millis() / 1000 + 1;
    eventually(TIMEOUT, "the next second starts", || now_millis() >= at * 1000);
    lab.command(&words("db shell db")).stdin("DROP DATABASE shop WITH (FORCE)").run().assert_code(0);
    ok(lab, &format!("backup restore db --at {at} --as old --server s1"));
    assert_eq!(Login { instance: "old", ..ann }.query(lab, "s1", "SELECT n FROM t"), "7");
}
