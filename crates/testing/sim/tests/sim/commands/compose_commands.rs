//! Tests `roost compose run`, an `up` without `-d`, and the commands that describe a project's containers.

use super::{
    compose::{CHANGE, command, compose, end, project, running, write},
    harness::{Lab, advance, ok, with_tiny},
};
use std::time::Duration;

/// Starts a run in the background, and returns its container's name.
fn run(lab: &Lab, line: &str) -> String {
    compose(lab, &format!("run -d {line}"), 0).text().to_owned()
}

#[test]
fn a_run_has_the_present_files_and_leaves_its_service_alone() {
    with_tiny(2, |lab| {
        let declare = |word: &str| {
            let web =
                format!("environment: {{MODE: {word}}}, secrets: [key], configs: [motd], ports: ['8080:80'], restart: always");
            project(lab, &[("web", &web)], &format!("secrets: {{key: {{file: key}}}}\nconfigs: {{motd: {{content: {word}}}}}"));
            write(lab, "key", word);
        };
        declare("production");
        compose(lab, "up -d", 0);
        let before = lab.container("shop-web/1");
        declare("testing");
        let name = run(lab, "--rm -p 8081:81 web");
        for (container, word) in [(name.as_str(), "testing"), ("shop-web/1", "production")] {
            assert_eq!(["/run/secrets/key", "/motd"].map(|path| lab.read(container, path).unwrap()), [word; 2]);
            assert!(ok(lab, &format!("inspect {container}")).stdout.contains(&format!("MODE={word}")));
        }
        assert_eq!(Vec::from_iter(lab.container(&name).publish.iter().map(|port| port.host)), [8081]);

        end(lab, &lab.container(&name), 0);
        advance(Duration::from_secs(10));
        declare("production");
        compose(lab, "up -d", 0);
        assert_eq!((ok(lab, "secret list -q").text(), compose(lab, "ps -aq", 0).text()), ("shop-key", "shop-web/1"));
        assert_eq!(lab.container("shop-web/1").pid, before.pid);
    });
}

#[test]
fn a_run_goes_to_the_data_and_follows_the_constraints() {
    with_tiny(3, |lab| {
        let db = ("db", "volumes: ['data:/data'], deploy: {placement: {constraints: [node.hostname == s3]}}");
        project(lab, &[db, ("tool", "volumes: ['cache:/cache']")], "volumes: {data: , cache: }");
        let first = run(lab, "db");
        lab.write(&first, "/data/rows", "kept");
        assert_eq!(lab.container(&run(lab, "tool")).server.unwrap().as_str(), "s3");
        assert_eq!(lab.read(&run(lab, "-v data:/in -v other:/out tool"), "/in/rows").as_deref(), Some("kept"));
        assert!(compose(lab, "run -d -v ./backup:/backup db", 4).stderr.contains("db runs on s3"));

        compose(lab, "up -d --remove-orphans", 0);
        assert!(compose(lab, "down -v", 0).stderr.contains(&first));
        assert_eq!(lab.read(&first, "/data/rows").as_deref(), Some("kept"));
        compose(lab, "down -v --remove-orphans", 0);
        assert_eq!((lab.containers().len(), ok(lab, "volume list -q").text()), (0, "other"));
    });
}

#[test]
fn runs_that_start_together_share_their_dependency() {
    with_tiny(1, |lab| {
        project(lab, &[("db", "init: true"), ("tool", "depends_on: [db]")], "");
        for started in [(); 3].map(|()| command(lab, "run -d tool").start()) {
            started.wait(CHANGE).assert_code(0);
        }
        assert_eq!((compose(lab, "ps -q", 0).text(), lab.containers().len()), ("shop-db/1", 4));
    });
}

