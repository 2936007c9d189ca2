//! Gives containers far more work than their CPU limits allow. They are overloaded, and must not count as dead.

use crate::{Login, TIMEOUT, ok, words};
use lab::{Lab, RootFs, eventually};
use std::{thread::sleep, time::Duration};

#[test]
fn the_check_of_a_busy_instance_passes_and_why_names_its_overload() {
    let lab = &Lab::up(1);
    lab.import("tiny", RootFs::tiny());
    // With an equal share, the check's work would take over a minute.
    let check = "n=0; while [ $n -lt 10000 ]; do n=$((n+1)); done; echo >> /tmp/checks";
    // The loops start together, when the shell opens the pipe.
    let work = "busybox mkfifo /tmp/go; for n in $(busybox seq 200); do (: < /tmp/go; while :; do :; done) & done; exec 3<> /tmp/go; wait";
    let mut add = words("job add tiny 1 --name busy --cpu 0.1 --health-interval 1s --health-timeout 1s --health-cmd");
    add.extend([check, "--", "sh", "-c", work]);
    lab.command(&add).timeout(TIMEOUT).run().assert_code(0);
    let before = lab.container("busy/1").id;

    let cause = "busy is overloaded on s1";
    eventually(TIMEOUT, "why names the overload", || lab.roost(&words("why busy")).stdout.contains(cause));
    let file = format!("/proc/{}/root/tmp/checks", lab.container("busy/1").pid.unwrap());
    let checks = || lab.exec_on("s1", &["cat", &file]).run().assert_code(0).stdout.len();
    let first = checks();
    eventually(TIMEOUT, "further checks pass", || checks() >= first + 2);
    assert_eq!(lab.container("busy/1").id, before);
    assert!(!ok(lab, "events").stdout.contains("unhealthy"));
}

#[test]
#[ignore = "long: keeps PostgreSQL busy for 100 s"]
fn a_busy_primary_keeps_running() {
    let lab = &Lab::up(3);
    lab.import_app_image("postgresql");
    ok(lab, "db add postgresql s2 ann shop -n db -p secret -a 10.0.0.0/16 --replica s3 --failover auto");
    ok(lab, "db set db --cpu 0.5");
    eventually(TIMEOUT, "the replica is synchronous", || lab.roost(&words("db switch db --dry-run")).code == 2);
    let ann = Login { engine: "postgresql", instance: "db", user: "ann", password: "secret", database: "shop" };
    let (before, query) = (lab.container("db"), "DO $$ BEGIN LOOP END LOOP; END $$");
    let mut clients =
        Vec::from_iter((0..60).map(|_| ann.client_with_timeout(lab, "s1", 60).stdin(query).timeout(TIMEOUT * 3).start()));
    sleep(Duration::from_secs(100));
    assert!(clients.iter_mut().all(|client| client.is_running()), "a client has lost its session");
    assert_eq!((lab.container("db").id, lab.container("db").started), (before.id, before.started));
    assert!(lab.roost(&words("why db")).stdout.contains("db is overloaded on s2"));
}
