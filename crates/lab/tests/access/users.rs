//! A user works in one project, and loses open streams together with the role.

use crate::{TIMEOUT, add_context, assert_fails, laptop, ok};
use lab::{Lab, eventually};
use std::time::Duration;

const CLOSE_LIMIT: Duration = Duration::from_secs(2);

#[test]
fn a_user_works_in_one_project_until_the_role_ends() {
    let lab = Lab::with_tiny(1);
    let grant = "user grant alice deployer --project shop";
    for line in ["project add shop", "image share tiny", "user add alice", grant, "create --name foreign tiny"] {
        ok(&lab, line);
    }
    add_context(&lab, "alice", "--user alice");
    let alice = |line: &str| laptop(&lab, &format!("--context alice --project shop {line}"));
    alice("run -d --name box --stop-timeout 0 tiny -- /bin/sleep 600").run().assert_code(0);
    for line in ["ls", "ps", "jobs", "servers", "images", "show box", "inspect box", "why box", "events", "operation list"] {
        assert!(!alice(line).run().assert_code(0).stdout.contains("foreign"), "{line}");
    }
    assert!(alice("whoami").run().assert_code(0).stdout.contains("shop=deployer"));
    assert_fails(laptop(&lab, "--context alice ls").run(), api::Kind::NotFound.exit_code().into(), "no project default");

    let sleeps = || lab.processes("s1").iter().any(|process| process.argv == ["sleep", "4321"]);
    let watch = alice("events -f").start();
    let exec = alice("exec box sleep 4321").start();
    eventually(TIMEOUT, "both streams are open", || sleeps() && !watch.stdout().is_empty());
    ok(&lab, "user delete alice");
    [watch, exec].into_iter().for_each(|stream| assert_ne!(stream.wait(CLOSE_LIMIT).code, 0));
    eventually(TIMEOUT, "the command has ended", || !sleeps());

    ok(&lab, "user add alice");
    ok(&lab, grant);
    add_context(&lab, "alice", "--user alice");
    let exec = alice("exec box sleep 4321").start();
    eventually(TIMEOUT, "the command runs", sleeps);
    ok(&lab, "user grant alice viewer --project shop");
    assert_ne!(exec.wait(CLOSE_LIMIT).code, 0);
    alice("ls").run().assert_code(0);
}
