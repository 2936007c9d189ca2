//! Tests the command line's stable contract: completion scripts, colours, closed pipes, Ctrl-C and the OpenAPI document.

use lab::{Lab, Output, TestCommand, binary, command_line::words, eventually};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::{
    io::{self, BufRead as _, BufReader, Read, Write as _},
    os::unix::net::UnixStream,
    process::Command,
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `roost` without a cluster.
fn run_offline(args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.args(args);
    TestCommand::new(command).env("ROOST_SOCKET", "/nowhere/api.sock").run()
}

#[test]
fn write_errors_do_not_panic_and_a_closed_pipe_is_ignored() {
    let own = binary();
    let run = |line: &str| {
        let mut command = Command::new("/bin/bash");
        command.args(["-o", "pipefail", "-c", line]).arg(&own);
        TestCommand::new(command).run()
    };
    for line in ["completion bash", "doctor", "sandbox list", "run --help"] {
        let out = run(&format!("\"$0\" {line} >/dev/full"));
        assert!(out.code != 101 && !out.stderr.contains("panicked"), "{out}");
        // The pipe's reader exits before the command prints anything.
        let out = run(&format!("(sleep 0.2; exec \"$0\" {line}) | true"));
        assert_eq!((out.code, out.stderr.as_str()), (0, ""), "{out}");
    }
}

#[test]
fn the_completion_scripts_have_every_command() {
    let headings = include_str!("../../../../../docs/reference/commands.md").lines().filter(|line| line.starts_with("##"));
    let names: Vec<&str> = headings.filter_map(|heading| heading.rsplit(' ').next()).collect();
    assert!(names.len() > 45, "{names:?}");
    let complete = |shell: &str| run_offline(&["completion", shell]).assert_code(0).stdout;
    let scripts = ["bash", "elvish", "powershell"].map(complete);
    for name in names {
        assert!(scripts[1..].iter().all(|script| script.contains(name)), "{name} is in no completion");
    }
    let mut check = Command::new("bash");
    check.args(["-n", "/dev/stdin"]);
    TestCommand::new(check).stdin(scripts[0].as_bytes()).run().assert_code(0);
    run_offline(&["completion", "cmd"]).assert_code(2);
}

#[test]
fn the_binary_also_runs_under_the_name_flockport() {
    let folder = tempfile::tempdir().unwrap();
    let flockport = folder.path().join("flockport");
    std::os::unix::fs::symlink(binary(), &flockport).unwrap();
    let mut command = Command::new(flockport);
    command.args(["addjob", "tiny"]);
    assert!(TestCommand::new(command).run().assert_code(2).stderr.contains("COUNT is missing"));
}

#[test]
fn colour_needs_a_terminal_and_respects_no_color() {
    let on_terminal = |set: Option<&str>| {
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "--command", &format!("{} lst", binary().display()), "/dev/null"]);
        let typed = TestCommand::new(command).env("TERM", "xterm").env("NO_COLOR", set.unwrap_or_default());
        typed.run().assert_code(2).stdout
    };
    assert!(on_terminal(None).contains("\u{1b}[31merror\u{1b}[0m: there is no command lst"), "{:?}", on_terminal(None));
    assert!(!on_terminal(Some("1")).contains('\u{1b}'));
    assert!(!run_offline(&["lst"]).stderr.contains('\u{1b}'));
}

/// Checks that Ctrl-C stops the command from waiting but does not cancel the change.
#[test]
fn ctrl_c_stops_only_the_wait() {
    let lab = Lab::with_tiny(1);
    let line = "run -d --health-tcp 81 --health-retries 9999 --stop-timeout 0 slow tiny -- /bin/sleep 600";
    let waiting = lab.command(&words(line)).start();
    eventually(TIMEOUT, "it waits", || waiting.catches(Signal::SIGINT));
    waiting.signal(Signal::SIGINT);
    let out = waiting.wait(TIMEOUT).assert_code(130);
    assert!(out.stderr.contains("no longer waiting for slow; the change itself goes on"), "{out}");
    assert_eq!(lab.container("slow").name, "slow");
    lab.ok(&["rm", "-f", "slow"]);
}

#[test]
fn the_version_the_commit_and_the_format_are_shown() {
    let lab = Lab::up(1);
    let (version, format) = (env!("CARGO_PKG_VERSION"), api::FORMAT_VERSION.to_string());
    let versions = lab.json(&["version"]);
    let commit = versions["client_commit"].as_str();
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let head = Command::new("git").current_dir(&root).args(["rev-parse", "HEAD"]).output();
    let has_history = root.join(".git").exists() && head.is_ok_and(|head| head.status.success());
    assert!(commit.is_some() || !has_history, "{versions}");
    let build = format!("{version} (commit {}, format {format})", commit.unwrap_or("unknown"));
    let cluster = versions["cluster"]["cluster"].as_str().unwrap();
    assert_eq!(lab.ok(&["version"]).stdout, format!("roost {build}\ncluster {cluster} runs {build}\n"));
    let list = lab.ok(&["server", "list"]).stdout;
    let rows: Vec<Vec<&str>> = list.lines().map(|line| line.split_whitespace().collect()).collect();
    assert!(rows[0].ends_with(&["VERSION", "COMMIT", "FORMAT"]), "{list}");
    assert!(rows[1].ends_with(&[version, commit.unwrap_or("-"), &format]), "{list}");
}

/// Sends a request without a body to the API socket. Returns the response's status, and a reader for its body.
fn request(lab: &Lab, method: &str, path: &str) -> (u16, impl Read + use<>) {
    let mut stream = UnixStream::connect(lab.socket("s1")).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    // The body of a response to HTTP/1.0 has no chunks, and ends with the connection.
    let head = format!("{method} {path} HTTP/1.0\r\nHost: roost\r\nContent-Type: application/json\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut response = BufReader::new(stream);
    let lines = response.by_ref().lines().map(|line| line.unwrap_or_else(|error| panic!("{method} {path}: {error}")));
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    (head[0].split(' ').nth(1).unwrap().parse().unwrap(), response)
}

#[test]
fn the_api_describes_itself() {
    let lab = Lab::up(1);
    // Only the bodies of errors are read, because a stream never ends.
    let ask = |method: &str, path: &str| match request(&lab, method, path) {
        (200, _) => (200, String::new()),
        (status, body) => (status, io::read_to_string(body).unwrap()),
    };
    let (status, body) = request(&lab, "GET", "/v1/openapi.json");
    assert_eq!(status, 200);
    let document: Value = serde_json::from_str(&io::read_to_string(body).unwrap()).unwrap();
    assert_eq!(document["openapi"], "3.1.0");
    let mut count = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        let real = path.replace("{name}", "nothing").replace("{target}", "nothing").replace("{id}", "nothing");
        for method in methods.as_object().unwrap().keys() {
            let (status, body) = ask(&method.to_uppercase(), &real);
            count += 1;
            assert!(
                status != 405 && !body.contains("in this API") && (status == 200 || real != api::cluster::install::BINARY),
                "{method} {path} is documented but not served: {status} {body}"
            );
            assert!(status < 500 || serde_json::from_str::<api::Error>(&body).is_ok(), "{method} {path}: {status} {body}");
        }
    }
    assert!(count > 40, "{count}");
    let (status, body) = ask("GET", "/v1/nothing");
    assert_eq!(
        (status, serde_json::from_str::<api::Error>(&body).unwrap().message.as_str()),
        (404, "there is no GET /v1/nothing in this API")
    );
    assert_eq!(ask("PUT", "/v1/jobs").0, 405);
}
