//! Tests `roost cluster readdress` after every server has changed its address.

use super::fixture::{Cluster, MANAGERS, TIMEOUT, WORKER, others};
use lab::eventually;
use nix::sys::signal::Signal;

const MAJORITY: &str = "cluster readdress s1=10.200.0.101 s2=10.200.0.102 s4=10.200.0.104";

fn change_address(cluster: &Cluster, number: u8) {
    for line in [
        format!("ip address del 10.200.0.{number}/24 dev eth0"),
        format!("ip address add 10.200.0.10{number}/24 dev eth0"),
        "ip route replace default via 10.200.0.254".to_owned(),
    ] {
        cluster.exec(&format!("s{number}"), &line).assert_code(0);
    }
}

#[test]
#[ignore = "long: waits for several elections"]
fn the_same_managers_continue_after_all_addresses_have_changed() {
    let cluster = &Cluster::up(4);
    cluster.write("s1", "early", 1);
    // The leader would otherwise record the first change before the last is made.
    MANAGERS.into_iter().for_each(|manager| cluster.signal(manager, Signal::SIGSTOP));
    (1..=4).for_each(|number| change_address(cluster, number));
    MANAGERS.into_iter().for_each(|manager| cluster.signal(manager, Signal::SIGCONT));
    eventually(TIMEOUT, "the quorum is lost", || cluster.status("s1").leader.is_none());

    for (addresses, reason) in [("s1=10.200.0.101", "1 of 3 members"), ("s2=10.200.0.103", "s2 does not answer")] {
        let out = cluster.run("s1", &format!("cluster readdress {addresses}"));
        assert!(out.code != 0 && out.stderr.contains(reason), "{out}");
    }
    let out = cluster.run("s1", &format!("{MAJORITY} --dry-run")).assert_code(2);
    assert!(out.stdout.contains("s2: 10.200.0.2 -> 10.200.0.102"), "{out}");
    assert!(cluster.status("s1").leader.is_none());

    cluster.ok("s1", MAJORITY);
    assert_eq!(cluster.read(WORKER, "early"), 1);
    cluster.ok("s2", &format!("{MAJORITY} s3=10.200.0.103"));
    cluster.ok("s2", &format!("{MAJORITY} s3=10.200.0.103 --dry-run"));
    cluster.wait_until_tolerates("s1", 1);
    for manager in MANAGERS {
        assert!(!cluster.exec(manager, "nft list tables").assert_code(0).stdout.contains("roost-moved"));
    }

    for (manager, address) in MANAGERS.into_iter().zip(101..) {
        let port = format!("10.200.0.{address}:7445");
        eventually(TIMEOUT, "the registry has moved", || cluster.exec(manager, "ss -ltn").stdout.contains(&port));
    }

    let leader = cluster.leader(&MANAGERS);
    cluster.sandbox("kill", leader);
    cluster.write(WORKER, "late", 1);
    assert_eq!(cluster.read(others(leader)[0], "late"), 1);
}
