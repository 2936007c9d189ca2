//! Tests networks other than the default one: creating, joining, leaving and deleting them, invalid input, and connectivity after
//! faults.

use lab::{Lab, eventually, in_parallel};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const HTTPD: [&str; 7] = ["tiny", "/bin/httpd", "-f", "-p", "80", "-h", "/www"];

pub fn run_httpd(lab: &Lab, name: &str, more: &[&str]) {
    lab.ok(&[&["run", "-d", "--stop-timeout", "300ms", "--name", name], more, &HTTPD].concat());
}

/// Returns whether the container `from` can ping `to`, which is a name or an address.
pub fn reaches(lab: &Lab, from: &str, to: &str) -> bool {
    lab.roost(&["exec", from, "ping", "-c", "1", "-W", "2", to]).code == 0
}

fn address(lab: &Lab, container: &str, network: &str) -> String {
    let leases = lab.container(container).leases;
    leases.iter().find(|lease| lease.network.as_str() == network).unwrap().address.to_string()
}

/// Asserts that every member of a network reaches every other member, by name and by address.
pub fn assert_connected(lab: &Lab, network: &str, members: &[String]) {
    for from in members {
        for to in members.iter().filter(|to| *to != from) {
            let address = address(lab, to, network);
            eventually(TIMEOUT, &format!("{from} reaches {to} in {network}"), || {
                reaches(lab, from, to) && reaches(lab, from, &address)
            });
        }
    }
}

pub fn members(network: &str) -> Vec<String> {
    (1..=3).map(|number| format!("{network}{number}")).collect()
}

/// The network types that span servers.
const TYPES: [&str; 4] = ["vxlan", "routed", "bgp", "wireguard"];

#[test]
#[ignore = "long: waits for three recoveries"]
fn containers_stay_connected_after_a_partition_reboot_and_rejoin() {
    let lab = Lab::with_tiny(3);
    for network in TYPES {
        lab.ok(&["addnetwork", network, "--type", network]);
        for number in 1..=3 {
            run_httpd(&lab, &format!("s{number}:{network}{number}"), &["--network", network]);
        }
    }
    let all = || TYPES.iter().for_each(|network| assert_connected(&lab, network, &members(network)));
    all();
    for (from, to) in [("vxlan", "routed"), ("routed", "vxlan"), ("wireguard", "routed"), ("vxlan", "wireguard")] {
        let address = address(&lab, &format!("{to}2"), to);
        assert!(!reaches(&lab, &format!("{from}1"), &address), "{from} reaches {to}");
    }
    let before = lab.container("vxlan2").leases;
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    std::thread::sleep(Duration::from_secs(3));
    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
    all();
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    all();
    assert_eq!(lab.container("vxlan2").leases, before, "it keeps its address");
    let last = TYPES.map(|network| format!("{network}3"));
    lab.ok(&[&["rm", "-f"][..], &last.each_ref().map(String::as_str)].concat());
    eventually(TIMEOUT, "the containers are removed", || lab.containers().len() == 2 * TYPES.len());
    lab.command_on("s3", &["leave", "-y"]).run().assert_code(0);
    let token = lab.ok(&["token", "create"]).text().to_owned();
    lab.command_on("s3", &["join", &token, "--name", "s3"]).run().assert_code(0);
    TYPES.iter().for_each(|network| run_httpd(&lab, &format!("s3:{network}3"), &["--network", network]));
    all();
}

#[test]
fn networks_are_created_joined_left_and_deleted_while_containers_run() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["network", "create", "--subnet", "10.9.0.0/24", "blue"]);
    lab.ok(&["network", "add", "home", "--type", "bridge"]);
    run_httpd(&lab, "s1:a", &["--network", "blue", "--ip", "10.9.0.50", "--network-alias", "db", "-p", "8080:80"]);
    run_httpd(&lab, "s2:b", &["--network", "blue"]);
    run_httpd(&lab, "s2:c", &[]);
    let pids = || ["a", "b", "c"].map(|name| lab.container(name).pid);
    let before = pids();
    assert!(reaches(&lab, "b", "10.9.0.50") && reaches(&lab, "b", "db") && reaches(&lab, "b", "a"));
    assert!(!reaches(&lab, "c", "10.9.0.50"), "a container of another network reaches it");
    assert_eq!(lab.curl(&format!("http://{}:8080/", lab.address("s1"))).assert_code(0).stdout, "tiny\n", "a published port");
    lab.ok(&["network", "connect", "--ip", "10.9.0.60", "--alias", "sea", "blue", "c"]);
    assert!(reaches(&lab, "c", "10.9.0.50") && reaches(&lab, "a", "10.9.0.60") && reaches(&lab, "a", "sea"));
    lab.ok(&["network", "join", "home", "c"]);
    lab.ok(&["network", "join", "home", "b"]);
    assert!(reaches(&lab, "b", &address(&lab, "c", "home")), "on one server");
    check_invalid_input(&lab);
    lab.ok(&["network", "disconnect", "blue", "c"]);
    assert_eq!(in_parallel([("c", "10.9.0.50"), ("a", "10.9.0.60")], |(from, to)| reaches(&lab, from, to)), [false; 2]);
    assert_eq!(pids(), before, "no container was restarted");
    let world = lab.roost(&["exec", "b", "ping", "-c", "1", "-W", "2", "10.200.0.1"]);
    assert!(world.code == 0 || world.stderr.contains("permission"), "{world}");
    lab.ok(&["rm", "-f", "a", "b", "c"]);
    eventually(TIMEOUT, "the containers are removed", || lab.containers().is_empty());
    lab.ok(&["delnetwork", "blue", "home"]);
    for server in lab.servers() {
        eventually(TIMEOUT, "the networks' interfaces are removed", || {
            let links = lab.exec_on(&server, &["ip", "-br", "link"]).run().assert_code(0).stdout;
            !links.lines().any(|line| ["rn", "rt", "rx"].iter().any(|own| line.starts_with(own)))
        });
    }
}

