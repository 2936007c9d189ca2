//! Tests dual-stack IPv6: on every network type, between networks, to external hosts, and against forged packets.

use crate::{TIMEOUT, custom_networks::run_httpd};
use lab::{
    Lab, OUTSIDE, eventually, in_parallel,
    network::frames::{Link, frame},
};
use std::net::Ipv6Addr;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

fn address(lab: &Lab, container: &str, network: &str) -> Ipv6Addr {
    lab.container(container).ipv6[network].addr()
}

fn pings(lab: &Lab, from: &str, to: impl ToString) -> bool {
    lab.roost(&["exec", from, "ping", "-6", "-c", "1", "-W", "1", &to.to_string()]).code == 0
}

fn connects(lab: &Lab, from: &str, to: Ipv6Addr) -> bool {
    lab.roost(&["exec", from, "sh", "-c", &format!("echo | nc -w 1 {to} 80")]).code == 0
}

pub fn shell(lab: &Lab, place: &str, script: &str) -> String {
    lab.exec_on(place, &["sh", "-ec", script]).run().assert_code(0).stdout
}

#[test]
fn containers_reach_each_other_on_every_type_and_other_networks_by_rules() {
    let lab = Lab::with_tiny(2);
    shell(&lab, "s2", "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6");
    let left = || ["s1", "s2"].map(|server| shell(&lab, server, "ip -6 -br address; ip -6 route"));
    let before = left();
    let types = ["bgp", "vxlan", "routed", "wireguard"];
    for network in types {
        lab.ok(&["network", "add", network, "--type", network, "--ipv6"]);
        (1..=2).for_each(|number| run_httpd(&lab, &format!("s{number}:{network}{number}"), &["--network", network]));
    }
    let far = |network: &str| address(&lab, &format!("{network}2"), network);
    for network in types {
        let (one, two) = (format!("{network}1"), format!("{network}2"));
        eventually(TIMEOUT, &format!("{one} reaches {two} by name"), || pings(&lab, &one, &two));
        lab.ok(&["exec", &two, "sh", "-c", "dd if=/dev/zero of=/www/big bs=1000 count=500"]);
        let fetch = format!("wget -q -O - http://[{}]/big | wc -c", far(network));
        assert_eq!(lab.ok(&["exec", &one, "sh", "-c", &fetch]).text(), "500000", "{network}");
    }
    in_parallel([("vxlan1", "routed"), ("bgp1", "vxlan"), ("routed1", "wireguard")], |(from, to)| {
        assert!(!connects(&lab, from, far(to)), "{from} reaches {to}");
    });
    lab.ok(&["rule", "add", "allow", "vxlan", "routed", "80"]);
    eventually(TIMEOUT, "the port is open", || connects(&lab, "vxlan1", far("routed")));
    assert!(!pings(&lab, "vxlan1", far("routed")) && !connects(&lab, "routed1", far("vxlan")), "more than the rule allows");
    lab.ok(&["network", "join", "routed", "bgp2"]);
    eventually(TIMEOUT, "a second interface answers", || connects(&lab, "vxlan1", address(&lab, "bgp2", "routed")));
    lab.ok(&["rule", "add", "deny", "vxlan", "routed"]);
    assert!(!connects(&lab, "vxlan1", far("routed")), "deny wins");
    lab.ok(&["rule", "delete", "vxlan-routed", "vxlan-routed-80"]);
    types.iter().for_each(|network| drop(lab.ok(&["rm", "-f", &format!("{network}1"), &format!("{network}2")])));
    lab.ok(&[&["network", "delete"][..], &types].concat());
    eventually(TIMEOUT, "no address or route is left", || left() == before);
}

#[test]
fn the_default_network_can_have_ipv6() {
    let lab = Lab::up_with(2, &["--ipv6", "--network", "wireguard"]);
    lab.import("tiny", lab::RootFs::tiny());
    run_httpd(&lab, "s1:one", &[]);
    run_httpd(&lab, "s1:near", &[]);
    run_httpd(&lab, "s2:far", &[]);
    eventually(TIMEOUT, "they reach each other by name", || pings(&lab, "one", "near") && pings(&lab, "one", "far"));
    lab.ok(&["network", "add", "blue", "--ipv6"]);
    run_httpd(&lab, "s2:other", &["--network", "blue"]);
    let (one, other) = (address(&lab, "one", "default"), address(&lab, "other", "blue"));
    assert_eq!(
        in_parallel([("far", other), ("other", one)], |(from, to)| connects(&lab, from, to)),
        [false; 2],
        "without a rule"
    );
    lab.ok(&["rule", "add", "allow", "default", "blue"]);
    eventually(TIMEOUT, "the rule takes effect", || connects(&lab, "one", other));
    assert!(!connects(&lab, "other", one), "against the rule");
    shell(&lab, "s1", "ip link delete roost-vx; ip link delete roost0");
    eventually(TIMEOUT, "interfaces are repaired", || pings(&lab, "one", "far"));
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "the server is back", || pings(&lab, "one", "far") && connects(&lab, "one", other));
}

