//! Captures the frames of containers in three projects, and checks that none crosses without a rule.

use api::network::ipv6::LINK_LOCAL;
use lab::{
    Client, Lab, Netns, OUTSIDE, RootFs,
    command_line::ok,
    eventually,
    network::frames::{self, Link},
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(20);
const PROJECTS: [&str; 3] = ["default", "shop", "blog"];
const SERVERS: [&str; 2] = ["s1", "s2"];

/// An instance of a project's job `web`.
struct Pod {
    /// An index into [`PROJECTS`].
    project: u8,
    gateway: Ipv4Addr,
    address: Ipv4Addr,
    ipv6: Ipv6Addr,
    netns: Netns,
    capture: Link,
    _listeners: [TcpListener; 2],
}

impl Pod {
    fn find(lab: &Lab, project: u8, server: &str) -> Self {
        let netns = lab.container_netns(server, &["/bin/sleep", &format!("60{project}")]);
        // Connecting a UDP socket selects a source address, and sends nothing.
        let source = |to: &str| {
            let socket = netns.run(|| UdpSocket::bind("[::]:0")).unwrap();
            socket.connect(to).unwrap();
            socket.local_addr().unwrap().ip().to_canonical()
        };
        let (IpAddr::V4(address), IpAddr::V6(ipv6)) = (source("[::ffff:192.0.2.1]:9"), source("[2001:db8::1]:9")) else {
            panic!("no address")
        };
        let _listeners = ["[::]:80", "[::]:81"].map(|at| netns.run(|| TcpListener::bind(at)).unwrap());
        Self { project, gateway: lab.resolver(server), address, ipv6, capture: Link::open(&netns, "eth0"), netns, _listeners }
    }

    fn vip(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 0, 10 + self.project)
    }

    fn published(&self, at: Ipv4Addr) -> SocketAddr {
        (at, 8000 + u16::from(self.project)).into()
    }

    /// Returns the ways to the pod's port 80 from within the cluster. Virtual addresses and published ports have no IPv6.
    fn ways(&self) -> [SocketAddr; 4] {
        [(self.address, 80).into(), (self.ipv6, 80).into(), (self.vip(), 80).into(), self.published(self.gateway)]
    }

    fn resolve(&self, name: &str) -> Vec<Ipv4Addr> {
        self.netns.run(|| Client::resolve(self.gateway, name)).unwrap()
    }

    /// Returns the IPv6 addresses of the instances in the project of `to`.
    fn resolve_ipv6(&self, to: &Self) -> Vec<Ipv6Addr> {
        let name = format!("tasks.web.{}.svc.internal", PROJECTS[usize::from(to.project)]);
        self.netns.run(|| Client::resolve_ipv6(self.gateway, &name)).unwrap()
    }

    fn gateway_mac(&self) -> [u8; 6] {
        let mut mac = self.capture.mac;
        mac[2..].copy_from_slice(&self.gateway.octets());
        mac
    }

    /// Sends a payload to a pod's IPv4, IPv6 and link-local addresses, with `mac` as the next hop.
    fn send_through(&self, mac: [u8; 6], to: &Self, payload: &[u8]) {
        for (kind, packet) in [
            (0x0800, frames::ipv4(self.address, to.address, payload)),
            (0x86dd, frames::ipv6(self.ipv6, to.ipv6, payload)),
            (0x86dd, frames::ipv6(LINK_LOCAL.address(self.address), LINK_LOCAL.address(to.address), payload)),
        ] {
            self.capture.send(&frames::frame(mac, self.capture.mac, kind, &packet));
        }
    }

    fn marker(&self) -> Vec<u8> {
        format!("sent by project {}", self.project).into_bytes()
    }
}

fn connects(from: &Netns, to: SocketAddr) -> bool {
    from.run(|| TcpStream::connect_timeout(&to, Duration::from_millis(40)).is_ok())
}

fn start(lab: &Lab) -> Vec<Pod> {
    lab.import("tiny", RootFs::tiny());
    ok(lab, "image share tiny");
    let mut pods = Vec::new();
    for (name, number) in PROJECTS.into_iter().zip(0u8..) {
        if number > 0 {
            ok(lab, &format!("project add {name} --port-range 800{number}-800{number}"));
        }
        let flags = format!("-s spread --stop-timeout 1 -p 800{number}:80 --vip 10.0.0.1{number} --vip-port 80");
        ok(lab, &format!("--project {name} job add tiny 2 --name web {flags} -- /bin/sleep 60{number}"));
        pods.extend(SERVERS.map(|server| Pod::find(lab, number, server)));
    }
    pods
}

fn pairs(pods: &[Pod], same_project: bool) -> impl Iterator<Item = (&Pod, &Pod)> {
    let all = pods.iter().flat_map(move |from| pods.iter().map(move |to| (from, to)));
    all.filter(move |(from, to)| from.address != to.address && (from.project == to.project) == same_project)
}

