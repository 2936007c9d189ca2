//! Tests outside interference with a server while containers run, such as by firewalls, network services and temporary file
//! cleaners.

use api::{cluster::server::Liveness, view::ContainerView};
use lab::{Client, Lab, Netns, OUTSIDE, eventually};
use std::{net::SocketAddr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for repairing a damaged network: two seconds plus a margin for load.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);

/// The command that runs BusyBox's web server in the foreground.
const HTTPD: [&str; 6] = ["/bin/httpd", "-f", "-p", "80", "-h", "/www"];

/// Shell commands that damage a server's network. Each exits with 0 only if it had an effect.
const DAMAGE: [&str; 11] = [
    "nft flush ruleset",
    "nft delete table inet roost",
    "echo 0 >/proc/sys/net/ipv4/ip_forward",
    "echo 0 >/proc/sys/net/ipv4/conf/eth0/forwarding",
    "ip link del roost0",
    "ip link del roost-vx",
    "ip link set roost0 down",
    "links=$(ls /sys/class/net | grep '^r[vw]') && for link in $links; do ip link del $link || exit 1; done",
    "links=$(ls /sys/class/net | grep '^r[vw]') && for link in $links; do ip link set $link nomaster || exit 1; done",
    "links=$(ls /sys/class/net | grep '^r[vw]') && for link in $links; do ip link set $link down || exit 1; done",
    "ip route flush dev roost-vx && ip neighbour flush dev roost-vx nud permanent",
];

fn serves_page(from: &Netns, to: SocketAddr) -> bool {
    from.run(|| Client::get(to)).is_ok_and(|page| page == "tiny\n")
}

/// A container that serves a page, also on port 8080 of its server.
struct WebServer {
    server: &'static str,
    netns: Netns,
    /// The container as it was before any damage.
    view: ContainerView,
}

impl WebServer {
    fn start(lab: &Lab, server: &'static str) -> Self {
        let name = format!("{server}:on-{server}");
        lab.ok(&[&["run", "-d", "--health-tcp", "80", "-p", "8080:80", &name, "tiny", "--"], &HTTPD[..]].concat());
        let view = lab.container(&format!("on-{server}"));
        Self { server, netns: lab.container_netns(server, &HTTPD), view }
    }

    /// Damages the server's network. Waits until the published port works again, and the container and `peer` reach each other.
    fn survives(&self, lab: &Lab, peer: &Self, damage: &str) {
        lab.exec_on(self.server, &["sh", "-c", damage]).run().assert_code(0);
        for (what, from, to) in [
            ("the port works", &lab.netns(OUTSIDE), (lab.address(self.server), 8080)),
            ("others reach it", &peer.netns, (self.view.address.unwrap(), 80)),
            ("it reaches others", &self.netns, (peer.view.address.unwrap(), 80)),
        ] {
            eventually(REPAIR_TIMEOUT, &format!("{}: {what} after: {damage}", self.server), || serves_page(from, to.into()));
        }
    }
}

#[test]
fn a_damaged_network_is_repaired() {
    let lab = &Lab::with_tiny(4);
    let peer = &WebServer::start(lab, "s1");
    // An agent looks for damage every two seconds, so three servers share the list.
    let victims = ["s2", "s3", "s4"].map(|server| WebServer::start(lab, server));
    std::thread::scope(|scope| {
        for (victim, share) in victims.iter().zip(DAMAGE.chunks(DAMAGE.len().div_ceil(victims.len()))) {
            scope.spawn(move || share.iter().for_each(|damage| victim.survives(lab, peer, damage)));
        }
    });
    for WebServer { view: before, .. } in &victims {
        let after = lab.container(&before.name);
        assert_eq!((after.pid, after.restarts, after.started), (before.pid, 0, before.started));
    }
    // The network of a container that a restarted agent has adopted is repaired too.
    lab.roost_process("s2", "agent").unwrap().signal(nix::sys::signal::Signal::SIGKILL);
    eventually(TIMEOUT, "the agent is back", || lab.roost(&["exec", "on-s2", "--", "/bin/true"]).code == 0);
    victims[0].survives(lab, peer, DAMAGE[7]);
}

