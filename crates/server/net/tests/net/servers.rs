//! Tests the network driver with real packets, between servers that are network namespaces on this kernel. Needs root.

use crate::lab::{Lab, dataplane, pod, query, reply_with_peer, route};
use driver::{BuildNetworkDriver, Network, Ports, build::BuildNamespace};
use model::{
    InstanceId,
    network::dataplane::{Dataplane, PodLink},
    problem::{Problem, ProblemCode},
    spec::NetworkMode,
};
use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The connect timeout for a port that is expected to be closed. Do not use it for an open port, because a new link may lose its
/// first ARP request, which costs a second.
const CLOSED_PORT_TIMEOUT: Duration = Duration::from_millis(400);
const TCP: model::spec::Protocol = model::spec::Protocol::Tcp;
const UDP: model::spec::Protocol = model::spec::Protocol::Udp;

#[test]
fn pods_of_different_servers_reach_each_other_with_whole_packets() {
    let lab = Lab::new(2);
    for number in [1, 2] {
        lab.server(number).network(move |net| {
            net.ensure(&dataplane(number, 2, vec![])).unwrap();
            net.ensure_pod(&pod(number, 2)).unwrap();
            net.ensure_pod(&pod(number, 3)).unwrap();
        });
    }
    let ping = |to: &str, size: &str| lab.server(1).pod_command(2, &["ping", "-c", "1", "-W", "2", "-M", "do", "-s", size, to]);
    ping("10.88.1.3", "56").unwrap();
    ping("10.88.2.2", "56").unwrap();
    // A payload of 1422 bytes exactly fills the MTU of 1450, with 20 bytes for IP and 8 for ICMP. One byte more does not fit.
    ping("10.88.2.3", "1422").unwrap();
    assert!(ping("10.88.2.3", "1423").is_err());
    lab.server(1).command(&["ping", "-c", "1", "-W", "2", "10.88.2.2"]).unwrap();
    let received = lab.server(2).pod(2, || {
        let listener = TcpListener::bind("0.0.0.0:80").unwrap();
        std::thread::spawn(move || std::io::copy(&mut listener.accept().unwrap().0, &mut std::io::sink()).unwrap())
    });
    lab.server(1).pod(2, || {
        let mut stream = TcpStream::connect_timeout(&"10.88.2.2:80".parse().unwrap(), WAIT_TIMEOUT).unwrap();
        std::io::copy(&mut std::io::Read::take(std::io::repeat(7), 8 << 20), &mut stream).unwrap();
    });
    assert_eq!(received.join().unwrap(), 8 << 20);
}

