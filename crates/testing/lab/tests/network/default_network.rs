//! Tests the default network with the WireGuard, routed and BGP types: containers reach each other and external hosts, and
//! clients reach the containers.

use crate::custom_networks::run_httpd;
use lab::{Lab, OUTSIDE, RootFs, eventually, in_parallel, network::frames::Link};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const SECRET: &[u8] = b"the-quick-brown-fox";
/// The UDP ports of VXLAN and WireGuard, in network byte order.
const PORTS: [[u8; 2]; 2] = [4789_u16.to_be_bytes(), 51820_u16.to_be_bytes()];

fn can_fetch(lab: &Lab, from: &str, to: &str) -> bool {
    lab.roost(&["exec", from, "--", "/bin/wget", "-q", "-O", "-", &format!("http://{to}/secret")]).code == 0
}

/// Captures the traffic between servers during `work`. Returns three counts: frames that contain `SECRET` in plain text, VXLAN
/// frames and WireGuard frames.
fn count_frames(lab: &Lab, work: impl FnOnce()) -> [usize; 3] {
    let wire = Link::open(&lab.netns("s1"), "eth0");
    work();
    let frames = wire.drain();
    let port = |port: [u8; 2]| frames.iter().filter(|frame| frame[23] == 17 && frame.get(36..38) == Some(&port[..])).count();
    let read = frames.iter().filter(|frame| frame.windows(SECRET.len()).any(|part| part == SECRET)).count();
    [read, port(PORTS[0]), port(PORTS[1])]
}

/// Checks a cluster whose default network has this type. Returns two results of `count_frames`: one for a request between
/// containers on different servers, and one for external requests to a job that runs on both servers.
fn check_network_type(network: &str) -> [[usize; 3]; 2] {
    let lab = Lab::up_with(2, &["--network", network]);
    lab.import("tiny", RootFs::tiny());
    let listed = lab.ok(&["network", "list"]).stdout;
    assert!(listed.lines().any(|line| line.starts_with("default") && line.contains(network)), "{listed}");
    run_httpd(&lab, "s1:one", &[]);
    run_httpd(&lab, "s2:two", &[]);
    lab.ok(&["addjob", "tiny", "2", "--name", "web", "-p", "8080:80", "--", "/bin/httpd", "-f", "-p", "80", "-h", "/www"]);
    lab.ok(&["exec", "two", "--", "/bin/sh", "-c", "echo the-quick-brown-fox > /www/secret"]);
    eventually(TIMEOUT, "they reach each other", || can_fetch(&lab, "one", "two"));
    for server in lab.servers().iter().filter(|_| network == "bgp") {
        let routes = || lab.exec_on(server, &["ip", "route", "show", "table", "all", "proto", "bird"]).run().stdout;
        eventually(TIMEOUT, "the routes are announced", || routes().contains("table 9999"));
    }
    let between = count_frames(&lab, || assert!(can_fetch(&lab, "one", "two.internal")));
    let client = count_frames(&lab, || (0..4).for_each(|_| drop(lab.curl("http://10.200.0.1:8080/").assert_code(0))));
    let address = lab.container("two").address.unwrap().to_string();
    let outside = lab.exec_on(OUTSIDE, &["hostname", "-I"]).run().assert_code(0).stdout;
    let log = lab.roost(&["exec", "one", "ping", "-c", "1", "-W", "2", outside.split_whitespace().next().unwrap()]);
    assert_eq!(log.code, 0, "external hosts are reachable");
    assert_eq!(lab.roost(&["network", "check"]).code, 0);
    in_parallel(["7443", "7444"], |port| {
        let gateway = address.rsplit_once('.').unwrap().0.to_owned() + ".1";
        let tried = lab.roost(&["exec", "one", "--", "/bin/nc", "-w", "1", &gateway, port, "-e", "/bin/true"]);
        assert_ne!(tried.code, 0, "containers reach managers and agents");
    });
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "they reach each other again", || can_fetch(&lab, "one", "two"));
    [between, client]
}

#[test]
fn the_default_network_can_be_encrypted() {
    let [between, client] = check_network_type("wireguard");
    assert!(between[..2] == [0, 0] && between[2] > 3, "between containers: {between:?}");
    assert!(client[1] == 0 && client[2] > 3, "from a client: {client:?}");
}

#[test]
fn the_default_network_can_be_routed() {
    let [between, client] = check_network_type("routed");
    assert!(between[0] > 0 && between[1..] == [0, 0], "between containers: {between:?}");
    assert!(client[1] > 3 && client[2] == 0, "from a client, whose replies must return through the tunnel: {client:?}");
}

#[test]
fn the_default_network_can_use_bgp() {
    let [between, client] = check_network_type("bgp");
    assert!(between[0] > 0 && between[1..] == [0, 0], "between containers: {between:?}");
    assert!(client[1] > 3 && client[2] == 0, "from a client, whose replies must return through the tunnel: {client:?}");
}
