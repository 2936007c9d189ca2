//! Tests ranges of thousands of published ports. Test threads listen in the containers' network namespaces and reply with their
//! name and port.

use super::TIMEOUT;
use lab::{
    Lab, Netns, OUTSIDE,
    command_line::{fails, ok},
    eventually,
};
use serde_json::json;
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    time::Duration,
};

const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Replies to TCP connections and UDP datagrams on these ports until the test ends.
fn listen(netns: &Netns, name: &str, ports: &[u16]) {
    for &port in ports {
        let any = (Ipv4Addr::UNSPECIFIED, port);
        let (tcp, udp) = netns.run(|| (TcpListener::bind(any).unwrap(), UdpSocket::bind(any).unwrap()));
        let [text, same] = [(); 2].map(|()| format!("{name} {port}"));
        std::thread::spawn(move || tcp.incoming().flatten().for_each(|mut client| drop(client.write_all(text.as_bytes()))));
        std::thread::spawn(move || {
            while let Ok((_, client)) = udp.recv_from(&mut [0; 8]) {
                let _ = udp.send_to(same.as_bytes(), client);
            }
        });
    }
}

fn tcp_reply(from: &Netns, address: Ipv4Addr, port: u16) -> Option<String> {
    let mut stream = from.run(|| TcpStream::connect_timeout(&(address, port).into(), ANSWER_TIMEOUT)).ok()?;
    let mut text = String::new();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.read_to_string(&mut text).ok().map(|_| text)
}