#[test]
fn a_published_port_reaches_local_and_remote_pods_and_keeps_the_client_address() {
    let lab = Lab::new(2);
    let routes = || {
        vec![
            route(TCP, 8080, &["10.88.1.2:80", "10.88.2.2:80"]),
            route(UDP, 8080, &["10.88.1.2:80", "10.88.2.2:80"]),
            route(TCP, 9, &[]),
            route(UDP, 9, &[]),
        ]
    };
    for number in [1, 2] {
        lab.server(number).network(move |net| {
            net.ensure(&dataplane(number, 2, routes())).unwrap();
            net.ensure_pod(&pod(number, 2)).unwrap();
        });
        lab.server(number).pod(2, move || reply_with_peer(80, number));
    }
    let both = |answers: Vec<String>, peers: [&str; 2]| {
        let mut answers: Vec<_> = answers.into_iter().collect();
        answers.sort();
        assert_eq!(
            answers,
            [format!("1 {}", peers[0]), format!("1 {}", peers[0]), format!("2 {}", peers[1]), format!("2 {}", peers[1])]
        );
    };
    let four = |protocol, to: &'static str| move || (0..4).map(|_| query(protocol, to)).collect::<Vec<_>>();
    for protocol in [TCP, UDP] {
        // For an external client, the pods see the client's own address through either server.
        for server in ["10.200.0.1:8080", "10.200.0.2:8080"] {
            both(lab.client().inside(four(protocol, server)), ["10.200.0.100"; 2]);
        }
        // Connections from the server itself also reach both pods.
        both(lab.server(1).inside(four(protocol, "127.0.0.1:8080")), ["10.88.1.1", "10.88.1.0"]);
        both(lab.server(1).inside(four(protocol, "10.200.0.1:8080")), ["10.200.0.1"; 2]);
        // When a pod connects to itself, the source becomes the bridge's address. Otherwise the reply would bypass the server's
        // NAT.
        both(lab.server(1).pod(2, four(protocol, "10.200.0.1:8080")), ["10.88.1.1", "10.88.1.2"]);
        both(lab.server(1).pod(2, four(protocol, "10.88.1.1:8080")), ["10.88.1.1", "10.88.1.2"]);
        // Via server 2's published port, the pod on server 2 sees server 1's address. The pod on server 1 sees server 2's tunnel
        // address, because that traffic is masqueraded.
        both(lab.server(1).pod(2, four(protocol, "10.200.0.2:8080")), ["10.88.2.0", "10.200.0.1"]);
        both(lab.server(1).inside(four(protocol, "10.200.0.2:8080")), ["10.88.2.0", "10.200.0.1"]);
    }
    lab.client().inside(|| {
        let refused = TcpStream::connect_timeout(&"10.200.0.1:9".parse().unwrap(), WAIT_TIMEOUT).unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        socket.connect("10.200.0.1:9").unwrap();
        socket.send(b"?").unwrap();
        assert_eq!(socket.recv(&mut [0; 9]).unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
    });
}

#[test]
fn no_connection_is_refused_while_the_backends_change() {
    const TEST_DURATION: Duration = Duration::from_secs(4);
    let lab = Lab::new(1);
    let lead = |first: &str, second: &str| dataplane(1, 1, vec![route(TCP, 8080, &[first, second])]);
    let ways = [lead("10.88.1.2:80", "10.88.1.3:80"), lead("10.88.1.3:80", "10.88.1.2:80")];
    lab.server(1).network(|net| {
        net.ensure(&ways[0]).unwrap();
        for host in [2, 3] {
            net.ensure_pod(&pod(1, host)).unwrap();
        }
    });
    for host in [2, 3] {
        lab.server(1).pod(host, move || reply_with_peer(80, host));
    }
    let (begun, counts) = (base::env::instant(), [(); 2].map(|()| AtomicUsize::new(0)));
    let [connections, changed] = &counts;
    // A loaded machine needs longer for enough of both.
    let lacks_evidence = || connections.load(Relaxed) <= 1000 || changed.load(Relaxed) <= 50;
    let goes_on = |count: &AtomicUsize| {
        let is_needed = begun.elapsed() < TEST_DURATION || lacks_evidence() && begun.elapsed() < TEST_DURATION * 10;
        count.fetch_add(is_needed.into(), Relaxed);
        is_needed
    };
    let connect = || {
        let address: SocketAddr = "10.200.0.1:8080".parse().unwrap();
        let tries = std::iter::repeat_with(|| TcpStream::connect_timeout(&address, WAIT_TIMEOUT).map(drop));
        tries.take_while(|_| goes_on(connections)).map(|tried| tried.err().map(|error| error.kind())).collect::<Vec<_>>()
    };
    let (tried, changes) = std::thread::scope(|scope| {
        let clients = [(); 2].map(|()| scope.spawn(|| lab.client().inside(connect)));
        let changes = lab.server(1).network(|net| {
            let turns = ways.iter().cycle().take_while(|_| goes_on(changed));
            turns.map(|way| net.ensure(way).unwrap()).count()
        });
        (clients.map(|client| client.join().unwrap()).concat(), changes)
    });
    let lost: Vec<_> = tried.iter().flatten().collect();
    assert!(tried.len() > 1000 && changes > 50, "{} connections and {changes} changes prove nothing", tried.len());
    assert!(lost.is_empty(), "{} of {} connections at {changes} changes: {lost:?}", lost.len(), tried.len());
}

#[test]
fn external_traffic_of_pods_has_their_server_s_address() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        net.ensure_pod(&pod(1, 2)).unwrap();
    });
    lab.client().inside(|| reply_with_peer(80, 9));
    assert_eq!(lab.server(1).pod(2, || query(TCP, "10.200.0.100:80")), "9 10.200.0.1");
}

