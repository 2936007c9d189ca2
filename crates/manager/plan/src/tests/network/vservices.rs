//! Tests the allocation, routes and names of virtual services.

use crate::{
    ClusterTables, ServerFeed, name_table, routes,
    tests::{
        proxy_instances::put,
        simulation::{World, name, world},
    },
};
use api::{
    ClusterState,
    resource::{Kind, Vservice, vservice::INSTANCE_LABEL},
    spec::{NamedPort, Protocol},
};
use serde_json::{Value, json};
use std::sync::Arc;

/// Returns a cluster in which the jobs `web` and `canary` have the label `app=web` and different ports named `http`.
fn cluster() -> World {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\njob web 2 port=32767\njob canary 1\njob other 1 port=8080");
    for (job, port) in [("web", 81), ("canary", 82)] {
        let template = Arc::make_mut(&mut Arc::make_mut(world.state.jobs.get_mut(job).unwrap()).template);
        template.labels.insert("app".to_owned(), "web".to_owned());
        template.ports.push(NamedPort { name: "http".to_owned(), port, protocol: Protocol::Tcp });
    }
    world
}

fn store(world: &mut World, which: &str, spec: Value) -> Vservice {
    put(world, "vservice", which, spec).unwrap();
    Vservice::of(world.state.records.get(Kind::Vservice, &name(which)).unwrap()).unwrap().clone()
}

#[test]
fn a_service_takes_only_free_ports_and_keeps_them() {
    let world = &mut cluster();
    let ports = |spec: &Vservice| spec.host_ports().map(|port| port.first).collect::<Vec<_>>();
    let first = store(world, "web", json!({"expose": "servers", "ports": [{"port": 80}]}));
    assert_eq!(ports(&first), [32_766, 80]);
    let second = store(world, "web", json!({"expose": "servers", "ports": [{"port": 8080}, {"port": 80}]}));
    assert_eq!((second.address, ports(&second)), (first.address, vec![32_765, 32_766, 80]));
    assert_eq!(store(world, "web", json!(second)), second);
    let other = store(world, "api", json!({"expose": "servers", "ports": [{"port": 80}]}));
    assert!(other.address != first.address && ports(&other) == [32_764]);
    assert!(put(world, "vservice", "api", json!({"address": first.address, "ports": [{"port": 80}]})).is_err());
    assert!(put(world, "vservice", "api", json!({"expose": "servers", "ports": [{"port": 80, "node_port": 32_766}]})).is_err());
}

#[test]
fn the_routes_and_names_of_a_large_cluster_follow_the_selected_instances() {
    let world = &mut cluster();
    let (mut tables, mut feed) = (ClusterTables::default(), ServerFeed::new(name("s2"), true));
    let mut targets = |state: &ClusterState| {
        feed.invalidate(&tables.update_with(state, |_: &ClusterState| true));
        feed.refresh(&tables, || 1);
        let assignment = feed.assignment().unwrap();
        assert_eq!(*assignment.routes, routes(state, &name("s2")));
        assert_eq!(assignment.names.vservices, name_table(state).vservices);
        let own = assignment.routes.iter().filter(|route| route.vip.is_some());
        own.flat_map(|route| &route.targets).map(|target| target.address.port()).collect::<Vec<_>>()
    };
    let spec = |key: &str, value: &str| json!({"selector": [{"key": key, "values": [value]}], "ports": [{"port": 80, "target": "http"}]});
    store(world, "web", spec("app", "web"));
    assert_eq!(targets(&world.state), [82, 81, 81]);
    assert_eq!(targets(&world.run("scale web 3\nscale canary 0\nsettle").state), [81, 81, 81]);
    store(world, "web", spec(INSTANCE_LABEL, "web-2"));
    assert_eq!(targets(&world.state), [81]);
    world.state.records.remove(Kind::Vservice, &name("web"));
    assert!(targets(&world.state).is_empty() && name_table(&world.state).vservices.is_none());
}
