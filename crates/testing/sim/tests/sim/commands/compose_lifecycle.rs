//! Tests how the services of a Compose project stop, start and fail.

use super::{
    compose::{CHANGE, command, compose, end, project, running},
    harness::{Lab, TIMEOUT, advance, eventually, ok, with_tiny},
};
use api::view::InstanceState;
use std::time::Duration;

const CHECKED: &str = "healthcheck: {test: ready, interval: 1s}";
const AFTER_MIGRATION: &str = "depends_on: {migrate: {condition: service_completed_successfully}}";

fn state(lab: &Lab, service: &str) -> InstanceState {
    lab.container(&format!("shop-{service}/1")).state
}

fn answer_checks(lab: &Lab, code: i32) {
    lab.server("s1").fakes.runtime.set_script(Box::new(move |_, _| (code, b"no tables yet\n".to_vec())));
}

fn crash(lab: &Lab, service: &str) {
    end(lab, &running(lab, &format!("shop-{service}/")), 3);
    advance(Duration::from_secs(5));
}

#[test]
fn an_instance_outlasts_stops_restarts_pauses_and_kills() {
    with_tiny(2, |lab| {
        project(lab, &[("web", "restart: always, depends_on: [db]"), ("db", "init: true")], "");
        compose(lab, "create", 0);
        assert!(lab.containers().is_empty());
        compose(lab, "start web", 0);
        let first = lab.container("shop-web/1");
        for (line, expected, restarts) in [
            ("stop", InstanceState::Exited, 0),
            ("start", InstanceState::Running, 1),
            ("restart -t 1", InstanceState::Running, 2),
            ("pause", InstanceState::Frozen, 2),
            ("unpause web", InstanceState::Running, 2),
            ("kill", InstanceState::Exited, 2),
            ("up -d", InstanceState::Running, 3),
            ("stop db", InstanceState::Running, 3),
            ("restart web", InstanceState::Running, 4),
            ("rm -f", InstanceState::Running, 4),
        ] {
            compose(lab, line, 0);
            let now = lab.container("shop-web/1");
            assert_eq!((now.id, now.state, now.restarts), (first.id, expected, restarts), "{line}");
        }
        assert_eq!(ok(lab, "job list -q").text(), "shop-web");
        compose(lab, "stop -t 2d", 2);
        compose(lab, "stop wbe", 3);
        compose(lab, "rm -s", 2);
        compose(lab, "rm -sf", 0);
        assert!(lab.containers().is_empty());
    });
}

#[test]
fn a_service_is_restarted_only_as_its_policy_says() {
    with_tiny(1, |lab| {
        project(lab, &[("never", "restart: 'no'"), ("once", "restart: 'on-failure:1'")], "");
        compose(lab, "up -d", 0);
        ["never", "once", "once"].iter().for_each(|service| crash(lab, service));
        advance(CHANGE);
        let seen =
            ["shop-never/1", "shop-once/1"].map(|name| lab.container(name)).map(|one| (one.state, one.exit_code, one.restarts));
        assert_eq!(seen, [(InstanceState::Exited, Some(3), 0), (InstanceState::Exited, Some(3), 1)]);
        assert!(compose(lab, "up -d", 0).stderr.contains("unchanged at revision 1"));
        assert_eq!([state(lab, "never"), state(lab, "once")], [InstanceState::Running; 2]);
    });
}

/// A one-off service that has completed must not fail `--wait` (docker/compose#11638).
#[test]
fn one_off_services_run_again_before_their_dependants() {
    with_tiny(1, |lab| {
        project(lab, &[("migrate", "init: true"), ("web", AFTER_MIGRATION)], "");
        for line in ["up --wait", "start", "up -d", "up -d --force-recreate"] {
            let started = command(lab, line).start();
            let migration = running(lab, "shop-migrate/");
            advance(Duration::from_secs(3));
            assert!(lab.job("shop-web").instances.iter().all(|one| one.pid.is_none()), "{line}");
            end(lab, &migration, 0);
            started.wait(CHANGE).assert_code(0);
            assert_eq!(lab.job("shop-web").healthy, 1, "{line}");
            compose(lab, "stop", 0);
        }
    });
}

#[test]
fn a_slow_first_start_is_left_running() {
    with_tiny(1, |lab| {
        project(lab, &[("db", CHECKED), ("web", "depends_on: {db: {condition: service_healthy}}")], "");
        answer_checks(lab, 1);
        let up = command(lab, "up -d").start();
        let first = running(lab, "shop-db/");
        let late = up.wait(CHANGE).assert_code(6);
        assert!(late.stderr.contains("its health check fails") && late.stderr.contains("nothing is rolled back"), "{late}");
        compose(lab, "up --wait", 6);
        answer_checks(lab, 0);
        running(lab, "shop-web/");
        compose(lab, "up --wait", 0);
        assert_eq!(lab.container("shop-db/1").pid, first.pid);
    });
}