#[test]
fn a_build_network_allows_only_outbound_connections() {
    let lab = Lab::new(2);
    for number in [1, 2] {
        lab.server(number).network(move |net| {
            net.ensure(&Dataplane { replicated_store: true, ..dataplane(number, 2, vec![]) }).unwrap();
            net.ensure_pod(&pod(number, 2)).unwrap();
        });
        lab.server(number).inside(move || [7443, 7444, 7447, 7500].map(|port| reply_with_peer(port, number)));
    }
    lab.client().inside(|| reply_with_peer(80, 9));
    let before = lab.server(1).inside(crate::lab::network_state);
    let server = lab.server(1);
    let way = |id, connected| server.network(move |net| BuildNetworkDriver::open(net, InstanceId(id), connected).unwrap());
    let namespace = |way: &BuildNamespace| server.inside(|| std::fs::File::open(&way.path).unwrap());
    let says = |way: &BuildNamespace, to: &str| crate::lab::in_namespace(&namespace(way), || query(TCP, to));
    let reaches =
        |way: &BuildNamespace, to: &str| crate::lab::in_namespace(&namespace(way), || connects(to, CLOSED_PORT_TIMEOUT));
    let (one, two, none) = (way(1, true), way(2, true), way(3, false));
    assert_eq!(says(&one, "10.200.0.100:80"), "9 10.200.0.1", "the world sees the server's address");
    assert_eq!(says(&two, "10.200.0.2:7500"), "2 10.200.0.1");
    for closed in ["10.88.1.1:7443", "10.200.0.1:7444", "10.200.0.2:7443", "10.88.2.1:7444", "10.200.0.2:7447"] {
        assert!(!reaches(&one, closed), "a build reached {closed}");
    }
    assert!(!reaches(&none, "10.200.0.100:80"));
    // A listener in a build network is unreachable from pods and external clients.
    crate::lab::in_namespace(&namespace(&two), || reply_with_peer(90, 5));
    let reach = || connects(&format!("{}:90", two.address), CLOSED_PORT_TIMEOUT);
    assert!(!server.pod(2, reach) && !lab.client().inside(reach));
    server.network(|net| [1, 2, 3].map(|id| BuildNetworkDriver::close(net, InstanceId(id)).unwrap()));
    assert_eq!(server.inside(crate::lab::network_state), before, "nothing is left");
    // `close_all` removes networks that were never closed, as after the agent was killed.
    way(4, true);
    server.network(|net| BuildNetworkDriver::close_all(net).unwrap());
    assert_eq!(server.inside(crate::lab::network_state), before);
}

fn connects(to: &str, within: Duration) -> bool {
    TcpStream::connect_timeout(&to.parse().unwrap(), within).is_ok()
}

#[test]
fn pods_do_not_reach_managers_and_agents_of_any_server() {
    let lab = Lab::new(2);
    for number in [1, 2] {
        lab.server(number).network(move |net| {
            net.ensure(&Dataplane { replicated_store: true, exposed_console: true, ..dataplane(number, 2, vec![]) }).unwrap();
            net.ensure_pod(&pod(number, 2)).unwrap();
        });
        lab.server(number).inside(move || {
            for port in [7443, 7444, 7446, 7447, 7500] {
                reply_with_peer(port, number);
            }
        });
    }
    // Test the open port first, because a link that is not up yet would make every port seem closed.
    let server = lab.server(1);
    for to in ["10.88.1.1:7500", "10.200.0.1:7500", "10.88.2.1:7500", "10.200.0.2:7500"] {
        assert!(server.pod(2, || connects(to, WAIT_TIMEOUT)), "a pod could not reach {to}");
        assert!(server.inside(|| connects(to, WAIT_TIMEOUT)));
    }
    for address in ["10.88.1.1", "10.200.0.1", "10.88.2.1", "10.88.2.0", "10.200.0.2", "127.0.0.1"] {
        for port in [7443, 7444, 7446, 7447] {
            assert!(
                !server.pod(2, || connects(&format!("{address}:{port}"), CLOSED_PORT_TIMEOUT)),
                "a pod reached {address}:{port}"
            );
        }
    }
    assert!(server.inside(|| connects("10.200.0.2:7443", WAIT_TIMEOUT)));
    assert!(lab.client().inside(|| connects("10.200.0.2:7443", WAIT_TIMEOUT)));
    // Another program may have the web console's port while the console is not exposed.
    for number in [1, 2] {
        lab.server(number).network(move |net| net.ensure(&dataplane(number, 2, vec![])).unwrap());
    }
    assert!(server.pod(2, || connects("10.200.0.2:7446", WAIT_TIMEOUT)));
    // A workload may always publish it.
    lab.server(2).pod(2, || reply_with_peer(80, 5));
    for number in [1, 2] {
        lab.server(number).network(move |net| {
            net.ensure(&Dataplane { exposed_console: true, ..dataplane(number, 2, vec![route(TCP, 7446, &["10.88.2.2:80"])]) })
                .unwrap();
        });
    }
    assert!(server.pod(2, || query(TCP, "10.200.0.2:7446")).starts_with("5 "));
}

