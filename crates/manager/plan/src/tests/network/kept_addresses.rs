//! Tests that the addresses of a stack's services stay valid.

use crate::{
    name_table,
    tests::simulation::{World, world},
};
use std::net::Ipv4Addr;

fn resolve(world: &World, host: &str) -> Vec<Ipv4Addr> {
    name_table(&world.state).stacks["shop"][host].clone()
}

/// Returns the address that a peer's connection to `address` arrives at.
fn follow(world: &World, address: Ipv4Addr) -> Ipv4Addr {
    name_table(&world.state).redirects.get("shop").and_then(|all| all.get(&address).copied()).unwrap_or(address)
}

#[test]
fn every_earlier_answer_leads_to_the_service_after_upgrades_and_a_lost_server() {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\njob app 1 stack=shop as=app\nsettle");
    let mut answers = resolve(&world, "app");
    for version in 2..6 {
        world.run(&format!("upgrade app image=v{version} stack=shop as=app\nsettle"));
        answers.extend(resolve(&world, "app"));
    }
    assert_eq!(world.plan("app").addresses.len(), 2);
    let server = world.plan("app").placements[0].server.clone();
    world.run(&format!("lose {server}\nsettle"));
    assert!(answers.iter().all(|old| resolve(&world, "app") == [follow(&world, *old)]));
}

#[test]
fn a_former_address_goes_to_another_job_only_when_no_other_is_free() {
    let mut world = world("server s1 16G 4\njob app 1 stack=shop as=app\nsettle\nupgrade app image=v2 stack=shop as=app\nsettle");
    world.run("job many 251\nsettle");
    assert_eq!(world.plan("app").addresses.len(), 2);
    world.run("scale many 252\nsettle");
    assert_eq!(world.plan("many").placements.len(), 252);
    assert!(name_table(&world.state).redirects.is_empty());
}
