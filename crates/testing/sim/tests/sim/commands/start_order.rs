//! Tests start-order dependencies (`--after`) between containers and jobs.

use super::harness::{TIMEOUT, eventually, with_tiny};

const MANUAL_HEALTH: [&str; 6] =
    ["--health-cmd", "test -e /srv/up", "--health-interval", "100ms", "--health-start-period", "60s"];

#[test]
fn instances_are_placed_when_their_dependencies_are_met() {
    with_tiny(2, |lab| {
        let sleep = ["tiny", "/bin/sleep", "600"];
        let run = |name: &str, more: &[&str]| lab.command(&[&["run", "-d", "--name", name], more, &sleep].concat()).start();
        let why = |name: &str| lab.roost(&["why", name]).stdout;
        let check_exits_with = |code: i32| {
            lab.cluster
                .servers
                .iter()
                .for_each(|server| server.fakes.runtime.set_script(Box::new(move |_, _| (code, Vec::new()))));
        };
        check_exits_with(1);
        let db = run("db", &MANUAL_HEALTH);
        eventually(TIMEOUT, "db is known", || !lab.containers().is_empty());
        run("early", &["--after", "db:started"]).wait(TIMEOUT).assert_code(0);
        let web = lab.command(&["addjob", "tiny", "2", "--name", "web", "--after", "db", "--", "/bin/sleep", "600"]).start();
        eventually(TIMEOUT, "web waits", || why("web/1").contains("it comes after db, which is not healthy yet"));
        let last = run("last", &["--after", "web"]);
        eventually(TIMEOUT, "last waits", || why("last").contains("it comes after web, which is not healthy yet"));
        assert_eq!((lab.job("web").instances.len(), lab.container("last").server), (0, None));
        check_exits_with(0);
        [db, web, last].into_iter().for_each(|typed| drop(typed.wait(TIMEOUT).assert_code(0)));
        // Running instances are unaffected when their dependency is removed.
        lab.ok(&["rm", "-f", "db"]);
        assert_eq!(lab.job("web").healthy, 2);
        lab.ok(&["scalejob", "web", "3", "--detach"]);
        eventually(TIMEOUT, "a third waits", || why("web/3").contains("it comes after db, which is not there"));
    });
}

#[test]
fn a_failed_dependency_is_reported_without_waiting() {
    with_tiny(1, |lab| {
        lab.ok(&["run", "-d", "--name", "db", "tiny", "/bin/sh", "-c", "exit 3"]);
        lab.exit("db", 3);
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
    });
}

#[test]
fn a_dependency_cycle_is_rejected() {
    with_tiny(1, |lab| {
        let sleep = ["tiny", "/bin/sleep", "600"];
        let run = |name: &str, after: &[&str]| lab.roost(&[&["run", "-d", "--name", name], after, &sleep[..]].concat());
        run("one", &[]).assert_code(0);
        run("two", &["--after", "one"]).assert_code(0);
        run("three", &["--after", "two"]).assert_code(0);
        lab.ok(&["rm", "-f", "one"]);
        let out = run("one", &["--after", "three"]).assert_code(2);
        assert!(out.stderr.contains("the start order has a cycle, so none of these could start: one, three, two, one"), "{out}");
    });
}
