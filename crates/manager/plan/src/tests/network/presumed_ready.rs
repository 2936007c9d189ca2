//! Tests of the instances that get traffic while a new manager lacks their server's report.

use crate::{
    ClusterTables, ServerFeed, name_table, offerings_on, presumed_ready,
    tests::simulation::{World, name, world},
};
use api::{ClusterState, cluster::server::Liveness, spec::Offer};
use std::sync::Arc;

fn two_servers(commands: &str) -> World {
    world(&format!("server s1 16G 4\nserver s2 16G 4\n{commands}"))
}

/// Returns the state of a new manager to which only `s1` has reported.
fn after_restart(world: &World, was_lost: bool) -> ClusterState {
    let mut state = world.state.clone();
    state.reports.remove("s2");
    state.liveness.insert(name("s2"), Liveness::AgentAway);
    state.presumed_ready = presumed_ready(&state, |server| was_lost && server.as_str() == "s2");
    state
}

#[test]
fn a_new_manager_gives_traffic_to_the_same_instances_as_the_previous_one() {
    let histories = [
        "job web 2 port=80\ncontainer c1 server=s2\nsettle",
        "job web 2 port=80\nsettle\nbad web 2 hangs\nupgrade web port=80 image=web:2 parallel=2\nlook\nlook",
        "job web 2 port=80\nsettle\nscale web 0\nlook",
        "bad web 1 fails\njob web 2 port=80\nlook\nlook\nlook\ntick 1s\nlook\nlook\ntick 1s\nlook",
    ];
    for history in histories {
        let world = two_servers(history);
        assert!(world.state.placements().any(|(_, one)| one.server.as_str() == "s2"), "{history}");
        let state = after_restart(&world, false);
        assert_eq!(name_table(&state), name_table(&world.state), "{history}");
        assert_eq!(crate::routes(&state, &name("s1")), crate::routes(&world.state, &name("s1")), "{history}");
    }
}

#[test]
fn the_instances_of_a_server_that_was_lost_are_not_presumed_ready() {
    let world = two_servers("container c1 server=s2\nsettle");
    let has_name = |was_lost| name_table(&after_restart(&world, was_lost)).names.contains_key("c1");
    assert_eq!([false, true].map(has_name), [true, false]);
}

#[test]
fn no_instance_of_a_recovered_plan_is_presumed_ready() {
    let mut world = two_servers("container c1 server=s2\nsettle");
    let skipped = world.state.next_instance..world.state.next_instance + 1_000;
    world.state.next_instance = skipped.end;
    Arc::make_mut(&mut world.state.lost_ids).skipped.push(skipped);
    assert!(after_restart(&world, false).presumed_ready.is_empty());
    world.run("container c2 server=s2\nsettle");
    assert_eq!(after_restart(&world, false).presumed_ready["s2"].len(), 2);
}

#[test]
fn a_first_report_that_lacks_an_instance_ends_its_traffic() {
    let world = two_servers("job web 2 port=80\nsettle");
    let mut state = after_restart(&world, false);
    state.liveness.insert(name("s2"), Liveness::Alive);
    let mut tables = ClusterTables::new(&state);
    assert_eq!(name_table(&state).names["web"].len(), 2);

    let mut report = world.state.reports["s2"].as_ref().clone();
    report.instances.clear();
    state.reports.insert(name("s2"), report.into());
    tables.update(&state);
    let mut feed = ServerFeed::new(name("s1"), false);
    feed.refresh(&tables, || 1);
    assert_eq!(feed.assignment().unwrap().names.names["web"].len(), 1);
}

#[test]
fn discovery_keeps_the_services_of_an_instance_that_is_presumed_ready() {
    let mut world = two_servers("job web 2");
    world.change("web", |job| drop(job.offers.services.insert(name("shop"), Offer { port: 80, tags: Vec::new() })));
    world.run("settle");
    let offered = |state: &ClusterState| {
        let index = state.index();
        let all = offerings_on(state, &index, &name("s2"));
        Vec::from_iter(all.iter().flat_map(|own| &own.running).map(|open| (open.address, open.state)))
    };
    assert_eq!(offered(&world.state).len(), 1);
    assert_eq!(offered(&after_restart(&world, false)), offered(&world.state));
    assert_eq!(offered(&after_restart(&world, true)), []);
}
