//! Tests what `roost rebalance` moves, prints and refuses, and when the manager rebalances by itself.

use crate::commands::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, with_tiny, words};
use api::operation::{OperationState, OperationView};
use driver::DriverError;
use std::time::Duration;

/// Runs a test on three servers. The job `web` has six instances on s1 and s2, because s3 was out of service when they were placed.
fn uneven(more: &'static [&'static str], body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(3, move |lab| {
        ok(lab, "server drain s3");
        ok(lab, "job add tiny 6 --name web --health-tcp 80 --healthy-deadline 5s --stop-timeout 0");
        more.iter().for_each(|line| drop(ok(lab, line)));
        ok(lab, "server undrain s3");
        body(lab);
    });
}

fn counts(lab: &Lab) -> [usize; 3] {
    let instances = lab.job("web").instances;
    ["s1", "s2", "s3"]
        .map(|name| instances.iter().filter(|one| one.server.as_ref().is_some_and(|at| at.as_str() == name)).count())
}

fn rebalances(lab: &Lab) -> Vec<OperationView> {
    lab.get(&words("operation list --filter kind=rebalance"))
}

#[test]
fn a_job_is_evened_out_as_the_dry_run_says_and_a_second_run_changes_nothing() {
    uneven(&["job add tiny 4 --name store -v data:/data", "job add tiny 4 --name packed -s binpack -m 64M"], |lab| {
        let planned = lab.roost(&words("rebalance --dry-run")).assert_code(2).stdout;
        assert_eq!(
            planned.lines().filter(|line| line.starts_with("move web/") && line.ends_with(" to s3")).count(),
            2,
            "{planned}"
        );
        assert!(planned.contains("job store is left alone: its instances stay with their data: data\n"), "{planned}");
        assert!(planned.contains("job packed is left alone: its strategy binpack"), "{planned}");
        assert_eq!((counts(lab), rebalances(lab).len()), ([3, 3, 0], 0));

        let running = lab.command(&["rebalance"]).start();
        eventually(TIMEOUT * 3, "the job is even", || {
            assert!(lab.job("web").healthy >= 6, "capacity was lost");
            counts(lab) == [2, 2, 2]
        });
        let done = running.wait(TIMEOUT).assert_code(0);
        assert_eq!(done.stdout, planned.replace("move web", "moved web"));
        assert!(done.stderr.contains("2 instances moved"), "{done}");
        assert!(ok(lab, "events").stdout.contains("moved by a rebalance"));

        let before = lab.containers();
        assert!(ok(lab, "rebalance").stdout.ends_with("no instance has to move\n"));
        assert_eq!(lab.json(&words("rebalance web --dry-run"))["unchanged"], true);
        let ids = |all: Vec<api::view::ContainerView>| all.into_iter().map(|one| one.id).collect::<Vec<_>>();
        assert_eq!((ids(lab.containers()), rebalances(lab).len()), (ids(before), 1));
    });
}

#[test]
fn a_replacement_that_fails_ends_the_command_with_the_reason() {
    uneven(&[], |lab| {
        lab.server("s3").fakes.runtime.faults.fail("ensure", u32::MAX, DriverError::fatal("no such device"));
        let ids = || lab.job("web").instances.iter().map(|one| one.id).collect::<Vec<_>>();
        let before = ids();
        let out = lab.fails(&["rebalance"], 6);
        assert!(out.stderr.contains("was not moved to s3") && out.stderr.contains("no such device"), "{out}");
        eventually(TIMEOUT, "only the old instances are left", || ids() == before);
        lab.server("s3").fakes.runtime.faults.heal();
        eventually(TIMEOUT, "the failure is forgotten", || lab.roost(&words("rebalance --dry-run")).code == 2);
        assert_eq!(lab.json(&words("rebalance web"))["report"]["moves"].as_array().unwrap().len(), 2);
    });
}

#[test]
fn invalid_requests_and_a_second_rebalance_are_refused() {
    uneven(&[], |lab| {
        fails(lab, "rebalance wbe", 3, "no job wbe");
        fails(lab, "rebalance --auto on --after 1s", 2, "use 10s to 24h");
        fails(lab, "rebalance --auto off --after 1m", 2, "only if automatic rebalancing is on");
        fails(lab, "rebalance web --auto on", 2, "--auto");
        fails(lab, "rebalance --after 1m", 2, "--auto");
        lab.server("s3").fakes.network.faults.fail("ensure_pod", u32::MAX, DriverError::retryable("the link is not up yet"));
        let id = ok(lab, "rebalance --detach").text().to_owned();
        fails(lab, "rebalance", 4, &format!("roost operation wait {id}"));
        advance(Duration::from_secs(1));
        assert!(ok(lab, &format!("operation show {id}")).stdout.contains("to s3 (starting)"));
        ok(lab, &format!("operation cancel {id}"));
        assert_eq!(counts(lab), [3, 3, 0]);
    });
}

#[test]
fn the_manager_rebalances_by_itself_once_a_server_has_stopped_flapping() {
    uneven(&[], |lab| {
        assert_eq!(ok(lab, "rebalance --auto show").text(), "automatic rebalancing is off");
        lab.roost(&words("rebalance --auto on --after 15s --dry-run")).assert_code(2);
        advance(Duration::from_secs(20));
        ok(lab, "rebalance --auto on --after 15s");
        ok(lab, "rebalance --auto on --dry-run");
        assert_eq!(lab.json(&words("rebalance --auto show")), serde_json::json!({ "automatic": true, "after": 15_000 }));
        for _ in 0..3 {
            advance(Duration::from_secs(8));
            lab.server("s3").power_off();
            advance(Duration::from_secs(4));
            lab.server("s3").power_on();
        }
        assert_eq!((counts(lab), rebalances(lab).len()), ([3, 3, 0], 0));
        eventually(TIMEOUT * 3, "the job is even", || counts(lab) == [2, 2, 2]);
        advance(Duration::from_secs(35));
        let all: Vec<_> = rebalances(lab).into_iter().map(|one| (one.state, one.actor)).collect();
        assert_eq!(all, [(OperationState::Succeeded, "system:rebalance".to_owned())]);
    });
}

#[test]
fn automatic_rebalances_that_fail_become_rarer() {
    uneven(&[], |lab| {
        lab.server("s3").fakes.runtime.faults.fail("ensure", u32::MAX, DriverError::fatal("no such device"));
        ok(lab, "rebalance --auto on --after 10s");
        advance(Duration::from_secs(70));
        let states: Vec<_> = rebalances(lab).into_iter().map(|one| one.state).collect();
        assert_eq!((states, counts(lab)), (vec![OperationState::Failed; 2], [3, 3, 0]));
    });
}
