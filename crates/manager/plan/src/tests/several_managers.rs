//! Tests of the decisions that depend on which managers are left.

use super::simulation::{World, name, world};
use crate::drill;
use api::{
    Error,
    cluster::{managers::MemberRole, server::INBOUND_LABEL},
    drill::MANAGER,
};
use std::sync::Arc;

/// Builds a cluster with the managers s1 and s2, the witness s3, and s4, which accepts no inbound connection.
fn cluster() -> World {
    let mut world = world("server s1 4G 4\nserver s2 4G 4\nserver s3 4G 4\nserver s4 4G 4\nsettle");
    let state = &mut world.state;
    Arc::make_mut(&mut state.membership).members =
        [(name("s1"), MemberRole::Manager), (name("s2"), MemberRole::Manager), (name("s3"), MemberRole::Witness)].into();
    Arc::make_mut(state.servers.get_mut("s2").unwrap()).manager = true;
    Arc::make_mut(state.servers.get_mut("s4").unwrap()).labels.insert(INBOUND_LABEL.to_owned(), "false".to_owned());
    world
}

fn stops_control_plane(world: &World, server: &str) -> bool {
    let report = drill::predict(&world.state, &name(server), world.now, |_, _| Err(Error::failed("there are no volumes")));
    report.effects.iter().any(|effect| effect.kind == MANAGER)
}

#[test]
fn a_drill_loses_the_control_plane_only_with_the_majority() {
    let mut world = cluster();
    assert_eq!(["s1", "s2", "s3", "s4"].map(|server| stops_control_plane(&world, server)), [false; 4]);
    world.run("lose s1");
    assert_eq!(["s2", "s3", "s4"].map(|server| stops_control_plane(&world, server)), [true, true, false]);
}

#[test]
fn the_relay_moves_off_a_lost_manager() {
    let mut world = cluster();
    let relay = |world: &World| crate::assignment(&world.state, &name("s4")).unwrap().network.mesh.relay.unwrap().address;
    assert_eq!(relay(&world), world.state.servers["s1"].address);
    world.run("lose s1");
    assert_eq!(relay(&world), world.state.servers["s2"].address);
}
