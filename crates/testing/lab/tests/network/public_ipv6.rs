//! Tests published ports and the API with a client that uses IPv6.

use super::{TIMEOUT, http_get, run_httpd};
use lab::{Lab, OUTSIDE, RootFs, command_line::ok, eventually, eventually_some};
use nix::sys::signal::Signal;
use std::{
    io::{Read as _, Write as _},
    net::{Ipv6Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

fn at(server: u16, port: u16) -> SocketAddr {
    (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, server), port).into()
}

fn is_served(lab: &Lab, to: SocketAddr) -> bool {
    http_get(lab, OUTSIDE, to).is_ok()
}

fn is_open(lab: &Lab, to: SocketAddr) -> bool {
    lab.netns(OUTSIDE).run(|| TcpStream::connect_timeout(&to, TIMEOUT).is_ok())
}

fn log(lab: &Lab, instance: &str) -> String {
    let out = lab.ok(&["logs", instance]);
    out.stdout + &out.stderr
}

/// Starts a cluster with two jobs that run on s2, and checks that both are reached through either server. `both` listens on IPv4
/// and IPv6, and `four` only on IPv4.
fn reach_jobs(flags: &[&str]) -> Lab {
    let lab = Lab::up_with(2, flags);
    lab.import("tiny", RootFs::tiny());
    lab.add_ipv6_addresses();
    ok(&lab, "server cordon s1");
    for (name, port, listen) in [("both", 8080, "80"), ("four", 8081, "0.0.0.0:80")] {
        let job = format!("job add tiny 1 --name {name} --label app={name} --stop-timeout 300ms --health-tcp 80 -p {port}:80");
        ok(&lab, &format!("{job} -- /bin/httpd -f -vv -p {listen} -h /www"));
        for server in [1, 2] {
            assert_eq!(http_get(&lab, OUTSIDE, at(server, port)).unwrap(), "tiny\n", "{name} through s{server}");
        }
    }
    ok(&lab, "server uncordon s1");
    eventually(TIMEOUT, "both requests in the logs", || {
        log(&lab, "both/1").matches("url:").count() == 2 && log(&lab, "four/1").matches("url:").count() == 2
    });
    for (instance, client) in [("both/1", "[2001:db8::fe]:"), ("four/1", "248.")] {
        let log = log(&lab, instance);
        assert!(log.lines().filter(|line| line.contains("url:")).all(|line| line.contains(client)), "{log}");
    }
    lab
}

#[test]
fn an_ipv6_client_reaches_instances_on_another_server() {
    let lab = &reach_jobs(&[]);
    run_httpd(lab, "s1:limited", &["-p", "0.0.0.0:8082:80"]);
    assert!(is_served(lab, (lab.address("s1"), 8082).into()) && !is_open(lab, at(1, 8082)));
    eventually(TIMEOUT, "the API is open", || is_open(lab, at(1, 7443)));
    assert!(!is_open(lab, at(1, 7444)));
    udp_replies_come_from_the_address_of_the_request(lab);
    connections_outlive_the_agent_and_the_relay_is_replaced(lab);

    ok(lab, "network public-ipv6 off");
    eventually(TIMEOUT, "all is closed", || [at(1, 8080), at(2, 8080), at(1, 7443)].iter().all(|to| !is_open(lab, *to)));
    assert!(is_served(lab, (lab.address("s1"), 8080).into()));
    ok(lab, "network public-ipv6 on");
    eventually(TIMEOUT, "all is open again", || is_served(lab, at(1, 8080)) && is_open(lab, at(1, 7443)));
}

fn udp_replies_come_from_the_address_of_the_request(lab: &Lab) {
    ok(lab, "run -d --stop-timeout 300ms -p 5353:53/udp s1:echo tiny -- /bin/sleep 611");
    lab.exec_on("s1", &["sh", "-ec", "ip address add 2001:db8::99/64 dev eth0 nodad"]).run().assert_code(0);
    let server = lab.container_netns("s1", &["/bin/sleep", "611"]).run(|| UdpSocket::bind("0.0.0.0:53")).unwrap();
    server.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    for to in [at(1, 5353), at(0x99, 5353)] {
        let (client, mut buffer) = (lab.netns(OUTSIDE).run(|| UdpSocket::bind("[2001:db8::fe]:0")).unwrap(), [0; 16]);
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (_, from) = eventually_some(TIMEOUT, "a datagram arrives", || {
            client.send_to(b"ping", to).unwrap();
            server.recv_from(&mut buffer).ok()
        });
        server.send_to(b"pong", from).unwrap();
        assert_eq!(client.recv_from(&mut buffer).unwrap(), (4, to));
    }
}

fn connections_outlive_the_agent_and_the_relay_is_replaced(lab: &Lab) {
    let mut stream = lab.netns(OUTSIDE).run(|| TcpStream::connect(at(1, 8080))).unwrap();
    let agent = lab.roost_process("s1", "agent").unwrap();
    agent.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "a new agent", || !agent.is_alive() && lab.roost_process("s1", "agent").is_some());
    let mut response = String::new();
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.ends_with("tiny\n"), "{response}");

    let relay = lab.roost_process("s1", "ipv6-relay").unwrap();
    relay.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "a new relay serves the port", || !relay.is_alive() && is_served(lab, at(1, 8080)));
}

#[test]
fn policies_hold_for_ipv6_clients_of_a_cluster_with_internal_ipv6() {
    let lab = &reach_jobs(&["--ipv6", "--network", "wireguard"]);
    ok(lab, "policy add closed --select app=both --peer app=four");
    for server in [1, 2] {
        eventually(TIMEOUT, "the policy takes effect", || !is_served(lab, at(server, 8080)));
        assert!(is_served(lab, at(server, 8081)));
    }
    // A container is refused at the relay, which would make it look like an outside client.
    let out = lab.roost(&["exec", "four/1", "wget", "-qO-", "http://[2001:db8::2]:8081/"]);
    assert!(out.code != 0 && out.stderr.contains("refused"), "{out}");
}
