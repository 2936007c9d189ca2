//! A user works in one project, and loses open streams together with the role.

use crate::{TIMEOUT, add_context, assert_fails, laptop, ok};
use api::cluster::audit::{AuditEntry, AuditResult};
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
    assert_fails(
        laptop(&lab, "--context alice --project default ls").run(),
        api::Kind::NotFound.exit_code().into(),
        "no project default",
    );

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

#[test]
fn each_exec_has_an_audit_entry_without_its_command() {
    let lab = Lab::with_tiny(2);
    for line in ["project add shop", "image share tiny", "user add alice", "user grant alice operator --project shop"] {
        ok(&lab, line);
    }
    ok(&lab, "--project shop run -d --name box --server s2 --stop-timeout 0 tiny -- /bin/sleep 600");
    add_context(&lab, "alice", "--user alice");
    let exec = || laptop(&lab, "--context alice --project shop exec box -- /bin/true hunter2").run();
    exec().assert_code(0);
    ok(&lab, "user grant alice viewer --project shop");
    assert_ne!(exec().code, 0);
    // Root's command must not go straight to the agent on the container's own server.
    lab.command_on("s2", &["--project", "shop", "exec", "box", "--", "/bin/true"]).run().assert_code(0);

    let log = ok(&lab, "--project shop audit -o json");
    assert!(!log.contains("hunter2"), "{log}");
    let records = Vec::from_iter(log.lines().map(|line| serde_json::from_str::<AuditEntry>(line).unwrap().record));
    let execs = Vec::from_iter(records.iter().filter(|record| record.verb == "exec" && record.path == "/v1/containers/box/exec"));
    assert_eq!(execs.len(), 3, "{log}");
    for expected in [(Some("alice"), AuditResult::Allowed), (Some("alice"), AuditResult::Refused), (None, AuditResult::Allowed)] {
        assert!(
            execs.iter().any(|record| (record.user.as_deref(), record.result) == expected && record.address.is_some()),
            "{log}"
        );
    }
}
