//! Tests that invalid input gives one clear error message and the right exit code, and changes nothing.

mod archives;
mod credentials;

use api::{
    Name,
    cluster::server::{Liveness, ServerSpec},
    image::ImageRecord,
    view::{ContainerView, JobView},
};
use insta::assert_snapshot;
use lab::{Lab, OUTSIDE, RootFs, eventually};
use std::{io::Write, path::PathBuf, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The time within which a command must be rejected. It must fail immediately, not after a timeout.
const REJECT_DEADLINE: Duration = Duration::from_secs(10);

/// The cluster state that a rejected command must leave unchanged.
#[derive(Debug, PartialEq)]
struct State {
    containers: Vec<ContainerView>,
    jobs: Vec<JobView>,
    images: Vec<ImageRecord>,
    servers: Vec<ServerSpec>,
}

fn state(lab: &Lab) -> State {
    State {
        containers: lab.containers(),
        jobs: lab.get(&["listjobs"]),
        images: lab.get(&["image", "list"]),
        servers: lab.server_views().into_iter().map(|server| server.spec).collect(),
    }
}

/// Runs a command, asserts that it quickly fails with `code` and changes nothing, and returns its error output.
#[track_caller]
fn rejected(lab: &Lab, line: &str, code: i32) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let before = state(lab);
    let out = lab.roost(&words).assert_code(code);
    assert_eq!(state(lab), before, "it changed something\n{out}");
    assert!(out.elapsed < REJECT_DEADLINE, "too slow\n{out}");
    assert_eq!(out.stdout, "");
    without_progress(&out.stderr)
}

/// Removes the progress lines that are printed while a registry is slow to respond. A command that has waited for ten seconds, as
/// it may for a name server that it cannot reach, repeats the latest of them.
fn without_progress(text: &str) -> String {
    let is_progress = |line: &str| line.starts_with("asking registry ") || line.starts_with("  waiting for ");
    text.split_inclusive('\n').filter(|line| !is_progress(line)).collect()
}

/// Starts two servers with the image `tiny`, and a container `web` on s1 that publishes port 8080.
fn with_web() -> Lab {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "s1:web", "tiny", "-p", "8080:80", "--", "/bin/httpd", "-f", "-p", "80", "-h", "/www"]);
    lab
}

