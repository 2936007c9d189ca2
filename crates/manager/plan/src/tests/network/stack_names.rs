//! Tests of the DNS names that only the pods of one stack resolve.

use crate::{
    name_table,
    tests::simulation::{World, name, world},
};
use api::spec::StackScope;
use std::{net::Ipv4Addr, sync::Arc};

fn join(world: &mut World, job: &str, stack: &str, names: &[&str]) {
    let spec = Arc::make_mut(world.state.jobs.get_mut(job).unwrap());
    let names = names.iter().map(ToString::to_string).collect();
    Arc::make_mut(&mut spec.template).stack = Some(StackScope { name: name(stack), names });
}

fn resolve(world: &World, stack: &str, host: &str) -> Vec<Ipv4Addr> {
    name_table(&world.state).stacks[stack][host].clone()
}

fn address(world: &World, job: &str, slot: u32) -> Ipv4Addr {
    world.plan(job).placements.iter().find(|one| one.slot == slot).unwrap().address
}

#[test]
fn each_stack_has_its_own_names_and_the_cluster_has_none_of_them() {
    let mut world = world("server s1 16G 4\njob shop-db 1\njob blog-db 1\nsettle");
    assert!(name_table(&world.state).stacks.is_empty());
    join(&mut world, "shop-db", "shop", &["db", "my_db.local"]);
    join(&mut world, "blog-db", "blog", &["db"]);
    assert_eq!(resolve(&world, "shop", "db"), [address(&world, "shop-db", 1)]);
    assert_eq!(resolve(&world, "shop", "my_db.local"), [address(&world, "shop-db", 1)]);
    assert_eq!(resolve(&world, "blog", "db"), [address(&world, "blog-db", 1)]);
    let table = name_table(&world.state);
    assert!(!table.names.contains_key("db") && table.stacks["blog"].len() == 1);
}

#[test]
fn a_name_has_the_ready_instances_or_else_the_placed_ones_or_else_none() {
    let mut world = world("server s1 16G 4\njob db 2");
    join(&mut world, "db", "shop", &["db"]);
    assert!(resolve(&world, "shop", "db").is_empty(), "the name is listed before it has an instance");
    world.run("look");
    let mut both = [address(&world, "db", 1), address(&world, "db", 2)];
    both.sort_unstable();
    assert_eq!(resolve(&world, "shop", "db"), both);
    world.run("settle\nsick db/1");
    assert_eq!(resolve(&world, "shop", "db"), [address(&world, "db", 2)]);
    world.run("sick db/2");
    assert_eq!(resolve(&world, "shop", "db"), both);
    world.run("lose s1");
    assert!(resolve(&world, "shop", "db").is_empty());
}

#[test]
fn a_shared_name_has_only_ready_instances_while_any_job_has_one() {
    let mut world = world("server s1 16G 4\njob one 1\njob two 1 network=host\nsettle");
    join(&mut world, "one", "shop", &["api"]);
    join(&mut world, "two", "shop", &["api"]);
    let server = Ipv4Addr::new(192, 168, 1, 1);
    assert_eq!(resolve(&world, "shop", "api"), [address(&world, "one", 1), server]);
    world.run("sick one/1");
    assert_eq!(resolve(&world, "shop", "api"), [server]);
}

#[test]
fn a_container_has_its_network_aliases_in_its_scope_before_it_is_ready() {
    let mut world = world("server s1 16G 4\nnetwork blue subnet=10.9.0.0/24\ncontainer a server=s1 in=blue:10.9.0.7");
    let template = Arc::make_mut(&mut Arc::make_mut(world.state.containers.get_mut("a").unwrap()).template);
    template.stack = Some(StackScope { name: name("shop"), names: Vec::new() });
    template.attachments[0].aliases.push(name("db"));
    assert!(resolve(&world, "shop", "db").is_empty());
    world.run("look");
    assert!(["a", "db"].iter().all(|host| resolve(&world, "shop", host) == [Ipv4Addr::new(10, 9, 0, 7)]));
}
