//! Tests that the log of a job includes its removed instances on all servers, and that a crash leaves its exit code.

use super::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, with_tiny, words};
use std::time::Duration;

/// Makes an instance print a line, and lets time pass so that the next line is later.
fn print(lab: &Lab, instance: &str, text: &str) {
    lab.print(instance, text);
    advance(Duration::from_millis(10));
}

/// Returns the lines that a command prints, without the names of their instances.
fn texts(lab: &Lab, line: &str) -> Vec<String> {
    ok(lab, line).stdout.lines().map(|line| line.rsplit(" | ").next().unwrap().to_owned()).collect()
}

#[test]
fn a_line_of_the_first_version_is_found_after_five_upgrades_on_another_server() {
    with_tiny(3, |lab| {
        ok(lab, "addjob tiny 1 --name web -- /bin/sleep 1");
        print(lab, "web/1", "version-1");
        let first = lab.container("web/1");
        let server = first.server.unwrap().to_string();
        ok(lab, &format!("drain {server}"));
        for version in 2..=6 {
            ok(lab, &format!("upgradejob web --monitor 1s -- /bin/sleep {version}"));
            // The replaced instance may still be stopping. The one that the drain has started printed nothing.
            let printed = (version > 2).then(|| format!("version-{}", version - 1));
            assert_eq!(texts(lab, "logs --previous web/1"), Vec::from_iter(printed));
            print(lab, "web/1", &format!("version-{version}"));
        }
        assert!(lab.pods(&server).is_empty());
        lab.server(&server).agent.crash();
        advance(Duration::from_secs(3));
        assert_eq!(ok(lab, "logs web --since 1h --grep version-1").stdout, "version-1\n");
        let found = lab.json(&words("logs web --grep version-1"));
        assert_eq!((&found["server"], &found["instance"]), (&server.as_str().into(), &first.id.unwrap().to_string().into()));
        let all: Vec<String> = (1..=6).map(|version| format!("version-{version}")).collect();
        assert_eq!(texts(lab, "logs web"), all);
        assert_eq!(texts(lab, "logs web --tail 2"), all[4..]);
        assert_eq!(texts(lab, &format!("logs {server}:web")), all[..1]);
        assert_eq!(texts(lab, "logs web/1"), all[5..]);
        assert_eq!(texts(lab, "logs --previous web/1"), all[4..5]);
        assert!(texts(lab, "logs web --grep version.1").is_empty(), "the text is not a regular expression");
        fails(lab, &format!("logs web --grep {}", "x".repeat(1025)), 2, "at most 1024");
    });
}

#[test]
fn logs_outlive_their_job_and_a_silent_server_is_named() {
    with_tiny(3, |lab| {
        ok(lab, "addjob tiny 3 --name web --strategy spread -- /bin/sleep 600");
        let on = |server: &str| lab.instances_on("web", server)[0].name.clone();
        for (server, text) in [("s3", "a"), ("s1", "b"), ("s2", "c"), ("s3", "d"), ("s1", "e")] {
            print(lab, &on(server), text);
        }
        assert_eq!(texts(lab, &format!("logs {} --grep a --tail 1", on("s3"))), ["a"]);
        ok(lab, "job delete web");
        eventually(TIMEOUT, "the instances are gone", || lab.containers().is_empty());
        assert_eq!(texts(lab, "logs web"), ["a", "b", "c", "d", "e"]);
        assert_eq!(texts(lab, "logs web --tail 1"), ["c", "d", "e"]);
        assert_eq!(texts(lab, "logs -f web"), ["a", "b", "c", "d", "e"]);
        assert!(texts(lab, "logs web --grep nothing").is_empty());
        fails(lab, "logs wbe", 3, "no container wbe");

        advance(Duration::from_secs(120));
        ok(lab, "addjob tiny 1 --name web --on s1 -- /bin/sleep 600");
        print(lab, "web/1", "f");
        assert_eq!(texts(lab, "logs web").len(), 6, "a job that is created again continues the log");
        assert_eq!(texts(lab, "logs web --since 1m"), ["f"]);

        let warning = "warning: server s2 does not answer, so any logs on it are left out\n";
        lab.server("s2").agent.pause();
        let out = ok(lab, "logs web");
        assert!(out.stdout.lines().count() == 5 && out.stderr == warning && out.elapsed < TIMEOUT, "{out}");
        lab.server("s2").power_off();
        advance(Duration::from_secs(30));
        let out = ok(lab, "logs web");
        assert!(out.stderr == warning && out.elapsed < Duration::from_secs(1), "{out}");
        fails(lab, "logs s2:web", 8, "server s2 does not answer");
    });
}

