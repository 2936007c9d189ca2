//! Tests that `why`, lists, filters, metrics and the overview agree about what is wrong.

use super::databases::{ADD, with_image};
use super::harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, with_tiny, words};
use api::{
    network::request_chain::Chain,
    view::{ContainerView, Explanation, InstanceState, JobState, ProblemKind, overview::Overview},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn get<T: serde::de::DeserializeOwned>(lab: &Lab, path: &str) -> T {
    block_on(lab.cluster.root.get(path)).unwrap()
}

fn problems(lab: &Lab) -> Vec<(String, ProblemKind)> {
    get::<Overview>(lab, "/v1/overview").problems.into_iter().map(|one| (one.name.to_string(), one.kind)).collect()
}

/// Ends a container's program with an error, and waits until it runs again.
fn crash(lab: &Lab, name: &str) {
    let ContainerView { id, started: before, .. } = lab.container(name);
    lab.server("s1").fakes.runtime.simulate_exit(id.unwrap(), Some(1));
    eventually(TIMEOUT, "it runs again", || {
        lab.containers().iter().any(|one| one.name == name && one.state == InstanceState::Running && one.started != before)
    });
}

/// Checks every view of the job `web`, whose only instance runs.
#[track_caller]
fn assert_web(lab: &Lab, is_failing: bool) {
    let (healthy, state) = if is_failing { (0, "recovering") } else { (1, "running") };
    for line in ["why web", "why web/1", "job list", "job show web", "ls"] {
        let text = ok(lab, line).stdout;
        assert_eq!(text.contains("failing"), is_failing, "{line}: {text}");
        assert!(!is_failing || !text.contains("healthy"), "{line}: {text}");
    }
    assert!(ok(lab, "job list").stdout.contains(&format!(" {healthy}/1 ")));
    assert!(ok(lab, "metrics").stdout.contains(&format!("roost_job_instances_healthy{{name=\"web\"}} {healthy}")));
    assert_eq!(ok(lab, &format!("ls -q --filter state={state}")).text(), "web/1");
    let listed: Vec<ContainerView> = get(lab, &format!("/v1/containers?state={state}"));
    assert_eq!(listed[0].state, InstanceState::Running, "the released field keeps its values");
    let overview: Overview = get(lab, "/v1/overview");
    assert_eq!((overview.healthy, overview.problem_count), (healthy, 1 - healthy));
    assert!(overview.problems.iter().all(|one| one.why.answer == lab.get::<Explanation>(&["why", "web"]).answer));
}

#[test]
fn every_view_shows_a_crash_loop_between_its_crashes() {
    // The third crash replaces the instance.
    for crashes in [2, 3] {
        with_tiny(1, move |lab| {
            ok(lab, "job add tiny 1 --name web --restart always -- /bin/sleep 600");
            assert_web(lab, false);
            for _ in 0..crashes {
                crash(lab, "web/1");
                advance(SECOND * 2);
                assert_web(lab, true);
            }
            let watch = lab.command(&words("job list -w")).start();
            advance(SECOND * 20);
            assert_web(lab, false);
            assert!(watch.stdout().contains("failing") && watch.stdout().contains("running"), "{}", watch.stdout());
        });
    }
}

#[test]
fn a_slow_crash_loop_is_a_problem_and_a_single_late_crash_is_not() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web --restart always -- /bin/sleep 600");
        advance(SECOND * 30);
        for is_failing in [false, true, true] {
            crash(lab, "web/1");
            advance(SECOND * 30);
            assert_web(lab, is_failing);
        }
        advance(SECOND * 40);
        assert_web(lab, false);
    });
}

