//! Tests when servers get partial name tables, and which backends those tables locate.

use crate::{
    ClusterTables, ServerFeed, apply, propose,
    tests::simulation::{name, world},
};
use api::{ClusterState, assignment::NameTable};
use std::{collections::BTreeMap, sync::Arc};

fn refreshed_names(feed: &mut ServerFeed, tables: &ClusterTables) -> Arc<NameTable> {
    feed.refresh(tables, || 1);
    feed.assignment().unwrap().names
}

#[test]
fn names_are_on_demand_from_above_the_limit_until_the_cluster_has_halved() {
    let mut world = world("");
    for number in 1..=500 {
        world.run(&format!("server s{number} 16G 4"));
    }
    world.run("job web 4001");
    world.state = apply(&world.state, &propose(&world.state, world.now, 0));
    assert_eq!(world.state.index().count(), 4_001);
    let (mut tables, mut feed) = (ClusterTables::default(), ServerFeed::new(name("s2"), true));
    for (instances, is_partial) in [(4_000, false), (4_001, true), (4_000, true), (2_001, true), (2_000, false), (4_000, false)] {
        let mut state = world.state.clone();
        Arc::make_mut(state.job_plans.get_mut("web").unwrap()).placements.retain(|one| one.slot <= instances);
        feed.invalidate(&tables.update(&state));
        assert_eq!(refreshed_names(&mut feed, &tables).covered.is_some(), is_partial, "{instances} instances");
    }
}

#[test]
fn a_partial_table_has_the_servers_of_the_backends_of_its_routes() {
    let mut world = world(
        "server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4\nnetwork blue subnet=10.9.0.0/24\n\
         job web 2 on=s1,s2 in=blue network=attached port=8080\njob unpublished 1 on=s1 in=blue network=attached",
    );
    let (mut tables, mut feed) = (ClusterTables::default(), ServerFeed::new(name("s3"), true));
    for count in [2_usize, 3, 1] {
        world.run(&format!("scale web {count}\nsettle"));
        feed.invalidate(&tables.update_with(&world.state, |_: &ClusterState| true));
        let table = refreshed_names(&mut feed, &tables);
        assert!(table.covered.is_some() && table.names.is_empty());
        let backends: BTreeMap<_, _> =
            world.state.job_plans["web"].placements.iter().map(|one| (&one.leases[0].address, &one.server)).collect();
        assert_eq!(backends.len(), count);
        assert_eq!(table.lease_servers.iter().collect::<BTreeMap<_, _>>(), backends);
    }
}