#[test]
fn following_survives_an_agents_restart_and_ends_with_the_last_line() {
    with_tiny(2, |lab| {
        ok(lab, "addjob tiny 1 --name web --on s2 -- /bin/sleep 600");
        ["kept 0", "kept 1"].into_iter().for_each(|text| print(lab, "web/1", text));
        let following = lab.command(&words("logs -f web --tail 1 --grep kept")).start();
        eventually(TIMEOUT, "the tail", || following.stdout() == "kept 1\n");
        ["kept 2", "dropped"].into_iter().for_each(|text| print(lab, "web/1", text));
        eventually(TIMEOUT, "a new line", || following.stdout().ends_with("kept 2\n"));
        lab.server("s2").agent.crash();
        print(lab, "web/1", "kept 3");
        eventually(TIMEOUT, "the line that was written meanwhile", || following.stdout().ends_with("kept 3\n"));
        lab.print("web/1", "kept 4");
        ok(lab, "job delete web");
        let out = following.wait(TIMEOUT).assert_code(0);
        assert_eq!(out.stdout, "kept 1\nkept 2\nkept 3\nkept 4\n");
        assert_eq!(out.stderr.matches("server s2 does not answer").count(), 1, "{out}");
    });
}

#[test]
fn the_log_of_a_job_includes_its_runs() {
    with_tiny(2, |lab| {
        ok(lab, "addjob tiny 1 --name web -- /bin/sleep 600");
        print(lab, "web/1", "serving");
        let running = lab.command(&words("job run web -- /bin/migrate")).start();
        let run = || lab.containers().into_iter().map(|one| one.name).find(|name| name != "web/1" && lab.pod(name).is_some());
        eventually(TIMEOUT, "the run has started", || run().is_some());
        let instance = run().unwrap();
        print(lab, &instance, "migrated");
        let view = lab.container(&instance);
        lab.server(view.server.unwrap().as_str()).fakes.runtime.simulate_exit(view.id.unwrap(), Some(0));
        running.wait(TIMEOUT).assert_code(0);
        advance(Duration::from_secs(120));
        assert_eq!(lab.containers().len(), 1, "the run's instance has been removed");
        assert_eq!(texts(lab, "logs web"), ["serving", "migrated"]);
        assert_eq!(texts(lab, &format!("logs {}", instance.trim_end_matches("/1"))), ["migrated"]);
    });
}

#[test]
fn events_and_why_show_a_crash_after_the_instance_has_recovered() {
    with_tiny(1, |lab| {
        ok(lab, "addjob tiny 1 --name web --restart always -- /bin/sleep 600");
        let id = lab.container("web/1").id.unwrap();
        lab.server("s1").fakes.runtime.simulate_exit(id, Some(139));
        advance(Duration::from_secs(5));
        assert_eq!(lab.pod("web/1").unwrap().id, id);
        let events = ok(lab, "events --since 1h").stdout;
        assert_eq!(events.matches("ended with exit code 139 (SIGSEGV), will be started again").count(), 1, "{events}");
        for target in ["web", "web/1"] {
            let why = ok(lab, &format!("why {target}")).stdout;
            assert!(why.contains("last crashed") && why.contains("with exit code 139 (SIGSEGV)"), "{why}");
        }
    });
}
