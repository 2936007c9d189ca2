//! Tests of placement by server selectors, preferences, affinity and spread.

use crate::tests::simulation::{World, world};
use serde_json::{Value, json};
use std::sync::Arc;

fn zones() -> World {
    world("server s1 16G 4 zone=a\nserver s2 16G 4 zone=a\nserver s3 16G 4 zone=b")
}

fn is(key: &str, value: &str) -> Value {
    json!([{"key": key, "values": [value]}])
}

/// Adds a job whose label `app` is its name, and returns the servers of its instances.
fn place(world: &mut World, job: &str, count: u32, rules: Value) -> String {
    world.run(&format!("job {job} {count}")).change(job, |spec| {
        spec.placement = api::json::from_value(rules).unwrap();
        Arc::make_mut(&mut spec.template).labels.insert("app".to_owned(), job.to_owned());
    });
    let mut servers: Vec<_> = world.run("settle").plan(job).placements.iter().map(|one| one.server.as_str()).collect();
    servers.sort_unstable();
    servers.join(" ")
}

#[test]
fn a_server_must_match_one_selector() {
    let selectors = [is("zone", "b"), is("kubernetes.io/hostname", "s2")];
    assert_eq!(place(&mut zones(), "web", 4, json!({"selectors": selectors})), "s2 s2 s3 s3");
    assert_eq!(place(&mut zones(), "web", 1, json!({"selectors": selectors, "global": true})), "s2 s3");
}

#[test]
fn a_preference_comes_before_the_strategy() {
    assert_eq!(place(&mut zones(), "web", 2, json!({"prefer": [{"selector": is("zone", "b"), "weight": 1}]})), "s3 s3");
}

#[test]
fn only_a_required_rule_makes_an_instance_wait() {
    let apart = |weight: Option<u32>| json!({"affinity": [{"selector": is("app", "web"), "topology": "zone", "apart": true, "weight": weight}]});
    assert_eq!(place(&mut zones(), "web", 3, apart(None)), "s1 s3");
    assert_eq!(place(&mut zones(), "web", 4, apart(Some(1))), "s1 s2 s3 s3");
}

#[test]
fn instances_follow_and_avoid_those_of_other_jobs() {
    let mut world = zones();
    place(&mut world, "db", 1, json!({"affinity": [{"selector": is("app", "batch"), "topology": "zone", "apart": true}]}));
    assert_eq!(place(&mut world, "batch", 2, json!({})), "s3 s3");
    assert_eq!(place(&mut world, "web", 2, json!({"affinity": [{"selector": is("app", "batch"), "topology": "zone"}]})), "s3 s3");
}

#[test]
fn a_spread_keeps_the_domains_even() {
    let rules = json!({"spread": [{"selector": is("app", "web"), "topology": "zone", "max_skew": 1}]});
    assert_eq!(place(&mut zones(), "web", 8, rules), "s1 s1 s2 s2 s3 s3 s3 s3");
}
