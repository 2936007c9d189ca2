//! Tests of what follows from the agents' observations of the network: problems of paths, and the choice of subnets.

use crate::{
    Expander,
    network::paths::{problems, test_results},
    resource::network::subnets,
    tests::{
        proxy_instances::put,
        simulation::{World, name, world},
    },
};
use api::{
    assignment::ProjectedText,
    cluster::server::Liveness,
    network::paths::{Fault, TestedPath, Transport},
    report::{Report, SectionReport},
};
use serde_json::{Value, json};
use std::sync::Arc;

fn three_servers() -> World {
    let mut world = world("server s1 1G 1\nserver s2 1G 1\nserver s3 1G 1");
    for server in ["s1", "s2", "s3"] {
        world.state.liveness.insert(name(server), Liveness::Alive);
    }
    world
}

fn observe(world: &mut World, server: &str, observed: Value) {
    let sections = json!({"networks": {"applied": 1, "observed": observed}});
    let report = json!({"server": server, "generation": 1, "instances": {}, "sections": sections});
    world.state.record_report(Arc::new(api::json::from_value(report).unwrap()));
}

fn path(peer: &str, fault: Option<Fault>) -> TestedPath {
    TestedPath { peer: name(peer), transport: Transport::Tunnel, fault }
}

fn report_broken(world: &mut World, server: &str, peers: &[&str], fault: Fault) {
    let broken = Vec::from_iter(peers.iter().map(|peer| path(peer, Some(fault))));
    observe(world, server, json!({"broken": broken}));
}

/// Replaces the broken paths in a server's report, and keeps its instances. The next step of the world removes them again.
pub fn set_broken(world: &mut World, server: &str, peers: &[&str]) {
    let broken = Vec::from_iter(peers.iter().map(|peer| path(peer, Some(Fault::Loss))));
    let mut report = Report::clone(&world.state.reports[server]);
    report.sections.insert("networks".to_owned(), SectionReport { applied: 1, observed: json!({"broken": broken}) });
    world.state.record_report(Arc::new(report));
}

fn sentences(world: &World) -> Vec<String> {
    world.state.servers.keys().flat_map(|server| problems(&world.state, server)).map(|problem| problem.to_string()).collect()
}

#[test]
fn a_blocked_server_is_one_problem_and_a_lost_one_is_none() {
    let world = &mut three_servers();
    report_broken(world, "s1", &["s2", "s3"], Fault::Blocked);
    report_broken(world, "s2", &["s1"], Fault::Blocked);
    report_broken(world, "s3", &["s1"], Fault::Blocked);
    let expected = "containers on s1 do not reach those on s2, s3: let UDP port 4789 through between these servers, both ways";
    assert_eq!(sentences(world), [expected]);
    world.state.liveness.insert(name("s1"), Liveness::Lost);
    assert!(sentences(world).is_empty());
}

#[test]
fn a_path_that_passes_some_packets_stays_a_problem_while_an_agent_is_silent() {
    for (fault, count) in [(Fault::Loss, 1), (Fault::Mtu(1_400), 1), (Fault::Blocked, 0)] {
        let world = &mut three_servers();
        report_broken(world, "s1", &["s3"], fault);
        report_broken(world, "s3", &["s1", "s2"], fault);
        world.state.liveness.insert(name("s3"), Liveness::AgentAway);
        assert_eq!(sentences(world).len(), count, "{fault:?}");
    }
}

#[test]
fn a_fault_between_two_servers_belongs_to_the_newer_one() {
    let world = &mut three_servers();
    report_broken(world, "s1", &["s2"], Fault::Mtu(1_400));
    report_broken(world, "s2", &["s1"], Fault::Mtu(1_400));
    let found = sentences(world);
    assert!(matches!(&found[..], [one] if one.contains("between s2 and s1") && one.contains("MTU of 1400")), "{found:?}");
}

#[test]
fn a_new_server_does_not_fail_its_test_because_of_a_broken_peer() {
    let world = &mut three_servers();
    report_broken(world, "s2", &["s1", "s3"], Fault::Blocked);
    let failed = |first| {
        let rows = test_results(&world.state, &name("s3"), vec![path("s1", first), path("s2", Some(Fault::Blocked))]);
        rows.iter().filter(|row| row.broken.is_some()).count()
    };
    assert_eq!([failed(None), failed(Some(Fault::Blocked))], [0, 2]);
}

/// Returns the servers of the instances of `web` that are in the files of a proxy.
fn served(world: &mut World, expander: &mut Expander) -> Vec<String> {
    expander.update(&mut world.state);
    let is_listed = |address: String| {
        world.state.rendered.values().any(|file| {
            let (ProjectedText::Plain(text) | ProjectedText::Sealed(text)) = &file.text;
            text.contains(&address)
        })
    };
    let listed = world.plan("web").placements.iter().filter(|one| is_listed(one.address.to_string()));
    let mut servers = Vec::from_iter(listed.map(|one| one.server.to_string()));
    servers.sort();
    servers
}

#[test]
fn a_proxy_keeps_the_instances_that_all_its_servers_reach_or_else_all() {
    let sites = json!({"a.example": {"backend": "job:web:80"}});
    for (kind, spec) in [
        ("webserver", json!({"server": "s1", "servers": ["s1", "s2"], "image": {"name": "nginx"}, "sites": sites})),
        ("lb", json!({"servers": ["s1", "s2"], "port": 80, "image": {"name": "haproxy"}, "backends": ["job:web:80"]})),
    ] {
        let world = &mut world("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4\njob web 3\nsettle");
        put(world, kind, "front", spec).unwrap();
        let expander = &mut Expander::default();
        assert_eq!(served(world, expander), ["s1", "s2", "s3"], "{kind}");
        for (peers, expected) in [("s3", "s1 s2"), ("s1", "s3"), ("s1 s3", "s1 s2 s3"), ("s3", "s1 s2"), ("", "s1 s2 s3")] {
            set_broken(world, "s2", &Vec::from_iter(peers.split_whitespace()));
            assert_eq!(served(world, expander).join(" "), expected, "{kind} without a path to {peers}");
        }
    }
}

#[test]
fn an_automatic_subnet_avoids_the_routes_of_all_servers() {
    let mut world = three_servers();
    observe(&mut world, "s2", json!({"routes": ["10.128.0.0/16", "10.129.0.7/32"]}));
    world.run("network a");
    observe(&mut world, "s3", json!({"routes": ["10.0.0.0/8"]}));
    world.run("network b\nnetwork c subnet=10.200.0.0/24");
    let found = Vec::from_iter(subnets(&world.state).iter().map(ToString::to_string));
    assert_eq!(found, ["10.129.1.0/24", "172.24.0.0/24", "10.200.0.0/24"]);
}

#[test]
fn a_floating_ip_cannot_be_the_address_of_a_server_that_is_off() {
    let mut world = three_servers();
    world.state.liveness.insert(name("s3"), Liveness::Lost);
    let address = world.state.servers.get("s3").unwrap().address;
    let spec = json!({"servers": ["s1", "s2"], "address": address, "password": {}, "image": {"name": "k"}});
    let error = put(&mut world, "vip", "v", spec).unwrap_err();
    assert_eq!(error.message, format!("{address} is the address of server s3: choose a free address"));
}
