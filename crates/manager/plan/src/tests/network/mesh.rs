//! Tests of WireGuard key rotation and of servers behind NAT.

use crate::{
    Origin, assignment, detect_nat,
    network::key_rotation,
    tests::simulation::{name, world},
};
use api::{
    ClusterState, Span, Timestamp,
    cluster::server::{Liveness, ServerSpec},
    network::{
        mesh::{KEY_AGE, KeyReport, OwnKeys},
        wireguard::PublicKey,
    },
};
use std::sync::Arc;

const NEW: PublicKey = PublicKey([9; 32]);

fn three_servers(commands: &str) -> ClusterState {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4");
    world.run(commands);
    world.run("job web 3\nsettle");
    world.state
}

fn store(state: &mut ClusterState, servers: Vec<ServerSpec>) {
    state.servers.extend(servers.into_iter().map(|server| (server.name.clone(), Arc::new(server))));
}

/// Stores a server's report about its WireGuard keys, and runs one rotation step. Returns whether s1 may switch to its new key,
/// or `None` if its rotation has finished.
fn step_with_report(state: &mut ClusterState, server: &str, keys: KeyReport) -> Option<bool> {
    Arc::make_mut(state.reports.get_mut(server).unwrap()).keys = keys;
    store(state, key_rotation::steps(state, Timestamp(7)));
    state.servers["s1"].mesh.rotation.map(|rotation| rotation.accepted)
}

#[test]
fn a_server_switches_its_key_only_when_all_others_are_there_and_accept_the_new_one() {
    let state = &mut three_servers("look");
    let old = state.servers["s1"].facts.wireguard.unwrap();
    let own = |current, next| KeyReport { own: Some(OwnKeys { current, next }), ..KeyReport::default() };
    let accepts = || KeyReport { accepted: [NEW].into(), ..KeyReport::default() };
    store(state, key_rotation::request(state, &[name("s1")]).unwrap());
    assert_eq!(step_with_report(state, "s1", own(old, Some(NEW))), Some(false));
    assert_eq!(step_with_report(state, "s2", accepts()), Some(false));
    state.liveness.insert(name("s2"), Liveness::AgentAway);
    assert_eq!(step_with_report(state, "s3", accepts()), Some(false));
    assert!(key_rotation::request(state, &[]).unwrap_err().message.contains("s2 does not answer"));
    state.liveness.insert(name("s2"), Liveness::Alive);
    assert_eq!(step_with_report(state, "s3", accepts()), Some(true));
    let lost = step_with_report(&mut state.clone(), "s1", own(old, Some(PublicKey([8; 32]))));
    assert_eq!(lost, Some(false), "a key that was made again has to be accepted again");
    assert_eq!(step_with_report(state, "s1", own(NEW, None)), None);
    assert_eq!((state.servers["s1"].facts.wireguard, state.servers["s1"].key_created_at()), (Some(NEW), Timestamp(7)));
}

#[test]
fn old_keys_are_rotated_one_at_a_time_where_something_is_encrypted() {
    let state = &mut three_servers("network blue type=wireguard subnet=10.9.0.0/20");
    let joined = state.servers["s1"].joined;
    let late = joined.after(KEY_AGE).after(Span::seconds(60));
    assert_eq!((key_rotation::steps(state, joined).len(), key_rotation::next_due(state, joined)), (0, Some(KEY_AGE)));
    assert_eq!(key_rotation::steps(state, late).len(), 1);
    store(state, key_rotation::steps(state, late));
    assert_eq!((key_rotation::steps(state, late).len(), key_rotation::next_due(state, late)), (0, None));
    assert_eq!(key_rotation::steps(&three_servers("look"), late), []);
}

#[test]
fn the_relay_gets_encrypted_networks_when_two_servers_are_behind_nat() {
    let state = &mut three_servers("network blue type=wireguard subnet=10.9.0.0/20 on=s2,s3");
    let assigned = |state: &ClusterState, server| assignment(state, &name(server)).unwrap();
    let sent = [172, 16, 0, 2].into();
    for (server, networks) in [("s2", 0), ("s3", 1)] {
        let mut spec = state.servers[server].as_ref().clone();
        assert_eq!(detect_nat(state, &spec, Origin { sent, seen: sent, has_address: true }), None);
        spec.mesh.nat = detect_nat(state, &spec, Origin { sent, seen: spec.address, has_address: false });
        store(state, vec![spec]);
        assert_eq!(assigned(state, "s1").networks.len(), networks);
    }
    let (one, two) = (assigned(state, "s1").network, assigned(state, "s2").network);
    assert_eq!((one.mesh.behind_nat.len(), one.mesh.relay), (2, None));
    assert_eq!((two.underlay, two.mesh.relay.unwrap().address), (sent, one.underlay));
}