/// Builds a frame with an ICMPv6 message to the all-nodes multicast address.
fn icmp(link: &Link, from: Ipv6Addr, kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u8::try_from(4 + body.len()).unwrap();
    let mut packet =
        [&[0x60, 0, 0, 0, 0, length, 58, 255][..], &from.octets(), &ALL_NODES.octets(), &[kind, 0, 0, 0], body].concat();
    let words = packet[8..].chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]])));
    let sum = (words.sum::<u32>() + u32::from(length) + 58) % 0xffff;
    packet[42..44].copy_from_slice(&(!u16::try_from(sum).unwrap()).to_be_bytes());
    frame([0x33, 0x33, 0, 0, 0, 1], link.mac, 0x86dd, &packet)
}

/// Builds a router advertisement with a lifetime of 30 minutes.
fn advertisement(link: &Link, from: &str) -> Vec<u8> {
    icmp(link, from.parse().unwrap(), 134, &[64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0])
}

#[test]
fn the_server_keeps_its_default_route_and_containers_use_it() {
    let lab = Lab::with_tiny(1);
    let enable = "echo 0 > /proc/sys/net/ipv6/conf/all/disable_ipv6";
    shell(
        &lab,
        OUTSIDE,
        &format!("{enable}; for a in fe80::1 2001:db8::1 2001:db8:7::1; do ip address add $a/64 dev ul0 nodad; done"),
    );
    // Enable forwarding so that the external host identifies as a router. Otherwise the server would drop the routes through it.
    shell(&lab, OUTSIDE, "echo 1 > /proc/sys/net/ipv6/conf/all/forwarding");
    shell(&lab, "s1", &format!("{enable}; ip address add 2001:db8::2/64 dev eth0 nodad"));
    let router = Link::open(&lab.netns(OUTSIDE), "ul0");
    router.send(&advertisement(&router, "fe80::1"));
    let has_route = || shell(&lab, "s1", "ip -6 route show default").contains("proto ra");
    eventually(TIMEOUT, "the server has a default route", has_route);
    lab.ok(&["network", "create", "--type", "bridge", "--ipv6", "--subnet", "fd00:9::/64", "--subnet", "10.9.0.0/24", "six"]);
    run_httpd(&lab, "web", &["--network", "six", "--ip", "10.9.0.5"]);
    eventually(TIMEOUT, "an external host responds", || pings(&lab, "web", "2001:db8:7::1"));
    assert!(has_route());
    assert!(lab.ok(&["network", "show", "six"]).stdout.contains("fd00:9::/64"));
    assert_eq!(lab.ok(&["inspect", "-f", "{{.NetworkSettings.Networks.six.GlobalIPv6Address}}", "web"]).text(), "fd00:9::a09:5");
    shell(&lab, OUTSIDE, "ip route add fd00:9::/64 via 2001:db8::2");
    let fetch = |place| lab.exec_on(place, &["curl", "-sm", "1", "--noproxy", "*", "http://[fd00:9::a09:5]/"]).run().code;
    assert!(fetch("s1") == 0 && fetch(OUTSIDE) != 0, "only its server reaches it");
    forged_packets_are_dropped(&lab);
    for (flags, code, why) in [
        (&["--subnet", "fd00:9::/48"][..], 4, "overlaps fd00:9::/64 of network six"),
        (&["--subnet", "fd00:8::/112"], 2, "96 or less"),
        (&["--ipv6", "--mtu", "1000"], 2, "1280 or more"),
    ] {
        assert!(lab.fails(&[&["network", "add", "other"], flags].concat(), code).stderr.contains(why), "{flags:?}");
    }
}

fn forged_packets_are_dropped(lab: &Lab) {
    let [forger, victim] = [("forger", "10.9.0.6", "601"), ("victim", "10.9.0.7", "602")].map(|(name, ip, seconds)| {
        lab.ok(&[
            "run",
            "-d",
            "--stop-timeout",
            "300ms",
            "--name",
            name,
            "--network",
            "six",
            "--ip",
            ip,
            "tiny",
            "/bin/sleep",
            seconds,
        ]);
        Link::open(&lab.container_netns("s1", &["/bin/sleep", seconds]), "eth0")
    });
    assert!(pings(lab, "forger", "victim"));
    let (own, other) = (address(lab, "forger", "six"), address(lab, "web", "six"));
    let neighbour = |target: Ipv6Addr| icmp(&forger, own, 136, &[&[0x20, 0, 0, 0][..], &target.octets()].concat());
    let forged = [icmp(&forger, other, 128, &[0; 4]), neighbour(other), advertisement(&forger, "fe80::5253:a09:6")];
    forged.iter().for_each(|frame| forger.send(frame));
    forger.send(&neighbour(own));
    let heard = victim.receive_until(&neighbour(own));
    assert_eq!(forged.map(|frame| heard.contains(&frame)), [false; 3]);
}