/// In docker/compose#10233, the end of the migration stops the tests.
#[test]
fn up_returns_the_exit_code_of_the_tests_and_prints_only_their_new_output() {
    with_tiny(1, |lab| {
        let tests = ("tests", "depends_on: {migrate: {condition: service_completed_successfully}}");
        project(lab, &[("db", "restart: always"), ("migrate", "init: true"), tests], "");
        for code in [3, 0] {
            let up = command(lab, "up --exit-code-from tests --no-log-prefix").start();
            end(lab, &running(lab, "shop-migrate/"), 0);
            advance(Duration::from_secs(5));
            lab.print("shop-tests/1", &format!("result {code}"));
            end(lab, &lab.container("shop-tests/1"), code);
            assert_eq!(up.wait(CHANGE).assert_code(code).stdout, format!("result {code}\n"));
            assert_eq!(compose(lab, "ps -q", 0).text(), "");
            advance(Duration::from_secs(1));
        }
    });
}

/// In docker/compose#9778, tests that never ran count as successful.
#[test]
fn up_fails_if_the_tests_never_run() {
    with_tiny(1, |lab| {
        let tests = ("tests", "depends_on: {migrate: {condition: service_completed_successfully}}");
        project(lab, &[("db", "init: true"), ("migrate", "init: true"), tests], "");
        let up = command(lab, "up --exit-code-from tests").start();
        advance(Duration::from_secs(5));
        end(lab, &running(lab, "shop-migrate/"), 9);
        up.wait(CHANGE).assert_code(1);
        assert_eq!(compose(lab, "ps -q", 0).text(), "");
    });
}

#[test]
fn each_way_of_waiting_ends_with_its_own_exits() {
    with_tiny(1, |lab| {
        project(lab, &[("a", "init: true"), ("b", "init: true")], "");
        for (line, code) in [("up", 0), ("up --abort-on-container-failure", 5), ("wait a b --down-project", 5)] {
            compose(lab, "up -d", 0);
            let waiting = command(lab, line).start();
            for (name, code) in [("shop-a/1", 0), ("shop-b/1", 5)] {
                advance(Duration::from_secs(5));
                end(lab, &lab.container(name), code);
            }
            assert!(waiting.wait(CHANGE).assert_code(code).to_string().contains("b exited with code 5"));
        }
        assert!(lab.containers().is_empty());
    });
}

#[test]
fn top_port_and_images_describe_each_service_of_a_pod() {
    with_tiny(1, |lab| {
        project(
            lab,
            &[("vpn", "ports: ['8080-8081:80-81', '127.0.0.1:5353:53/udp']"), ("app", "network_mode: 'service:vpn'")],
            "",
        );
        compose(lab, "up -d", 0);
        let top = compose(lab, "top app", 0).stdout;
        assert!(top.contains("/bin/app") && !top.contains("/bin/main"), "{top}");
        assert_eq!(compose(lab, "port vpn 81", 0).text(), "0.0.0.0:8081");
        assert_eq!(compose(lab, "port --protocol udp vpn 53", 0).text(), "127.0.0.1:5353");
        assert_eq!(compose(lab, "images", 0).stdout.matches("tiny").count(), 2);
        assert_eq!(compose(lab, "images -q", 0).stdout.lines().count(), 1);
        for (line, code) in [("port vpn 53", 3), ("top vnp", 3), ("cp a b", 2), ("cp --index 2 app:/a b", 3), ("push", 0)] {
            compose(lab, line, code);
        }
    });
}

#[test]
fn a_run_that_has_ended_holds_no_port_and_shares_no_anonymous_volume() {
    with_tiny(1, |lab| {
        project(lab, &[("web", "ports: ['8080:80'], volumes: ['app:/app', /app/modules]")], "volumes: {app: }");
        for _ in 0..2 {
            let name = run(lab, "--service-ports web");
            assert!(!ok(lab, &format!("inspect {name}")).stdout.contains("shop_web_app.modules"));
            end(lab, &lab.container(&name), 0);
            advance(Duration::from_secs(5));
        }
        compose(lab, "up -d", 0);
        assert!(compose(lab, "run -d --service-ports web", 4).stderr.contains("belongs to the service web"));
        assert_eq!((lab.containers().len(), ok(lab, "volume list -q").stdout.matches("shop.run.").count()), (3, 2));
        compose(lab, "down -v --remove-orphans", 0);
        assert_eq!(ok(lab, "volume list -q").text(), "");
    });
}
