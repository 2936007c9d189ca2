//! Tests that broken paths between servers are found and avoided, and that changes of a network reach running containers.

use super::{HTTPD, TIMEOUT, http_get, run_httpd};
use api::problem::ProblemCode;
use lab::{Lab, OUTSIDE, eventually, eventually_some};
use std::time::Duration;

/// The time in which a fault or its end must be noticed.
const NOTICE: Duration = Duration::from_secs(60);

fn sh(lab: &Lab, place: &str, script: &str) {
    lab.exec_on(place, &["sh", "-ec", script]).run().assert_code(0);
}

/// Drops the packets that match `rule` on the sandbox's switch, as a provider's firewall does. Then waits until s3 alone has a
/// problem with this code, and returns its sentence.
fn inject(lab: &Lab, rule: &str, code: ProblemCode) -> String {
    let chain = "add table bridge provider; add chain bridge provider pass { type filter hook forward priority 0; }";
    sh(lab, OUTSIDE, &format!("nft '{chain}; add rule bridge provider pass ip daddr {} {rule} drop'", lab.address("s3")));
    eventually_some(NOTICE, "s3 has the only problem", || {
        let all = Vec::from_iter(lab.server_views().into_iter().flat_map(|server| server.coded_problems));
        let [one] = &all[..] else { return None };
        (one.code == code && one.facts["server"] == "s3").then(|| one.to_string())
    })
}

fn repair(lab: &Lab) {
    sh(lab, OUTSIDE, "nft delete table bridge provider");
    eventually(NOTICE, "the problem ends", || lab.server_views().iter().all(|server| server.problems.is_empty()));
}

#[test]
#[ignore = "long: waits for several rounds of the agents' tests"]
fn a_broken_path_is_named_and_avoided() {
    let lab = Lab::with_tiny(3);
    lab.ok(&[&["addjob", "tiny", "3", "--name", "web", "--health-tcp", "80", "-p", "8080:80"], &HTTPD[..]].concat());
    assert!(inject(&lab, "udp dport 4789", ProblemCode::PathBlocked).contains("UDP port 4789"));
    for server in lab.servers() {
        let is_served = || (0..6).all(|_| http_get(&lab, OUTSIDE, (lab.address(&server), 8080).into()).is_ok());
        eventually(NOTICE, "all requests are answered", is_served);
    }
    repair(&lab);
    assert!(inject(&lab, "udp dport 4789 ip length gt 1300", ProblemCode::PathMtu).contains("MTU of 1300"));
    repair(&lab);
    inject(&lab, "udp dport 4789 numgen random mod 10 lt 4", ProblemCode::PathLoss);
    repair(&lab);
}

#[test]
#[ignore = "long: waits for several rounds of the agents' tests"]
fn the_port_of_an_encrypted_network_is_tested_too() {
    let lab = Lab::with_tiny(3);
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    for server in lab.servers() {
        run_httpd(&lab, &format!("{server}:on-{server}"), &["--network", "safe"]);
    }
    assert!(inject(&lab, "udp dport 51820", ProblemCode::PathBlocked).contains("UDP port 51820"));
    repair(&lab);
}

#[test]
fn a_new_network_avoids_a_route_and_its_mtu_reaches_a_running_container() {
    let lab = Lab::with_tiny(1);
    sh(&lab, "s1", "ip route add 10.128.0.0/16 via 10.200.0.254 table 52");
    lab.ok(&["network", "add", "blue"]);
    assert!(lab.ok(&["network", "list"]).stdout.contains("10.129.0.0/24"));
    run_httpd(&lab, "s1:a", &["--network", "blue"]);
    lab.ok(&["network", "set", "blue", "--mtu", "1300"]);
    let mtus = || lab.ok(&["exec", "a", "--", "/bin/sh", "-c", "cat /sys/class/net/eth*/mtu"]).stdout;
    eventually(TIMEOUT, "the container has the new MTU", || mtus().lines().any(|line| line == "1300"));
}
