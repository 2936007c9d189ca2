//! Compares the expander with an expansion of all resources, while resources and servers change.

use super::simulation::{World, world};
use crate::{Expander, expand};
use api::{
    ClusterState,
    resource::{Kind, Record},
};
use serde_json::{Value, json};
use std::sync::Arc;

fn record(kind: &str, name: &str, spec: Value) -> Arc<Record> {
    let record = json!({"kind": kind, "name": name, "generation": 1, "created": 1, "changed": 1, "spec": spec});
    Arc::new(api::json::from_value(record).unwrap())
}

/// Returns resources in front of the workloads of the random histories. Some are versions of the same one.
fn versions() -> Vec<Arc<Record>> {
    let balancer = |name, servers: &[&str], backends: &[&str]| {
        record("lb", name, json!({"servers": servers, "port": 80, "image": {"name": "haproxy"}, "backends": backends}))
    };
    vec![
        balancer("one", &["s1"], &["job:a", "c2:80"]),
        balancer("two", &["s1"], &["job:d", "10.0.2.3:80"]),
        balancer("one", &["s2", "s4"], &["job:a", "10.0.4.2:80"]),
        record("lb", "two", json!({"engine": "l4", "servers": ["s1"], "port": 81, "backends": ["job:b", "10.0.3.2:80"]})),
        record("db", "sql", json!({"engine": "mysql", "server": "s1", "clients": ["job:d", "server:s4"]})),
        record("db", "sql", json!({"engine": "mysql", "server": "s2", "replica": "s4"})),
        record("vip", "float", json!({"servers": ["s1", "s4"], "address": "192.0.2.9"})),
        record("config", "note", json!({"text": "a"})),
        record("autoscaler", "a", json!({"min": 0, "max": 3, "zero_after": 60_000})),
        record("webserver", "edge", json!({"server": "s1", "sites": {"a.example": {"backend": "job:a"}}})),
    ]
}

/// An expander, and the state that has its resources and their last expansion.
pub struct Expansions {
    expander: Expander,
    state: ClusterState,
}

impl Expansions {
    pub fn new() -> Self {
        let mut own = Self { expander: Expander::default(), state: ClusterState::default() };
        (0..2).for_each(|version| own.edit(version));
        own
    }

    /// Stores one of the [`versions`], or deletes it if it is stored. A higher number changes nothing.
    pub fn edit(&mut self, version: usize) {
        let Some(record) = versions().into_iter().nth(version) else { return };
        if self.state.records.get(record.spec.kind(), &record.name) == Some(&record) {
            self.state.records.remove(record.spec.kind(), &record.name);
        } else {
            self.state.records.insert(record);
        }
    }

    /// Follows the world, checks the result, and returns how many resources were expanded.
    pub fn check(&mut self, world: &World) -> usize {
        let ClusterState { mut records, owners, rendered, forwards, containers, .. } = self.state.clone();
        for network in world.state.records.of_kind(Kind::Network) {
            if records.get(Kind::Network, &network.name).is_none() {
                records.insert(Arc::clone(network));
            }
        }
        let own = containers.into_iter().filter(|(name, _)| owners.contains_key(name));
        let containers = own.chain(world.state.containers.clone()).collect();
        self.state = ClusterState { records, owners, rendered, forwards, containers, ..world.state.clone() };
        let mut expected = self.state.clone();
        expand(&mut expected);
        let count = self.expander.update(&mut self.state);
        let generated = |state: ClusterState| (state.rendered, state.containers, state.owners, state.forwards);
        assert_eq!(generated(self.state.clone()), generated(expected));
        count
    }
}

#[test]
fn a_change_expands_only_the_resources_that_it_affects() {
    let (mut world, mut all) = (world("server s1 8G 4\nserver s2 8G 4\njob a 2"), Expansions::new());
    assert_eq!(all.check(world.run("settle")), 2);
    assert!(!all.state.rendered.is_empty());
    // These add a database, a floating IP, a config, a site and an autoscaling rule, and delete a load balancer.
    for (version, expanded) in [(4, 1), (6, 1), (7, 0), (9, 1), (8, 2), (1, 0)] {
        all.edit(version);
        assert_eq!(all.check(&world), expanded, "version {version}");
    }
    for (event, expanded) in [("server s3 8G 4", 0), ("server s4 8G 4", 2), ("network blue", 1), ("scale a 3\nsettle", 2)] {
        assert_eq!(all.check(world.run(event)), expanded, "{event}");
    }
    all.state.owners.clear();
    assert_eq!(all.check(&world), 4);
}
