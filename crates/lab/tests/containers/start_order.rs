//! Tests start-order dependencies (`--after`) between containers and jobs.

use lab::{Lab, eventually};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const MANUAL_HEALTH: [&str; 6] =
    ["--health-cmd", "test -e /srv/up", "--health-interval", "100ms", "--health-start-period", "60s"];

#[test]
fn instances_are_placed_when_their_dependencies_are_met() {
    let lab = Lab::with_tiny(2);
    let sleep = ["tiny", "/bin/sleep", "600"];
    let run = |name: &str, more: &[&str]| lab.command(&[&["run", "-d", "--name", name], more, &sleep].concat()).start();
    let why = |name: &str| lab.roost(&["why", name]).stdout;
    let db = run("db", &MANUAL_HEALTH);
    eventually(TIMEOUT, "db is known", || !lab.containers().is_empty());
    run("early", &["--after", "db:started"]).wait(TIMEOUT).assert_code(0);
    let web = lab.command(&["addjob", "tiny", "2", "--name", "web", "--after", "db", "--", "/bin/sleep", "600"]).start();
    eventually(TIMEOUT, "web waits", || why("web/1").contains("it comes after db, which is not healthy yet"));
    let last = run("last", &["--after", "web"]);
    eventually(TIMEOUT, "last waits", || why("last").contains("it comes after web, which is not healthy yet"));
    assert_eq!((lab.job("web").instances.len(), lab.container("last").server), (0, None));
    lab.ok(&["exec", "db", "touch", "/srv/up"]);
    [db, web, last].into_iter().for_each(|typed| drop(typed.wait(TIMEOUT).assert_code(0)));
    // Running instances are unaffected when their dependency is removed.
    lab.ok(&["rm", "-f", "db"]);
    assert_eq!(lab.job("web").healthy, 2);
    lab.ok(&["scalejob", "web", "3", "--detach"]);
    eventually(TIMEOUT, "a third waits", || why("web/3").contains("it comes after db, which is not there"));
}

#[test]
fn a_container_can_wait_for_a_job_to_complete() {
    let lab = Lab::with_tiny(1);
    let work = ["addjob", "tiny", "2", "--name", "work", "--restart", "on-failure", "--detach", "--", "/bin/sh", "-c"];
    lab.ok(&[&work[..], &["while ! test -e /srv/go; do sleep 0.1; done"]].concat());
    let after = lab.command(&["run", "--rm", "--after", "work:completed", "tiny", "echo", "done"]).start();
    eventually(TIMEOUT, "both work", || lab.job("work").running == 2);
    lab.release("work/1", "/srv/go");
    eventually(TIMEOUT, "one is done", || lab.job("work").completed == 1);
    assert_eq!(after.stdout(), "");
    lab.release("work/2", "/srv/go");
    assert_eq!(after.wait(TIMEOUT).assert_code(0).stdout, "done\n");
    for (words, code) in [(&["--after", "nobody"][..], 3), (&["--after", "work:up"], 2)] {
        lab.fails(&[&["run", "-d", "--name", "c1"], words, &["tiny", "true"]].concat(), code);
    }
}

#[test]
fn a_failed_dependency_is_reported_without_waiting() {
    let lab = Lab::with_tiny(1);
    lab.ok(&["run", "-d", "--name", "db", "tiny", "/bin/sh", "-c", "exit 3"]);
    let add = ["addjob", "tiny", "1", "--name", "web", "--after", "db", "--", "/bin/sleep", "600"];
    for line in [&["run", "-d", "--name", "c1", "--after", "db", "tiny", "/bin/sleep", "600"][..], &add] {
        let out = lab.fails(line, 6);
        assert!(out.stderr.contains("it comes after db, which has ended with exit code 3"), "{out}");
    }
    // The containers that depend on `db` were still created, and start once `db` runs.
    lab.fails(&["rename", "db", "base"], 4);
    lab.ok(&["rm", "db"]);
    lab.ok(&["run", "-d", "--name", "db", "tiny", "/bin/sleep", "600"]);
    eventually(TIMEOUT, "both run", || lab.job("web").healthy == 1 && lab.container("c1").pid.is_some());
}

#[test]
fn a_dependency_cycle_is_rejected() {
    let lab = Lab::with_tiny(1);
    let sleep = ["tiny", "/bin/sleep", "600"];
    let run = |name: &str, after: &[&str]| lab.roost(&[&["run", "-d", "--name", name], after, &sleep[..]].concat());
    run("one", &[]).assert_code(0);
    run("two", &["--after", "one"]).assert_code(0);
    run("three", &["--after", "two"]).assert_code(0);
    lab.ok(&["rm", "-f", "one"]);
    let out = run("one", &["--after", "three"]).assert_code(2);
    assert!(out.stderr.contains("each of these would come after the next, and none would begin: one, three, two, one"), "{out}");
}
