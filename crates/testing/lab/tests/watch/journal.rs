//! Tests logging to a real journald, including when journald is absent, stuck or restarted.

use crate::{TIMEOUT, host_command, ok, words};
use lab::{Lab, Process, eventually, eventually_some};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::{fs, os::unix::net::UnixDatagram};

const JOURNALD: &str = "/lib/systemd/systemd-journald";

/// Starts a journald that stores everything in the server's own `/run` and exits with the server.
fn start_journald(lab: &Lab) -> Process {
    let systemd = lab.server_dir("s1").join("run/systemd");
    fs::create_dir_all(systemd.join("journald.conf.d")).unwrap();
    fs::write(systemd.join("journald.conf.d/lab.conf"), "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n").unwrap();
    lab.exec_on("s1", &["sh", "-c", "setsid -f $0 >/dev/null 2>&1 </dev/null", JOURNALD]).run().assert_code(0);
    eventually(TIMEOUT, "journald listens", || UnixDatagram::unbound().unwrap().connect(systemd.join("journal/socket")).is_ok());
    lab.processes("s1").into_iter().find(|process| process.argv == [JOURNALD]).unwrap()
}

/// Logs the message `last` and returns the container's journal entries once it appears. The message is logged repeatedly, because
/// a busy journal may drop it.
fn entries(lab: &Lab, last: &str) -> Vec<Value> {
    let folder = lab.server_dir("s1").join("run/log/journal").display().to_string();
    eventually_some(TIMEOUT, last, || {
        log_from_container(lab, &format!("echo {last}"));
        let out = host_command(&["journalctl", "-D", &folder, "--all", "-o", "json", "CONTAINER_NAME=web/1"]).run();
        let all: Vec<Value> = out.stdout.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        all.iter().any(|entry| entry["MESSAGE"] == last).then_some(all)
    })
}

fn log_from_container(lab: &Lab, script: &str) {
    lab.ok(&["exec", "web/1", "/bin/sh", "-c", &format!("exec >/proc/1/fd/1 2>/proc/1/fd/2; {script}")]);
}

#[test]
fn lines_reach_the_journal_under_dockers_names_and_a_broken_journal_stops_nothing() {
    let lab = &Lab::with_tiny(1);
    lab.fails(&words("run -d --log-driver journald --log-opt tag={{.Nope}} tiny sleep 1"), 2);
    ok(lab, "addjob tiny 1 --name web --log-driver journald --log-opt tag=app-{{.Name}} -- /bin/sleep 600");
    log_from_container(lab, "echo early; echo early");
    eventually(TIMEOUT, "the container's own log has the lines", || ok(lab, "logs web/1").stdout == "early\nearly\n");
    let journald = start_journald(lab);
    assert_eq!(entries(lab, "first")[0]["MESSAGE"], "the journal missed 2 lines, see: roost logs");
    log_from_container(lab, "echo bad >&2; head -c 20000 /dev/zero | tr '\\0' x; echo");
    check_fields(lab, &entries(lab, "second"));
    journald.signal(Signal::SIGSTOP);
    // Write more than the pipe and the journal's socket can buffer.
    log_from_container(lab, "seq 30000");
    eventually(TIMEOUT, "the container's own log is complete", || ok(lab, "logs --tail 1 web/1").text() == "30000");
    journald.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the end of journald", || !journald.is_alive());
    start_journald(lab);
    assert_eq!(entries(lab, "third").iter().filter(|entry| entry["PRIORITY"] == "4").count(), 2);
}

fn check_fields(lab: &Lab, all: &[Value]) {
    let (bad, view) = (all.iter().find(|entry| entry["MESSAGE"] == "bad").unwrap(), lab.container("web/1"));
    let id = view.id.unwrap().to_string();
    let names =
        ["PRIORITY", "CONTAINER_TAG", "SYSLOG_IDENTIFIER", "CONTAINER_ID", "CONTAINER_ID_FULL", "IMAGE_NAME", "ROOST_JOB"];
    assert_eq!(names.map(|name| bad[name].as_str().unwrap()), ["3", "app-web/1", "app-web/1", &id, &id, &view.image, "web"]);
    let parts: Vec<_> = all.iter().filter(|entry| entry["CONTAINER_PARTIAL_ID"].is_string()).collect();
    assert_eq!(parts.iter().map(|part| part["MESSAGE"].as_str().unwrap().len()).sum::<usize>(), 20_000);
    let (last, others) = parts.split_last().unwrap();
    assert!(last["CONTAINER_PARTIAL_LAST"] == "true" && last["CONTAINER_PARTIAL_MESSAGE"].is_null() && last["PRIORITY"] == "6");
    assert!(
        others
            .iter()
            .all(|part| part["CONTAINER_PARTIAL_MESSAGE"] == "true"
                && part["CONTAINER_PARTIAL_ID"] == last["CONTAINER_PARTIAL_ID"])
    );
}