#[test]
fn log_lines_are_only_in_their_own_field() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web --restart always -- /bin/sleep 600");
        ok(lab, "job add tiny 1 --name task --retries 0 --detach -- /bin/sleep 600");
        ok(lab, "run -d --name lone tiny /bin/sleep 600");
        advance(SECOND);
        crash(lab, "web/1");
        crash(lab, "web/1");
        for name in ["web/1", "task/1", "lone"] {
            lab.print(name, "private");
            lab.server("s1").fakes.runtime.simulate_exit(lab.container(name).id.unwrap(), Some(1));
        }
        advance(SECOND * 3);
        let asked = ["web", "web/1", "task", "lone"].map(|name| lab.get::<Explanation>(&["why", name]));
        let listed = get::<Overview>(lab, "/v1/overview").problems;
        assert_eq!(listed.len(), 3);
        for why in asked.into_iter().chain(listed.into_iter().map(|one| one.why)) {
            assert_eq!(why.last_lines, ["private"], "{why:?}");
            assert!(why.facts.ends_with(&why.last_lines), "released clients read only the facts: {why:?}");
            assert!(!format!("{} {:?} {:?}", why.answer, why.own_facts(), why.fix).contains("private"), "{why:?}");
        }
        assert!(ok(lab, "why web").stdout.contains("last lines:\n    private"));
    });
}

#[test]
fn a_schedule_has_a_problem_until_a_run_succeeds() {
    with_tiny(1, |lab| {
        lab.ok(&["job", "add", "tiny", "--name", "tick", "--schedule", "* * * * *", "--", "/bin/true"]);
        for (code, state) in [(2, JobState::RunFailed), (0, JobState::Scheduled)] {
            lab.server("s1").fakes.runtime.set_immediate_exit(Some(code));
            advance(SECOND * 70);
            assert_eq!(lab.job("tick").diagnosed().state, state);
            assert_eq!(ok(lab, "why tick").stdout.starts_with("the latest run of tick failed"), code != 0);
            assert_eq!(problems(lab).is_empty(), code == 0);
        }
    });
}

#[test]
fn a_container_waits_for_its_lost_server_and_a_job_needs_another() {
    with_tiny(2, |lab| {
        ok(lab, "run -d s2:lone tiny -- /bin/sleep 600");
        ok(lab, "job add tiny 2 --name web -r 1 -- /bin/sleep 600");
        lab.server("s2").power_off();
        let expected = [("web".to_owned(), ProblemKind::Unplaced), ("lone".to_owned(), ProblemKind::Blocked)];
        eventually(TIMEOUT, "both have a problem", || problems(lab) == expected);
        assert_eq!(lab.job("web").diagnosed().state, JobState::Waiting);
        let problem = lab.get::<serde_json::Value>(&["why", "lone"])["problem"].clone();
        assert_eq!(problem["code"], "blocked", "{problem}");
        assert_eq!(problem["cause"]["code"], "server_lost", "{problem}");
        assert_eq!(problem["cause"]["object"]["name"], "s2", "{problem}");
    });
}

#[test]
fn a_new_balancer_is_starting_and_one_that_crashes_is_not() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web --health-tcp 80 -- /bin/sleep 600");
        let adding = lab.command(&words("lb add nginx s1 -n front -u web.example --image tiny --backend job:web:80")).start();
        let faults = || {
            let links = block_on(lab.cluster.root.get::<Chain>("/v1/chains/front")).unwrap_or_default().links;
            Vec::from_iter(links.iter().filter(|link| link.fault.is_some()).map(|link| link.starting))
        };
        lab.server("s1").fakes.runtime.faults.fail("ensure", 4, driver::DriverError::retryable("busy"));
        eventually(TIMEOUT, "the balancer starts", || faults() == [true]);
        assert_eq!(problems(lab), []);
        adding.wait(TIMEOUT).assert_code(0);
        crash(lab, "front");
        advance(SECOND);
        assert!(faults().contains(&false) && ok(lab, "lb list").stdout.contains("recovering"));
    });
}

#[test]
fn a_database_is_mentioned_only_to_its_clients() {
    with_image(2, |lab| {
        lab.import("tiny");
        lab.ok(&words(ADD));
        for (name, value, is_client) in [("a", "dbus", false), ("b", "db.example.org", false), ("c", "pg://db:5432", true)] {
            ok(lab, &format!("run -d s2:{name} tiny -e TO={value} -- /bin/sleep 600"));
            assert_eq!(ok(lab, &format!("why {name}")).stdout.contains("roost db allow"), is_client, "{value}");
        }
    });
}
