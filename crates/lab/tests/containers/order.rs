//! Containers and jobs that come after others.

use lab::{Lab, eventually};
use std::time::Duration;

/// Longer than anything takes on a loaded machine.
const SOON: Duration = Duration::from_secs(30);
const SLOW: [&str; 6] = ["--health-cmd", "test -e /srv/up", "--health-interval", "100ms", "--health-start-period", "60s"];

#[test]
fn instances_are_placed_when_what_they_need_is_there() {
    let lab = Lab::with_tiny(2);
    let sleep = ["tiny", "/bin/sleep", "600"];
    let run = |name: &str, more: &[&str]| lab.typed(&[&["run", "-d", "--name", name], more, &sleep].concat()).start();
    let why = |name: &str| lab.roost(&["why", name]).stdout;
    let db = run("db", &SLOW);
    eventually(SOON, "db is known", || !lab.containers().is_empty());
    run("early", &["--after", "db:started"]).wait(SOON).must(0);
    let web = lab.typed(&["addjob", "tiny", "2", "--name", "web", "--after", "db", "--", "/bin/sleep", "600"]).start();
    eventually(SOON, "web waits", || why("web/1").contains("it comes after db, which is not healthy yet"));
    let last = run("last", &["--after", "web"]);
    eventually(SOON, "last waits", || why("last").contains("it comes after web, which is not healthy yet"));
    assert_eq!((lab.job("web").instances.len(), lab.container("last").server), (0, None));
    lab.ok(&["exec", "db", "touch", "/srv/up"]);
    [db, web, last].into_iter().for_each(|typed| drop(typed.wait(SOON).must(0)));
    // What runs is left alone, whatever becomes of what it came after.
    lab.ok(&["rm", "-f", "db"]);
    assert_eq!(lab.job("web").healthy, 2);
    lab.ok(&["scalejob", "web", "3", "--detach"]);
    eventually(SOON, "a third waits", || why("web/3").contains("it comes after db, which is not there"));
}

#[test]
fn something_can_come_after_work_that_is_done() {
    let lab = Lab::with_tiny(1);
    let work = ["addjob", "tiny", "2", "--name", "work", "--restart", "on-failure", "--detach", "--", "/bin/sh", "-c"];
    lab.ok(&[&work[..], &["while ! test -e /srv/go; do sleep 0.1; done"]].concat());
    let after = lab.typed(&["run", "--rm", "--after", "work:completed", "tiny", "echo", "done"]).start();
    eventually(SOON, "both work", || lab.job("work").running == 2);
    lab.release("work/1", "/srv/go");
    eventually(SOON, "one is done", || lab.job("work").completed == 1);
    assert_eq!(after.stdout(), "");
    lab.release("work/2", "/srv/go");
    assert_eq!(after.wait(SOON).must(0).stdout, "done\n");
    for (words, code) in [(&["--after", "nobody"][..], 3), (&["--after", "work:up"], 2)] {
        lab.refused(&[&["run", "-d", "--name", "c1"], words, &["tiny", "true"]].concat(), code);
    }
}

#[test]
fn nobody_waits_for_what_will_not_come() {
    let lab = Lab::with_tiny(1);
    lab.ok(&["run", "-d", "--name", "db", "tiny", "/bin/sh", "-c", "exit 3"]);
    let add = ["addjob", "tiny", "1", "--name", "web", "--after", "db", "--", "/bin/sleep", "600"];
    for line in [&["run", "-d", "--name", "c1", "--after", "db", "tiny", "/bin/sleep", "600"][..], &add] {
        let out = lab.refused(line, 6);
        assert!(out.stderr.contains("it comes after db, which has ended with exit code 3"), "{out}");
    }
    // They are there, and begin when it is.
    lab.refused(&["rename", "db", "base"], 4);
    lab.ok(&["rm", "db"]);
    lab.ok(&["run", "-d", "--name", "db", "tiny", "/bin/sleep", "600"]);
    eventually(SOON, "both run", || lab.job("web").healthy == 1 && lab.container("c1").pid.is_some());
}

#[test]
fn nobody_comes_after_itself() {
    let lab = Lab::with_tiny(1);
    let sleep = ["tiny", "/bin/sleep", "600"];
    let run = |name: &str, after: &[&str]| lab.roost(&[&["run", "-d", "--name", name], after, &sleep[..]].concat());
    run("one", &[]).must(0);
    run("two", &["--after", "one"]).must(0);
    run("three", &["--after", "two"]).must(0);
    lab.ok(&["rm", "-f", "one"]);
    let out = run("one", &["--after", "three"]).must(2);
    assert!(out.stderr.contains("each of these would come after the next, and none would begin: one, three, two, one"), "{out}");
}
