//! Tests of remote access: contexts (a client's saved connections to clusters), API tokens and their roles, and servers that
//! accept no inbound connections.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod contexts;
mod deploy_role;
mod firewalled_servers;
mod roles;
mod users;

use lab::{Lab, OUTSIDE, Output, TestCommand, Window, command_line::words, eventually};
use std::{fs, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);
const API: &str = "https://10.200.0.1:7443";
const REGISTRY: &str = "https://10.200.0.1:7445";

#[track_caller]
fn ok(lab: &Lab, line: &str) -> String {
    lab.ok(&words(line)).text().to_owned()
}

#[track_caller]
fn assert_fails(out: Output, code: i32, message: &str) {
    assert!(out.code == code && out.stderr.contains(message), "expected {code}: {message}\n{out}");
}

/// Returns the path of `name` in the lab's temporary directory.
fn file(lab: &Lab, name: &str) -> String {
    lab.files().join(name).display().to_string()
}

/// Builds a `roost` command for a remote client, which runs in another network namespace and can reach the cluster only through
/// its saved contexts.
fn laptop(lab: &Lab, line: &str) -> TestCommand {
    with_contexts(lab, lab.command_on(OUTSIDE, &words(line)))
}

fn with_contexts(lab: &Lab, command: TestCommand) -> TestCommand {
    command.env("ROOST_CONTEXT", "").env("XDG_CONFIG_HOME", &file(lab, "config"))
}

/// Creates a token and saves a context called `name` for it. Returns the token.
fn add_context(lab: &Lab, name: &str, flags: &str) -> String {
    let link = ok(lab, &format!("token create --link --description {name} {flags}"));
    laptop(lab, &format!("context add --name {name}")).stdin(format!("{link}\r\n")).run().assert_code(0);
    link.parse::<api::cluster::access::Link>().unwrap().token
}

/// Saves the cluster's CA certificate as `ca.crt`, which the tests pass to curl and skopeo.
fn save_ca(lab: &Lab) {
    fs::write(file(lab, "ca.crt"), ok(lab, "context ca")).unwrap();
}

/// Sends a request with curl, verifying the server's certificate, and returns the status and body.
#[track_caller]
fn curl(lab: &Lab, token: &str, args: &[&str]) -> (u16, String) {
    let (ca, header) = (file(lab, "ca.crt"), format!("Authorization: Bearer {token}"));
    let argv = ["curl", "-sS", "--noproxy", "*", "--cacert", &ca, "-H", &header, "-w", "\n%{http_code}"];
    let out = lab.exec_on(OUTSIDE, &[&argv, args].concat()).run().assert_code(0);
    let (body, status) = out.stdout.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

/// Checks `logs -f`, `exec`, `attach` and `cp` on a container whose program is a shell.
fn check_streams(lab: &Lab, roost: impl Fn(&str) -> TestCommand, name: &str) {
    let window = || Window { columns: 91, rows: 23 };
    let logs = roost(&format!("logs -f {name}")).start();
    let mut shell = roost(&format!("exec -it {name} /bin/sh")).on_terminal(window());
    shell.wait_until_raw();
    shell.send_keys("stty size; exit 7\n");
    assert!(shell.wait(7).contains("23 91"));
    let mut console = roost(&format!("attach {name}")).on_terminal(window());
    console.wait_until_raw();
    console.send_keys("echo said-$((6*7))\n");
    console.wait_for("said-42");
    console.send_keys("\x10\x11");
    console.wait(0);
    eventually(TIMEOUT, "the log is followed", || logs.stdout().contains("said-42"));
    let back = file(lab, &format!("from-{name}"));
    roost(&format!("cp /bin/busybox {name}:/tmp/large")).run().assert_code(0);
    roost(&format!("cp {name}:/tmp/large {back}")).run().assert_code(0);
    assert!(fs::read(back).unwrap() == fs::read("/bin/busybox").unwrap());
    assert_eq!(roost(&format!("exec -i {name} wc -c")).stdin(vec![0; 3_000_000]).run().assert_code(0).text(), "3000000");
}
