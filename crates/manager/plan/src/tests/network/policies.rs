//! Tests what servers get for policies. Every pass also compares the deltas with assignments from scratch.

use crate::{
    network::policies::warnings,
    planner::assignment::assignment,
    tests::{
        proxy_instances::put,
        simulation::{World, name, world},
    },
};
use api::{
    network::{
        connectivity::{Outcome, PathCheckQuery},
        policies::Permit,
    },
    project::{InboundRule, Project, ProjectId, ProjectSettings},
    resource::{Kind, policy::PROJECT_LABEL, vservice::INSTANCE_LABEL},
    spec::{Isolation, NamedPort, Protocol, StackScope},
};
use serde_json::json;
use std::sync::Arc;

fn first_permit(world: &World) -> Permit {
    let filter = assignment(&world.state, &name("s1")).unwrap().network.policies;
    let policy = filter.policies.values().next().unwrap();
    policy.egress.as_ref().unwrap()["0"].clone()
}

#[test]
fn peers_and_named_ports_follow_the_instances() {
    let world = &mut world("server s1 8G 4\nserver s2 8G 4\ncontainer a server=s1\njob web 2");
    let template = Arc::make_mut(&mut Arc::make_mut(world.state.jobs.get_mut("web").unwrap()).template);
    template.ports.push(NamedPort { name: "http".to_owned(), port: 81, protocol: Protocol::Tcp });
    let rule = json!({"peers": [{}], "ports": [{"port": "http"}]});
    put(world, "policy", "p", json!({"selector": [{"key": INSTANCE_LABEL, "values": ["a"]}], "egress": [rule]})).unwrap();
    world.run("settle");
    let permit = first_permit(world);
    assert_eq!((permit.instances.len(), permit.tcp.len(), permit.ports), (3, 2, Some(Vec::new())));
    world.run("container b server=s2\nsettle");
    assert_eq!(first_permit(world).instances.len(), 4);
    assert!(assignment(&world.state, &name("s2")).unwrap().network.policies.is_empty());
}

#[test]
fn a_server_gets_the_isolation_groups_once_a_project_has_two() {
    let world = &mut world("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4");
    let add = |world: &mut World, container: &str, server: &str, group: Option<(Isolation, &str)>| {
        world.run(&format!("container {container} server={server}"));
        let template = Arc::make_mut(&mut Arc::make_mut(world.state.containers.get_mut(container).unwrap()).template);
        template.isolation = group.map(|(isolation, _)| isolation);
        template.stack = group.map(|(_, stack)| StackScope { name: name(stack), names: Vec::new() });
        world.run("settle");
    };
    let seen = |world: &World, server: &str| {
        let filter = assignment(&world.state, &name(server)).unwrap().network.policies;
        let mut groups = Vec::from_iter(filter.groups.values().flat_map(|all| all.values().cloned()));
        groups.sort();
        (filter.grouped.len(), groups.join(", "))
    };
    add(world, "a", "s1", Some((Isolation::Stack, "shop")));
    add(world, "b", "s2", Some((Isolation::Stack, "shop")));
    add(world, "plain", "s3", None);
    assert_eq!(seen(world, "s1"), (0, String::new()));
    add(world, "c", "s2", Some((Isolation::Workload, "shop")));
    assert_eq!(seen(world, "s1"), (1, "c, stack shop, stack shop".to_owned()));
    assert_eq!((seen(world, "s2").0, seen(world, "s3")), (2, (0, String::new())));
    world.state.containers.remove("c");
    world.run("settle");
    assert_eq!(seen(world, "s1"), (0, String::new()));
}

#[test]
fn another_project_is_a_peer_only_if_it_is_not_isolated() {
    let world = &mut world("server s1 8G 4\ncontainer a\ncontainer 0p000001--b");
    let peer = json!({"projects": [{"key": PROJECT_LABEL, "values": ["shop"]}]});
    put(world, "policy", "p", json!({"egress": [{"peers": [peer]}]})).unwrap();
    for inbound in [vec![], vec![InboundRule { from: ProjectId::DEFAULT, port: None, protocol: Protocol::Tcp }]] {
        let (id, open) = (ProjectId::from_random([0, 0, 1]), inbound.len());
        let settings = ProjectSettings { inbound, ..Default::default() };
        world.state.projects.insert(Arc::new(Project { name: name("shop"), id, created: world.now, settings, deleting: false }));
        world.run("settle");
        assert_eq!(first_permit(world).instances.len(), open);
        let record = world.state.records.get(Kind::Policy, &name("p")).unwrap();
        assert_eq!(warnings(&world.state, &record.name, &record.spec).len(), 1 - open);
    }
}

#[test]
fn a_selected_instance_waits_for_a_server_that_enforces_policies() {
    let world = &mut world("server s1 4G 4");
    Arc::make_mut(world.state.servers.get_mut("s1").unwrap()).facts.features.clear();
    put(world, "policy", "p", json!({"ingress": []})).unwrap();
    world.run("container a\nsettle");
    assert!(world.why("a").contains("enforce policies"));
}

#[test]
fn the_network_check_names_the_policy_that_drops_its_probe() {
    let some_ports = json!([{"ports": [{"port": 80}]}]);
    for (policy, expected) in [
        (json!({"ingress": []}), "the incoming connections of b are limited by policy p: a is not allowed"),
        (json!({"egress": []}), "the outgoing connections of a are limited by policy p: b is not allowed"),
        (json!({"ingress": some_ports}), "policy p: a is allowed only on ports"),
        (json!({"ingress": [], "egress": some_ports}), "policy p: a is not allowed"),
        (json!({"ingress": [{"peers": [{}]}]}), "do not arrive"),
        (json!({"selector": [{"key": INSTANCE_LABEL, "values": ["a"]}], "ingress": []}), "do not arrive"),
    ] {
        let world = &mut world("server s1 8G 4\ncontainer a\ncontainer b");
        put(world, "policy", "p", policy).unwrap();
        world.run("settle");
        let checks = crate::path_checks(&world.state, &PathCheckQuery { from: "a".parse().ok(), to: "b".parse().ok() }).unwrap();
        let message = |outcome: Outcome| checks[0].diagnose(Some(vec![outcome; checks[0].probes().count()].as_slice())).message;
        assert!(message(Outcome::Silent).unwrap().contains(expected), "{expected}");
        assert_eq!(message(Outcome::Fine), None);
    }
}
