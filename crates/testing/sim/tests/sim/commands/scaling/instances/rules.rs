//! Tests the commands for rules, their refusals, and what they report.

use super::{Load, count};
use crate::commands::harness::{TIMEOUT, advance, eventually, fails, ok, with_tiny, words};
use api::{plan::Wanted, resource::autoscaler::AutoscalerView};
use std::time::Duration;

#[test]
fn a_rule_is_added_changed_and_deleted() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web --memory 64M -- /bin/sleep 600");
        lab.roost(&words("autoscale add web --min 2 --max 5 --dry-run")).assert_code(2);
        assert_eq!(count(lab), 1);
        let out = ok(lab, "autoscale add web --min 2 --max 5").to_string();
        assert!(out.contains("job web scales from 2 to 5 instances, aiming at cpu 70%"), "{out}");
        assert_eq!(count(lab), 2);
        ok(lab, "autoscale set web --min 3 --cpu none --memory 60% --connections 100");
        let list = ok(lab, "autoscaler list").stdout;
        assert!(list.contains("memory 60%, connections 100") && list.contains("/3"), "{list}");
        assert!(ok(lab, "autoscale show web").stdout.contains("5m"));
        ok(lab, "autoscale delete web");
        assert_eq!((count(lab), lab.get::<Vec<AutoscalerView>>(&words("autoscale list"))), (3, Vec::new()));
        ok(lab, "autoscale add web --max 2");
        assert_eq!(count(lab), 2);
        ok(lab, "job delete web");
        fails(lab, "autoscale show web", 3, "no autoscaler web");
    });
}

#[test]
fn rules_that_cannot_work_are_refused() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 2 --name web --cpus 1 -- /bin/sleep 600");
        ok(lab, "job add tiny --global --name each -- /bin/sleep 600");
        ok(lab, "job add tiny 1 --name once --restart no --detach -- /bin/sleep 600");
        lab.ok(&["job", "add", "tiny", "1", "--name", "nightly", "--schedule", "0 3 * * *", "--", "/bin/true"]);
        ok(lab, "run -d --name lone tiny /bin/sleep 600");
        for (arguments, code, message) in [
            ("wbe --max 3", 3, "web"),
            ("lone --max 3", 3, "roost job add lone 1"),
            ("each --max 3", 2, "because it is global"),
            ("once --max 3", 2, "because it is a task"),
            ("nightly --max 3", 2, "runs on a schedule"),
            ("web --min 0 --max 3", 2, "--zero-after 15m"),
            ("web --min 4 --max 3", 2, "above the maximum"),
            ("web --max 3 --cpu 0.5", 2, "not a percentage"),
            ("web --max 3 --cpu 95%", 2, "at most 90%"),
            ("web --max 3 --memory 50%", 2, "job web has none"),
            ("web --max 3 --requests 10", 2, "load balancer"),
            ("web --max 3 --zero-after 1m", 2, "load balancer"),
        ] {
            fails(lab, &format!("autoscale add {arguments}"), code, message);
        }
        fails(lab, "autoscale set web --max 3", 3, "roost autoscale --help");
        ok(lab, "autoscale add web --max 3");
        fails(lab, "autoscale add web --max 4", 4, "roost autoscale show web");
        fails(lab, "autoscale set web", 2, "no setting");
        fails(lab, "job scale web 3", 4, "roost autoscale set web --min 3");
        fails(lab, "job scale web 99", 4, "roost autoscale set web --min 99 --max 99");
        fails(lab, "job scale web 0", 4, "roost job stop web");
        fails(lab, "job upgrade web --restart no", 4, "roost autoscale delete web");
        assert_eq!((count(lab), lab.job("web").spec.revision), (2, 1));
    });
}

