//! Tests WireGuard links with real packets, between servers that are network namespaces. Needs root.
//!
//! In a virtual machine with Debian's kernel, the first server uses the kernel's WireGuard. That tests the two implementations
//! against each other.

mod servers;

use crate::lab::network_state;
use base::env::instant;
use model::network::wireguard::WireGuardPeer;
use servers::{Capture, Servers, eventually, is_in_vm, link};
use std::{
    ffi::OsStr,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream, UdpSocket},
    thread,
    time::Duration,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a test keeps checking that a peer stays unreachable.
const UNREACHABLE_PERIOD: Duration = Duration::from_secs(2);

#[test]
fn three_servers_reach_one_another_and_the_traffic_is_encrypted() {
    let servers = Servers::connected(3);
    for (from, to) in [(1, 2), (2, 3), (3, 1), (2, 1)] {
        servers.reaches(from, to).unwrap();
        // Ping an address on the other server's loopback, which is reachable only by a route through the link.
        servers.ping(from, &format!("10.77.{to}.1"), "56").unwrap();
    }
    // The largest unfragmented payload is the MTU of 1420, minus 20 bytes for IP and 8 for ICMP.
    servers.ping(1, "10.66.0.2", "1392").unwrap();
    assert!(servers.ping(1, "10.66.0.2", "1393").is_err());
    servers.ping(1, "fd66::2", "56").unwrap();

    let capture = Capture::start(&servers, 2);
    let text = b"what nobody on the way may read ".repeat(100_000);
    let received = servers.send(1, "10.66.0.2:80", &text);
    assert!(received == text, "{} of {} bytes", received.len(), text.len());
    let (packets, bytes) = capture.finish();
    assert!(bytes.len() > text.len(), "{packets} packets with {} bytes were seen", bytes.len());
    assert!(!bytes.windows(16).any(|window| window == &text[..16]), "plain text between the servers");
}

#[test]
fn a_link_that_is_right_is_left_alone_and_one_that_is_removed_leaves_nothing() {
    let servers = Servers::new(2);
    let before = servers.host(1).inside(network_state);
    servers.connect();
    servers.reaches(1, 2).unwrap();
    assert_eq!(servers.ensure(1), 0);
    servers.host(1).command(&["ip", "address", "delete", "10.66.0.1/24", "dev", "wg0"]).unwrap();
    assert!(servers.ensure(1) > 0);
    servers.reaches(1, 2).unwrap();
    let state = servers.state(1).unwrap();
    let peer = &state.peers[&servers.key(2)];
    assert!(peer.session_seconds.is_some() && peer.received > 0 && peer.sent > 0, "{state:?}");
    assert_eq!(peer.endpoint, "10.200.0.2:51820".parse().ok());

    servers.remove(1);
    servers.remove(1);
    assert_eq!(servers.host(1).inside(network_state), before);
    assert_eq!((servers.state(1), servers.files(1), servers.processes(1)), (None, vec![], vec![]));
}

#[test]
fn a_server_whose_address_changes_is_found_again() {
    let servers = Servers::connected(2);
    servers.reaches(1, 2).unwrap();
    let two = servers.host(2);
    two.command(&["ip", "address", "delete", "10.200.0.2/24", "dev", "eth0"]).unwrap();
    two.command(&["ip", "address", "add", "10.200.0.77/24", "dev", "eth0"]).unwrap();
    // The moved server must send first, because the other one does not have its new address.
    eventually(WAIT_TIMEOUT, || servers.reaches(2, 1));
    assert_eq!(servers.state(1).unwrap().peers[&servers.key(2)].endpoint, "10.200.0.77:51820".parse().ok());
    // The next reconciliation must not restore the old endpoint.
    assert_eq!(servers.ensure(1), 0);
    servers.reaches(1, 2).unwrap();
}

#[test]
fn a_peer_with_an_unknown_key_is_rejected() {
    let servers = Servers::connected(2);
    servers.reaches(1, 2).unwrap();
    let next = servers.next_key(2);
    servers.ensure(2);
    let end = instant() + UNREACHABLE_PERIOD;
    while instant() < end {
        assert!(servers.reaches(1, 2).is_err());
    }
    // The peer becomes reachable as soon as its new key is configured.
    servers.ensure_with(1, |link| link.peers[0].public_key = next);
    eventually(WAIT_TIMEOUT, || servers.reaches(1, 2));
}

#[test]
fn a_new_key_is_announced_by_a_handshake_without_any_traffic() {
    let servers = Servers::connected(2);
    for (own, other) in [(1, 2), (2, 1)] {
        eventually(WAIT_TIMEOUT, || servers.reaches(own, other));
        let (old, new) = (servers.key(own), servers.next_key(own));
        servers.ensure_with(other, |link| {
            link.peers[0].public_key = old;
            link.peers.push(WireGuardPeer { public_key: new, endpoint: None, allowed: Vec::new(), keep_alive: None });
        });
        servers.ensure(own);
        eventually(WAIT_TIMEOUT, || servers.state(other).unwrap().peers[&new].session_seconds.ok_or("no session".to_owned()));
        servers.ensure(other);
        servers.reaches(other, own).unwrap();
    }
}

