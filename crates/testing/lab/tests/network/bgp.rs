//! Tests BGP networks: an external router learns the routes to their containers, and BIRD is restarted if it is killed.

use crate::custom_networks::{assert_connected, members, run_httpd};
use lab::{Background, Lab, OUTSIDE, eventually, in_parallel};
use std::{net::Ipv4Addr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Returns the external client's address on the servers' subnet.
fn external_address(lab: &Lab) -> Ipv4Addr {
    let addresses = lab.exec_on(OUTSIDE, &["hostname", "-I"]).run().assert_code(0);
    let servers = lab.address("s1").to_string();
    let network = servers.rsplit_once('.').unwrap().0;
    addresses.text().split_whitespace().find(|address| address.starts_with(network)).unwrap().parse().unwrap()
}

/// Starts BIRD on the external client, acting as a user's own router that peers with both servers.
fn start_router(lab: &Lab, own: Ipv4Addr) -> Background {
    let neighbour = |server: &str| {
        let address = lab.address(server);
        format!("protocol bgp {server} from fabric {{ neighbor {address} as 64600; }}\n")
    };
    let config = format!(
        "router id {own};\nprotocol device {{}}\nprotocol direct {{ ipv4; }}\nprotocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}
protocol static {{ ipv4; route 203.0.113.0/24 blackhole; }}
template bgp fabric {{ local {own} as 65001; connect delay time 1; connect retry time 1; ipv4 {{ import all; export where source = RTS_STATIC; next hop self; }}; }}
{}{}",
        neighbour("s1"),
        neighbour("s2")
    );
    let file = |name: &str| lab.files().join(name).display().to_string();
    std::fs::write(file("router.conf"), config).unwrap();
    lab.exec_on(OUTSIDE, &["bird", "-f", "-c", &file("router.conf"), "-s", &file("router.ctl"), "-P", &file("router.pid")])
        .start()
}

#[test]
fn an_external_router_reaches_only_the_networks_that_peer_with_it() {
    let lab = Lab::with_tiny(2);
    let before = lab.servers().iter().map(|server| lab.inventory(server)).collect::<Vec<_>>();
    let own = external_address(&lab);
    lab.ok(&["network", "add", "open", "--type", "bgp", "--as", "64600", "--router", &format!("{own}:65001")]);
    lab.ok(&["network", "add", "shut", "--type", "bgp", "--as", "64600"]);
    for number in 1..=2 {
        run_httpd(&lab, &format!("s{number}:open{number}"), &["--network", "open"]);
        run_httpd(&lab, &format!("s{number}:shut{number}"), &["--network", "shut"]);
    }
    let router = start_router(&lab, own);
    let address = |container: &str| lab.container(container).leases[0].address.to_string();
    for container in ["open1", "open2"] {
        let url = format!("http://{}/", address(container));
        eventually(TIMEOUT, &format!("{container} is reached from outside\n{}", router.stderr()), || lab.curl(&url).code == 0);
    }
    assert_ne!(lab.curl(&format!("http://{}/", address("shut1"))).code, 0, "this network is not announced to the router");
    let told = || lab.exec_on("s1", &["ip", "route", "show", "203.0.113.0/24"]).run().stdout;
    eventually(TIMEOUT, "servers learn the router's routes", || told().contains(&own.to_string()));
    // Containers in other networks cannot bypass isolation through the router or the server's own address.
    let other = address("open2");
    run_httpd(&lab, "s1:alone", &[]);
    in_parallel(["alone", "shut1"], |from| {
        assert_ne!(lab.roost(&["exec", from, "ping", "-c", "1", "-W", "1", &other]).code, 0, "{from} reaches open2");
    });
    let bird = || lab.processes("s1").into_iter().find(|process| process.argv.first().is_some_and(|name| name == "bird"));
    let former = bird().unwrap();
    former.signal(nix::sys::signal::Signal::SIGKILL);
    eventually(TIMEOUT, "BIRD is restarted", || bird().is_some_and(|now| now.pid != former.pid));
    assert_connected(&lab, "open", &members("open")[..2]);
    lab.ok(&["rm", "-f", "open1", "open2", "shut1", "shut2", "alone"]);
    lab.ok(&["network", "delete", "open", "shut"]);
    for (server, before) in lab.servers().iter().zip(&before) {
        before.assert_no_leaks(&lab, server, TIMEOUT);
        let routes = lab.exec_on(server, &["ip", "route", "show", "proto", "bird"]).run().assert_code(0).stdout;
        assert_eq!(routes, "", "BGP routes remain on {server}");
    }
}

#[test]
fn an_external_router_reaches_containers_of_the_default_network() {
    let lab = Lab::up_with(2, &["--network", "bgp"]);
    lab.import("tiny", lab::RootFs::tiny());
    let own = external_address(&lab);
    lab.ok(&["network", "set", "default", "--as", "64600", "--router", &format!("{own}:65001")]);
    assert!(lab.fails(&["network", "set", "default", "--mtu", "1400"], 2).stderr.contains("only its AS"));
    assert!(lab.fails(&["network", "add", "more", "--type", "bgp"], 4).stderr.contains("default has the servers in AS 64600"));
    lab.ok(&["network", "add", "more", "--type", "bgp", "--as", "64600"]);
    let _router = start_router(&lab, own);
    for number in 1..=2 {
        run_httpd(&lab, &format!("s{number}:more{number}"), &["--network", "more"]);
        run_httpd(&lab, &format!("s{number}:first{number}"), &[]);
        let url = format!("http://{}/", lab.container(&format!("first{number}")).address.unwrap());
        eventually(TIMEOUT, &format!("{url} is reached from outside"), || lab.curl(&url).code == 0);
    }
    assert_connected(&lab, "more", &members("more")[..2]);
}
