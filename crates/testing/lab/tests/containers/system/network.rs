//! Tests that root in an unprivileged system container can administer the container's network, but cannot forge addresses.

use super::{TIMEOUT, exec};
use lab::{
    Lab, OUTSIDE, RootFs,
    command_line::words,
    eventually,
    network::frames::{Link, Station, arp, frame, ipv4},
};
use std::net::Ipv4Addr;

const FIREWALL: &str =
    "/usr/sbin/nft 'add table ip own; add chain ip own in { type filter hook input priority 0; policy drop; }'";

/// Starts one server with the image `system`, which runs the host's nft, ip and tcpdump from a mounted `/usr`.
fn cluster() -> Lab {
    let lab = Lab::with_tiny(1);
    lab.import("system", RootFs::tiny().link("lib", "usr/lib").link("lib64", "usr/lib64"));
    lab
}

fn start(lab: &Lab, flags: &str) {
    lab.ok(&words(&format!("run -d --type system --stop-timeout 300ms -v /usr:/usr:ro --name {flags} system /bin/sleep 601")));
}

#[track_caller]
fn sh(lab: &Lab, script: &str) -> String {
    exec(lab, "box", &["/bin/sh", "-ec", script]).assert_code(0).stdout
}

fn pings(lab: &Lab, to: Ipv4Addr) -> bool {
    exec(lab, "box", &words(&format!("/bin/ping -c 1 -W 1 {to}"))).code == 0
}

/// Sends forged ARP and IPv4 frames with the IP and MAC address of `victim`, then a genuine frame. Asserts that only the genuine
/// frame arrives.
fn assert_forgeries_are_dropped(sender: (&Link, Ipv4Addr), receiver: (&Link, Ipv4Addr), victim: Ipv4Addr) {
    let to = Station { mac: receiver.0.mac, address: receiver.1 };
    let frames = |mac, address| {
        let contents = [(0x0806, arp(Station { mac, address }, to)), (0x0800, ipv4(address, to.address, b"hello"))];
        contents.map(|(kind, content)| frame(to.mac, mac, kind, &content))
    };
    let [a, b, c, d] = victim.octets();
    let forged = [frames(sender.0.mac, victim), frames([0x02, 0x52, a, b, c, d], victim), frames([2, 0, 0, 0, 0, 9], sender.1)];
    let [_, genuine] = frames(sender.0.mac, sender.1);
    for frame in forged.as_flattened().iter().chain([&genuine]) {
        sender.0.try_send(frame);
    }
    let heard = receiver.0.receive_until(&genuine);
    assert_eq!(forged.as_flattened().iter().filter(|frame| heard.contains(frame)).count(), 0);
}

#[test]
fn root_has_raw_sockets_and_a_firewall_but_forges_nothing() {
    let lab = &cluster();
    start(lab, "box");
    lab.ok(&words("run -d --stop-timeout 300ms --name other tiny /bin/sleep 602"));
    let [own, other] = ["box", "other"].map(|name| lab.container(name).address.unwrap());
    assert!(pings(lab, other));
    let capture = "/usr/bin/timeout 20 /usr/bin/tcpdump -Z root -nlc 1 --immediate-mode -i eth0 icmp";
    let captured = sh(lab, &format!("/bin/ping -c 100 -i 0.2 {other} >/dev/null & {capture}; kill $!"));
    assert!(captured.contains("ICMP echo"), "{captured}");
    // Commands get only the privileges of their user in the container.
    assert_eq!(sh(lab, "id -u; cat /proc/self/uid_map").split_whitespace().collect::<Vec<_>>(), ["0", "0", "100000", "65536"]);
    assert!(lab.ok(&words("exec --user 1000 box grep CapEff /proc/self/status")).stdout.contains("0000000000000000"));
    // BusyBox's ping needs a raw socket. A non-root user may open such a socket, but not one for capturing packets.
    lab.ok(&words(&format!("exec --user 1000 box /bin/ping -c 1 -W 5 {other}")));
    let out = lab.roost(&words("exec --user 1000 box /usr/bin/timeout 5 /usr/bin/tcpdump -i eth0"));
    assert!(out.stderr.contains("not permitted"), "{out}");

    sh(lab, &format!("/usr/sbin/nft flush ruleset; /usr/bin/ip address add {}/32 dev eth0", lab.resolver("s1")));
    let [sender, receiver] = ["601", "602"].map(|time| Link::open(&lab.container_netns("s1", &["/bin/sleep", time]), "eth0"));
    assert_forgeries_are_dropped((&sender, own), (&receiver, other), lab.resolver("s1"));

    sh(lab, FIREWALL);
    assert!(!pings(lab, other));
    assert!(!lab.exec_on("s1", &words("nft list tables")).run().assert_code(0).stdout.contains("own"));
    lab.ok(&words("restart box"));
    assert!(pings(lab, other), "a restart clears the firewall of the previous run");

    for damage in ["/usr/bin/ip address flush dev eth0", "ip link set eth0 down", "ip route del default"] {
        sh(lab, damage);
        eventually(TIMEOUT, damage, || pings(lab, lab.address("s1")));
    }
}