/// A service may crash before it becomes healthy (docker/compose#11030).
#[test]
fn crashes_are_tolerated_in_a_first_start_but_not_in_an_upgrade() {
    with_tiny(1, |lab| {
        let exit_with = |code| lab.server("s1").fakes.runtime.set_immediate_exit(code);
        project(lab, &[("web", "restart: always")], "");
        exit_with(Some(1));
        let up = command(lab, "up -d").start();
        eventually(TIMEOUT, "it crashes", || lab.containers().iter().any(|one| one.restarts > 4));
        exit_with(None);
        up.wait(CHANGE).assert_code(0);

        let first = lab.container("shop-web/1");
        project(lab, &[("web", "restart: always, user: '1'")], "");
        exit_with(Some(1));
        command(lab, "up -d").start().wait(TIMEOUT).assert_code(7);
        assert_eq!(running(lab, "shop-web/").pid, first.pid);

        project(lab, &[("web", "restart: always")], "");
        crash(lab, "web");
        compose(lab, "up --wait", 1);
    });
}

#[test]
fn notes_are_shown_once_and_name_no_foreign_flags() {
    with_tiny(1, |lab| {
        project(lab, &[("a", "volumes: [/data, 'kept:/kept']"), ("b", "volumes: [/data]")], "volumes: {kept: }");
        let [first, second, down] = ["up -d", "up -d", "down"].map(|line| compose(lab, line, 0).stderr);
        assert_eq!((first.matches("keeps /data").count(), second.lines().count()), (1, 1), "{first}{second}");
        assert!(!first.contains("--tmpfs") && !down.contains("--remove-data"), "{first}{down}");
    });
}

#[test]
fn a_failed_first_migration_leaves_the_database_running() {
    with_tiny(1, |lab| {
        project(lab, &[("db", "init: true"), ("migrate", "depends_on: [db]"), ("web", AFTER_MIGRATION)], "");
        for (code, services) in [(1, "db"), (0, "db\nweb")] {
            let up = command(lab, "up -d").start();
            end(lab, &running(lab, "shop-migrate/"), code);
            up.wait(CHANGE).assert_code(code);
            assert_eq!(compose(lab, "ps --services", 0).text(), services);
        }
    });
}

#[test]
fn a_signal_that_reaches_no_process_is_an_error() {
    with_tiny(2, |lab| {
        project(lab, &[("web", "deploy: {placement: {constraints: [node.hostname == s2]}}")], "");
        compose(lab, "up -d", 0);
        lab.server("s2").power_off();
        advance(CHANGE);
        let refused = compose(lab, "kill -s HUP web", 4);
        assert!(refused.stderr.contains("no signal was sent"), "{refused}");
    });
}

#[test]
fn a_rollback_does_not_replace_a_deleted_external_volume_with_an_empty_one() {
    with_tiny(1, |lab| {
        ok(lab, "volume add rows --server s1");
        project(lab, &[("db", "volumes: ['rows:/rows'], restart: always")], "volumes: {rows: {external: true}}");
        compose(lab, "up -d", 0);
        project(lab, &[("db", "restart: always")], "");
        ok(lab, &format!("apply -f {}/shop/compose.yaml --confirm-within 1h", lab.files().display()));
        advance(Duration::from_secs(30));
        ok(lab, "volume delete rows --force");
        let undone = lab.command(&["stack", "undo", "shop"]).start().wait(Duration::from_secs(900));
        assert!(undone.code != 0 && undone.stderr.contains("the external volume rows does not exist"), "{undone}");
        assert_eq!(ok(lab, "volume list -q").text(), "");
    });
}

#[test]
fn going_back_says_that_the_data_stays() {
    with_tiny(1, |lab| {
        for version in 1..=2 {
            let settings = format!("environment: [V={version}]");
            project(lab, &[("db", &format!("volumes: ['rows:/rows'], {settings}")), ("web", &settings)], "volumes: {rows: }");
            compose(lab, "up -d", 0);
        }
        let undone = lab.command(&["stack", "undo", "shop"]).start().wait(CHANGE).assert_code(0);
        let warned: Vec<_> = undone.stderr.lines().filter(|line| line.contains("is not rolled back")).collect();
        assert!(matches!(warned[..], [line] if line.contains("shop-db")), "{undone}");
        let back = lab.command(&["job", "rollback", "shop-db"]).start().wait(CHANGE).assert_code(0);
        assert!(back.stderr.contains("the data of shop-db is not rolled back"), "{back}");
    });
}
