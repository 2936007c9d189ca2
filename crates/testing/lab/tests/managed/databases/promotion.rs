//! Tests that the manager rejects a promotion that would lose transactions, whether the request comes from the API or the command
//! line.

use crate::{Login, TIMEOUT, assert_rejected, cluster, databases::is_replica_ready, ok, words};
use lab::{Lab, OUTSIDE, eventually};

const ROWS: &str = "SELECT count(*) FROM t";

/// Creates an instance whose stopped primary on s1 has two rows, and whose replica on s2 has only one.
fn with_replica_behind<'a>(lab: &Lab, engine: &'a str) -> Login<'a> {
    ok(lab, &format!("adddb {engine} s1 ann shop -n db -p secret --replica s2"));
    let ann = Login { engine, instance: "db", user: "ann", password: "secret", database: "shop" };
    let has_one_row =
        || Login { instance: "db-replica", ..ann }.client(lab, "s1", ROWS).run().text() == "1" && is_replica_ready(lab);
    ann.query(lab, "s1", "CREATE TABLE t (n INT); INSERT INTO t VALUES (1)");
    eventually(TIMEOUT, "the replica follows", has_one_row);
    // The replica may have received the row without writing it to disk yet.
    ok(lab, "exec db-replica /etc/roost/control catch_up");
    let before = lab.container("db-replica").pid;
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    ann.query(lab, "s1", "INSERT INTO t VALUES (2)");
    ok(lab, "db stop db");
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "the replica is back", || {
        let replica = lab.container("db-replica");
        replica.pid != before && !replica.is_server_lost() && has_one_row()
    });
    ann
}

/// Sends an API request for the instance `db` and returns curl's output.
fn request(lab: &Lab, query: &str, more: &[&str]) -> String {
    let line = format!("curl -sS --unix-socket {} http://roost/v1/dbs/db{query}", lab.socket("s1").display());
    lab.exec_on(OUTSIDE, &[&words(&line)[..], more].concat()).timeout(TIMEOUT).run().assert_code(0).stdout
}

#[test]
#[ignore = "long: runs a real database with a replica"]
fn the_api_promotes_a_replica_that_lacks_transactions_only_by_force() {
    let lab = &cluster(2, &["postgresql"]);
    let ann = with_replica_behind(lab, "postgresql");
    let view: api::resource::RecordView = serde_json::from_str(&request(lab, "", &[])).unwrap();
    let api::resource::Spec::Db(db) = view.record.spec else { panic!("db is no database") };
    let promoted =
        serde_json::to_string(&api::resource::Db { server: "s2".parse().unwrap(), replica: None, stopped: false, ..db }).unwrap();
    let put = |query| request(lab, query, &["-X", "PUT", "--json", &promoted, "-w", " %{http_code}"]);

    for query in ["", "?dry_run=true", "?force=false"] {
        let answer = put(query);
        assert!(answer.ends_with(" 409") && answer.contains("lacks the primary's last transactions"), "{query}: {answer}");
    }
    assert_rejected(lab, &[("db promote db", 4, "lacks"), ("db promote db --dry-run", 4, "lacks")]);
    assert_eq!(lab.container("db").server.unwrap().as_str(), "s1");
    lab.roost(&words("db promote db --force --dry-run")).assert_code(2);

    let answer = put("?force=true");
    assert!(answer.ends_with(" 200"), "{answer}");
    ok(lab, "db start db");
    assert_eq!((ann.query(lab, "s1", ROWS).as_str(), lab.container("db").server.unwrap().as_str()), ("1", "s2"));
}

#[test]
#[ignore = "long: a MariaDB replica is copied, and recovers from a power loss"]
fn the_command_promotes_a_replica_that_lacks_transactions_only_by_force() {
    let lab = &cluster(2, &["mariadb"]);
    let ann = with_replica_behind(lab, "mysql");
    assert_rejected(lab, &[("db promote db", 4, "lacks")]);
    ok(lab, "db promote db --force");
    assert_eq!((ann.query(lab, "s1", ROWS).as_str(), lab.container("db").server.unwrap().as_str()), ("1", "s2"));
}