#[test]
fn missing_programs_and_files() {
    let lab = with_web();
    assert_snapshot!(rejected(&lab, "exec web -- /bin/nothing", 127), @r#"roost: program "/bin/nothing" does not exist in the container, or the interpreter it asks for does not"#);
    assert_snapshot!(rejected(&lab, "cp web:/nothing /tmp/nothing", 3), @"error: /nothing does not exist in the container");
    assert_snapshot!(rejected(&lab, "cp web:/dev/zero /tmp/zero", 2), @"error: /dev/zero is a device or a socket, which cannot be copied");
}

#[test]
fn a_failed_start_reports_its_cause_at_once() {
    let lab = Lab::with_tiny(1);
    let stderr = |line: &str, code| {
        let words: Vec<&str> = line.split(' ').collect();
        let out = lab.roost(&words).assert_code(code);
        assert!(out.elapsed < REJECT_DEADLINE, "{out}");
        out.stderr
    };
    assert_snapshot!(stderr("run -d a tiny -- /nothing", 127), @r#"
    error: a failed: container main could not be started: program "/nothing" does not exist in the container, or the interpreter it asks for does not
      see: roost why a
    "#);
    assert_snapshot!(stderr("run -d --name b --mount type=bind,source=/nothing,target=/there tiny", 125), @r"
    error: b failed: container main could not be started: /nothing does not exist on this server, to be mounted on /there
      see: roost why b
    ");
    assert_snapshot!(stderr("run -d d tiny -v /etc:/etc/passwd", 125), @r"
    error: d failed: container main could not be started: /etc is a directory on this server and /etc/passwd a file in the container: one cannot be mounted on the other
      see: roost why d
    ");
    assert_snapshot!(stderr("run -d e tiny -v /etc/hostname:/www", 125), @r"
    error: e failed: container main could not be started: /etc/hostname is a file on this server and /www a directory in the container: one cannot be mounted on the other
      see: roost why e
    ");
    assert_snapshot!(stderr("run -d c tiny --user nobody-here", 125), @r#"
    error: c failed: container main could not be started: there is no user "nobody-here" in the container's /etc/passwd
      see: roost why c
    "#);
}

#[test]
fn a_crashing_job_reports_its_last_log_lines_and_no_placement_error() {
    let lab = Lab::with_tiny(1);
    let fails = ["--health-http", "80/", "--", "/bin/sh", "-c", "echo no such directory; exit 3"];
    let out = lab.roost(&[&["job", "add", "tiny", "1", "--name", "web"], &fails[..]].concat()).assert_code(6);
    assert!(out.stderr.contains("no such directory") && !out.stderr.contains("cannot place"), "{out}");
    let soon = std::time::Duration::from_secs(30);
    for target in ["web", "web/1"] {
        lab::eventually(soon, "why has the last lines", || lab.ok(&["why", target]).stdout.contains("no such directory"));
    }
    lab::eventually(soon, "the slot pauses", || lab.job("web").waiting.iter().any(|slot| slot.paused));
    let out = lab.roost(&["job", "scale", "web", "2"]).assert_code(6);
    assert!(out.stderr.contains("no such directory") && !out.stderr.contains("cannot place"), "{out}");
    assert_eq!(lab.job("web").spec.count, 2, "the pause of one slot does not refuse another");
}

#[test]
fn missing_images_and_bases() {
    let lab = with_web();
    let registry = "10.200.0.254:5000";
    assert_snapshot!(rejected(&lab, &format!("run -d c1 {registry}/nothing"), 3), @r"
    error: no image 10.200.0.254:5000/nothing in this cluster
      and it cannot be pulled: registry 10.200.0.254:5000 does not answer: connection refused
      see: roost image list
    ");
    assert_snapshot!(rejected(&lab, &format!("addjob {registry}/nothing 3"), 3), @r"
    error: no container and no image 10.200.0.254:5000/nothing in this cluster
      and it cannot be pulled: registry 10.200.0.254:5000 does not answer: connection refused
      see: roost image list
    ");
    assert_snapshot!(rejected(&lab, &format!("image pull {registry}/nothing"), 1), @"error: registry 10.200.0.254:5000 does not answer: connection refused");
    assert_snapshot!(rejected(&lab, "image pull bad!name", 2), @r#"error: "bad!name" is not an image name: '!' is not allowed in an image name"#);
    assert_snapshot!(rejected(&lab, "image show nothing", 3), @r"
    error: no image nothing in this cluster
      see: roost image list
    ");
    assert_snapshot!(rejected(&lab, "image delete nothing", 3), @r"
    error: no image nothing in this cluster
      see: roost image list
    ");
    assert_snapshot!(rejected(&lab, "image delete tiny", 4), @"error: image tiny:latest is used by container web");
    assert_snapshot!(rejected(&lab, "image import /nothing", 3), @"error: there is no /nothing on this machine");
    // A name without a registry is looked up in the default registry, which the servers can then not reach. Only the first line of
    // the error is predictable.
    lab.servers().iter().for_each(|server| lab.remove_outer_network(server));
    let out = lab.fails(&["run", "-d", "c1", "nothing"], 3);
    assert_eq!(without_progress(&out.stderr).lines().next(), Some("error: no image nothing in this cluster"));
}

#[test]
fn removing_a_server_with_data_needs_confirmation() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "--name", "s2:c1", "-v", "data:/data", "--stop-timeout", "0", "tiny", "sleep", "600"]);
    assert_snapshot!(lab.command_on("s2", &["leave"]).run().assert_code(4).stderr, @r"
    error: server s2 still has volumes: data
      move them to another server first, or delete them with the rest: roost leave -y
    ");
    lab.ok(&["exec", "c1", "ls", "/data"]);
    assert!(rejected(&lab, "server delete s2", 4).contains("roost server drain s2"));
    lab.ok(&["drain", "s2"]);
    assert_snapshot!(rejected(&lab, "server delete s2", 4), @r"
    error: server s2 still has 1 container
      the drain has not moved c1: wait for it, move or remove what stays, or repeat with --force
    ");
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    assert_eq!(lab.server_views().len(), 1);
}

#[test]
fn no_server_has_an_address_in_the_range_for_containers() {
    let lab = Lab::up(2);
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    let token = lab.ok(&["token", "create"]);
    lab.exec_on("s2", &["ip", "address", "add", "10.0.9.9/32", "dev", "lo"]).run().assert_code(0);
    for line in [["up", "-d", "--range", "10.200.0.0/16"], ["join", token.text(), "--advertise", "10.0.9.9"]] {
        assert!(lab.command_on("s2", &line).run().assert_code(2).stderr.contains("the range for containers"), "{line:?}");
    }
    assert_eq!(lab.server_views().len(), 1);
}
