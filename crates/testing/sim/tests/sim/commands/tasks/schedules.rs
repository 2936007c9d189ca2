//! Tests of scheduled jobs.

use super::{finish, record_starts, runs};
use crate::commands::harness::{Lab, TIMEOUT, advance, eventually, ok, with_tiny};
use api::view::RunState;
use sim::KillPoint;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn every_minute(lab: &Lab, flags: &[&str]) -> String {
    lab.ok(&[&["job", "add", "tiny", "--name", "tick", "--schedule", "* * * * *"], flags, &["--", "/bin/true"]].concat()).stderr
}

fn states(lab: &Lab) -> Vec<RunState> {
    runs(lab, "tick").into_iter().map(|run| run.state).collect()
}

fn exit_immediately(lab: &Lab, code: i32) {
    lab.server("s1").fakes.runtime.set_immediate_exit(Some(code));
}

#[test]
fn a_schedule_keeps_ten_runs_of_each_outcome_and_can_be_stopped() {
    with_tiny(1, |lab| {
        exit_immediately(lab, 0);
        let said = every_minute(lab, &["--tz", "Asia/Tokyo"]);
        assert!(said.contains("in the time zone Asia/Tokyo") && said.matches(" JST").count() == 5, "{said}");
        advance(MINUTE * 12);
        exit_immediately(lab, 9);
        advance(MINUTE * 12);
        ok(lab, "job stop tick");
        advance(MINUTE * 3);
        let codes: Vec<_> = runs(lab, "tick").into_iter().map(|run| run.exit_code).collect();
        assert_eq!(codes, [[Some(0); 10], [Some(9); 10]].concat());
        assert!(lab.containers().is_empty(), "ended runs have no instances");
        let (before, starts) = (runs(lab, "tick"), record_starts(lab));
        ok(lab, "job start tick");
        advance(MINUTE);
        assert_eq!(starts.lock().unwrap().len(), 1, "the stopped time is not made up for");
        assert_ne!(runs(lab, "tick"), before);
        ok(lab, "job delete tick");
        assert!(lab.cluster.store.keys(api::cluster::store_key::JOBS).is_empty());
    });
}

#[test]
fn a_run_finishes_under_its_own_revision_while_later_ones_follow_the_overlap_rule() {
    with_tiny(1, |lab| {
        every_minute(lab, &[]);
        eventually(MINUTE * 3, "a run is skipped", || states(lab) == [RunState::Running, RunState::Skipped]);
        ok(lab, "job upgrade tick -e V=2 --overlap queue");
        eventually(MINUTE * 2, "a run is queued", || states(lab).contains(&RunState::Queued));
        let first = runs(lab, "tick")[0].name.clone().unwrap();
        finish(lab, &format!("{first}/1"), 0);
        eventually(TIMEOUT, "the queued run starts", || {
            states(lab) == [RunState::Completed, RunState::Skipped, RunState::Running]
        });
        assert_eq!(Vec::from_iter(runs(lab, "tick").iter().map(|run| run.revision)), [Some(1), None, Some(2)]);
        assert!(ok(lab, &format!("logs {first}")).stdout.contains("about to exit with 0"));
        ok(lab, "job upgrade tick --overlap replace");
        eventually(MINUTE * 2, "the run is replaced", || states(lab)[2..] == [RunState::Failed, RunState::Running]);
    });
}

#[test]
fn a_run_starts_once_wherever_the_manager_is_killed() {
    // The commits of a run are its creation, its placement and its end.
    for (nth, point) in (1..=3).flat_map(|nth| [(nth, KillPoint::Before), (nth, KillPoint::After)]) {
        with_tiny(1, move |lab| {
            exit_immediately(lab, 0);
            let starts = record_starts(lab);
            lab.ok(&["job", "add", "tiny", "--name", "tick", "--schedule", "15 22 * * *", "--", "/bin/true"]);
            advance(Duration::from_secs(5));
            lab.cluster.store.kill_manager_at(nth, point);
            advance(MINUTE * 3);
            assert!(!lab.cluster.store.cancel_kill(), "the manager was not killed at commit {nth}");
            assert_eq!(*starts.lock().unwrap(), ["tick-20231114-2215-1"], "commit {nth}, {point:?}");
            assert_eq!(states(lab), [RunState::Completed]);
        });
    }
}

#[test]
fn missed_runs_are_made_up_for_once_and_a_clock_that_goes_back_repeats_none() {
    with_tiny(1, |lab| {
        exit_immediately(lab, 0);
        let starts = record_starts(lab);
        every_minute(lab, &[]);
        eventually(MINUTE * 2, "the first run completes", || states(lab) == [RunState::Completed]);
        lab.cluster.manager.stop();
        advance(MINUTE * 3);
        lab.cluster.manager.start();
        advance(TIMEOUT);
        assert_eq!(states(lab), [RunState::Completed, RunState::Skipped, RunState::Skipped, RunState::Completed]);
        lab.server("s1").machine.set_clock_skew(-300_000);
        advance(MINUTE * 4);
        assert_eq!(starts.lock().unwrap().len(), 2);
        advance(MINUTE * 2);
        assert_eq!(starts.lock().unwrap().len(), 3);
    });
}
