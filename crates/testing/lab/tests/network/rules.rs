//! Tests rules between networks, for each pair of network types, on one server and across two.

use crate::custom_networks::run_httpd;
use lab::{Lab, eventually, in_parallel};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

fn address(lab: &Lab, container: &str) -> String {
    let one = lab.container(container);
    one.leases.first().map_or_else(|| one.address.unwrap().to_string(), |lease| lease.address.to_string())
}

/// Returns whether the container `from` can open a TCP connection to `to` within one second.
fn connects(lab: &Lab, from: &str, to: &str, port: &str) -> bool {
    lab.roost(&["exec", from, "--", "/bin/sh", "-c", &format!("echo | nc -w 1 {to} {port}")]).code == 0
}

fn pings(lab: &Lab, from: &str, to: &str) -> bool {
    lab.roost(&["exec", from, "ping", "-c", "1", "-W", "1", to]).code == 0
}

/// Starts two servers, each with one container in each of these networks.
fn cluster(networks: &[&str]) -> Lab {
    let lab = Lab::with_tiny(2);
    for network in networks {
        if *network != "default" {
            lab.ok(&["network", "add", network, "--type", network]);
        }
        for server in 1..=2 {
            run_httpd(&lab, &format!("s{server}:{network}{server}"), &["--network", network]);
        }
    }
    lab
}

#[test]
fn only_allowed_networks_connect_on_any_server() {
    let networks = ["default", "vxlan", "routed", "bgp"];
    let lab = cluster(&networks);
    let far = |to: &str| address(&lab, &format!("{to}2"));
    let pairs = || networks.iter().flat_map(|from| networks.iter().filter(move |to| *to != from).map(move |to| (*from, *to)));
    in_parallel(pairs(), |(from, to)| {
        assert!(!pings(&lab, &format!("{from}1"), &far(to)), "{from} reaches {to} without a rule");
    });
    for (from, to) in pairs().filter(|(from, to)| from < to) {
        lab.ok(&["rule", "add", "allow", from, to]);
    }
    for (from, to) in pairs().filter(|(from, to)| from < to) {
        for number in 1..=2 {
            let (client, server) = (format!("{from}1"), address(&lab, &format!("{to}{number}")));
            eventually(TIMEOUT, &format!("{client} reaches {to}{number}"), || {
                pings(&lab, &client, &server) && connects(&lab, &client, &server, "80")
            });
        }
    }
    in_parallel(pairs().filter(|(from, to)| from < to), |(from, to)| {
        assert!(!connects(&lab, &format!("{to}1"), &far(from), "80"), "{to} connects to {from}, which no rule allows");
    });
}

#[test]
fn a_rule_can_cover_one_port_and_deny_overrides_allow() {
    let lab = cluster(&["vxlan", "routed"]);
    let to = address(&lab, "routed2");
    lab.ok(&["rule", "add", "allow", "vxlan", "routed", "80"]);
    eventually(TIMEOUT, "the port is open", || connects(&lab, "vxlan1", &to, "80"));
    assert!(!pings(&lab, "vxlan1", &to), "only the port");
    let check = || lab.command_on("s1", &["network", "check", "vxlan1", "routed2"]).run();
    check().assert_code(0);
    lab.ok(&["rule", "add", "deny", "routed", "vxlan"]);
    assert!(connects(&lab, "vxlan1", &to, "80"), "answers come back");
    lab.ok(&["rule", "add", "deny", "vxlan", "routed"]);
    assert!(check().assert_code(1).to_string().contains("rule vxlan-routed denies it"));
    eventually(TIMEOUT, "the port is closed", || !connects(&lab, "vxlan1", &to, "80"));
    lab.ok(&["rule", "delete", "vxlan-routed"]);
    eventually(TIMEOUT, "the port is open again", || connects(&lab, "vxlan1", &to, "80"));
    let rules = lab.ok(&["rule", "list"]).stdout;
    assert!(
        rules.lines().any(|line| line.split_whitespace().eq(["vxlan-routed-80", "allow", "vxlan", "routed", "80"])),
        "{rules}"
    );
    lab.ok(&["rule", "delete", "vxlan-routed-80"]);
    eventually(TIMEOUT, "the port is closed without a rule", || !connects(&lab, "vxlan1", &to, "80"));
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    lab.ok(&["network", "add", "empty"]);
    lab.ok(&["rule", "add", "allow", "empty", "vxlan"]);
    assert!(lab.fails(&["network", "delete", "empty"], 4).stderr.contains("empty-vxlan"));
    for (words, code, why) in [
        (&["allow", "vxlan", "blue"][..], 3, "no network blue"),
        (&["allow", "vxlan", "vxlan"], 2, "two different networks"),
        (&["allow", "vxlan", "routed", "0"], 2, "1 to 65535"),
        (&["allow", "vxlan", "routed", "http"], 2, "5432 or 53/udp"),
        (&["allow", "vxlan", "safe"], 4, "one encrypts its traffic"),
    ] {
        assert!(lab.fails(&[&["rule", "add"], words].concat(), code).stderr.contains(why), "{words:?}");
    }
}

#[test]
fn a_denial_holds_for_open_connections_and_virtual_addresses() {
    let lab = &Lab::with_tiny(1);
    for line in
        ["network add blue", "rule add allow blue default", "addjob tiny 1 --name web --vip 10.0.0.80 --vip-port 80 -- httpd -f"]
    {
        lab::command_line::ok(lab, line);
    }
    run_httpd(lab, "client", &["--network", "blue"]);
    eventually(TIMEOUT, "the virtual address answers", || connects(lab, "client", "10.0.0.80", "80"));
    let ping = lab.command(&["exec", "client", "ping", "-i", "0.1", "-w", "100", &address(lab, "web/1")]).start();
    eventually(TIMEOUT, "the flow is open", || ping.stdout().matches("ttl=").count() > 2);
    lab.ok(&["rule", "add", "deny", "blue", "default", "--name", "closed"]);
    eventually(TIMEOUT, "the virtual address is closed", || !connects(lab, "client", "10.0.0.80", "80"));
    let before = ping.stdout();
    lab.wait_for_traffic("client", "Icmp: OutEchos", 5);
    assert_eq!(ping.stdout(), before);
}
