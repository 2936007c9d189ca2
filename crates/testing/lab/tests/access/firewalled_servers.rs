//! Tests servers that accept no inbound connections: s2 is behind a firewall, and s3 behind NAT.

use crate::{TIMEOUT, assert_fails, check_streams, file, ok, words};
use api::cluster::server::Liveness;
use lab::{Background, Lab, OUTSIDE, RootFs, eventually, is_long};
use nix::sys::signal::Signal;
use std::time::Duration;

const FIREWALL: &str = "table ip wall { chain in { type filter hook input priority -10; iifname eth0 ct state new reject; }; }";
const ROUTER: &str = "table ip router {
  chain out { type nat hook postrouting priority srcnat; ip saddr 172.16.0.0/16 masquerade random; }
  chain in { type filter hook forward priority filter; ip daddr 172.16.0.0/16 ct state new drop; }
}";

fn shell(lab: &Lab, on: &str, script: &str) {
    lab.exec_on(on, &["sh", "-ec", script]).run().assert_code(0);
}

fn put_s3_behind_nat(lab: &Lab) {
    lab.command_on("s3", &["leave"]).run().assert_code(0);
    lab.netns(OUTSIDE).run(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap());
    lab.exec_on(OUTSIDE, &["nft", "-f", "-"]).stdin(ROUTER).run().assert_code(0);
    shell(lab, OUTSIDE, "ip link set p3 nomaster; ip address add 172.16.3.1/24 dev p3");
    shell(lab, "s3", "ip address flush eth0; ip address add 172.16.3.2/24 dev eth0; ip route add default via 172.16.3.1");
    // Flush the neighbour cache. A bridge takes the MAC address of one of its ports, so removing a port may have changed that
    // address.
    shell(lab, "s1", "ip neighbour flush dev eth0");
    lab.command_on("s3", &["join", &ok(lab, "token create"), "--name", "s3"]).run().assert_code(0);
}

/// Starts capturing every TCP SYN that the server sends or receives.
fn capture_syns(lab: &Lab, server: &str) -> Background {
    let dump = lab
        .exec_on(server, &words("tcpdump -Z root -lnq --immediate-mode -s 96 -i eth0 tcp[tcpflags]&(tcp-syn|tcp-ack)==tcp-syn"))
        .start();
    eventually(TIMEOUT, "tcpdump listens", || dump.stderr().contains("listening on"));
    dump
}

fn import_on(lab: &Lab, server: &str) {
    let archive = file(lab, "image.tar");
    RootFs::tiny().file("origin", server).write(archive.as_ref());
    ok(lab, &format!("image import {archive} --name from-{server} --server {server}"));
}

#[test]
fn the_agent_opens_every_connection() {
    let lab = Lab::up(3);
    put_s3_behind_nat(&lab);
    import_on(&lab, "s3");
    ok(&lab, "network add safe --type wireguard");
    let run = |at: &str, image: &str| ok(&lab, &format!("run -dit --network safe --health-cmd true {at} {image} -- /bin/sh"));
    lab.exec_on("s2", &["nft", FIREWALL]).run().assert_code(0);
    run("s2:two", "from-s3");
    assert_fails(lab.roost(&["logs", "two"]), 8, "roost server set s2 roost.inbound=false");
    ok(&lab, "server set s2 roost.inbound=false");
    // A connection that was opened before `roost.inbound=false` was set, for example to copy the image, retransmits its SYN until
    // it times out.
    let is_calling = || !lab.exec_on("s1", &words("ss -Htn state syn-sent")).run().assert_code(0).stdout.is_empty();
    eventually(TIMEOUT, "earlier connection attempts have ended", || !is_calling());
    let captures = ["s1", "s2", "s3"].map(|server| capture_syns(&lab, server));
    import_on(&lab, "s2");
    run("s3:three", "from-s2");
    assert_eq!(ok(&lab, "run --rm s1:one from-s2 -- /bin/cat /origin"), "s2");
    for name in ["two", "three"] {
        check_streams(&lab, |line| lab.command(&words(line)), name);
        assert_eq!(lab.container(name).health, Some(api::report::Health::Healthy));
    }
    eventually(TIMEOUT, "WireGuard connects them", || lab.roost(&words("exec two ping -c 1 -W 1 three")).code == 0);
    a_dead_agent_is_not_a_lost_server(&lab);
    if is_long() {
        callbacks_survive_nat_timeouts_and_a_restart(&lab);
    }
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    // This deadline is shorter than the manager's grace period for an absent agent.
    eventually(Duration::from_secs(25), "s2 is lost", || lab.server_views()[1].liveness == Liveness::Lost);
    let seen = captures.map(|dump| dump.stdout()).concat();
    let (to_manager, others): (Vec<_>, Vec<_>) =
        seen.lines().filter(|line| line.contains(": tcp")).partition(|line| line.contains(" > 10.200.0.1."));
    assert!(to_manager.len() > 20 && others.is_empty(), "{others:?} beside {}", to_manager.len());
    eprintln!("{} SYNs captured, all to the manager's server", to_manager.len());
}

fn a_dead_agent_is_not_a_lost_server(lab: &Lab) {
    let daemon = lab.roost_process("s3", "daemon").unwrap();
    daemon.signal(Signal::SIGSTOP);
    lab.roost_process("s3", "agent").unwrap().signal(Signal::SIGKILL);
    eventually(TIMEOUT, "its agent is away", || lab.server_views()[2].liveness == Liveness::AgentAway);
    daemon.signal(Signal::SIGCONT);
    eventually(TIMEOUT, "the next agent calls back", || lab.roost(&words("exec three true")).code == 0);
}

fn callbacks_survive_nat_timeouts_and_a_restart(lab: &Lab) {
    let timeout = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established";
    lab.netns(OUTSIDE).run(|| std::fs::write(timeout, "8").unwrap());
    ok(lab, "exec three sleep 20");
    ok(lab, "exec three true");
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    std::thread::sleep(Duration::from_secs(15));
    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 calls back after the cut", || lab.roost(&words("exec two true")).code == 0);
    lab.roost_process("s1", "manager").unwrap().signal(Signal::SIGKILL);
    eventually(TIMEOUT, "both call the next manager", || {
        ["two", "three"].iter().all(|name| lab.roost(&["exec", name, "true"]).code == 0)
    });
}
