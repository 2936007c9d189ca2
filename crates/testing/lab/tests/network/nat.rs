//! Tests servers behind NAT. They reach the other servers over WireGuard, and each other through a relay.

use crate::custom_networks::{assert_connected, members, run_httpd};
use lab::{Lab, OUTSIDE, RootFs, eventually};
use std::time::Duration;

/// A timeout that is generous on a loaded machine, but shorter than a WireGuard session.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The NAT router's nftables rules. The router masquerades with random ports and drops all inbound connections, even those
/// between its two inner networks.
const ROUTER: &str = r#"table ip router {
  chain out { type nat hook postrouting priority srcnat; ip saddr 172.16.0.0/16 masquerade random; }
  chain in { type filter hook forward priority filter; ip daddr 172.16.0.0/16 ct state new drop; }
}"#;

fn shell(lab: &Lab, on: &str, script: &str) {
    lab.exec_on(on, &["sh", "-ec", script]).run().assert_code(0);
}

/// Starts three servers and moves two behind the NAT router. s2 stays in the cluster and changes to a private address. s3 leaves
/// and rejoins from behind the router, so the manager sees the router's address.
fn cluster(network: &str) -> Lab {
    let lab = Lab::up_with(3, &["--network", network]);
    lab.command_on("s3", &["leave"]).run().assert_code(0);
    lab.netns(OUTSIDE).run(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap());
    lab.exec_on(OUTSIDE, &["nft", "-f", "-"]).stdin(ROUTER).run().assert_code(0);
    for n in [2, 3] {
        shell(&lab, OUTSIDE, &format!("ip link set p{n} nomaster; ip address add 172.16.{n}.1/24 dev p{n}"));
        let own =
            format!("ip address flush eth0; ip address add 172.16.{n}.2/24 dev eth0; ip route add default via 172.16.{n}.1");
        shell(&lab, &format!("s{n}"), &own);
    }
    // The bridge takes its MAC address from one of its ports, so removing ports may have changed it.
    shell(&lab, "s1", "ip neighbour flush dev eth0");
    lab.command_on("s3", &["join", lab.ok(&["token", "create"]).text(), "--name", "s3"]).run().assert_code(0);
    eventually(TIMEOUT, "both are known to be behind NAT", || lab.ok(&["network", "keys"]).stdout.matches(" yes ").count() == 2);
    lab.import("tiny", RootFs::tiny());
    lab
}

#[test]
fn servers_behind_nat_are_full_members_when_the_default_network_is_encrypted() {
    let lab = cluster("wireguard");
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    for n in 1..=3 {
        run_httpd(&lab, &format!("s{n}:safe{n}"), &["--network", "safe"]);
    }
    run_httpd(&lab, "s2:two", &[]);
    run_httpd(&lab, "s3:three", &[]);
    let relayed = || lab.roost(&["exec", "two", "ping", "-c", "1", "-W", "1", "three"]).code == 0;
    assert_connected(&lab, "safe", &members("safe"));
    assert!(relayed());
    lab.ok(&["logs", "three"]);
    lab.ok(&["network", "check", "two", "three"]);
    lab.ok(&["network", "rotate"]);
    eventually(TIMEOUT, "they are relayed with new keys", relayed);
}

#[test]
fn a_relay_need_not_be_in_the_network_and_finds_its_peers_after_a_restart() {
    let lab = cluster("vxlan");
    lab.ok(&["network", "add", "safe", "--type", "wireguard", "--servers", "s2,s3"]);
    ["s2:safe2", "s3:safe3"].iter().for_each(|at| run_httpd(&lab, at, &["--network", "safe"]));
    let address = lab.container("safe3").leases[0].address.to_string();
    let reaches = |from: &str| lab.exec_on(from, &["ping", "-c1", "-W1", &address]).run().code == 0;
    eventually(TIMEOUT, "s2 reaches s3", || reaches("s2"));
    let saved = || std::fs::read_to_string(lab.server_dir("s1").join("lib/wireguard/roost-wg.endpoints")).unwrap_or_default();
    eventually(TIMEOUT, "the relay has saved both endpoints", || saved().matches("10.200.0.254").count() == 2);
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    assert!(!reaches("s2"), "there is a path that bypasses the relay");
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 reaches s3 again", || reaches("s2"));
}
