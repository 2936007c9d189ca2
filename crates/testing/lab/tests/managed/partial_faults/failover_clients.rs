//! Tests that a database's clients lose their connections at a fail-over, and reach the new primary at the address that they know.

use crate::{Login, TIMEOUT, ok, words};
use lab::{Background, Lab, eventually};
use std::{net::Ipv4Addr, time::Duration};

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

const ANN: Login<'_> = Login { engine: "postgresql", instance: "db", user: "ann", password: "secret", database: "shop" };

/// Adds the database on `s2` and `s3`, and starts clients that wait for it in two pods and on a server.
fn start_clients(lab: &Lab) -> [Background; 3] {
    lab.import_app_image("postgresql");
    ok(lab, "db add postgresql s2 ann shop -n db -p secret --replica s3 --failover auto");
    let image = lab.container("db").image;
    // `near` shares a bridge with the replica.
    for name in ["s1:far", "s3:near"] {
        lab.ok(&["run", "-d", "--name", name, "--stop-timeout", "0", "--entrypoint", "sh", &image, "-c", "exec sleep 600"]);
    }
    ok(lab, "db allow db container:far container:near server:s1");
    ANN.query(lab, "s1", "CREATE TABLE t (client TEXT, source INET)");
    eventually(TIMEOUT, "the replica is synchronous", || can_switch(lab));

    let address = lab.dig("s1", "db.internal")[0].to_string();
    let in_pod = |name: &str| lab.command(&["exec", name, "--", "sh", "-c", CLIENT, &address, name]).start();
    let clients = [in_pod("far"), in_pod("near"), lab.exec_on("s1", &["sh", "-c", CLIENT, &address, "host"]).start()];
    let waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 1";
    eventually(TIMEOUT, "every query is in flight", || ANN.query(lab, "s1", waiting) == "3");
    clients
}

fn can_switch(lab: &Lab) -> bool {
    lab.roost(&words("db switch db --dry-run")).code == 2
}

fn wait_until_refused(lab: &Lab, resolved: &[Ipv4Addr]) {
    let attempt = || lab.exec_on("s1", &["env", "PGCONNECT_TIMEOUT=2", "psql", "-w", "-h", &resolved[0].to_string()]).run();
    eventually(TIMEOUT, "the address refuses the server's connections", || attempt().stderr.contains("Connection refused"));
}

fn assert_clients_recover(clients: [Background; 3], deadline: Duration) {
    eventually(deadline, "every client has an error", || clients.iter().all(|client| client.stdout().contains("failed")));
    for client in clients {
        client.wait(TIMEOUT).assert_code(0);
    }
}

#[test]
#[ignore = "long: starts a replicated database and two clients, and restarts a server"]
fn a_waiting_client_is_reset_when_the_primary_returns_from_a_power_cut() {
    let lab = &Lab::up(3);
    let (clients, address) = (start_clients(lab), lab.container("db").address);
    let resolved = lab.dig("s1", "db.internal");
    let link = lab::faults::drop_packets(lab, "ip saddr $s2 ip daddr $s3 udp dport 4789");
    eventually(TIMEOUT, "the replica cannot take over", || !can_switch(lab));
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    drop(link);
    wait_until_refused(lab, &resolved);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    assert_clients_recover(clients, TIMEOUT);
    assert_eq!(lab.container("db").address, address);
}

#[test]
#[ignore = "long: starts a replicated database and two clients, and cuts a server's power"]
fn a_waiting_client_is_reset_and_commits_at_the_same_address() {
    let lab = &Lab::up(3);
    let (clients, resolved) = (start_clients(lab), lab.dig("s1", "db.internal"));
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    assert_clients_recover(clients, RESET_DEADLINE);
    let [far, near] = ["far", "near"].map(|name| lab.container(name).address.unwrap());
    let sources = ANN.query(lab, "s1", "SELECT client, host(source) FROM t ORDER BY client");
    assert_eq!(sources, format!("far|{far}\nhost|10.0.1.0\nnear|{near}"));
    assert_eq!(lab.dig("s1", "db.internal"), resolved);

    ok(lab, "db stop db");
    wait_until_refused(lab, &resolved);
}
