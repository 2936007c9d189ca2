//! Takes a real PostgreSQL in a StatefulSet through a restore, a crashing sidecar, a slow migration and two drains.

use super::client::{Cluster, conda_tools};
use lab::{command_line::ok, eventually};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(150);

struct Database {
    cluster: Cluster,
    /// The number of rows whose insertion has succeeded.
    rows: u32,
}

impl Database {
    fn sql(&self, pod: &str, statement: &str) -> String {
        let psql =
            ["kubectl", "exec", pod, "-c", "postgres", "--", "psql", "-h", "127.0.0.1", "-U", "postgres", "-Atc", statement];
        self.cluster.command(&psql).run().assert_code(0).text().to_owned()
    }

    fn field(&self, path: &str) -> String {
        self.cluster.command(&["kubectl", "get", "pod", "pg-0", "-o", &format!("jsonpath={path}")]).run().stdout
    }

    fn wait_for(&self, path: &str, expected: &str) {
        eventually(TIMEOUT, &format!("{path} is {expected}"), || self.field(path) == expected);
    }

    /// Waits for the pod, checks that it has every row, and adds one. Returns the time at which the server started.
    fn check(&mut self) -> String {
        self.wait_for("{.status.containerStatuses[*].ready}", "true true");
        assert_eq!(self.sql("pg-0", "SELECT count(*) FROM orders"), self.rows.to_string());
        self.sql("pg-0", "INSERT INTO orders (id) VALUES (0)");
        self.rows += 1;
        self.sql("pg-0", "SELECT pg_postmaster_start_time()")
    }
}

#[test]
#[ignore = "long: builds PostgreSQL from packages, and waits for a migration"]
fn postgresql_keeps_every_row_and_restarts_only_when_it_is_told_to() {
    let mut db = Database { cluster: Cluster::up(2, conda_tools()), rows: 50_000 };
    let lab = &db.cluster.lab;
    lab.import_app_image("postgresql");
    let images = ok(lab, "image list -q").stdout;
    let image = images.lines().find(|name| name.starts_with("app/postgresql:")).unwrap();
    for tag in ["old", "new"] {
        ok(lab, &format!("image tag {image} postgres:{tag}"));
    }
    db.cluster.ok("kubectl apply -f applications/postgresql-restore.yaml");
    db.cluster
        .command(&["kubectl", "wait", "--for=condition=Ready", "pod/restore", "--timeout=140s"])
        .timeout(TIMEOUT)
        .run()
        .assert_code(0);
    db.sql("restore", "CREATE TABLE orders AS SELECT generate_series(1, 50000) AS id");
    db.cluster.ok("kubectl delete pod restore");
    db.cluster.ok("kubectl apply -f applications/postgresql.yaml");
    let started = db.check();

    for crashes in 1..=3 {
        db.cluster.ok("kubectl exec pg-0 -c postgres -- touch /signals/crash");
        db.wait_for("{.status.containerStatuses[*].restartCount}", &format!("0 {crashes}"));
        assert_eq!(db.check(), started);
    }
    db.cluster.ok("kubectl apply -f applications/postgresql.yaml");
    db.cluster.ok("kubectl label pod/pg-0 pvc/data-pg-0 role=primary");
    db.cluster.ok("kubectl create poddisruptionbudget pg --selector app=pg --min-available 1");
    let refused = db.cluster.command(&["kubectl", "drain", "s2", "--delete-emptydir-data", "--timeout=7s"]).run().assert_code(1);
    assert!(refused.stderr.contains("cannot be evicted"), "{refused}");
    db.cluster.ok("kubectl uncordon s2");
    assert_eq!(db.check(), started);

    db.cluster.ok("kubectl patch statefulset pg --patch-file applications/postgresql-upgrade.yaml");
    db.wait_for(
        "{.spec.containers[0].image} {.status.initContainerStatuses[0].state.terminated.reason}",
        "postgres:new Completed",
    );
    let migrated = db.rows;
    assert_ne!(db.check(), started);
    assert_eq!(db.sql("pg-0", "SELECT count(*) FROM orders WHERE migrations = 1"), migrated.to_string());
    assert_eq!(db.field("{.status.initContainerStatuses[*].restartCount} {.status.containerStatuses[*].restartCount}"), "0 0 0");

    db.cluster.ok("kubectl delete poddisruptionbudget pg");
    db.cluster.ok("kubectl drain s2 --delete-emptydir-data");
    db.wait_for("{.status.phase} {.spec.nodeName}", "Pending ");
    db.cluster.ok("kubectl uncordon s2");
    db.check();
    db.cluster.ok("kubectl drain s2 --delete-emptydir-data");
    db.cluster.lab.command(&["volume", "move", "data-pg-0", "s1"]).timeout(TIMEOUT).run().assert_code(0);
    db.wait_for("{.spec.nodeName}", "s1");
    db.check();
}
