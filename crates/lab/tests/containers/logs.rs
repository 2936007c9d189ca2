//! What programs said: of a whole job, and of instances that are gone.

use lab::{Lab, eventually};
use std::time::Duration;

/// Longer than anything takes on a loaded machine.
const SOON: Duration = Duration::from_secs(30);

#[test]
fn a_program_that_ends_at_once_is_heard_when_another_is_in_its_place() {
    let lab = Lab::with_tiny(2);
    let work = "echo on $HOSTNAME; sleep 0.5; echo DB_URL is missing >&2; exit 3";
    lab.roost(&["addjob", "tiny", "2", "--name", "broken", "--", "/bin/sh", "-c", work]);
    let heard = |args: &[&str]| {
        let out = lab.roost(args);
        out.stdout + &out.stderr
    };
    eventually(SOON, "its last words are kept", || heard(&["logs", "--previous", "broken/1"]).contains("DB_URL is missing"));
    // Whether there is an instance just now or not: one that has just begun has said nothing yet.
    for _ in 0..5 {
        eventually(SOON, "it is heard", || heard(&["logs", "broken/2"]).contains("on broken-2"));
        std::thread::sleep(Duration::from_millis(200));
    }
    lab.ok(&["job", "delete", "broken"]);
    lab.refused(&["logs", "--previous", "web/1"], 3);
}

#[test]
fn a_failed_upgrade_says_what_the_new_program_said_last() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["addjob", "tiny", "2", "--name", "app", "--", "/bin/sh", "-c", "echo first; sleep 600"]);
    let broken = ["upgradejob", "app", "--monitor", "3s", "--", "/bin/sh", "-c", "sleep 1; echo no such table; exit 3"];
    let out = lab.refused(&broken, 7);
    assert!(out.stderr.contains("exit code 3\n  no such table\n"), "{out}");
    let all = lab.ok(&["logs", "app"]).stdout;
    let mut lines: Vec<&str> = all.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["app/1 | first", "app/2 | first"]);
}

#[test]
fn whoever_follows_a_job_hears_of_instances_that_come_later() {
    let lab = Lab::with_tiny(1);
    let speak = "echo on $HOSTNAME; sleep 600";
    lab.ok(&["addjob", "tiny", "1", "--name", "web", "--", "/bin/sh", "-c", speak]);
    let following = lab.typed(&["logs", "-f", "web"]).start();
    eventually(SOON, "the first", || following.stdout() == "on web-1\n");
    lab.ok(&["scalejob", "web", "2"]);
    eventually(SOON, "the second", || following.stdout().contains("web/2 | on web-2\n"));
    lab.ok(&["upgradejob", "web", "--monitor", "1s", "--", "/bin/sh", "-c", "echo again; sleep 600"]);
    eventually(SOON, "both again", || following.stdout().matches("| again\n").count() == 2);
    lab.ok(&["job", "delete", "web"]);
    following.wait(SOON).must(0);
}

#[test]
fn a_new_instance_is_heard_while_the_old_one_still_serves() {
    let lab = Lab::with_tiny(1);
    let flags = "addjob tiny 1 --name web --stop-timeout 0 --health-interval 200ms --health-start-period 60s";
    let check = ["--health-cmd", "ls /ready", "--", "/bin/sh", "-c", "echo old; touch /ready; sleep 600"];
    lab.ok(&[&lab::line::words(flags)[..], &check].concat());
    let before = lab.typed(&["logs", "-f", "web"]).start();
    eventually(SOON, "the old one", || before.stdout() == "old\n");
    lab.ok(&["upgradejob", "web", "--detach", "--", "/bin/sh", "-c", "echo never ready; sleep 600"]);
    eventually(SOON, "the new one", || before.stdout().contains("never ready"));
    let during = lab.typed(&["logs", "-f", "web"]).start();
    eventually(SOON, "both", || during.stdout().contains("old") && during.stdout().contains("never ready"));
    assert_eq!([before, during].map(|following| following.stdout().lines().count()), [2, 2]);
}
