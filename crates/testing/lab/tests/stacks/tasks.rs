//! Tests of tasks, changes to jobs and global jobs with real containers.

use lab::{Lab, eventually};
use std::time::Duration;

#[test]
fn tasks_run_once_and_pass_on_their_output_and_exit_codes() {
    let lab = Lab::with_tiny(1);
    let task = |name: &str, policy: &str, script: &str| {
        lab.roost(&[
            "job",
            "add",
            "tiny",
            "1",
            "--name",
            name,
            "--restart",
            policy,
            "-v",
            "runs:/v",
            "--",
            "/bin/sh",
            "-c",
            script,
        ])
    };
    task("once", "no", "echo once >>/v/runs").assert_code(0);
    let failed = task("bad", "on-failure:1", "echo bad >>/v/runs; echo no such table >&2; exit 3").assert_code(3);
    assert!(failed.stderr.contains("no such table") && !failed.stderr.contains("healthy"), "{failed}");

    lab.ok(&[
        "job",
        "add",
        "tiny",
        "1",
        "--name",
        "web",
        "--health-cmd",
        "true",
        "--stop-timeout",
        "100ms",
        "--",
        "/bin/sleep",
        "600",
    ]);
    lab.ok(&["job", "upgrade", "web", "--health-cmd", "test -d /v", "-v", "runs:/v", "-e", "CODE=42", "--monitor", "0"]);
    let run = lab.roost(&["job", "run", "web", "--", "/bin/sh", "-c", "cat /v/runs; echo oops >&2; exit $CODE"]).assert_code(42);
    assert_eq!((run.stdout.as_str(), run.stderr.as_str()), ("once\nbad\nbad\n", "oops\n"));
    let missing = lab.roost(&["job", "run", "web", "--", "/bin/absent"]);
    assert!(missing.code >= 125 && missing.stderr.contains("absent"), "{missing}");
    let with_input = |text: &str| lab.command(&["job", "run", "web", "--", "/bin/cat"]).stdin(text).run();
    let refused = with_input("insert into orders").assert_code(2);
    assert!(refused.stderr.contains("a task cannot read it"), "{refused}");
    with_input("").assert_code(0);
}

#[test]
fn a_global_job_follows_a_server_that_joins() {
    let lab = Lab::with_tiny(2);
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    lab.ok(&["job", "add", "tiny", "--name", "log", "--global", "--", "/bin/sleep", "600"]);
    let first = lab.job("log").instances[0].id;
    assert_eq!(lab.job("log").instances.len(), 1);
    lab.command_on("s2", &["join", lab.ok(&["token", "create"]).text(), "--name", "s2"]).run().assert_code(0);
    eventually(Duration::from_secs(30), "the new server has an instance", || lab.job("log").healthy == 2);
    assert_eq!((lab.instances_on("log", "s1")[0].id, lab.instances_on("log", "s2").len()), (first, 1));
}