#[test]
fn the_maximum_is_reported_once_with_the_count_that_is_needed() {
    with_tiny(1, |lab| {
        let mut load = Load::start(lab, 2, "--max 3 --warmup 1s");
        load.run(2_500, 30);
        assert_eq!(load.counts, [2, 3]);
        let (why, events) = (ok(lab, "why web").stdout, ok(lab, "events").stdout);
        let reason = "which needs 5 instances, but the maximum is 3";
        assert!(why.contains(reason) && why.contains("scaled from 2 to 3") && why.contains("set web --max 5"), "{why}");
        assert_eq!(events.matches(reason).count(), 1, "{events}");
        let metrics = ok(lab, "metrics").stdout;
        for series in [
            r#"roost_autoscaler_desired_instances{name="web"} 5"#,
            r#"roost_autoscaler_changes_total{name="web"} 1"#,
            r#"roost_autoscaler_state{name="web",state="at-maximum"} 1"#,
        ] {
            assert!(metrics.contains(series), "{series}\n{metrics}");
        }
    });
}

#[test]
fn scaling_stops_at_the_quota_and_says_so() {
    with_tiny(1, |lab| {
        ok(lab, "project set default --instances 3");
        let mut load = Load::start(lab, 2, "--max 9 --warmup 1s");
        load.run(2_500, 30);
        assert_eq!(load.counts, [2, 3]);
        let why = ok(lab, "why web").stdout;
        assert!(why.contains("the quota of project default for instances is 3") && !why.contains("--max"), "{why}");
    });
}

#[test]
fn a_count_without_room_is_stored_and_falls_again() {
    with_tiny(2, |lab| {
        ok(lab, "job add tiny 2 --name web --cpus 1 -r 1 -- /bin/sleep 600");
        let mut load = Load::add_rule(lab, "--max 20 --warmup 1s --down-after 5s");
        load.run(8_000, 15);
        assert_eq!(lab.job("web").waiting.len(), 2);
        let reason = "no server has room for 2 of 4 instances";
        assert!(ok(lab, "why web").stdout.contains(reason) && ok(lab, "events").stdout.contains(reason));
        load.run(400, 20);
        assert_eq!(load.counts, [2, 4, 1]);
        assert!(ok(lab, "autoscale set web --min 3").stderr.contains("warning: cannot place 1 of 3 instances"));
    });
}

#[test]
fn connections_add_instances_and_a_surplus_instance_waits_for_its_own() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web --drain-timeout 1m -- /bin/sleep 600");
        ok(lab, "autoscale add web --max 9 --connections 10 --down-after 2s");
        let connect = |name: &str, count| lab.server("s1").fakes.network.set_connections(lab.pod(name).unwrap().id, count);
        // The connections stay with the first instance, which must not make the job grow further.
        connect("web/1", 30);
        advance(Duration::from_secs(20));
        assert_eq!(count(lab), 3);
        connect("web/1", 0);
        connect("web/3", 1);
        eventually(TIMEOUT, "the count falls", || count(lab) == 1);
        advance(Duration::from_secs(10));
        assert_eq!((lab.container("web/3").wanted, lab.pods("s1").len()), (Some(Wanted::Drain), 2));
        connect("web/3", 0);
        eventually(TIMEOUT, "the drained instance stops", || lab.pods("s1").len() == 1);
    });
}

#[test]
fn only_running_jobs_with_a_rule_are_sampled_and_a_steady_load_writes_nothing() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name other -- /bin/sleep 600");
        let (faults, other) = (&lab.server("s1").fakes.inspect.faults, lab.pod("other/1").unwrap().id);
        let mut load = Load::start(lab, 1, "--max 5 --warmup 1s");
        let web = lab.pod("web/1").unwrap().id;
        let readings = |id| faults.calls().iter().filter(|call| **call == format!("used {id}")).count();
        let before = (readings(other), readings(web), lab.cluster.store.commits());
        load.run(500, 15);
        // Every instance is read once in 15 s for `roost stats`.
        assert_eq!((readings(other), readings(web), lab.cluster.store.commits()), (before.0 + 1, before.1 + 16, before.2));
        ok(lab, "job stop web");
        ok(lab, "autoscale set web --min 2");
        advance(Duration::from_secs(10));
        assert_eq!((lab.pods("s1").len(), &lab.json(&words("autoscale show web"))["status"]["state"]), (1, &"stopped".into()));
        ok(lab, "job start web");
        assert_eq!(lab.job("web").running, 2);
    });
}
