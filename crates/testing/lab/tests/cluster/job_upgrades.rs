//! Tests that no request is lost while jobs are upgraded, rolled back, scaled or drained.

use api::view::JobView;
use lab::{Lab, OUTSIDE, RequestLoop, Requests, RootFs, eventually};
use std::{net::SocketAddr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A shell script that runs a web server and exits immediately on SIGTERM.
const SERVE: &str = "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait";

/// Adds a job of web servers published on port 8080 of every server, and starts a request loop against all servers.
fn start_web_with_load(lab: &Lab, count: &str) -> RequestLoop {
    lab.import("two", RootFs::tiny().file("www/index.html", "two\n"));
    let add = ["addjob", "tiny", count, "--name", "web", "-p", "8080:80", "--health-http", "80/", "--healthy-deadline", "10s"];
    lab.ok(&[&add[..], &["--", "/bin/sh", "-c", SERVE]].concat());
    let targets: Vec<SocketAddr> = lab.servers().iter().map(|server| (lab.address(server), 8080).into()).collect();
    let netns = lab.netns(OUTSIDE);
    for target in &targets {
        eventually(TIMEOUT, "the port is open", || netns.run(|| lab::Client::get(*target)).is_ok());
    }
    Requests::start(&netns, targets)
}

fn revisions(job: &JobView) -> Vec<u32> {
    job.instances.iter().map(|one| one.revision).collect()
}

#[test]
fn an_upgrade_and_its_rollback_lose_no_request() {
    let lab = Lab::with_tiny(2);
    let asking = start_web_with_load(&lab, "4");
    let out = lab.ok(&["upgradejob", "web", "--image", "two", "--monitor", "1s"]);
    assert!(out.stderr.contains("4/4"), "{out}");
    eventually(TIMEOUT, "the old are gone", || revisions(&lab.job("web")) == [2; 4]);
    lab.ok(&["rollbackjob", "web"]);
    eventually(TIMEOUT, "the new are gone", || {
        let job = lab.job("web");
        job.instances.len() == 4 && job.instances.iter().all(|one| one.image.starts_with("tiny"))
    });
    let came = asking.stop();
    came.assert_none_lost(100);
    assert_eq!(came.bodies.iter().map(String::as_str).collect::<Vec<_>>(), ["tiny\n", "two\n"]);
}

#[test]
fn a_failing_upgrade_rolls_back_and_loses_no_request() {
    let lab = Lab::with_tiny(2);
    let asking = start_web_with_load(&lab, "4");
    let before = lab.job("web");
    let broken = "echo this cannot be >&2; exit 3";
    let out = lab.fails(&["upgradejob", "web", "--", "/bin/sh", "-c", broken], 7);
    assert!(out.stderr.contains("this cannot be") && out.stderr.contains("rolled back to revision 1"), "{out}");
    eventually(TIMEOUT, "as before", || {
        let job = lab.job("web");
        job.running == 4 && job.instances.len() == 4
    });
    let ids = |job: &JobView| job.instances.iter().map(|one| one.id).collect::<Vec<_>>();
    let kept = ids(&lab.job("web")).iter().filter(|id| ids(&before).contains(id)).count();
    assert!(kept >= 3, "only {kept} of 4 instances were left alone");
    // Repeat with a version that runs but does not become healthy before its deadline.
    let out =
        lab.fails(&["upgradejob", "web", "--healthy-deadline", "4s", "--", "/bin/sh", "-c", "echo deaf; exec sleep 600"], 7);
    assert!(out.stderr.contains("deaf"), "{out}");
    asking.stop().assert_none_lost(100);
}

#[test]
fn a_drain_starts_the_replacement_first_and_loses_no_request() {
    let lab = Lab::with_tiny(3);
    let asking = start_web_with_load(&lab, "3");
    let mut least = u32::MAX;
    let mut draining = lab.command(&["drain", "s2"]).start();
    while draining.is_running() {
        least = least.min(lab.job("web").running);
    }
    draining.wait(TIMEOUT).assert_code(0);
    assert!(least >= 3, "only {least} of 3 ran while s2 was drained");
    assert!(lab.instances_on("web", "s2").is_empty());
    lab.ok(&["scalejob", "web", "6"]);
    assert!(lab.instances_on("web", "s2").is_empty(), "a drained server is given nothing");
    lab.ok(&["undrain", "s2"]);
    lab.ok(&["scalejob", "web", "+3"]);
    assert!(!lab.instances_on("web", "s2").is_empty(), "a server that is no longer drained is used again");
    lab.ok(&["scalejob", "web", "2"]);
    eventually(TIMEOUT, "two are left", || lab.job("web").instances.len() == 2);
    asking.stop().assert_none_lost(100);
}

/// Builds the image `checked`, whose health check passes while `/tmp/ok` exists, and `unchecked`, which disables that check.
fn build_checked_images(lab: &Lab) {
    let folder = lab.files().join("checked");
    std::fs::create_dir(&folder).unwrap();
    let recipe = |text: &str, name: &str| {
        std::fs::write(folder.join("Dockerfile"), text).unwrap();
        lab.ok(&["build", &folder.display().to_string(), "-q", "-t", name]);
    };
    recipe("FROM tiny\nHEALTHCHECK --interval=300ms --start-period=20s --retries=2 CMD test -f /tmp/ok\n", "checked");
    recipe("FROM checked\nHEALTHCHECK NONE\n", "unchecked");
}

#[test]
fn the_image_health_check_applies_and_a_late_failure_rolls_back() {
    let lab = Lab::with_tiny(2);
    build_checked_images(&lab);
    let late = ["--", "/bin/sh", "-c", "sleep 1; touch /tmp/ok; exec sleep 600"];
    lab.ok(&[&["run", "-d", "late", "checked"][..], &late].concat());
    assert_eq!(lab.ok(&["exec", "late", "--", "/bin/ls", "/tmp/ok"]).stdout, "/tmp/ok\n", "run waits for the image's check");
    let never = ["--timeout", "2s", "--", "/bin/sleep", "600"];
    let out = lab.fails(&[&["addjob", "checked", "1", "--name", "never"][..], &never].concat(), 6);
    assert!(out.stderr.contains("0/1 healthy"), "{out}");
    lab.ok(&["run", "-d", "none", "unchecked", "--", "/bin/sleep", "600"]);
    lab.ok(&["run", "-d", "off", "checked", "--no-healthcheck", "--", "/bin/sleep", "600"]);

    let serve = |then: &str| format!("touch /tmp/ok; {then}; httpd -f -p 80 -h /www");
    let add = ["addjob", "checked", "3", "--name", "web", "-p", "8080:80", "--parallel", "1", "--stop-timeout", "1s", "--"];
    lab.ok(&[&add[..], &["/bin/sh", "-c", &serve("true")]].concat());
    let asking = Requests::start(&lab.netns(OUTSIDE), vec![(lab.address("s1"), 8080).into()]);
    let before = lab.job("web");
    // This version keeps answering requests, but its health check starts to fail after four seconds.
    let breaks = serve("(sleep 4; rm /tmp/ok) & true");
    let out = lab.fails(&["upgradejob", "web", "--", "/bin/sh", "-c", &breaks], 7);
    assert!(out.stderr.contains("healthy at first"), "{out}");
    eventually(TIMEOUT, "as before", || {
        let job = lab.job("web");
        job.instances.iter().map(|one| one.id).eq(before.instances.iter().map(|one| one.id)) && job.running == 3
    });
    asking.stop().assert_none_lost(100);
}