#[test]
fn a_pod_can_send_only_from_its_own_address() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        net.ensure_pod(&pod(1, 2)).unwrap();
    });
    lab.client().inside(|| reply_with_peer(80, 9));
    let from = |address: &'static str| {
        lab.server(1).pod_command(2, &["ip", "address", "replace", &format!("{address}/32"), "dev", "eth0"]).unwrap();
        lab.server(1).pod_command(2, &["ping", "-c", "1", "-W", "1", "-I", address, "10.88.1.1"]).is_ok()
    };
    assert!(from("10.88.1.2"));
    assert!(!from("10.88.1.77"));
    assert!(!from("10.200.0.100"));
    assert!(!from("10.88.9.9"));
}

#[test]
fn a_second_apply_changes_nothing_and_damage_is_repaired() {
    let lab = Lab::new(3);
    lab.server(1).network(|net| {
        let wanted = dataplane(1, 3, vec![route(TCP, 80, &["10.88.1.2:80"])]);
        let first = net.apply(&wanted).unwrap();
        assert!(first.links > 5 && first.rules, "{first:?}");
        assert_eq!(net.apply(&wanted).unwrap(), net::Applied::default());
        for damage in [
            "ip neighbour del 10.88.2.0 dev roost-vx",
            "bridge fdb del 02:52:53:54:00:02 dev roost-vx dst 10.200.0.2",
            "ip route del 10.88.3.0/24",
            "ip rule del fwmark 0x52530002",
            "ip link set roost0 down",
            "ip address del 10.88.1.1/24 dev roost0",
            "ip link set roost-vx mtu 1400",
            "ip link del roost0",
            "ip link del roost-vx",
        ] {
            crate::lab::run(&damage.split(' ').collect::<Vec<_>>()).unwrap();
            let repaired = net.apply(&wanted).unwrap();
            assert!(repaired.links > 0 && !repaired.rules, "{damage}: {repaired:?}");
            assert_eq!(net.apply(&wanted).unwrap(), net::Applied::default(), "{damage}");
        }
        let listing = || crate::lab::run(&["nft", "list", "table", "inet", "roost"]);
        let whole = listing().unwrap();
        for damage in ["nft flush ruleset", "nft delete table inet roost", "nft flush chain inet roost protect"] {
            crate::lab::run(&damage.split(' ').collect::<Vec<_>>()).unwrap();
            assert_ne!(listing().ok().as_ref(), Some(&whole));
            assert!(net.apply(&wanted).unwrap().rules);
            assert_eq!(listing().unwrap(), whole);
        }
        // After a server leaves the cluster, none of its entries remain.
        net.apply(&dataplane(1, 2, vec![])).unwrap();
        for list in [
            "ip neighbour show dev roost-vx",
            "bridge fdb show dev roost-vx",
            "ip route show table all",
            "ip rule",
            "nft list table inet roost",
        ] {
            let text = crate::lab::run(&list.split(' ').collect::<Vec<_>>()).unwrap();
            assert!(!text.contains("10.88.3.") && !text.contains("00:03") && !text.contains("10003"), "{list}: {text}");
        }
    });
}

#[test]
fn changes_in_steps_give_the_same_rules_as_all_at_once() {
    let lab = Lab::new(3);
    lab.server(1).network(|net| {
        let sets: [&[&str]; 4] = [&[], &["10.88.1.2:80"], &["10.88.1.2:80", "10.88.2.2:81"], &["10.88.1.9:80"]];
        let states = (0..12usize).map(|step| {
            let routes = (0..6usize).filter(|i| (step * 7 + i) % 5 != 0);
            let routes = routes.map(|i| route(if i % 2 == 0 { TCP } else { UDP }, 100 + i as u16, sets[(step + i) % 4]));
            dataplane(1, 1 + (step % 3) as u16, routes.collect())
        });
        let listing = || {
            let mut parsed: serde_json::Value =
                model::json::from_str(&crate::lab::run(&["nft", "-j", "list", "table", "inet", "roost"]).unwrap()).unwrap();
            let mut objects: Vec<_> = parsed["nftables"].as_array_mut().unwrap().iter_mut().map(crate::lab::canonical).collect();
            objects.sort();
            objects
        };
        for (step, state) in states.enumerate() {
            net.apply(&state).unwrap();
            let in_steps = listing();
            crate::lab::run(&["nft", "delete", "table", "inet", "roost"]).unwrap();
            net.apply(&state).unwrap();
            assert_eq!(in_steps, listing(), "step {step}");
        }
    });
}

