//! Tests floating IPs and their failover.

use crate::{TIMEOUT, assert_rejected, cluster, curl, ok, start_backend, words};
use lab::{Lab, OUTSIDE, eventually, is_long};
use nix::sys::signal::Signal;
use std::time::Duration;

const ADDRESS: &str = "10.200.0.100";

/// Returns which of the servers s2 and s3 currently have `address`.
fn holders(lab: &Lab, address: &str) -> Vec<&'static str> {
    ["s2", "s3"]
        .into_iter()
        .filter(|server| lab.exec_on(server, &["ip", "address"]).run().stdout.contains(&format!("{address}/")))
        .collect()
}

#[test]
fn a_floating_ip_has_one_holder_through_server_failures() {
    let lab = &cluster(3, &["keepalived"]);
    ok(lab, &format!("addvip s2 s3 {ADDRESS}"));
    ok(lab, "addvip s3 s2 10.200.0.101");
    assert_eq!((holders(lab, ADDRESS), holders(lab, "10.200.0.101")), (vec!["s2"], vec!["s3"]));
    assert_rejected(
        lab,
        &[
            ("addvip s2 s3 192.0.2.1", 2, "use a host address of 10.200.0.0/24"),
            ("addvip s2 s3 10.200.0.255", 2, "outside the subnets"),
            ("addvip s2 s3 10.200.0.1", 4, "10.200.0.1 is the address of server s1"),
            ("addvip s1 s3 10.200.0.100", 4, "the floating IP of vip1"),
            ("addvip s2 s2 10.200.0.102", 2, "different servers"),
        ],
    );
    let is_keepalived = |process: &lab::Process| process.argv.first().is_some_and(|program| program == "keepalived");
    let hung: Vec<_> = lab.processes("s3").into_iter().filter(is_keepalived).collect();
    assert!(!hung.is_empty());
    hung.iter().for_each(|process| process.signal(Signal::SIGSTOP));
    ok(lab, "delvip vip2");
    hung.iter().for_each(|process| process.try_signal(Signal::SIGCONT));
    assert!(holders(lab, "10.200.0.101").is_empty());
    check_failover(lab);
    ok(lab, "kill vip1-vrrp-s2");
    eventually(TIMEOUT, "keepalived is back", || {
        ok(lab, "listvips -q -f state=up -f holder=s2").text() == "vip1" && holders(lab, ADDRESS) == ["s2"]
    });
    lab.command_on("s2", &["down", "-y"]).run().assert_code(0);
    eventually(TIMEOUT, "`roost down` releases the address", || holders(lab, ADDRESS) == ["s3"]);
    eventually(TIMEOUT, "the list shows the degraded state", || ok(lab, "listvips").stdout.contains("degraded"));
}

#[test]
#[ignore = "long: fails over"]
fn an_ipv6_address_moves_on_a_shared_link() {
    const FLOATING: &str = "2001:db8:f::100";
    let lab = &cluster(3, &["keepalived"]);
    for number in 1..=3 {
        let line = format!("ip address add 2001:db8:f::{number}/64 dev eth0 nodad");
        lab.exec_on(&format!("s{number}"), &words(&line)).run().assert_code(0);
    }
    assert_rejected(
        lab,
        &[
            ("vip add s2 s3 2001:db8:e::100", 2, "outside the subnets"),
            ("vip add s2 s3 2001:db8:f::1", 4, "a machine has 2001:db8:f::1 already"),
            ("vip add s2 s3 fe80::100", 2, "cannot be a floating IP"),
        ],
    );
    let answers = || lab.exec_on("s1", &["ping", "-c", "1", "-W", "1", FLOATING]).run().code == 0;
    ok(lab, &format!("vip add s2 s3 {FLOATING}"));
    eventually(TIMEOUT, "s2 answers", || holders(lab, FLOATING) == ["s2"] && answers());
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s3 answers", || holders(lab, FLOATING) == ["s3"] && answers());
    ok(lab, "vip delete vip1");
    eventually(TIMEOUT, "s3 drops the address", || holders(lab, FLOATING).is_empty());
}