fn check_invalid_input(lab: &Lab) {
    for (line, code, said) in [
        ("network add red --subnet 10.200.0.64/26", 4, "overlaps 10.200.0.0/24, which server s1 is connected to"),
        ("network add red --subnet 10.9.0.0/25", 4, "subnet 10.9.0.0/25 of network red overlaps 10.9.0.0/24 of network blue"),
        ("network add red --subnet 10.9.1.1/24", 2, "10.9.1.1/24 is an address, not a subnet"),
        ("network add red --subnet x", 2, "is not a valid subnet"),
        ("network add red --servers s9", 3, "no server s9"),
        ("network add blue", 4, "there is a network blue already"),
        ("network add default", 4, "default is a reserved network name"),
        ("network delete blue", 4, "network blue is used by a"),
        ("network delete default", 2, "network default comes with the cluster"),
        ("network delete red", 3, "no network red"),
        ("network join red c", 3, "no network red"),
        ("network join blue x", 3, "no container x"),
        ("network join home a --ip 10.9.0.9", 2, "outside the subnet"),
        ("run -d --network blue --ip 10.9.0.50 tiny sleep 9", 4, "address 10.9.0.50 of network blue is taken by a"),
        ("run -d --network blue --ip 10.9.7.7 tiny sleep 9", 2, "address 10.9.7.7 is outside the subnet 10.9.0.0/24"),
        ("run -d --network red tiny sleep 9", 3, "no network red"),
        ("network leave home a", 3, "a is not in network home"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let out = lab.fails(&words, code);
        assert!(out.stderr.contains(said), "{line}: {out}");
    }
    let listed = lab.ok(&["listnetworks"]).stdout;
    let first = listed.lines().nth(1).unwrap();
    assert!(first.starts_with("default") && first.contains("vxlan") && first.contains("no"), "{listed}");
    assert_eq!(listed.lines().count(), 4, "nothing was created: {listed}");
}

#[test]
fn network_check_finds_the_broken_hop() {
    let lab = Lab::with_tiny(2);
    run_httpd(&lab, "s1:a", &[]);
    run_httpd(&lab, "s2:b", &[]);
    let check = |ends: &[&str]| lab.roost(&[&["network", "check"], ends].concat());
    let fine = check(&["a", "b"]);
    assert!(fine.code == 0 && fine.stdout.lines().count() == 5, "{fine}");
    let on_s2 = |line: &str| lab.exec_on("s2", &line.split(' ').collect::<Vec<_>>()).run().assert_code(0);
    on_s2("nft add table ip fw");
    on_s2("nft add chain ip fw in { type filter hook input priority 0; }");
    on_s2("nft add rule ip fw in udp dport 4789 drop");
    let found = check(&["s1", "s2"]);
    assert!(found.code == 1 && found.stdout.contains("udp") && found.stdout.contains("4789"), "{found}");
    on_s2("nft flush table ip fw");
    on_s2("nft add chain ip fw through { type filter hook forward priority 0; policy drop; }");
    // Restart the agent, because it scans for other firewalls at start-up and only rarely afterwards.
    lab.roost_process("s2", "agent").unwrap().signal(nix::sys::signal::Signal::SIGKILL);
    eventually(TIMEOUT, "the chain is named", || check(&[]).stdout.contains("table ip fw, chain through"));
    assert!(
        check(&["a", "b"])
            .assert_code(1)
            .stdout
            .lines()
            .any(|line| line.contains("do not arrive") && line.contains("s2 reports"))
    );
    on_s2("nft delete table ip fw");
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 is cut off", || {
        let found = check(&[]);
        found.code == 1 && found.stdout.contains("link") && found.stdout.contains("agent")
    });
    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "the check passes again", || check(&[]).code == 0);
    lab.fails(&["network", "check", "a", "nobody"], 3);
}