#[test]
fn connections_and_bytes_are_counted() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        net.ensure_pod(&pod(1, 2)).unwrap();
    });
    let id = pod(1, 2).id;
    let listener = lab.server(1).pod(2, || TcpListener::bind("0.0.0.0:80").unwrap());
    let stream = lab.server(1).inside(|| TcpStream::connect_timeout(&"10.88.1.2:80".parse().unwrap(), WAIT_TIMEOUT).unwrap());
    let mut accepted = listener.accept().unwrap().0;
    assert_eq!(lab.server(1).network(move |net| net.connections(id).unwrap()), 1);
    let before = lab.server(1).network(move |net| net.traffic(id).unwrap());
    std::io::Write::write_all(&mut accepted, &[1; 50_000]).unwrap();
    let mut received = vec![0; 50_000];
    std::io::Read::read_exact(&mut &stream, &mut received).unwrap();
    let after = lab.server(1).network(move |net| net.traffic(id).unwrap());
    assert!(after.1 - before.1 >= 50_000 && after.0 > before.0 && after.0 - before.0 < 50_000, "{before:?} {after:?}");
    drop((accepted, stream));
    let deadline = std::time::Duration::from_millis(20);
    assert!((0..100).any(|_| {
        std::thread::sleep(deadline);
        lab.server(1).network(move |net| net.connections(id).unwrap()) == 0
    }));
}

#[test]
fn udp_flows_follow_their_port_whenever_they_began() {
    let lab = Lab::new(1);
    let with = |targets: &'static [&'static str]| dataplane(1, 1, vec![route(UDP, 53, targets)]);
    lab.server(1).network(move |net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        for host in [2, 3] {
            net.ensure_pod(&pod(1, host)).unwrap();
        }
    });
    for host in [2, 3] {
        lab.server(1).pod(host, move || reply_with_peer(53, host));
    }
    let socket = lab.client().inside(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        socket.connect("10.200.0.1:53").unwrap();
        socket
    });
    // The client starts sending before the port is published, which creates a flow without a backend.
    assert!((0..3).all(|_| socket.send(b"?").is_err() || socket.recv(&mut [0; 64]).is_err()));
    let ask = || {
        let mut buffer = [0; 64];
        // Clear a pending error from the last refused datagram.
        let _ = socket.take_error();
        socket.send(b"?").unwrap();
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    lab.server(1).network(move |net| net.ensure(&with(&["10.88.1.2:53"])).unwrap());
    assert_eq!(ask(), "2 10.200.0.100");
    lab.server(1).network(move |net| net.ensure(&with(&["10.88.1.3:53"])).unwrap());
    assert_eq!(ask(), "3 10.200.0.100");
    // Existing flows also move to the new backend when another program has changed nftables, so that the previous rule set is
    // unknown.
    lab.server(1).command(&["nft", "add table ip others"]).unwrap();
    lab.server(1).network(move |net| net.ensure(&with(&["10.88.1.2:53"])).unwrap());
    assert_eq!(ask(), "2 10.200.0.100");
}

