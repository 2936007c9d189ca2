//! WireGuard keys are rotated on request and by age. Connections survive, also when agents and the manager fail in the middle.

use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    time::Duration,
};

/// Longer than anything takes on a loaded machine.
const SOON: Duration = Duration::from_secs(30);
const SLEEP: [&str; 2] = ["/bin/sleep", "600"];
const KEY_FILE: &str = "/var/lib/roost/wireguard/roost-wg.key";

/// Three servers, with a container of an encrypted network on s2 and on s3. Gives the address of the one on s3.
fn cluster() -> (Lab, Ipv4Addr) {
    let lab = Lab::with_tiny(3);
    lab.ok(&["network", "add", "safe", "--type", "wireguard"]);
    for at in ["s2:two", "s3:three"] {
        lab.ok(&[&["run", "-d", "--stop-timeout", "300ms", "--name", at, "--network", "safe", "tiny"][..], &SLEEP].concat());
    }
    let address = lab.container("three").leases[0].address;
    (lab, address)
}

/// Both ends of a TCP connection between the two containers.
fn connect(lab: &Lab, address: Ipv4Addr) -> [TcpStream; 2] {
    let listener = lab.network_of("s3", &SLEEP).run(|| TcpListener::bind((address, 0)).unwrap());
    let near = lab.network_of("s2", &SLEEP).run(|| TcpStream::connect_timeout(&listener.local_addr().unwrap(), SOON).unwrap());
    [near, listener.accept().unwrap().0]
}

#[track_caller]
fn carries([near, far]: &[TcpStream; 2]) {
    for (mut from, mut to) in [(far, near), (near, far)] {
        from.write_all(b"x").unwrap();
        to.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        to.read_exact(&mut [0]).unwrap();
    }
}

fn keys(lab: &Lab) -> Vec<String> {
    lab.server_views().iter().map(|view| view.spec.facts.wireguard.unwrap().to_string()).collect()
}

fn changed(lab: &Lab, before: &[String]) -> Vec<bool> {
    keys(lab).iter().zip(before).map(|(now, before)| now != before).collect()
}

#[test]
fn keys_are_rotated_on_request_and_by_age_under_an_open_connection() {
    let (lab, address) = cluster();
    let (connection, first) = (connect(&lab, address), keys(&lab));
    lab.roost(&["network", "rotate", "--dry-run"]).must(2);
    assert!(lab.refused(&["network", "rotate", "s1", "s9"], 3).stderr.contains("no server s9"));
    assert!(lab.refused(&["network", "rotate", "--every", "1s"], 2).stderr.contains("10s or more"));
    lab.ok(&["network", "rotate", "s2"]);
    assert_eq!(changed(&lab, &first), [false, true, false]);
    carries(&connection);
    let second = keys(&lab);
    lab.ok(&["network", "rotate"]);
    assert_eq!(changed(&lab, &second), [true; 3]);
    let third = keys(&lab);
    lab.ok(&["network", "rotate", "--every", "10s"]);
    eventually(SOON, "all keys are rotated by age", || {
        carries(&connection);
        changed(&lab, &third) == [true; 3]
    });
    carries(&connection);
}

#[test]
fn a_rotation_cuts_nobody_off_when_the_manager_and_servers_fail_in_the_middle() {
    let (lab, address) = cluster();
    let (connection, before) = (connect(&lab, address), keys(&lab));
    // A mount point cannot be replaced, which holds the rotation just before the switch.
    lab.inside("s2", &["mount", "--bind", KEY_FILE, KEY_FILE]).run().must(0);
    lab.ok(&["network", "rotate", "s2", "--detach"]);
    eventually(SOON, "s2 tries to switch", || lab.json(&["server", "show", "s2"]).to_string().contains("key rotation:"));
    assert!(lab.ok(&["network", "keys"]).stdout.contains("switching"));
    carries(&connection);
    lab.sandbox(&["kill", "s1"]).run().must(0);
    lab.own("s2", "agent").unwrap().signal(Signal::SIGKILL);
    lab.inside("s2", &["umount", "--lazy", KEY_FILE]).run().must(0);
    eventually(SOON, "s2 switches", || !lab.server_dir("s2").join("lib/wireguard/roost-wg.next").exists());
    // The interface gets the key a moment after the file.
    std::thread::sleep(Duration::from_millis(500));
    carries(&connection);
    drop(connection);
    lab.sandbox(&["kill", "s3"]).run().must(0);
    lab.sandbox(&["start", "s3"]).run().must(0);
    let gateway = Ipv4Addr::from_bits(address.to_bits() & !0xff | 1).to_string();
    eventually(SOON, "s3 finds the new key by itself", || lab.inside("s2", &["ping", "-c1", "-W1", &gateway]).run().code == 0);
    lab.sandbox(&["start", "s1"]).run().must(0);
    eventually(SOON, "the manager is back", || lab.roost(&["network", "keys"]).code == 0);
    eventually(SOON, "the rotation ends", || lab.server_views().iter().all(|view| view.spec.mesh.rotation.is_none()));
    assert_eq!(changed(&lab, &before), [false, true, false]);
    carries(&connect(&lab, address));
}
