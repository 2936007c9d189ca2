//! Runs the service discovery commands from the guide of Flockport, a container manager whose commands Roost accepts. They run
//! verbatim and in order, and their documented effects are checked.

use lab::{Lab, OUTSIDE, eventually};
use std::{net::Ipv4Addr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const TEXT: &str = include_str!("flockport/discovery.txt");
/// The address that Flockport's guide gives to the discovery endpoint on server s1.
const ENDPOINT: &str = "10.0.4.10";

/// Starts three servers with the subnets from Flockport's text, and its five containers, each of which serves a page on port 80.
fn cluster() -> Lab {
    let lab = Lab::with_tiny(3);
    for (server, subnet) in [("s1", "10.0.4.0/24"), ("s2", "10.0.5.0/24"), ("s3", "10.0.7.0/24")] {
        assert!(TEXT.contains(subnet));
        lab.ok(&["setsubnet", server, subnet]);
    }
    for (name, server) in [("c1", "s1"), ("c2", "s2"), ("c3", "s3"), ("c4", "s1"), ("c5", "s2")] {
        let serve = "echo $HOSTNAME > /srv/index.html; exec httpd -f -p 80 -h /srv";
        lab.ok(&["run", "-d", "--name", name, "--server", server, "--stop-timeout", "1", "tiny", "/bin/sh", "-c", serve]);
    }
    lab
}

/// Waits until `name` resolves to exactly the expected addresses on every server.
fn assert_resolves(lab: &Lab, name: &str, expected: &[&str]) {
    let expected: Vec<Ipv4Addr> = expected.iter().map(|address| address.parse().unwrap()).collect();
    for server in ["s1", "s2", "s3"] {
        eventually(TIMEOUT, &format!("{name} is {expected:?} on {server}"), || {
            let mut addresses = lab.dig(server, name);
            addresses.sort();
            addresses == expected
        });
    }
}

/// Sends a GET request to the endpoint's Consul API and returns the body.
fn consul_get(lab: &Lab, path: &str) -> String {
    lab.exec_on("s3", &["curl", "-sS", "--max-time", "5", &format!("http://{ENDPOINT}:8500{path}")]).run().assert_code(0).stdout
}

/// The checks share a cluster, because the image of an endpoint contains the whole binary and is copied to every server.
#[test]
fn discovery_works_as_flockport_documents_it() {
    let lab = &cluster();
    every_command_line_works(lab);
    // The guide leaves the service `wordpress2`, whose name would satisfy a search for `wordpress`.
    lab.ok(&["delservice", "c2"]);
    eventually(TIMEOUT, "the deleted endpoint has released its address", || {
        lab.containers().iter().all(|container| container.name != "consul-10")
    });
    services_follow_their_containers(lab);
}

fn every_command_line_works(lab: &Lab) {
    let address = |name: &str| lab.container(name).address.unwrap().to_string();
    let (c1, c2) = (address("c1"), address("c2"));
    let lines: Vec<&str> = TEXT.lines().filter_map(|line| line.strip_prefix("flockport ")).collect();
    assert_eq!(lines.len(), 13);
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        // In Flockport's guide, one command line ends a sentence, so it has a trailing full stop.
        let out = match line.strip_suffix('.') {
            Some(whole) => {
                assert!(lab.fails(&words, 2).stderr.contains("leave out the full stop"));
                lab.ok(&whole.split(' ').collect::<Vec<_>>())
            }
            None => lab.ok(&words),
        };
        let says = |text: &str| assert!(out.stdout.contains(text), "{line}: {out}");
        match (words[0], words.get(1).copied().unwrap_or_default()) {
            ("addep", _) => assert!(consul_get(lab, "/v1/status/leader").contains(':')),
            ("addservice", "c1") => assert_resolves(lab, "wordpress.consul", &[&c1]),
            ("addservice", _) => assert_resolves(lab, "wordpress2.consul", &[&c2]),
            ("listep", _) => says(ENDPOINT),
            ("listservice", _) => says("wordpress"),
            ("pubservice", _) => {
                assert_resolves(lab, "minio.consul", &["10.0.7.10"]);
                assert!(consul_get(lab, "/v1/catalog/service/minio").contains("9000"));
            }
            ("pubcheck", _) => {
                eventually(TIMEOUT, "it is tried", || consul_get(lab, "/v1/health/state/critical").contains("minio-check"))
            }
            ("delservice", _) => assert_resolves(lab, "wordpress.consul", &[]),
            ("delcheck", _) => assert!(!lab.ok(&["listchecks", "c1"]).stdout.contains("mycheck")),
            ("delep", _) => assert!(!lab.ok(&["listep"]).stdout.contains(ENDPOINT)),
            _ => {}
        }
    }
}

fn services_follow_their_containers(lab: &Lab) {
    lab.ok(&["addep", "s1", ENDPOINT]);
    for name in ["c1", "c2", "c3", "c4", "c5"] {
        lab.ok(&["addservice", name, "wordpress", "80"]);
    }
    let address = |name: &str| lab.container(name).address.unwrap().to_string();
    let mut all = ["c1", "c2", "c3", "c4", "c5"].map(address);
    all.sort_by_key(|address| address.parse::<Ipv4Addr>().unwrap());
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    assert_resolves(lab, "wordpress.consul", &all);
    assert!(consul_get(lab, "/").to_lowercase().contains("wordpress"), "a page shows services");
    // Stopping a container withdraws its services, and starting it publishes them.
    let c3 = address("c3");
    lab.ok(&["stop", "c3"]);
    assert_resolves(lab, "wordpress.consul", &all.iter().copied().filter(|address| *address != c3).collect::<Vec<_>>());
    lab.ok(&["start", "c3"]);
    assert_resolves(lab, "wordpress.consul", &all);
    // The name also resolves inside containers, but not from outside the cluster.
    let page = lab.ok(&["exec", "c2", "wget", "-qO-", "http://wordpress.consul/"]).stdout;
    assert!(page.starts_with('c'), "{page}");
    let outside =
        lab.exec_on(OUTSIDE, &["dig", &format!("@{}", lab.address("s1")), "+time=1", "+tries=1", "wordpress.consul"]).run();
    assert_ne!(outside.code, 0, "{outside}");
}