#[test]
fn published_ports_are_reserved_and_conflicts_are_reported() {
    let lab = Lab::new(1);
    let ports = lab.server(1).inside(net::ServerPorts::default);
    let keep = |wanted: &[(u16, model::spec::Protocol)]| {
        let wanted = wanted.iter().copied().collect();
        let taken = lab.server(1).inside(|| ports.reserve(&wanted));
        taken.into_iter().map(|held| format!("{} {}", held.protocol.format_port(held.port), held.program)).collect::<Vec<_>>()
    };
    let serve = |port: &str| {
        let mut server = std::process::Command::new("/bin/busybox");
        lab.server(1).inside(|| server.args(["httpd", "-f", "-p", port]).stderr(std::process::Stdio::null()).spawn().unwrap())
    };
    let mut first = serve("8080");
    let held = || lab.server(1).inside(|| ports.bound_ports());
    let begun = base::env::instant();
    while held().is_empty() && begun.elapsed() < WAIT_TIMEOUT {
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(keep(&[(8080, TCP), (8080, UDP), (8081, TCP), (7443, TCP)]), ["7443 roost", "8080 busybox"]);
    // Reserved ports are not reported as in use, and no other program can bind them.
    assert_eq!(held().len(), 1);
    assert!(!serve("8081").wait().unwrap().success());
    first.kill().unwrap();
    first.wait().unwrap();
    assert_eq!(keep(&[(8080, TCP)]), [""; 0]);
    assert!(!serve("8080").wait().unwrap().success());
    // A port that is no longer published is released.
    assert_eq!(keep(&[]), [""; 0]);
    let mut last = serve("8081");
    std::thread::sleep(Duration::from_millis(50));
    assert!(last.try_wait().unwrap().is_none());
    last.kill().unwrap();
    last.wait().unwrap();
}

#[test]
fn pods_follow_the_underlays_mtu() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        net.ensure_pod(&pod(1, 2)).unwrap();
        crate::lab::run(&["ip", "link", "set", "eth0", "mtu", "1400"]).unwrap();
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
    });
    let inside = lab.server(1).pod_command(2, &["ip", "link", "show", "eth0"]).unwrap();
    assert!(inside.contains("mtu 1350"), "{inside}");
}

#[test]
fn a_repair_gives_no_link_to_a_pod_without_a_network() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        let wanted = dataplane(1, 1, vec![]);
        net.ensure(&wanted).unwrap();
        let path = net.ensure_pod(&PodLink { network: NetworkMode::None, ..pod(1, 2) }).unwrap();
        net.ensure_pod(&PodLink { network: NetworkMode::Host, ..pod(1, 3) }).unwrap();
        crate::lab::run(&["ip", "link", "set", "roost0", "down"]).unwrap();
        net.ensure(&wanted).unwrap();
        let inside =
            crate::lab::in_namespace(&std::fs::File::open(&path).unwrap(), || crate::lab::run(&["ip", "-br", "link"]).unwrap());
        assert_eq!(inside.lines().count(), 1, "{inside}");
        assert_eq!(crate::lab::run(&["ip", "-br", "link", "show", "master", "roost0"]).unwrap(), "");
    });
}

#[test]
fn a_pod_is_repaired_and_removed_without_a_trace() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        let link = pod(1, 2);
        let path = net.ensure_pod(&link).unwrap();
        let state = || {
            let file = std::fs::File::open(&path).unwrap();
            let inside = crate::lab::in_namespace(&file, || {
                crate::lab::run(&["ip", "-br", "address"]).unwrap() + &crate::lab::run(&["ip", "route"]).unwrap()
            });
            let outside = crate::lab::run(&["ip", "-br", "link", "show", "master", "roost0"]).unwrap();
            let words =
                |text: String| text.split_whitespace().map(|w| w.split('@').next().unwrap().to_owned()).collect::<Vec<_>>();
            (words(inside), words(outside).into_iter().take(2).collect::<Vec<_>>())
        };
        // The kernel reports a link's carrier shortly after the link is created.
        let wait = || std::thread::sleep(Duration::from_millis(20));
        let becomes = |good: &dyn Fn() -> bool| (0..100).any(|_| good() || (wait(), false).1);
        assert!(becomes(&|| state().0.contains(&"UP".to_owned())));
        let good = state();
        let name = net::host_link(link.id);
        for damage in [
            vec!["ip", "link", "del", &name],
            vec!["ip", "link", "set", &name, "nomaster"],
            vec!["ip", "link", "set", &name, "down"],
        ] {
            crate::lab::run(&damage).unwrap();
            assert_ne!(state(), good);
            net.ensure_pod(&link).unwrap();
            assert!(becomes(&|| state() == good), "{damage:?}: {:?}", state());
        }
        // Simulate a reboot, which leaves a plain file where the namespace was mounted.
        crate::lab::run(&["umount", path.to_str().unwrap()]).unwrap();
        net.ensure_pod(&link).unwrap();
        assert!(becomes(&|| state() == good));
        // The deletion of a former link must not affect its successor.
        for _ in 0..5 {
            net.remove_pod(link.id).unwrap();
            net.ensure_pod(&link).unwrap();
            assert_eq!(net.observe_pods().unwrap(), [link.id]);
            crate::lab::run(&["ip", "link", "show", &name]).unwrap();
        }
        net.remove_pod(link.id).unwrap();
        net.remove_pod(link.id).unwrap();
        assert_eq!(net.observe_pods().unwrap(), []);
        assert!(!path.exists());
        assert!(net.connections(link.id).is_err());
    });
}

