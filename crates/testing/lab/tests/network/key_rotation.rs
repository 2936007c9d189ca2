//! Tests rotation of WireGuard keys, on request and by age. Connections must survive, even if agents and the manager fail during
//! a rotation.

use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const SLEEP: [&str; 2] = ["/bin/sleep", "600"];
const KEY_FILE: &str = "/var/lib/roost/wireguard/roost-wg.key";

/// Starts three servers, with one container in an encrypted network on s2 and one on s3. Also returns the address of the
/// container on s3.
fn cluster() -> (Lab, Ipv4Addr) {
    let lab = Lab::with_tiny(3);
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    for at in ["s2:two", "s3:three"] {
        lab.ok(&[&["run", "-d", "--stop-timeout", "300ms", "--name", at, "--network", "safe", "tiny"][..], &SLEEP].concat());
    }
    let address = lab.container("three").leases[0].address;
    (lab, address)
}

/// Opens a TCP connection between the two containers and returns both ends.
fn connect(lab: &Lab, address: Ipv4Addr) -> [TcpStream; 2] {
    let listener = lab.container_netns("s3", &SLEEP).run(|| TcpListener::bind((address, 0)).unwrap());
    let near =
        lab.container_netns("s2", &SLEEP).run(|| TcpStream::connect_timeout(&listener.local_addr().unwrap(), TIMEOUT).unwrap());
    [near, listener.accept().unwrap().0]
}

#[track_caller]
fn assert_alive([near, far]: &[TcpStream; 2]) {
    for (mut from, mut to) in [(far, near), (near, far)] {
        from.write_all(b"x").unwrap();
        to.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        to.read_exact(&mut [0]).unwrap();
    }
}

fn keys(lab: &Lab) -> Vec<String> {
    lab.server_views().iter().map(|view| view.spec.facts.wireguard.unwrap().to_string()).collect()
}

fn keys_changed(lab: &Lab, before: &[String]) -> Vec<bool> {
    keys(lab).iter().zip(before).map(|(now, before)| now != before).collect()
}

#[test]
fn keys_are_rotated_on_request_and_by_age_under_an_open_connection() {
    let (lab, address) = cluster();
    let (connection, first) = (connect(&lab, address), keys(&lab));
    lab.roost(&["network", "rotate", "--dry-run"]).assert_code(2);
    assert!(lab.fails(&["network", "rotate", "s1", "s9"], 3).stderr.contains("no server s9"));
    assert!(lab.fails(&["network", "rotate", "--every", "1s"], 2).stderr.contains("10s or more"));
    lab.ok(&["network", "rotate", "s2"]);
    assert_eq!(keys_changed(&lab, &first), [false, true, false]);
    assert_alive(&connection);
    let second = keys(&lab);
    lab.ok(&["network", "rotate"]);
    assert_eq!(keys_changed(&lab, &second), [true; 3]);
    let third = keys(&lab);
    lab.ok(&["network", "rotate", "--every", "10s"]);
    eventually(TIMEOUT, "all keys are rotated by age", || {
        assert_alive(&connection);
        keys_changed(&lab, &third) == [true; 3]
    });
    assert_alive(&connection);
}

#[test]
fn a_rotation_keeps_connectivity_when_the_manager_and_servers_fail() {
    let (lab, address) = cluster();
    let (connection, before) = (connect(&lab, address), keys(&lab));
    // Turn the key file into a mount point, which cannot be replaced. This holds the rotation just before the key switch.
    lab.exec_on("s2", &["mount", "--bind", KEY_FILE, KEY_FILE]).run().assert_code(0);
    lab.ok(&["network", "rotate", "s2", "--detach"]);
    eventually(TIMEOUT, "s2 tries to switch", || lab.json(&["server", "show", "s2"]).to_string().contains("key rotation:"));
    assert!(lab.ok(&["network", "keys"]).stdout.contains("switching"));
    assert_alive(&connection);
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    lab.exec_on("s2", &["umount", "--lazy", KEY_FILE]).run().assert_code(0);
    eventually(TIMEOUT, "s2 switches", || !lab.server_dir("s2").join("lib/wireguard/roost-wg.next").exists());
    // The interface gets the new key shortly after the key file is replaced.
    std::thread::sleep(Duration::from_millis(500));
    assert_alive(&connection);
    drop(connection);
    lab.sandbox(&["kill", "s3"]).run().assert_code(0);
    lab.sandbox(&["start", "s3"]).run().assert_code(0);
    let gateway = Ipv4Addr::from_bits(address.to_bits() & !0xff | 1).to_string();
    eventually(TIMEOUT, "s3 finds the new key by itself", || {
        lab.exec_on("s2", &["ping", "-c1", "-W1", &gateway]).run().code == 0
    });
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "the manager is back", || lab.roost(&["network", "keys"]).code == 0);
    eventually(TIMEOUT, "the rotation ends", || lab.server_views().iter().all(|view| view.spec.mesh.rotation.is_none()));
    assert_eq!(keys_changed(&lab, &before), [false, true, false]);
    assert_alive(&connect(&lab, address));
}
