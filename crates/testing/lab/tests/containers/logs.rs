//! Tests the logs of whole jobs and of instances that no longer exist.

use lab::{Lab, eventually};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn logs_of_a_crashed_instance_survive_its_replacement() {
    let lab = Lab::with_tiny(2);
    let work = "echo on $HOSTNAME; sleep 0.5; echo DB_URL is missing >&2; exit 3";
    lab.roost(&["addjob", "tiny", "2", "--name", "broken", "--", "/bin/sh", "-c", work]);
    let output = |args: &[&str]| {
        let out = lab.roost(args);
        out.stdout + &out.stderr
    };
    eventually(TIMEOUT, "the previous log is kept", || output(&["logs", "--previous", "broken/1"]).contains("DB_URL is missing"));
    // `logs` must show output whether or not the job's replica has an instance right now. A new instance may not have printed
    // anything yet.
    for _ in 0..5 {
        eventually(TIMEOUT, "the log has output", || output(&["logs", "broken/2"]).contains("on broken-2"));
        std::thread::sleep(Duration::from_millis(200));
    }
    lab.ok(&["job", "delete", "broken"]);
    lab.fails(&["logs", "--previous", "web/1"], 3);
}

#[test]
fn a_failed_upgrade_shows_the_last_log_lines() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["addjob", "tiny", "2", "--name", "app", "--", "/bin/sh", "-c", "echo first; sleep 600"]);
    let broken = ["upgradejob", "app", "--monitor", "3s", "--", "/bin/sh", "-c", "sleep 1; echo no such table; exit 3"];
    let out = lab.fails(&broken, 7);
    assert!(out.stderr.contains("exit code 3\n  no such table\n"), "{out}");
    let all = lab.ok(&["logs", "app"]).stdout;
    let mut lines: Vec<&str> = all.lines().collect();
    lines.sort_unstable();
    let (failed, first): (Vec<&str>, Vec<&str>) = lines.into_iter().partition(|line| line.ends_with(" | no such table"));
    assert_eq!(first, ["app/1 | first", "app/2 | first"]);
    assert!(!failed.is_empty(), "the log includes the instance of the failed revision: {all}");
}

#[test]
fn logs_include_a_new_instance_before_it_replaces_the_old_one() {
    let lab = Lab::with_tiny(1);
    let flags = "addjob tiny 1 --name web --stop-timeout 0 --health-interval 200ms --health-start-period 60s";
    let check = ["--health-cmd", "ls /ready", "--", "/bin/sh", "-c", "echo old; touch /ready; sleep 600"];
    lab.ok(&[&lab::command_line::words(flags)[..], &check].concat());
    let before = lab.command(&["logs", "-f", "web"]).start();
    eventually(TIMEOUT, "the old one", || before.stdout() == "old\n");
    lab.ok(&["upgradejob", "web", "--detach", "--", "/bin/sh", "-c", "echo never ready; sleep 600"]);
    eventually(TIMEOUT, "the new one", || before.stdout().contains("never ready"));
    let during = lab.command(&["logs", "-f", "web"]).start();
    eventually(TIMEOUT, "both", || during.stdout().contains("old") && during.stdout().contains("never ready"));
    assert_eq!([before, during].map(|following| following.stdout().lines().count()), [2, 2]);
}
