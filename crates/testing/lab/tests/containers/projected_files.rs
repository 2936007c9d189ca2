//! Tests configs and secrets: how they are projected into containers as files, and what happens when they change.

use lab::{Lab, TestCommand, command_line::fails, eventually, is_long};
use std::{collections::BTreeMap, process::Command, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A script that prints its config file at start-up and on every SIGHUP.
const PRINT_CONFIG: &str = "trap 'cat /etc/app.conf' HUP; cat /etc/app.conf; while :; do sleep 600 & wait $!; done";
/// A secret value that appears in no other data on the machine.
const CANARY: &str = "canary-8f1d6c2b9e";

fn run_with_stdin(lab: &Lab, words: &[&str], text: &str) {
    lab.command(words).stdin(text).run().assert_code(0);
}

fn last_line(lab: &Lab, instance: &str) -> String {
    lab.ok(&["logs", "--tail", "1", instance]).text().to_owned()
}

#[test]
fn a_changed_config_reaches_and_signals_every_instance() {
    let lab = Lab::with_tiny(3);
    let count = if is_long() { 50 } else { 9 };
    run_with_stdin(&lab, &["config", "add", "app"], "one\n");
    let job =
        ["addjob", "tiny", &count.to_string(), "--name", "web", "--config", "app:/etc/app.conf", "--on-change", "signal:HUP"];
    lab.ok(&[&job[..], &["--", "/bin/sh", "-c", PRINT_CONFIG]].concat());
    let processes = || -> BTreeMap<String, Option<u32>> {
        lab.containers().into_iter().map(|instance| (instance.name, instance.pid)).collect()
    };
    let before = processes();
    assert_eq!(before.len(), count);
    let all_say = |text: &str| before.keys().all(|instance| last_line(&lab, instance) == text);
    eventually(TIMEOUT, "all have the first text", || all_say("one"));
    run_with_stdin(&lab, &["config", "set", "app", "-"], "two\n");
    eventually(TIMEOUT, "all have the second text", || all_say("two"));
    assert_eq!(processes(), before, "no instance was restarted");
    // An instance that is added later starts with the new text.
    lab.ok(&["scalejob", "web", "+1"]);
    eventually(TIMEOUT, "the new one has it too", || last_line(&lab, &format!("web/{}", count + 1)) == "two");
    // A change made while a server is disconnected is delivered afterwards.
    lab.sandbox(&["cut", "s3"]).run().assert_code(0);
    run_with_stdin(&lab, &["config", "set", "app"], "three\n");
    lab.sandbox(&["heal", "s3"]).run().assert_code(0);
    eventually(TIMEOUT, "all have the third text", || all_say("three"));
    let used = lab.json(&["config", "show", "app"]);
    assert_eq!((&used["generation"], &used["used_by"][0], &used["spec"]["text"]), (&3.into(), &"web".into(), &"three\n".into()));
    let events = lab.ok(&["events"]).stdout;
    assert!(events.contains("app") && events.contains("changed"), "{events}");
}

#[test]
fn a_change_runs_a_command_or_restarts_the_container() {
    let lab = Lab::with_tiny(1);
    run_with_stdin(&lab, &["config", "add", "app"], "one\n");
    let run = |name: &str, flags: &[&str]| {
        let words =
            [&["run", "-d", "--name", name, "--config", "source=app,target=/etc/app.conf,mode=0400"], flags, &["tiny"]].concat();
        lab.ok(&[&words[..], &["/bin/sh", "-c", "cat /etc/app.conf; exec sleep 600"]].concat());
    };
    run("command", &["--on-change", "exec:dd if=/etc/app.conf of=/srv/copy"]);
    run("restart", &["--on-change", "restart", "--stop-timeout", "0"]);
    run("nothing", &[]);
    run("read-only", &["--read-only", "--tmpfs", "/srv", "--on-change", "exec:/bin/sh /etc/app.conf"]);
    let pids = || ["command", "restart", "nothing"].map(|name| lab.container(name).pid);
    let before = pids();
    run_with_stdin(&lab, &["config", "set", "app"], "echo two > /srv/ran\n");
    eventually(TIMEOUT, "the command", || lab.roost(&["exec", "command", "cat", "/srv/copy"]).text() == "echo two > /srv/ran");
    eventually(TIMEOUT, "the start", || lab.container("restart").pid.is_some_and(|pid| Some(pid) != before[1]));
    eventually(TIMEOUT, "the log line", || last_line(&lab, "restart") == "echo two > /srv/ran");
    eventually(TIMEOUT, "a program from a config", || lab.roost(&["exec", "read-only", "cat", "/srv/ran"]).text() == "two");
    assert_eq!(lab.ok(&["exec", "nothing", "cat", "/etc/app.conf"]).text(), "echo two > /srv/ran");
    let after = pids();
    assert_eq!((after[0], after[2]), (before[0], before[2]));
    assert!(lab.ok(&["exec", "nothing", "ls", "-l", "/etc/app.conf"]).stdout.starts_with("-r--------"));
    lab.command(&["exec", "nothing", "/bin/sh", "-c", "echo x > /etc/app.conf"]).run().assert_code(1);
    lab.ok(&["rm", "-f", "read-only"]);
    // A failing `--on-change` command is reported and retried until it succeeds.
    lab.ok(&[
        "run",
        "-d",
        "--name",
        "picky",
        "--config",
        "app:/x",
        "--on-change",
        "exec:grep -q good /x",
        "tiny",
        "sleep",
        "600",
    ]);
    let said = lab.command(&["config", "set", "app"]).stdin("bad").run().assert_code(1);
    assert!(said.stderr.contains("picky: container main has new files, and could not be notified"), "{said}");
    fails(&lab, "config rollback app", 1, "picky");
    let message = || lab.container("picky").message.unwrap_or_default();
    eventually(TIMEOUT, "its failure", || message().contains("could not be notified: command grep exited with code 1"));
    run_with_stdin(&lab, &["config", "set", "app"], "good");
    eventually(TIMEOUT, "its success", || message().is_empty());
}

/// Asserts that no file of any server contains `text`.
fn assert_in_no_file(lab: &Lab, text: &str) {
    // The control file shows that the search has worked. The exit code cannot, because files vanish while `grep` runs.
    let control = lab.files().join("control");
    std::fs::write(&control, format!("\0{text}\0")).unwrap();
    let mut grep = Command::new("grep");
    grep.args(["-rlF", "-D", "skip", "-e", text]).args(lab.servers().iter().map(|server| lab.server_dir(server))).arg(&control);
    let out = TestCommand::new(grep).env("LC_ALL", "C").run();
    assert_eq!(out.text(), control.to_str().unwrap(), "{out}");
}

fn assert_secret_not_leaked(lab: &Lab) {
    let base64 = lab.exec_on("s1", &["sh", "-c", &format!("printf %s {CANARY} | base64")]).run().assert_code(0);
    for text in [CANARY, base64.text().trim_end_matches('=')] {
        assert_in_no_file(lab, text);
        for process in lab.servers().iter().flat_map(|server| lab.processes(server)) {
            let own = |file: &str| std::fs::read(format!("/proc/{}/{file}", process.pid)).unwrap_or_default();
            let seen = [own("environ"), own("cmdline")].concat();
            assert!(!String::from_utf8_lossy(&seen).contains(text), "{text} is seen with process {}", process.pid);
        }
        for words in
            [&["secret", "list", "-o", "json"][..], &["secret", "show", "db"], &["inspect", "web/1"], &["events", "-o", "json"]]
        {
            assert!(!lab.ok(words).stdout.contains(text), "{words:?}");
        }
    }
}

#[test]
fn a_secret_is_visible_only_to_its_containers() {
    let lab = Lab::with_tiny(2);
    run_with_stdin(&lab, &["secret", "add", "db"], CANARY);
    lab.ok(&["addjob", "tiny", "2", "--name", "web", "-r", "1", "--secret", "db", "--", "/bin/sleep", "600"]);
    lab.ok(&["run", "-d", "--name", "whole", "--type", "system", "--secret", "db:/etc/secrets/db", "tiny", "/bin/sleep", "600"]);
    let reads = |name: &str, file: &str| lab.roost(&["exec", name, "cat", file]).stdout;
    assert_eq!((reads("web/1", "/run/secrets/db"), reads("web/2", "/run/secrets/db")), (CANARY.to_owned(), CANARY.to_owned()));
    assert_eq!(reads("whole", "/etc/secrets/db"), CANARY);
    assert_secret_not_leaked(&lab);
    // The secret is available again after the server restarts.
    let away = lab.instances_on("web", "s2")[0].name.clone();
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "its secret is there again", || reads(&away, "/run/secrets/db") == CANARY);
    let changed = format!("{CANARY}-2");
    run_with_stdin(&lab, &["secret", "set", "db"], &changed);
    eventually(TIMEOUT, "the other value", || reads("web/1", "/run/secrets/db") == changed);
    assert_secret_not_leaked(&lab);
}