#[test]
fn on_a_lan_the_filter_is_out_of_roots_reach() {
    let lab = &cluster();
    let router = Ipv4Addr::new(10, 200, 0, 254);
    lab.ok(&words(&format!("network create -d macvlan -o parent=eth0 --subnet 10.200.0.0/24 --gateway {router} lan")));
    lab.ok(&words("run -d --stop-timeout 300ms --name other --network lan --ip 10.200.0.67 tiny /bin/httpd -f -h /www"));
    start(lab, "box");
    lab.ok(&words("network join lan box --ip 10.200.0.66"));
    for to in [router, lab.address("s1"), Ipv4Addr::new(10, 200, 0, 67)] {
        eventually(TIMEOUT, &format!("it reaches {to}"), || pings(lab, to));
    }
    assert_eq!(sh(lab, "wget -qO- 10.200.0.67"), "tiny\n");

    sh(lab, "/usr/sbin/nft flush ruleset");
    assert!(!sh(lab, "/usr/bin/ip -details link").contains("macvlan"), "more macvlans could be stacked on it");
    let sender = Link::open(&lab.container_netns("s1", &["/bin/sleep", "601"]), "eth1");
    let lan = Link::open(&lab.netns(OUTSIDE), "ul0");
    assert_forgeries_are_dropped((&sender, Ipv4Addr::new(10, 200, 0, 66)), (&lan, router), lab.address("s1"));

    sh(lab, "/usr/bin/ip link delete eth1");
    eventually(TIMEOUT, "the interface is back", || pings(lab, Ipv4Addr::new(10, 200, 0, 67)));
    lab.ok(&words("network leave lan box"));
    eventually(TIMEOUT, "its interfaces are gone", || sh(lab, "ip -o link").lines().count() == 2);
    lab.ok(&words("network join lan box --ip 10.200.0.66"));
    lab.ok(&words("restart box"));
    assert!(pings(lab, Ipv4Addr::new(10, 200, 0, 67)));
    lab.ok(&words("rm -f box other"));
    eventually(TIMEOUT, "no namespace is left", || lab.exec_on("s1", &words("ls /run/roost/netns")).run().stdout.is_empty());
}

#[test]
fn network_capabilities_can_be_dropped_and_exclude_the_host_network() {
    let lab = &cluster();
    lab.fails(&words("run -d --type system --network host system /bin/sleep 601"), 2);
    start(lab, "box --cap-drop NET_ADMIN --cap-drop NET_RAW");
    for forbidden in [FIREWALL, "/usr/bin/ip link set eth0 down", "/bin/ping -c 1 127.0.0.1"] {
        let out = exec(lab, "box", &["/bin/sh", "-c", forbidden]);
        assert!(out.stderr.contains("not permitted") || out.stderr.contains("permission denied"), "{out}");
    }
    assert!(lab.roost(&words("exec --user 1000 box /bin/ping -c 1 127.0.0.1")).stderr.contains("permission denied"));
    start(lab, "alone --network none");
    exec(lab, "alone", &words("/bin/ping -c 1 127.0.0.1")).assert_code(0);
}
