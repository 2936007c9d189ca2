//! Tests encrypted networks: traffic between servers is unreadable, the WireGuard process is restarted if it is killed, and the
//! link is removed with the last encrypted network.

use crate::custom_networks::{assert_connected, members, run_httpd};
use lab::{Lab, eventually, network::frames::Link};
use nix::sys::signal::Signal;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const SECRET: &str = "the-quick-brown-fox";
/// WireGuard's UDP port, in network byte order.
const PORT: [u8; 2] = 51820_u16.to_be_bytes();

fn contains_bytes(frame: &[u8], text: &[u8]) -> bool {
    frame.windows(text.len()).any(|part| part == text)
}

fn write_secret_script() -> String {
    format!("for i in $(seq 1000); do echo {SECRET}; done > /www/secret")
}

/// Captures the traffic between servers while `from` fetches a page from `to`. Returns whether the page was readable, and the
/// number of encrypted frames.
fn capture_fetch(lab: &Lab, [from, to]: [&str; 2]) -> (bool, usize) {
    let wire = Link::open(&lab.netns("s1"), "eth0");
    let page = lab.ok(&["exec", from, "--", "/bin/wget", "-q", "-O", "-", &format!("http://{to}/secret")]);
    assert_eq!(page.stdout.matches(SECRET).count(), 1000);
    let frames = wire.drain();
    // Byte 23 is the IPv4 protocol (17 is UDP), and bytes 36 and 37 are the UDP destination port.
    let encrypted = frames.iter().filter(|frame| frame.get(36..38) == Some(&PORT[..]) && frame[23] == 17).count();
    (frames.iter().any(|frame| contains_bytes(frame, SECRET.as_bytes())), encrypted)
}

#[test]
fn encrypted_traffic_is_unreadable_between_servers() {
    let lab = Lab::with_tiny(3);
    let before = lab.servers().iter().map(|server| lab.inventory(server)).collect::<Vec<_>>();
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    let listed = lab.ok(&["network", "list"]).stdout;
    assert!(
        listed.lines().any(|line| line.starts_with("safe") && line.contains("wireguard") && line.contains("yes")),
        "{listed}"
    );
    for number in 1..=3 {
        run_httpd(&lab, &format!("s{number}:safe{number}"), &["--network", "safe"]);
        run_httpd(&lab, &format!("s{number}:open{number}"), &[]);
    }
    assert_connected(&lab, "safe", &members("safe"));
    ["safe2", "open2"].iter().for_each(|to| drop(lab.ok(&["exec", to, "--", "/bin/sh", "-c", &write_secret_script()])));
    let (is_read, encrypted) = capture_fetch(&lab, ["safe1", "safe2"]);
    assert!(!is_read && encrypted >= 10, "{encrypted} encrypted frames");
    assert!(capture_fetch(&lab, ["open1", "open2"]).0, "the capture sees unencrypted traffic");
    assert_eq!(lab.roost(&["network", "check", "safe1", "safe2"]).code, 0);
    let carrier = || lab.roost_process("s2", "wireguard");
    if let Some(former) = carrier() {
        former.signal(Signal::SIGKILL);
        eventually(TIMEOUT, "the WireGuard process is restarted", || carrier().is_some_and(|now| now != former));
        assert_connected(&lab, "safe", &members("safe"));
    }
    let all: Vec<String> = ["safe", "open"].iter().flat_map(|network| members(network)).collect();
    lab.ok(&[&["rm", "-f"][..], &all.iter().map(String::as_str).collect::<Vec<_>>()].concat());
    lab.ok(&["network", "delete", "safe"]);
    for (server, before) in lab.servers().iter().zip(&before) {
        before.assert_no_leaks(&lab, server, TIMEOUT);
        let routes = lab.exec_on(server, &["ip", "route"]).run().assert_code(0).stdout;
        assert!(!routes.contains("roost-wg"), "{routes}");
    }
}

#[test]
fn a_closed_port_of_encrypted_links_is_found() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    ["s1:safe1", "s2:safe2"].iter().for_each(|at| run_httpd(&lab, at, &["--network", "safe"]));
    let on_s2 = |line: &str| lab.exec_on("s2", &line.split(' ').collect::<Vec<_>>()).run().assert_code(0);
    on_s2("nft add table ip fw");
    on_s2("nft add chain ip fw in { type filter hook input priority 0; }");
    on_s2("nft add rule ip fw in udp dport 51820 drop");
    let found = lab.roost(&["network", "check", "safe1", "safe2"]);
    assert!(found.code == 1 && found.stdout.contains("udp") && found.stdout.contains("51820"), "{found}");
    on_s2("nft delete table ip fw");
    eventually(TIMEOUT, "the check passes again", || lab.roost(&["network", "check", "safe1", "safe2"]).code == 0);
}
