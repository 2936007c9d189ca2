//! Gives containers far more work than their CPU limits allow. They are overloaded, and must not count as dead.

use crate::{Login, TIMEOUT, ok, words};
use lab::{Lab, RootFs, eventually};
use std::{thread::sleep, time::Duration};

#[test]
fn the_check_of_a_busy_instance_passes_and_why_names_its_overload() {
    let lab = &Lab::up(1);
    lab.import("tiny", RootFs::tiny());
    // Beside the loops, the check needs longer than its timeout even with its priority.
    let check =
        "n=0; while [ -e /tmp/go -a $n -lt 100000 ]; do n=$((n+1)); done; awk '{print $19}' /proc/self/stat >> /tmp/checks";
    let work = "until [ -e /tmp/go ]; do sleep 0.2; done; for n in $(seq 20); do (while :; do :; done) & done; wait";
    let mut add = words("job add tiny 1 --name busy --cpu 0.2 --health-interval 500ms --health-timeout 1s --health-cmd");
    add.extend([check, "--", "sh", "-c", work]);
    lab.command(&add).timeout(TIMEOUT).run().assert_code(0);
    let before = lab.container("busy/1");
    let folder = format!("/proc/{}/root/tmp", before.pid.unwrap());
    lab.exec_on("s1", &["touch", &format!("{folder}/go")]).run().assert_code(0);

    let cause = "busy is overloaded on s1";
    eventually(TIMEOUT, "why names the overload", || lab.roost(&words("why busy")).stdout.contains(cause));
    let checks = || lab.exec_on("s1", &["cat", &format!("{folder}/checks")]).run().assert_code(0).stdout;
    let earlier = checks().lines().count();
    eventually(TIMEOUT, "further checks pass", || checks().lines().count() >= earlier + 3);
    assert!(checks().starts_with("0\n") && checks().ends_with("-20\n"), "{}", checks());
    assert_eq!(lab.container("busy/1").id, before.id);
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