#[test]
fn deleting_files_from_run_does_no_harm() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "s2:c1", "tiny", "--", "/bin/sleep", "600"]);
    let before = lab.container("c1");
    let daemons = || lab.processes("s2").iter().filter(|process| process.is_roost("daemon")).count();
    // Imitate systemd-tmpfiles, which deletes old files but keeps mounts and sockets in use.
    let tidy = "find /run/roost -xdev -type f -delete; find /run/roost -xdev -depth -type d -empty -delete; ls /run/roost";
    lab.exec_on("s2", &["sh", "-c", tidy]).run().assert_code(0);
    let whole = || {
        lab.ok(&["exec", "c1", "--", "/bin/true"]);
        lab.command_on("s2", &["up", "-d"]).run().assert_code(0);
        let now = lab.container("c1");
        assert_eq!((now.pid, now.started, now.restarts, daemons()), (before.pid, before.started, 0, 1));
    };
    whole();
    lab.roost_process("s2", "agent").unwrap().signal(nix::sys::signal::Signal::SIGKILL);
    eventually(TIMEOUT, "the next agent finds it", || lab.roost(&["exec", "c1", "--", "/bin/true"]).code == 0);
    whole();
    lab.ok(&["restart", "c1"]);
    lab.ok(&["rm", "-f", "c1"]);
    lab.command_on("s2", &["leave"]).run().assert_code(0);
    eventually(TIMEOUT, "nothing of Roost runs there", || lab.processes("s2").iter().all(|process| !process.is_roost("daemon")));
}

fn move_to(lab: &Lab, server: &str, address: &str) {
    let old = lab.address(server);
    let script = format!(
        "ip address del {old}/24 dev eth0 && ip address add {address}/24 dev eth0 && ip route replace default via 10.200.0.254"
    );
    lab.exec_on(server, &["sh", "-c", &script]).run().assert_code(0);
    eventually(TIMEOUT, &format!("{server} is known to be at {address}"), || {
        let mut views = lab.server_views().into_iter();
        views.any(|view| {
            view.spec.name.as_str() == server && view.spec.address.to_string() == address && view.liveness == Liveness::Alive
        })
    });
}

#[test]
fn a_server_whose_address_changes_stays_in_its_cluster() {
    let lab = Lab::with_tiny(2);
    for server in ["s1", "s2"] {
        lab.ok(&[&["run", "-d", "-p", "8080:80", &format!("{server}:on-{server}"), "tiny"], &HTTPD[..]].concat());
    }
    let before = lab.container("on-s2");
    let near = lab.container_netns("s1", &HTTPD);
    move_to(&lab, "s2", "10.200.0.77");
    lab.ok(&["exec", "on-s2", "--", "/bin/true"]);
    let outside = lab.netns(OUTSIDE);
    eventually(TIMEOUT, "other containers reach it", || serves_page(&near, (before.address.unwrap(), 80).into()));
    eventually(TIMEOUT, "clients reach it", || serves_page(&outside, "10.200.0.77:8080".parse().unwrap()));
    lab.ok(&[&["run", "-d", "s2:new", "tiny"], &HTTPD[..]].concat());
    // Now change the manager's address. It must contact the other servers, because they only have its old address.
    move_to(&lab, "s1", "10.200.0.78");
    eventually(TIMEOUT, "s2 follows its manager", || lab.server_views().iter().all(|view| view.liveness == Liveness::Alive));
    eventually(TIMEOUT, "root on s2 finds it", || lab.command_on("s2", &["server", "list"]).run().code == 0);
    lab.ok(&[&["run", "-d", "s2:newer", "tiny"], &HTTPD[..]].concat());
    eventually(TIMEOUT, "containers reach each other", || serves_page(&near, (before.address.unwrap(), 80).into()));
    assert_eq!(lab.container("on-s2").pid, before.pid);
}

/// Checks that a cluster of one server survives an address change, as when a laptop moves to another network.
#[test]
fn a_single_server_cluster_survives_an_address_change() {
    let lab = Lab::with_tiny(1);
    lab.ok(&[&["run", "-d", "-p", "8080:80", "web", "tiny"], &HTTPD[..]].concat());
    let before = lab.container("web");
    move_to(&lab, "s1", "10.200.0.77");
    lab.ok(&["run", "-d", "new", "tiny", "--", "/bin/sleep", "600"]);
    let page = lab.netns(OUTSIDE).run(|| Client::get("10.200.0.77:8080".parse().unwrap()));
    assert_eq!((page.unwrap(), lab.container("web").pid), ("tiny\n".to_owned(), before.pid));
    assert!(lab.ok(&["token", "create"]).stdout.contains("roost-1-"));
    // The cluster also works with no network at all.
    lab.exec_on("s1", &["ip", "link", "set", "eth0", "down"]).run().assert_code(0);
    std::thread::sleep(Duration::from_secs(4));
    lab.ok(&["run", "-d", "newer", "tiny", "--", "/bin/sleep", "600"]);
}
