//! Tests of tasks, and of `job run`.

mod changes;
mod schedules;

use super::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, with_tiny, words};
use api::view::{RunState, RunView};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// Waits until an instance runs, lets it print a line, and makes it exit.
fn finish(lab: &Lab, instance: &str, code: i32) {
    eventually(TIMEOUT, "the instance runs", || lab.pod(instance).is_some());
    lab.print(instance, &format!("about to exit with {code}"));
    let id = lab.pod(instance).unwrap().id;
    lab.cluster
        .servers
        .iter()
        .filter(|server| server.fakes.runtime.pid(id).is_some())
        .for_each(|server| server.fakes.runtime.simulate_exit(id, Some(code)));
}

/// Returns a list that gets the host name of every pod that is started from now on.
fn record_starts(lab: &Lab) -> Arc<Mutex<Vec<String>>> {
    let starts = Arc::new(Mutex::new(Vec::new()));
    for server in &lab.cluster.servers {
        let starts = Arc::clone(&starts);
        server.fakes.runtime.set_start_hook(Arc::new(move |pod| {
            starts.lock().unwrap().push(pod.hostname.clone());
            Ok(())
        }));
    }
    starts
}

fn runs(lab: &Lab, job: &str) -> Vec<RunView> {
    lab.get(&["job", "runs", job])
}

#[test]
fn a_server_that_restarts_on_failure_is_not_a_task() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 2 --name web --restart on-failure -- /bin/sleep 600");
        ok(lab, "job upgrade web -e A=1");
        assert!(lab.job("web").healthy == 2 && !lab.job("web").spec.is_task());
        ok(lab, "job add tiny 1 --name work --restart no --detach -- /bin/sleep 600");
        ok(lab, "job upgrade work --restart on-failure --detach");
        assert_eq!(lab.job("work").spec.task.as_ref().map(|task| task.retries), Some(api::spec::TaskRules::UNLIMITED));
    });
}

#[test]
fn a_task_runs_once_and_the_command_tells_how_it_ended() {
    with_tiny(1, |lab| {
        let starts = record_starts(lab);
        let once = lab.command(&words("job add tiny 1 --name once --restart no -- /bin/true")).start();
        finish(lab, "once/1", 0);
        assert!(once.wait(TIMEOUT).assert_code(0).stderr.contains("1/1 completed"));
        let failing = lab.command(&words("job add tiny 1 --name bad --restart on-failure:1 -- /bin/false")).start();
        finish(lab, "bad/1", 4);
        finish(lab, "bad/1", 3);
        let out = failing.wait(TIMEOUT).assert_code(3);
        assert!(out.stderr.contains("about to exit with 3") && !out.stderr.contains("healthy"), "{out}");
        fails(lab, "job add tiny 1 --name slow --deadline 5s -- /bin/sleep 600", 124, "within its deadline of 5s");
        lab.cluster.manager.crash();
        lab.server("s1").agent.crash();
        advance(Duration::from_secs(120));
        assert_eq!(*starts.lock().unwrap(), ["once-1", "bad-1", "bad-1", "slow-1"]);
        assert!(ok(lab, "why bad").stdout.contains("exit code 3") && ok(lab, "job list").stdout.contains("failed"));
        fails(
            lab,
            "job add tiny 1 --name web --after bad:completed -- /bin/sleep 600",
            6,
            "it comes after bad, which has failed",
        );
        let again = lab.command(&words("job restart bad")).start();
        finish(lab, "bad/1", 0);
        again.wait(TIMEOUT).assert_code(0);
        eventually(TIMEOUT, "the dependant starts", || lab.job("web").healthy == 1);
    });
}

#[test]
fn a_task_that_its_server_interrupted_is_not_started_again() {
    with_tiny(2, |lab| {
        let starts = record_starts(lab);
        let task = lab.command(&words("job add tiny 1 --name once --restart no --on s2 -- /bin/sleep 600")).start();
        eventually(TIMEOUT, "the task runs", || lab.pod("once/1").is_some());
        lab.server("s2").power_off();
        advance(Duration::from_secs(20));
        lab.server("s2").power_on();
        assert!(task.wait(TIMEOUT).assert_code(125).stderr.contains("was interrupted"));
        assert_eq!(starts.lock().unwrap().len(), 1);
    });
}

#[test]
fn job_run_has_the_jobs_settings_and_returns_its_tasks_exit_code() {
    with_tiny(1, |lab| {
        super::harness::run_with_stdin(lab, "secret add key", "hunter2").assert_code(0);
        ok(lab, "job add tiny 1 --name web -e A=1 --secret key -p 8080:80 --network-alias front -v /data -- /bin/sleep 600");
        let run = lab.command(&words("job run web -e B=2 -- /bin/migrate")).start();
        eventually(TIMEOUT, "the run starts", || runs(lab, "web").first().is_some_and(|run| run.state == RunState::Running));
        let name = runs(lab, "web")[0].name.clone().unwrap();
        let instance = format!("{name}/1");
        eventually(TIMEOUT, "its program runs", || lab.pod(&instance).is_some());
        let main = lab.pod(&instance).unwrap().containers.remove(0);
        assert!(main.argv == ["/bin/migrate"] && main.env.contains(&"A=1".to_owned()) && main.env.contains(&"B=2".to_owned()));
        assert_eq!(lab.read(&instance, "/run/secrets/key").as_deref(), Some("hunter2"));
        let template = lab.job(name.as_str()).spec.template;
        assert!(template.publish.is_empty() && template.naming.aliases.is_empty());
        finish(lab, &instance, 42);
        assert_eq!(run.wait(TIMEOUT).assert_code(42).stdout, "about to exit with 42\n");
        assert_eq!((runs(lab, "web")[0].exit_code, ok(lab, "job list -q").text()), (Some(42), "web"));
        fails(lab, &format!("job upgrade {name}"), 2, "is a run of job web");
        advance(Duration::from_secs(90));
        assert_eq!(ok(lab, &format!("logs {name}")).stdout.matches("about to exit with 42").count(), 1);
        assert!(!ok(lab, "volume list").stdout.contains(name.as_str()), "a run leaves no volume behind");
        ok(lab, "job delete web");
        fails(lab, &format!("job show {name}"), 3, "no job");
    });
}

#[test]
fn contradictory_and_invalid_settings_are_refused() {
    with_tiny(1, |lab| {
        for (flags, message) in [
            ("1 --restart always --retries 2", "leave out --restart always"),
            ("1 --parallelism 0", "never ends"),
            ("1 --tz UTC", "belong to a schedule"),
            ("1 --schedule nightly", "is not a cron expression"),
            ("1 --schedule @daily --tz Mars/Olympus", "is not a time zone"),
            ("1 --schedule @daily -p 80", "no published ports"),
            ("--global --group g", "runs on every server"),
        ] {
            fails(lab, &format!("job add tiny {flags} -- /bin/true"), 2, message);
        }
        assert_eq!(ok(lab, "job list -q").stdout, "");
    });
}
