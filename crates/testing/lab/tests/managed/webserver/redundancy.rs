//! Tests a web server that runs on several servers, with and without a floating IP.

use crate::{TIMEOUT, assert_rejected, certificate, cluster, curl, ok, start_backend};
use lab::{Client, Lab, OUTSIDE, Requests, eventually};
use nix::sys::signal::Signal;
use std::net::SocketAddr;

const VIP: &str = "10.200.0.100";

/// Fetches a site's page from `address` over HTTPS, verifying its certificate.
fn fetch_page(lab: &Lab, address: impl std::fmt::Display, host: &str) -> String {
    let root = crate::file(lab, "site.crt");
    curl(lab, &format!("--connect-timeout 1 --cacert {root} --resolve {host}:443:{address} https://{host}"))
}

fn holder(lab: &Lab) -> String {
    let holders = lab.json(&["vip", "list"])[0]["chain"]["holders"].clone();
    holders.as_array().unwrap().iter().filter_map(|server| server.as_str()).collect()
}

/// Starts a cluster with a backend on the manager's server. Also returns the flags for a certificate that covers all test sites.
fn with_backend() -> (Lab, String) {
    let lab = cluster(3, &["nginx", "keepalived"]);
    start_backend(&lab, "run -d --name s1:a tiny");
    let [certificate, key] = certificate(&lab, "site", "DNS:a.example,DNS:b.example");
    (lab, format!("-c {certificate} -k {key}"))
}

#[test]
#[ignore = "long: builds two images from packages, and fails over"]
fn https_answers_on_the_second_server_when_the_first_is_killed() {
    let (lab, tls) = &with_backend();
    ok(lab, &format!("webserver add s2 s3 -n ws --vip {VIP}"));
    ok(lab, &format!("site add ws a.example a.app:80 {tls}"));
    let (first, second) = (lab.address("s2"), lab.address("s3"));
    assert_eq!(
        [fetch_page(lab, first, "a.example"), fetch_page(lab, second, "a.example"), fetch_page(lab, VIP, "a.example")],
        ["a", "a", "a"]
    );
    assert_eq!((lab.dig("s1", "ws.internal").len(), holder(lab).as_str()), (2, "s2"));
    assert_eq!(lab.json(&["webserver", "list"])[0]["spec"]["server"], "s2");
    eventually(TIMEOUT, "the log has the requests of both", || {
        let logs = ok(lab, "logs ws").stdout;
        logs.contains("ws-s2") && logs.contains("ws-s3")
    });

    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    assert_eq!(fetch_page(lab, second, "a.example"), "a");
    // The manager may not have noticed yet that s2 is down.
    let added = ok(lab, &format!("site add ws b.example a.app:80 {tls}"));
    assert!(added.stderr.contains("ws-s2 gets the change later"), "{added}");
    assert_eq!(fetch_page(lab, second, "b.example"), "a");
    eventually(TIMEOUT, "the floating IP answers again", || fetch_page(lab, VIP, "a.example") == "a");
    assert!(ok(lab, "webserver list").stdout.contains("degraded"));

    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "the first server has the address again", || holder(lab) == "s2");
    assert_eq!([fetch_page(lab, VIP, "b.example"), fetch_page(lab, first, "b.example")], ["a", "a"]);
}

#[test]
#[ignore = "long: builds two images from packages, and runs under load"]
fn servers_are_added_and_removed_without_losing_requests() {
    let (lab, tls) = &with_backend();
    ok(lab, "webserver add s2 -n ws");
    ok(lab, "site add ws plain.example a.app:80");
    ok(lab, &format!("site add ws a.example a.app:80 {tls}"));
    let (pid, to) = (lab.container("ws").pid, SocketAddr::from((lab.address("s2"), 80)));
    let asking = Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        Client::get_with_host(to, "plain.example").map(Some).map_err(|error| error.to_string())
    });
    ok(lab, "webserver set ws servers s3,s2");
    assert_eq!((fetch_page(lab, lab.address("s3"), "a.example").as_str(), lab.container("ws-s2").pid), ("a", pid));
    ok(lab, "webserver set ws servers s2");
    assert_eq!((lab.container("ws").pid, lab.containers().len()), (pid, 2));
    ok(lab, "webserver set ws servers s2 s3");
    asking.stop().assert_none_lost(20);
    ok(lab, "run -d -p 80:80 --name s1:squatter --stop-timeout 0 tiny sleep 600");
    assert_rejected(
        lab,
        &[
            ("webserver set ws servers s2,s9", 3, "no server s9"),
            ("webserver set ws servers s2,s2", 2, "named twice"),
            ("webserver set ws servers s1", 4, "port 80 is taken on s1"),
            ("webserver set ws servers none", 2, "at least one server"),
            ("webserver set ws vip 192.0.2.1", 2, "outside the subnets"),
            ("webserver add s1 --vip 10.200.0.101", 2, "2 to 8 different servers"),
        ],
    );
    // Without a floating IP, the second server keeps serving when the first is killed, and the lost server can be removed.
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    assert_eq!(fetch_page(lab, lab.address("s3"), "a.example"), "a");
    eventually(TIMEOUT, "the name resolves only to the second server", || lab.dig("s1", "ws.internal").len() == 1);
    ok(lab, "webserver set ws servers s3");
    assert_eq!(fetch_page(lab, lab.address("s3"), "a.example"), "a");
}

#[test]
#[ignore = "long: the floating IP moves six times"]
fn the_floating_ip_leaves_a_server_that_hangs_is_drained_or_is_removed() {
    let (lab, tls) = &with_backend();
    ok(lab, "webserver add s2 s3 -n ws");
    ok(lab, &format!("site add ws a.example a.app:80 {tls}"));
    ok(lab, &format!("webserver set ws vip {VIP}"));
    let moves_to =
        |server: &str| eventually(TIMEOUT, server, || holder(lab) == server && fetch_page(lab, VIP, "a.example") == "a");
    let is_nginx = |process: &lab::Process| process.argv.first().is_some_and(|program| program.starts_with("nginx"));
    let hung: Vec<_> = lab.processes("s2").into_iter().filter(is_nginx).collect();
    assert!(!hung.is_empty());
    hung.iter().for_each(|process| process.signal(Signal::SIGSTOP));
    moves_to("s3");
    hung.iter().for_each(|process| process.signal(Signal::SIGCONT));
    moves_to("s2");
    ok(lab, "drain s2");
    moves_to("s3");
    ok(lab, "undrain s2");
    moves_to("s2");
    assert_rejected(
        lab,
        &[("vip delete ws", 4, "roost webserver set ws vip none"), ("webserver set ws servers s2", 2, "vip none")],
    );
    ok(lab, "webserver set ws servers s1,s3");
    assert_eq!((holder(lab).as_str(), fetch_page(lab, VIP, "a.example").as_str()), ("s1", "a"));
    ok(lab, "webserver set ws servers s3,s1");
    lab.command_on("s3", &["leave", "-y"]).run().assert_code(0);
    moves_to("s1");
    assert!(lab.roost(&["why", "ws"]).stdout.contains("it has left the cluster"));
    ok(lab, "webserver set ws vip none");
    ok(lab, "webserver set ws servers s1");
    assert!(!lab.exec_on("s1", &["ip", "-4", "address"]).run().stdout.contains(VIP));
    assert_eq!(fetch_page(lab, lab.address("s1"), "a.example"), "a");
}
