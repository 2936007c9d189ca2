//! Tests clients that reuse a source port, and the closing of the store's port. Needs root.

use crate::lab::{Lab, dataplane, pod, reply_with_peer, route};
use driver::Network;
use model::{
    network::dataplane::{Dataplane, ExtraLink, LinkLan, PodLink},
    path::STORE_PORT,
    spec::Protocol,
};
use net::{KernelNetwork, Options, wireguard};
use nix::sys::{
    socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, setsockopt, socket, sockopt},
    time::TimeVal,
};
use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream, UdpSocket},
    os::{fd::AsRawFd as _, unix::fs::PermissionsExt as _},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the state of one of three servers that forward port 8080 to a pod on the third.
fn forwarding(number: u16) -> Dataplane {
    dataplane(number, 3, vec![route(Protocol::Tcp, 8080, &["10.88.3.2:80"]), route(Protocol::Udp, 8080, &["10.88.3.2:81"])])
}

/// Starts three servers and the pod, and returns the pod's TCP listener too.
fn cluster() -> (Lab, TcpListener) {
    let lab = Lab::new(3);
    for number in 1..=3 {
        lab.server(number).network(|net| net.ensure(&forwarding(number)).unwrap());
    }
    lab.server(3).network(|net| net.ensure_pod(&pod(3, 2)).unwrap());
    lab.server(3).pod(2, || reply_with_peer(81, 3));
    let listener = lab.server(3).pod(2, || TcpListener::bind("0.0.0.0:80").unwrap());
    (lab, listener)
}

fn connect_from_fixed_port(lab: &Lab, server: u8, timeout: TimeVal) -> nix::Result<TcpStream> {
    let client = lab.client().inside(|| socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap());
    setsockopt(&client, sockopt::ReuseAddr, &true).unwrap();
    setsockopt(&client, sockopt::SendTimeout, &timeout).unwrap();
    bind(client.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, 20_000)).unwrap();
    connect(client.as_raw_fd(), &SockaddrIn::new(10, 200, 0, server, 8080)).map(|()| client.into())
}

/// Connects to the pod through a server, always from the same port. Returns the client's end and the pod's.
fn connect_through(lab: &Lab, listener: &TcpListener, server: u8) -> [TcpStream; 2] {
    let client = connect_from_fixed_port(lab, server, TimeVal::new(10, 0)).unwrap();
    let (accepted, peer) = listener.accept().unwrap();
    assert_eq!(peer.ip().to_string(), "10.200.0.100");
    [client, accepted]
}

fn assert_carries_data(ends: &[TcpStream; 2]) {
    for (mut from, mut to) in [(&ends[0], &ends[1]), (&ends[1], &ends[0])] {
        from.write_all(&[7; 4000]).unwrap();
        to.set_read_timeout(Some(TIMEOUT)).unwrap();
        to.read_exact(&mut [0; 4000]).unwrap();
    }
}

#[test]
fn one_source_port_reaches_the_same_pod_through_every_server() {
    let (lab, listener) = cluster();
    let connections = [1, 2, 3].map(|server| connect_through(&lab, &listener, server));
    connections.iter().for_each(assert_carries_data);

    let client = lab.client().inside(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    for server in ["10.200.0.1:8080", "10.200.0.2:8080", "10.200.0.3:8080"] {
        client.send_to(b"?", server).unwrap();
        assert_eq!(client.recv_from(&mut [0; 64]).unwrap().1.to_string(), server);
    }
}

/// Gives port 8080 of the first server this backend, and repeats that once the previous backend has had its time to answer.
fn replace_backend(lab: &Lab, backend: &str) {
    let wanted = dataplane(1, 3, vec![route(Protocol::Tcp, 8080, &[backend])]);
    lab.server(1).network(|net| net.ensure(&wanted).unwrap());
    std::thread::sleep(Duration::from_secs(1));
    lab.server(1).network(|net| net.ensure(&wanted).unwrap());
}

#[test]
fn a_source_port_that_has_met_a_dead_backend_reaches_the_next_one() {
    let (lab, listener) = cluster();
    lab.server(2).command(&["ip", "link", "set", "eth0", "down"]).unwrap();
    lab.server(1).network(|net| net.ensure(&dataplane(1, 3, vec![route(Protocol::Tcp, 8080, &["10.88.2.2:80"])])).unwrap());
    assert!(connect_from_fixed_port(&lab, 1, TimeVal::new(0, 200_000)).is_err());
    replace_backend(&lab, "10.88.3.2:80");
    let ends = connect_through(&lab, &listener, 1);

    // A connection that the backend has answered outlasts its removal.
    replace_backend(&lab, "10.88.2.2:80");
    assert_carries_data(&ends);
}

#[test]
fn a_connection_that_is_older_than_the_zones_survives() {
    let (lab, listener) = cluster();
    lab.server(3).command(&["nft", "flush chain inet roost assign_zone"]).unwrap();
    let ends = connect_through(&lab, &listener, 1);
    assert!(lab.server(3).network(|net| net.apply(&forwarding(3)).unwrap().rules));
    assert_carries_data(&ends);
}

#[test]
fn the_other_rules_are_loaded_where_zones_are_not_supported() {
    const NFT: &str = "#!/bin/sh\ntext=$(cat)\ncase $text in *zone*) exit 1;; esac\necho \"$text\" | nft \"$@\"\n";
    let (lab, directory) = (Lab::new(1), tempfile::tempdir().unwrap());
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("nft"), NFT).unwrap();
    std::fs::set_permissions(path("nft"), std::fs::Permissions::from_mode(0o755)).unwrap();
    lab.server(1).inside(|| {
        let wireguard = wireguard::Options { keys: path("keys"), sockets: path("sockets"), program: Vec::new(), kernel: false };
        let net = KernelNetwork::new(Options { nft: path("nft"), ..Options::new(directory.path(), wireguard) }).unwrap();
        net.ensure(&dataplane(1, 2, vec![])).unwrap();
        net.ensure(&forwarding(1)).unwrap();
        crate::lab::run(&["nft", "list chain inet roost tcp-8080"]).unwrap();
        net.clear().unwrap();
    });
}

#[test]
fn the_store_s_port_is_closed_only_while_the_store_is_replicated() {
    let lab = Lab::new(2);
    let lan = ExtraLink {
        ipv6: None,
        number: 1,
        address: [10, 200, 0, 77].into(),
        prefix: 24,
        bridge: "eth0".into(),
        gateway: [10, 200, 0, 100].into(),
        lan: Some(LinkLan { mtu: None }),
        routes: Vec::new(),
    };
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 2, vec![])).unwrap();
        net.ensure_pod(&pod(1, 2)).unwrap();
        net.ensure_pod(&PodLink { further: vec![lan], ..pod(1, 3) }).unwrap();
    });
    lab.server(2).inside(|| reply_with_peer(STORE_PORT, 2));
    for replicated_store in [false, true, false] {
        lab.server(1).network(|net| net.ensure(&Dataplane { replicated_store, ..dataplane(1, 2, vec![]) }).unwrap());
        let timeout = if replicated_store { Duration::from_millis(400) } else { TIMEOUT };
        for host in [2, 3] {
            let connected =
                lab.server(1).pod(host, || TcpStream::connect_timeout(&([10, 200, 0, 2], STORE_PORT).into(), timeout));
            assert_eq!(connected.is_err(), replicated_store, "pod {host}");
        }
    }
}