/// Returns a UDP client that keeps its source port, so that conntrack sees all its datagrams as one flow.
fn udp_flow(from: &Netns, address: Ipv4Addr, port: u16) -> impl Fn() -> Option<String> + use<> {
    let socket = from.run(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    socket.connect(SocketAddr::from((address, port))).unwrap();
    socket.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
    move || {
        let mut answer = [0; 32];
        let length = socket.send(b"?").and_then(|_| socket.recv(&mut answer)).ok()?;
        Some(String::from_utf8_lossy(&answer[..length]).into_owned())
    }
}

#[track_caller]
fn wait_for_reply(expected: &str, request: impl Fn() -> Option<String>) {
    eventually(TIMEOUT, expected, || request().as_deref() == Some(expected));
}

/// Starts a container or job on s1 that sleeps for `seconds`, and returns its network namespace.
fn start(lab: &Lab, line: &str, seconds: &str) -> Netns {
    ok(lab, &format!("{line} --stop-timeout 0 -- /bin/sleep {seconds}"));
    lab.container_netns("s1", &["/bin/sleep", seconds])
}

#[test]
fn ranges_are_published_as_one_rule_each() {
    let lab = Lab::with_tiny(2);
    let (s1, outside, server) = (lab.address("s1"), lab.netns(OUTSIDE), lab.netns("s1"));
    listen(&server, "server", &[60_000]);
    let early = udp_flow(&outside, s1, 65_535);
    assert_eq!(early(), None);
    let ports = "-p 49152-65535/udp -p 10000-14999:20000-24999 -p 127.0.0.1:15000-15999:20000-20999/udp";
    let first = start(&lab, &format!("run -d s1:a tiny {ports}"), "901");
    listen(&first, "a", &[20_000, 20_999, 24_999, 49_152, 51_820, 60_000, 65_535]);

    wait_for_reply("a 65535", &early);
    for (from, address) in [(&outside, s1), (&server, s1), (&server, Ipv4Addr::LOCALHOST), (&first, s1)] {
        wait_for_reply("a 49152", udp_flow(from, address, 49_152));
        wait_for_reply("a 20000", || tcp_reply(from, address, 10_000));
        wait_for_reply("a 24999", || tcp_reply(from, address, 14_999));
    }
    wait_for_reply("a 20999", udp_flow(&server, Ipv4Addr::LOCALHOST, 15_999));
    assert_eq!([15_999, 51_820].map(|port| udp_flow(&outside, s1, port)()), [None, None]);
    assert_eq!([15_000, 49_152].map(|port| tcp_reply(&outside, s1, port)), [None, None]);
    wait_for_reply("server 60000", udp_flow(&outside, s1, 60_000));
    let rules = lab.exec_on("s1", &["nft", "list", "chain", "inet", "roost", "ranges"]).run().assert_code(0);
    assert_eq!(rules.stdout.matches("dnat").count(), 3, "{rules}");

    shown_as_ranges(&lab);
    overlaps_are_refused(&lab);

    // A continuously active UDP flow must be redirected when its port is published by another container.
    ok(&lab, "unpublish a 65000-65535/udp");
    eventually(TIMEOUT, "the flow ends", || early().is_none());
    wait_for_reply("a 49152", udp_flow(&outside, s1, 49_152));
    listen(&start(&lab, "run -d s1:b tiny", "902"), "b", &[1535]);
    ok(&lab, "publish b 65000-65535:1000-1535/udp");
    wait_for_reply("b 1535", &early);

    listen(&server, "server", &[10_000]);
    wait_for_reply("server 10000", || tcp_reply(&outside, s1, 10_000));
    ranges_of_a_job(&lab);
}

fn shown_as_ranges(lab: &Lab) {
    let stored = serde_json::to_value(lab.container("a").publish).unwrap();
    assert_eq!(stored[0], json!({"host": 49152, "container": 49152, "count": 16384, "protocol": "udp"}));
    assert_eq!(ok(lab, "publish --list").stdout.lines().count(), 4);
    assert!(ok(lab, "port a").stdout.contains("20000-24999/tcp -> 0.0.0.0:10000-14999\n"));
    assert_eq!(ok(lab, "port a 20007").text(), "0.0.0.0:10007");
    assert!(ok(lab, "ps --filter publish=12345 --format {{.Ports}}").stdout.contains("0.0.0.0:49152-65535->49152-65535/udp"));
    let inspected: serde_json::Value = serde_json::from_str(&ok(lab, "inspect a").stdout).unwrap();
    assert_eq!(inspected[0]["NetworkSettings"]["Ports"]["20007/tcp"][0]["HostPort"], "10007");
}

fn overlaps_are_refused(lab: &Lab) {
    for (line, code, says) in [
        ("run -d s1:x tiny -p 12345:80", 4, "port 12345 is taken on s1 by container a"),
        ("job add tiny 1 --name x -p 9000-10010:9000-10010", 4, "port range 10000-10010 of 9000-10010 is taken on s1"),
        ("run -d s1:x tiny -p 7000-7443:7000-7443", 4, "port 7443 of 7000-7443 is Roost's own"),
        ("run -d s1:x tiny -p 59000-61000:59000-61000", 4, "port 60000 of 59000-61000 is taken on s1 by the program"),
        ("publish a 14000-14100:1000-1100", 2, "port range 14000-14100 is published twice"),
        ("unpublish a 30000-31000", 3, "port range 30000-31000 is not published for a"),
    ] {
        fails(lab, &format!("{line}{}", if line.contains("tiny") { " -- /bin/sleep 9" } else { "" }), code, says);
    }
    ok(lab, "publish a 10005-10006:20005-20006");
    assert_eq!(lab.container("a").publish.len(), 3, "those ports were published already");
}

fn ranges_of_a_job(lab: &Lab) {
    let line = "job add tiny 2 --name j -r 1 --vip 10.0.0.9 -p 16000-16999:17000-17999 -p 16000-16999:16000-16999/udp";
    listen(&start(lab, line, "903"), "near", &[16_500, 17_500]);
    listen(&lab.container_netns("s2", &["/bin/sleep", "903"]), "far", &[16_500, 17_500]);
    let (outside, inside) = (lab.netns(OUTSIDE), lab.container_netns("s1", &["/bin/sleep", "902"]));
    for name in ["near", "far"] {
        wait_for_reply(&format!("{name} 17500"), || tcp_reply(&outside, lab.address("s2"), 16_500));
        wait_for_reply(&format!("{name} 16500"), || udp_flow(&outside, lab.address("s2"), 16_500)());
        wait_for_reply(&format!("{name} 17500"), || tcp_reply(&inside, Ipv4Addr::new(10, 0, 0, 9), 17_500));
    }
    ok(lab, "job delete j");
    eventually(TIMEOUT, "the rules and maps are gone", || {
        !lab.exec_on("s2", &["nft", "list", "table", "inet", "roost"]).run().assert_code(0).stdout.contains("16000")
    });
}