/// Tries every way between projects, and then checks that each capture has frames of its own project only.
fn assert_nothing_crosses(pods: &[Pod]) {
    pods.iter().for_each(|pod| drop(pod.capture.drain()));
    for (from, to) in pairs(pods, false) {
        for way in to.ways() {
            assert!(!connects(&from.netns, way), "{} reaches {way}", from.address);
        }
        assert!(from.resolve(&format!("web.{}.svc.internal", PROJECTS[usize::from(to.project)])).is_empty());
        assert!(from.resolve_ipv6(to).is_empty());
        for mac in [to.capture.mac, from.gateway_mac(), [0xff; 6], [1, 0, 0x5e, 0, 0, 1], [0x33, 0x33, 0, 0, 0, 1]] {
            from.send_through(mac, to, &from.marker());
        }
    }
    for (from, to) in pairs(pods, true) {
        // Empty the capture's buffer first, so that it has room for these packets.
        let mut heard = to.capture.drain();
        from.send_through(from.gateway_mac(), to, b"control");
        eventually(TIMEOUT, "the capture has the IPv4 and IPv6 packets of its own project", || {
            heard.extend(to.capture.drain());
            let own = || heard.iter().filter(|frame| source(frame) == Some(from.address) && frame.ends_with(b"control"));
            own().any(|frame| frame[12] == 0x08) && own().any(|frame| frame[12] == 0x86)
        });
        for other in pods.iter().filter(|other| other.project != to.project) {
            let crossed = heard.iter().find(|frame| source(frame) == Some(other.address) || frame.ends_with(&other.marker()));
            assert_eq!(crossed, None, "from {} to {}", other.address, to.address);
        }
    }
}

/// Returns the sender's IPv4 address in an IPv4, ARP or IPv6 frame. A pod's IPv6 addresses end with it.
fn source(frame: &[u8]) -> Option<Ipv4Addr> {
    let start = match frame.get(12..14)? {
        [8, 0] => 26,
        [8, 6] => 28,
        _ => 34,
    };
    frame.get(start..)?.first_chunk::<4>().copied().map(Ipv4Addr::from)
}

#[test]
fn nothing_crosses_projects_without_a_rule() {
    let lab = Lab::up_with(2, &["--ipv6"]);
    let pods = start(&lab);
    let reaches = |from: &Netns, to: SocketAddr| eventually(TIMEOUT, &format!("{to} answers"), || connects(from, to));
    for (from, to) in pairs(&pods, true) {
        to.ways().into_iter().take(3).chain([to.published(from.gateway)]).for_each(|way| reaches(&from.netns, way));
        assert_eq!(from.resolve("web.internal"), [to.vip()]);
        assert!(from.resolve_ipv6(to).contains(&to.ipv6));
        reaches(&lab.netns("s1"), (to.address, 80).into());
        reaches(&lab.netns(OUTSIDE), to.published(lab.address("s1")));
    }
    assert_nothing_crosses(&pods);

    let (shop, blog) = (&pods[2..4], &pods[4]);
    let outside = lab.netns(OUTSIDE).run(|| TcpListener::bind("0.0.0.0:0")).unwrap();
    reaches(&blog.netns, (Ipv4Addr::new(10, 200, 0, 254), outside.local_addr().unwrap().port()).into());
    reaches(&blog.netns, shop[0].published(lab.address("s1")));

    ok(&lab, "project set shop --allow-from blog:80");
    for pod in shop {
        pod.ways().into_iter().take(3).for_each(|way| reaches(&blog.netns, way));
        assert!(!connects(&blog.netns, (pod.address, 81).into()), "another port is open");
        assert!(!connects(&pod.netns, (blog.address, 80).into()), "the other direction is open");
        assert!(!connects(&blog.netns, (pod.ipv6, 81).into()), "another port is open over IPv6");
        assert!(!connects(&pod.netns, (blog.ipv6, 80).into()), "the other direction is open over IPv6");
    }
    assert_eq!(blog.resolve("web.shop.svc.internal"), [shop[0].vip()]);
    assert!(blog.resolve_ipv6(&shop[0]).contains(&shop[0].ipv6));

    ok(&lab, "project set shop --remove-allow-from blog:80");
    eventually(TIMEOUT, "the rule is gone", || {
        let is_open = shop.iter().flat_map(Pod::ways).any(|way| connects(&blog.netns, way));
        !is_open && blog.resolve("web.shop.svc.internal").is_empty() && blog.resolve_ipv6(&shop[0]).is_empty()
    });
}

#[test]
fn emptied_tables_for_projects_are_restored_within_seconds() {
    let lab = Lab::with_tiny(1);
    for line in ["image share tiny", "project add shop", "--project shop run -d --stop-timeout 0 tiny /bin/sleep 600"] {
        ok(&lab, line);
    }
    for family in ["inet", "bridge"] {
        let nft = |verb: &str| lab.exec_on("s1", &["nft", verb, "table", family, "roost-projects"]).run().assert_code(0).stdout;
        let drops = || nft("list").matches("drop").count();
        let before = drops();
        assert!(before > 0);
        nft("flush");
        eventually(Duration::from_secs(8), "the rules are back", || drops() == before);
    }
}
