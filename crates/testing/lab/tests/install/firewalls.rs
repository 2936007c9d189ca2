//! Tests the rules of `docs/reference/firewall.md` with the real firewalls, on a Debian 13 machine that has joined a sandbox.

use crate::{
    LONG_TIMEOUT, REPOSITORY,
    debian_vm::{ADDRESS, DebianVm},
    words,
};
use lab::eventually;
use std::time::Duration;

/// The time for the agent to notice a change of the rules, under emulation.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(180);
const WARNING: &str = "the host's firewall drops by default";

/// Returns the commands under a heading of the page, for the sandbox's network.
fn documented_rules(heading: &str) -> String {
    let page = std::fs::read_to_string(format!("{REPOSITORY}/docs/reference/firewall.md")).unwrap();
    let section = page.split_once(&format!("### {heading}\n")).unwrap().1;
    let block = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    block.replace("192.168.1.0/24", "10.200.0.0/24")
}

struct Cluster(DebianVm);

impl Cluster {
    fn run(&self, line: &str) -> String {
        self.0.lab.command(&words(line)).timeout(LONG_TIMEOUT).run().assert_code(0).text().to_owned()
    }

    /// Whether a container of the machine gets a page. It enters the container directly, because the firewall may block `exec`.
    fn fetches(&self, from: &str, host: &str) -> bool {
        let pid = self.0.lab.container(from).pid.unwrap();
        self.0.ssh(&format!("timeout 10 nsenter -t {pid} -n -m /bin/wget -qO- http://{host}")).run().text() == "tiny"
    }

    /// Checks that an active firewall separates containers and is named, and that the documented rules end both.
    fn check(&self, firewall: &str) {
        let shown = || self.run("server show vm");
        eventually(NOTICE_TIMEOUT, "the firewall is named", || shown().contains(&format!("({firewall})")));
        eprintln!("{}", shown());
        let neighbour = self.0.lab.container("b").address.unwrap().to_string();
        assert!(shown().contains("rn*") && !self.fetches("a", &neighbour));

        self.0.sh(&documented_rules(firewall));
        eventually(NOTICE_TIMEOUT, "the warning goes", || !shown().contains(WARNING));
        assert!(self.fetches("a", &neighbour));
        for (from, to) in [("a", "b"), ("a", "far"), ("far", "a"), ("plain", "far-plain"), ("far-plain", "plain")] {
            assert_eq!(self.run(&format!("exec {from} -- /bin/wget -qO- http://{to}")), "tiny", "from {from} to {to}");
        }
        for (from, published) in [("far", format!("{ADDRESS}:8080")), ("a", "10.200.0.1:8081".to_owned())] {
            assert_eq!(self.run(&format!("exec {from} -- /bin/wget -qO- http://{published}")), "tiny", "from {from}");
        }
        assert!(!self.fetches("plain", &neighbour), "the rules have opened one network to another");
    }
}

#[test]
#[ignore = "long: Debian 13 is booted under emulation, and installs ufw and firewalld"]
fn the_documented_rules_open_docker_ufw_and_firewalld() {
    let cluster = Cluster(DebianVm::boot("trixie", &[]));
    let debian = &cluster.0;
    debian.sh("systemctl mask firewalld; apt-get install -qy --no-install-recommends ufw firewalld; modprobe br_netfilter");
    debian.server(&format!("add vm {ADDRESS} --binary {}", debian.stripped_binary()));
    cluster.run("network add back");
    for container in
        ["--network back -p 8080:80 vm:a", "--network back vm:b", "--network back s1:far", "vm:plain", "-p 8081:80 s1:far-plain"]
    {
        cluster.run(&format!("run -d {container} tiny -- /bin/httpd -f -h /www"));
    }
    assert!(cluster.fetches("a", "b") && !cluster.run("server show vm").contains(WARNING));

    // These are the rules of dockerd that concern other programs' interfaces.
    debian.sh("iptables -N DOCKER-USER; iptables -A DOCKER-USER -j RETURN; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP");
    cluster.check("Docker");

    debian.sh("iptables -F; ufw allow 22/tcp; ufw --force enable");
    cluster.check("ufw");

    debian.sh("ufw disable; systemctl unmask firewalld; systemctl start firewalld; firewall-cmd --state");
    cluster.check("firewalld");
}