#[test]
fn traffic_survives_restarts_of_the_driver_and_the_link_s_process() {
    restart_under_traffic();
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn traffic_resumes_after_a_restart_in_time() {
    let pause = restart_under_traffic();
    assert!(pause < Duration::from_secs(1), "{pause:?}");
}

/// Restarts the driver and then the link's process under an open connection. Returns the pause that the second causes.
fn restart_under_traffic() -> Duration {
    let mut servers = Servers::connected(2);
    let two = servers.host(2);
    let listener = two.inside(|| TcpListener::bind("10.66.0.2:80").unwrap());
    let echo = thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let mut other = stream.try_clone().unwrap();
        std::io::copy(&mut stream, &mut other)
    });
    let mut stream = servers.host(1).inside(|| TcpStream::connect("10.66.0.2:80").unwrap());
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut say = |word: &[u8; 4]| {
        let mut answer = [0; 4];
        stream.write_all(word).unwrap();
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, word);
    };
    say(b"one ");
    let carriers = servers.processes(1);
    servers.restart_driver(1);
    say(b"two ");
    assert_eq!((servers.ensure(1), servers.processes(1)), (0, carriers.clone()));
    for pid in &carriers {
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid), nix::sys::signal::Signal::SIGKILL).unwrap();
    }
    let begin = instant();
    eventually(WAIT_TIMEOUT, || servers.try_ensure(1));
    say(b"tree");
    let pause = begin.elapsed();
    drop(stream);
    echo.join().unwrap().unwrap();
    pause
}

#[test]
fn malformed_packets_by_the_hundred_thousand_do_no_harm() {
    let servers = Servers::connected(2);
    servers.reaches(1, 2).unwrap();
    let carriers = servers.processes(1);
    servers.host(2).inside(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        // A xorshift generator with a fixed seed, so that every run sends the same packets.
        let mut number = 0x9e37_79b9_7f4a_7c15_u64;
        let mut next = || {
            number ^= number << 13;
            number ^= number >> 7;
            number ^= number << 17;
            number
        };
        // Send fewer packets in the virtual machine, whose emulated CPU is slow.
        let count = if is_in_vm() { 3_000 } else { 300_000 };
        for _ in 0..count {
            // Use the lengths and type bytes of all WireGuard messages, as well as random ones.
            let length = [148, 92, 64, 32, 33, 100, 0, next() as usize % 1400][next() as usize % 8];
            let mut packet: Vec<u8> = (0..length.div_ceil(8)).flat_map(|_| next().to_le_bytes()).take(length).collect();
            if length >= 16 {
                packet[..4].copy_from_slice(&[next() as u8 % 6, 0, 0, 0]);
                // Use small session indexes, so that some match existing sessions.
                packet[4..8].copy_from_slice(&(next() as u32 % 8).to_le_bytes());
            }
            let _ = socket.send_to(&packet, "10.200.0.1:51820");
        }
    });
    servers.reaches(1, 2).unwrap();
    assert_eq!(servers.processes(1), carriers);
}

#[test]
fn an_invalid_link_is_rejected() {
    let servers = Servers::new(2);
    let twice = servers.ensure_error(1, |link| link.peers.push(link.peers[0].clone()));
    assert!(twice.contains("twice"), "{twice}");
    let name = servers.ensure_error(1, |link| link.name = "../etc".into());
    assert!(name.contains("name of an interface"), "{name}");
    assert_eq!(link(1, &[]).validate(), None);
}

/// Reruns three of this file's tests in a virtual machine, with the kernel's WireGuard at one end. If `ROOST_LONG` is set, reruns
/// all of them.
#[test]
#[ignore = "long: repeats these tests in an emulated machine"]
fn all_of_it_holds_with_the_kernels_own_wireguard() {
    if is_in_vm() {
        return;
    }
    let own = std::env::current_exe().unwrap();
    let some = ["wireguard::three_servers", "wireguard::a_link_that_is_right", "wireguard::a_new_key"].map(AsRef::as_ref);
    let which: &[&OsStr] = if std::env::var_os("ROOST_LONG").is_some() { &["wireguard::".as_ref()] } else { &some };
    let words = [own.as_os_str(), "--test-threads=1".as_ref(), "--show-output".as_ref()];
    let out = ::lab::Vm::new().run(&[&words, which].concat()).assert_code(0);
    assert!(out.stdout.contains("carried by the kernel"), "{out}");
}
