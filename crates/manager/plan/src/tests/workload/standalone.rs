//! Tests of standalone containers, which do not belong to a job.

use crate::tests::simulation::{World, name, world};
use api::plan::Wanted;

fn three_servers(commands: &str) -> World {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4");
    world.run(commands);
    world
}

#[test]
fn a_container_is_placed_where_asked_with_the_address_asked_for() {
    let world = three_servers(
        "container a server=s2\ncontainer b ip=10.0.3.77\ncontainer c server=s1 ip=10.0.3.9\ncontainer d ip=10.0.3.77\n\
         container e server=s9\ncontainer f ip=10.9.9.9\ncontainer g server=s1 ip=10.0.1.1\nsettle",
    );
    insta::assert_snapshot!(world.show(), @r#"
    a s2 10.0.2.2 Run 
    b s3 10.0.3.77 Run 
    c waits: 2 servers: not among the servers asked for; 1: address 10.0.3.9 is not one of its subnet's
    d waits: 2 servers: not among the servers asked for; 1: address 10.0.3.77 is taken
    e waits: no server s9
    f waits: address 10.9.9.9 is in no server's subnet
    g waits: 2 servers: not among the servers asked for; 1: address 10.0.1.1 is not one of its subnet's
    "#);
}

#[test]
fn a_host_port_is_assigned_only_once() {
    let world = three_servers(
        "container a port=80 server=s1\ncontainer b port=80 server=s1\ncontainer c port=80\ncontainer d port=80\ncontainer e port=80\n\
         job web 1 port=8080\ncontainer f port=8080\nsettle",
    );
    insta::assert_snapshot!(world.show(), @r#"
    web/1 #4 s1 r1 Run Running
    a s1 10.0.1.2 Run 
    b waits: 2 servers: not among the servers asked for; 1: port 80 taken by a
    c s2 10.0.2.3 Run 
    d s3 10.0.3.4 Run 
    e waits: 3 servers: port 80 taken by a, c, d
    f waits: 3 servers: port 8080 taken by web
    "#);
}

#[test]
fn a_container_that_may_run_anywhere_leaves_room_for_one_that_may_not() {
    for need in ["port=80", "memory=10G"] {
        for tie in ["server=s1", "ip=10.0.1.77", "volume=data"] {
            let world = three_servers(&format!(
                "container old server=s1 volume=data\nsettle\nrm old\nsettle\ncontainer a {need}\ncontainer b {need} {tie}\nsettle"
            ));
            let server = |one: &str| world.state.container_plans[one].placement.as_ref().map(|placed| placed.server.as_str());
            assert_eq!([server("a"), server("b")], [Some("s2"), Some("s1")], "{need} {tie}");
        }
    }
}

#[test]
fn a_container_is_not_placed_with_one_that_it_avoids() {
    let world = three_servers(
        "container db server=s2\nsettle\ncontainer a avoid=db server=s2\ncontainer b avoid=db\ncontainer c avoid=db,x\nsettle",
    );
    insta::assert_snapshot!(world.show(), @r#"
    a waits: 2 servers: not among the servers asked for; 1: db is there, which a must avoid
    b s1 10.0.1.3 Run 
    c s3 10.0.3.4 Run 
    db s2 10.0.2.2 Run 
    "#);
}

#[test]
fn a_standalone_container_is_never_moved() {
    let mut world = three_servers("container a server=s2 memory=1G\nsettle");
    let before = world.state.container_plans["a"].clone();
    for command in ["drain s2", "away s2", "lose s2", "back s2", "fail a", "unknown s2"] {
        world.run(command).run("settle");
        assert_eq!(world.state.container_plans["a"], before, "{command}");
    }
    world.run("back s2\nundrain s2\nwell a\nsettle\ndrain s2\nsettle");
    insta::assert_snapshot!(world.why("a"), @r#"
    a runs on s2 at 10.0.2.2, healthy
      placed 2s ago: the server asked for
      s2 is draining
      a is a standalone container: it keeps its place and its files, and is not moved by itself
    fix: stop it and turn it into a job, which can move: roost stop a && roost job add a 1
    "#);
}

#[test]
fn a_removed_container_is_stopped_and_then_its_plan_is_deleted() {
    let mut world = three_servers("container a server=s2\nsettle\nrm a\nlook");
    let placement = world.state.container_plans["a"].placement.clone().unwrap();
    assert_eq!(placement.wanted, Wanted::Stop);
    world.run("settle");
    assert!(world.state.container_plans.is_empty());
}

#[test]
fn an_instance_that_disappears_from_the_reports_is_gone_at_once() {
    let placed = |world: &World| world.state.container_plans["a"].placement.clone().unwrap();
    let mut world = three_servers("container a server=s2\nlook\nrm a\nlook");
    let (begun, told) = (placed(&world).placed, world.state.clone());
    world.run("look");
    assert!(world.state.container_plans.is_empty() && world.now.since(begun) < api::Span::seconds(1));
    // If the server has never reported the instance, the order to run it may simply not have arrived yet.
    let unnamed = api::ClusterState { departed: Default::default(), ..told };
    let proposal = crate::propose(&unnamed, world.now, 0);
    assert!(proposal.containers.is_empty() && proposal.requeue_after.is_some(), "{proposal:?}");
    assert_eq!(crate::propose(&unnamed, begun.after(api::Span::seconds(1)), 0).containers, [(name("a"), None)]);
}

#[test]
fn a_recreated_container_waits_for_its_predecessor() {
    let mut world = three_servers("container a server=s2\nsettle\naway s2\nrm a\nlook\ncontainer a server=s1\nlook");
    insta::assert_snapshot!(world.show(), @"a s2 10.0.2.2 Stop its predecessor of the same name is still being removed on s2");
    world.run("back s2\nsettle");
    assert_eq!(world.state.container_plans["a"].placement.as_ref().unwrap().server, name("s1"));
}

#[test]
fn a_container_recreated_on_the_same_server_gets_its_address_back() {
    let mut world = three_servers("container a server=s2\ncontainer b server=s2\nsettle");
    let before = world.state.container_plans["a"].placement.clone().unwrap();
    let mut spec = world.state.containers["a"].as_ref().clone();
    spec.address = Some(before.address);
    spec.created = api::Timestamp(before.placed.0 + 1);
    world.state.containers.insert(name("a"), spec.into());
    world.run("look");
    assert_eq!(world.state.container_plans["a"].placement.as_ref().unwrap().wanted, Wanted::Stop);
    world.run("settle");
    let after = world.state.container_plans["a"].placement.clone().unwrap();
    assert_eq!((&after.server, after.address, after.wanted), (&before.server, before.address, Wanted::Run));
    assert_ne!(after.id, before.id, "another instance, with files of its own");
}

#[test]
fn a_predecessor_is_never_assigned_the_spec_of_the_recreated_container() {
    let mut world = three_servers("container a server=s2\nsettle");
    let assigned_pods = |state: &api::ClusterState| crate::assignment(state, &name("s2")).unwrap().pods.len();
    assert_eq!(assigned_pods(&world.state), 1);
    let mut spec = world.state.containers["a"].as_ref().clone();
    spec.created = api::Timestamp(world.state.container_plans["a"].placement.as_ref().unwrap().placed.0 + 1);
    world.state.containers.insert(name("a"), spec.into());
    assert_eq!(assigned_pods(&world.state), 0, "even before the planner has run");
}

#[test]
fn an_auto_remove_container_is_deleted_with_its_spec_on_exit() {
    let mut world = three_servers("container a rm=1\nsettle\nexit a");
    assert!(world.step().remove_containers.is_empty(), "without a start time or an exit code, it has only been created");
    world.run("done a");
    let proposal = world.step();
    assert_eq!(proposal.remove_containers, [name("a")]);
    assert!(!world.state.containers.contains_key("a"));
    world.converge();
    assert!(world.state.container_plans.is_empty());
}

#[test]
fn an_auto_remove_container_that_never_ran_stays_for_inspection() {
    let mut world = three_servers("container a rm=1\nsettle\nfail a");
    assert!(world.step().remove_containers.is_empty());
    assert!(world.state.containers.contains_key("a"));
}

#[test]
fn a_container_is_placed_again_when_its_server_is_removed() {
    let world = three_servers("container a\nsettle\ndelserver s1\nsettle");
    assert_eq!(world.state.container_plans["a"].placement.as_ref().unwrap().server, name("s2"));
    assert!(world.notes.iter().any(|note| note.contains("s1 was removed from the cluster")));
}