fn check_failover(lab: &Lab) {
    let ping = lab.exec_on(OUTSIDE, &words(&format!("ping -D -i 0.05 -w 3600 {ADDRESS}"))).start();
    let mut both = Duration::ZERO;
    let kills = std::iter::repeat_n([("kill", "s3"), ("start", "s2")], if is_long() { 100 } else { 1 });
    for (verb, holder) in kills.chain([[("cut", "s3"), ("heal", "s2")]]).flatten() {
        lab.sandbox(&[verb, "s2"]).run().assert_code(0);
        let mut since = None;
        eventually(TIMEOUT, &format!("{holder} holds it after {verb}"), || {
            let now = holders(lab, ADDRESS);
            since = (now.len() == 2).then(|| since.unwrap_or_else(base::env::instant));
            both = both.max(since.map(|since| since.elapsed()).unwrap_or_default());
            now == [holder]
        });
        let answers = ping.stdout().matches("ttl=").count();
        eventually(TIMEOUT, "the client gets replies", || ping.stdout().matches("ttl=").count() > answers + 1);
    }
    ping.signal(Signal::SIGINT);
    let times: Vec<f64> = ping
        .stdout()
        .lines()
        .filter(|line| line.contains("ttl="))
        .filter_map(|line| line[1..].split(']').next()?.parse().ok())
        .collect();
    let gap = times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max);
    println!("longest gap {gap:.2} s, two holders for {both:?} at most");
}

#[test]
#[ignore = "long: builds two images from packages, and fails over"]
fn a_pair_of_balancers_gives_the_address_to_the_one_that_answers() {
    let lab = &cluster(3, &["keepalived", "haproxy"]);
    start_backend(lab, "run -d --name s1:a tiny");
    ok(lab, &format!("addlb haproxy s2,s3 --vip {ADDRESS} -n pair -b a.app:80"));
    assert_eq!((curl(lab, ADDRESS).as_str(), holders(lab, ADDRESS)), ("a", vec!["s2"]));
    assert_eq!(lab.dig("s1", "pair.internal").len(), 2);
    assert_rejected(lab, &[("delvip pair", 4, "roost lb delete pair")]);
    let typo = ok(lab, "addbackends pair job:wbe:80 --allow-missing");
    assert!(typo.stderr.contains("takes no requests now: there is no job wbe"), "{typo}");
    // Leave s2 running, but make its load balancer drop all connections.
    let pid = lab.container("pair-s2").pid.unwrap();
    let deaf = "table ip t { chain c { type filter hook input priority 0; tcp dport 80 drop; }; }";
    lab.exec_on("s2", &["nsenter", &format!("--net=/proc/{pid}/ns/net"), "nft", deaf]).run().assert_code(0);
    eventually(TIMEOUT, "s3 takes over", || holders(lab, ADDRESS) == ["s3"] && curl(lab, ADDRESS) == "a");
    assert!(ok(lab, "show pair").stdout.contains("server s2: a checked port accepts no connection"));
    a_server_is_replaced(lab);
    ok(lab, "dellb pair");
    assert_eq!((holders(lab, ADDRESS).len(), lab.containers().len()), (0, 1));
}

fn a_server_is_replaced(lab: &Lab) {
    assert_rejected(
        lab,
        &[
            ("setlb pair servers s3", 2, "2 to 8 different servers"),
            ("setlb pair servers s3,s9", 3, "no server s9"),
            ("setlb pair servers s3,s3", 2, "s3"),
        ],
    );
    let before = lab.container("pair-s3").pid;
    ok(lab, "setlb pair servers s1,s3");
    eventually(TIMEOUT, "s1 alone holds it", || holders(lab, ADDRESS).is_empty() && curl(lab, ADDRESS) == "a");
    assert_eq!(lab.container("pair-s3").pid, before);
    ok(lab, "setlb pair servers s3,s1");
    eventually(TIMEOUT, "s3 holds it again", || holders(lab, ADDRESS) == ["s3"] && curl(lab, ADDRESS) == "a");
}
