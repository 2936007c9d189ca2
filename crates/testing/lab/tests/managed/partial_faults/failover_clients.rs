//! Tests that a database's clients lose their connections at a fail-over, and reach the new primary at the address that they know.

use crate::{Login, TIMEOUT, ok, words};
use lab::{Lab, eventually};
use std::time::Duration;

/// The time from the power cut to the clients' errors. It covers the lease and the start of the new primary.
const RESET_DEADLINE: Duration = Duration::from_secs(30);
/// Waits for the answer to a long query at the address `$0`, and then stores its own source address under the name `$1`.
const CLIENT: &str = r#"export PGPASSWORD=secret PGCONNECT_TIMEOUT=3
sql() { psql -XqAtw -h "$0" -U ann -d shop -c "$1"; }
sql 'SELECT pg_advisory_lock_shared(1), pg_sleep(600)' || echo failed
for attempt in $(seq 20); do
    sql "INSERT INTO t VALUES ('$1', inet_client_addr())" && exit
    sleep 0.5
done
exit 1"#;

#[test]
#[ignore = "long: starts a replicated database and two clients, and cuts a server's power"]
fn a_waiting_client_is_reset_and_commits_at_the_same_address() {
    let lab = &Lab::up(3);
    lab.import_app_image("postgresql");
    ok(lab, "db add postgresql s2 ann shop -n db -p secret --replica s3 --failover auto");
    let image = lab.container("db").image;
    // `near` will share a bridge with the new primary.
    for name in ["s1:far", "s3:near"] {
        lab.ok(&["run", "-d", "--name", name, "--stop-timeout", "0", "--entrypoint", "sh", &image, "-c", "exec sleep 600"]);
    }
    ok(lab, "db allow db container:far container:near server:s1");
    let ann = Login { engine: "postgresql", instance: "db", user: "ann", password: "secret", database: "shop" };
    ann.query(lab, "s1", "CREATE TABLE t (client TEXT, source INET)");
    eventually(TIMEOUT, "the replica is synchronous", || lab.roost(&words("db switch db --dry-run")).code == 2);

    let resolved = lab.dig("s1", "db.internal");
    let address = resolved[0].to_string();
    let in_pod = |name: &str| lab.command(&["exec", name, "--", "sh", "-c", CLIENT, &address, name]).start();
    let clients = [in_pod("far"), in_pod("near"), lab.exec_on("s1", &["sh", "-c", CLIENT, &address, "host"]).start()];
    let waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 1";
    eventually(TIMEOUT, "every query is in flight", || ann.query(lab, "s1", waiting) == "3");

    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    eventually(RESET_DEADLINE, "every client has an error", || clients.iter().all(|client| client.stdout().contains("failed")));
    for client in clients {
        client.wait(TIMEOUT).assert_code(0);
    }
    let [far, near] = ["far", "near"].map(|name| lab.container(name).address.unwrap());
    let sources = ann.query(lab, "s1", "SELECT client, host(source) FROM t ORDER BY client");
    assert_eq!(sources, format!("far|{far}\nhost|10.0.1.0\nnear|{near}"));
    assert_eq!(lab.dig("s1", "db.internal"), resolved);

    ok(lab, "db stop db");
    let attempt = || lab.exec_on("s1", &["env", "PGCONNECT_TIMEOUT=2", "psql", "-w", "-h", &address]).run();
    eventually(TIMEOUT, "the address refuses the server's connections", || attempt().stderr.contains("Connection refused"));
}
