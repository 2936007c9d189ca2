//! Tests of operational features: metrics, webhooks, channels, journald logging, and the encryption key for secrets.

#![allow(clippy::unwrap_used, reason = "a test")]

mod channels;
mod journal;
mod prometheus;
mod secrets;
mod webhooks;

use lab::{
    Lab, Output, TestCommand,
    command_line::{ok, words},
    eventually, eventually_some,
};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::{process::Command, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a `roost` command line with `input` on its standard input.
fn run_with_stdin(lab: &Lab, line: &str, input: &str) -> Output {
    lab.command(&words(line)).stdin(input).run()
}

/// Builds a command that runs a program on the host.
fn host_command(argv: &[&str]) -> TestCommand {
    let mut command = Command::new(argv[0]);
    command.args(&argv[1..]);
    TestCommand::new(command)
}

fn base64(text: &str) -> String {
    host_command(&["base64", "-w0"]).stdin(text).run().assert_code(0).stdout
}

/// Creates a resource with an API `PUT`. A curl range such as `[1-9]` in `path` creates several.
fn put(lab: &Lab, path: &str, spec: &Value) {
    let (socket, url) = (lab.socket("s1").display().to_string(), format!("http://roost/v1/{path}"));
    host_command(&[
        "curl",
        "-sS",
        "--fail-with-body",
        "--fail-early",
        "--unix-socket",
        &socket,
        "-X",
        "PUT",
        "-d",
        &spec.to_string(),
        &url,
    ])
    .run()
    .assert_code(0);
}

/// Kills the manager or agent process on a server, and waits for it to exit. The server's daemon then restarts the process.
fn kill(lab: &Lab, server: &str, part: &str) {
    let process = eventually_some(TIMEOUT, part, || lab.roost_process(server, part));
    process.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the process exits", || !process.is_alive());
}

fn restart_manager(lab: &Lab) {
    kill(lab, "s1", "manager");
    eventually(TIMEOUT, "the next manager", || lab.roost(&["secret", "list"]).code == 0);
}
