//! Tests networks on a physical interface: containers become hosts on the LAN, and the servers' own addresses and routes do not
//! change.

use crate::{
    TIMEOUT,
    custom_networks::{reaches, run_httpd},
    ipv6::shell,
};
use lab::{
    Lab, OUTSIDE,
    command_line::words,
    eventually, in_parallel,
    network::frames::{Link, Station, arp, frame, ipv4},
};

#[test]
fn containers_are_on_the_lan_of_the_interface_that_the_cluster_uses() {
    let lab = Lab::with_tiny(2);
    let own = || shell(&lab, "s1", "ip -4 address show eth0; ip route show dev eth0");
    let before = own();
    lab.ok(&words(
        "network create -d macvlan -o parent=eth0 --subnet 10.200.0.0/24 --gateway 10.200.0.254 --ip-range 10.200.0.0/30 lan",
    ));
    run_httpd(&lab, "s1:a", &words("--network lan --health-tcp 80 -p 8080:80"));
    assert_eq!(lab.container("a").leases[0].address.to_string(), "10.200.0.3", "the servers have the others");
    run_httpd(&lab, "s2:b", &[]);
    lab.ok(&words("network join lan b --ip 10.200.0.77"));
    let serves = |at: &str| lab.curl(&format!("http://{at}/")).stdout == "tiny\n";
    for at in ["10.200.0.3", "10.200.0.77", "10.200.0.1:8080"] {
        eventually(TIMEOUT, &format!("the LAN reaches {at}"), || serves(at));
    }
    shell(&lab, OUTSIDE, "ip address add 203.0.113.1/32 dev lo");
    for (from, to) in
        [("a", "b"), ("b", "a"), ("a", "10.200.0.1"), ("b", "10.200.0.2"), ("a", "10.200.0.2"), ("a", "203.0.113.1")]
    {
        assert!(reaches(&lab, from, to), "{from} does not reach {to}");
    }
    shell(&lab, "s2", "curl -sm 5 --noproxy '*' http://10.200.0.77/");
    in_parallel(["10.200.0.1", "10.200.0.2"], |server| {
        assert_ne!(lab.roost(&["exec", "a", "nc", "-w", "1", server, "7444", "-e", "/bin/true"]).code, 0, "it reaches an agent");
    });
    lab.ok(&words("network check a b"));
    assert_eq!(own(), before);
    a_container_cannot_spoof_a_server(&lab);
    check_invalid_input(&lab);
    lab.ok(&words("network leave lan b"));
    eventually(TIMEOUT, "its interfaces are gone", || lab.ok(&words("exec b ip -o link")).stdout.lines().count() == 2);
    lab.ok(&words("ip set a 10.200.0.77"));
    eventually(TIMEOUT, "the address has moved", || serves("10.200.0.77"));
    lab.ok(&words("stop a"));
    lab.ok(&words("ip set a 10.200.0.78"));
    lab.ok(&words("ip set forger 10.200.0.77"));
    assert!(reaches(&lab, "forger", "10.200.0.254"), "a stopped container holds its former address");
    lab.ok(&words("rm -f a forger"));
    lab.ok(&words("network delete lan"));
    eventually(TIMEOUT, "nothing is left", || !shell(&lab, "s1", "ip link; ip route; nft list ruleset").contains("rx"));
}

fn a_container_cannot_spoof_a_server(lab: &Lab) {
    lab.ok(&words("run -d --stop-timeout 300ms --name s1:forger --network lan --ip 10.200.0.66 tiny /bin/sleep 601"));
    let forger = Link::open(&lab.container_netns("s1", &["/bin/sleep", "601"]), "eth0");
    let lan = Link::open(&lab.netns(OUTSIDE), "ul0");
    let router = Station { mac: lan.mac, address: [10, 200, 0, 254].into() };
    let frames = |address| {
        let contents =
            [(0x0806, arp(Station { mac: forger.mac, address }, router)), (0x0800, ipv4(address, router.address, b"hi"))];
        contents.map(|(kind, content)| frame(lan.mac, forger.mac, kind, &content))
    };
    assert_eq!(frames([10, 200, 0, 66].into()).map(|frame| forger.try_send(&frame)), [true; 2]);
    assert_eq!(frames(lab.address("s2")).map(|frame| forger.try_send(&frame)), [false; 2]);
}

fn check_invalid_input(lab: &Lab) {
    for (line, code, why) in [
        ("run -d --network lan --ip 10.200.0.2 tiny sleep 9", 4, "taken by server s2"),
        ("run -d --network lan --ip 10.200.0.254 tiny sleep 9", 2, "gateway"),
        ("run -d --network lan tiny sleep 9", 4, "no free address"),
        ("network add other --interface eth1", 2, "--subnet"),
        ("network add other -d macvlan --subnet 10.9.0.0/24", 2, "parent=eth1"),
        ("rule add allow lan default", 2, "physical LAN"),
    ] {
        let out = lab.fails(&words(line), code);
        assert!(out.stderr.contains(why), "{line}: {out}");
    }
}

#[test]
fn a_missing_interface_is_reported_and_used_once_it_appears() {
    let lab = Lab::with_tiny(1);
    lab.ok(&words("network add lan --type bridge --interface eth1 --subnet 10.9.0.0/24 --ip-range 10.9.0.64/26"));
    let out = lab.roost(&words("run -d --timeout 3s --stop-timeout 300ms --name a --network lan tiny /bin/sleep 600"));
    assert!(out.code != 0 && out.stderr.contains("no interface eth1"), "{out}");
    for _ in 0..2 {
        shell(&lab, "s1", "ip link add eth1 up type veth peer name cable; ip link set cable up");
        eventually(TIMEOUT, "it is on the LAN", || lab.roost(&words("exec a ip route")).stdout.contains("default via 10.9.0.1"));
        shell(&lab, "s1", "ip link delete eth1");
    }
}