#[test]
fn a_hundred_pods_come_and_go_and_clear_leaves_nothing() {
    let lab = Lab::new(2);
    lab.server(1).network(|net| {
        let before = crate::lab::network_state();
        net.ensure(&dataplane(1, 2, vec![route(TCP, 80, &["10.88.1.2:80"])])).unwrap();
        let took = |what: &str, work: &mut dyn FnMut(u16)| {
            let mut each: Vec<_> = (2..102u16)
                .map(|host| {
                    let start = base::env::instant();
                    work(host);
                    start.elapsed()
                })
                .collect();
            each.sort();
            eprintln!("{what}: min {:?} median {:?} max {:?}", each[0], each[50], each[99]);
        };
        took("ensure_pod", &mut |host| drop(net.ensure_pod(&pod(1, host)).unwrap()));
        took("ensure_pod again", &mut |host| drop(net.ensure_pod(&pod(1, host)).unwrap()));
        took("ensure, one route changed", &mut |host| {
            net.ensure(&dataplane(1, 2, vec![route(TCP, 80, &[&format!("10.88.1.{host}:80")])])).unwrap()
        });
        took("ensure, nothing changed", &mut |_| {
            net.ensure(&dataplane(1, 2, vec![route(TCP, 80, &["10.88.1.101:80"])])).unwrap()
        });
        took("connections", &mut |host| assert_eq!(net.connections(pod(1, host).id).unwrap(), 0));
        assert_eq!(net.observe_pods().unwrap().len(), 100);
        took("remove_pod", &mut |host| {
            if host < 52 {
                net.remove_pod(pod(1, host).id).unwrap();
            }
        });
        assert_eq!(net.observe_pods().unwrap().len(), 50);
        net.clear().unwrap();
        assert_eq!(net.observe_pods().unwrap(), []);
        assert_eq!(crate::lab::network_state(), before);
        net.clear().unwrap();
    });
}

#[test]
fn a_blocking_firewall_is_reported_and_left_alone() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        assert_eq!(net.problems(), Vec::<Problem>::new());
        crate::lab::run(&["nft", "add", "table", "ip", "filter"]).unwrap();
        crate::lab::run(&[
            "nft",
            "add",
            "chain",
            "ip",
            "filter",
            "FORWARD",
            "{ type filter hook forward priority 0; policy drop; }",
        ])
        .unwrap();
        net.ensure(&dataplane(1, 1, vec![])).unwrap();
        let problems = net.problems();
        assert!(problems.len() == 1 && problems[0].to_string().contains("table ip filter, chain FORWARD"), "{problems:?}");
        assert_eq!(problems[0].code, ProblemCode::HostFirewall);
        crate::lab::run(&["nft", "add", "rule", "ip", "filter", "FORWARD", "iifname", "roost0", "accept"]).unwrap();
        assert_eq!(net.problems(), Vec::<Problem>::new());
        net.clear().unwrap();
        assert!(crate::lab::run(&["nft", "list", "ruleset"]).unwrap().contains("policy drop"));
    });
}

#[test]
fn invalid_configurations_give_clear_errors() {
    let lab = Lab::new(1);
    lab.server(1).network(|net| {
        let mut wrong = dataplane(1, 1, vec![]);
        wrong.overlay.as_mut().unwrap().local = Ipv4Addr::new(10, 9, 9, 9).into();
        let error = net.ensure(&wrong).unwrap_err();
        assert!(
            error.retryable && error.message == "no interface of this server has the address 10.9.9.9 that its tunnel needs",
            "{error}"
        );
        let error = net.ensure_pod(&pod(1, 2)).unwrap_err();
        assert!(error.retryable && error.message.starts_with("bridge roost0 does not exist"), "{error}");
        wrong.bridge.name = "a\"b".into();
        assert!(!net.ensure(&wrong).unwrap_err().retryable);
    });
}
