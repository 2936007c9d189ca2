//! Key rotation, and servers behind NAT.

use super::world::{name, world};
use crate::{Origin, assignment, nat, rotation};
use api::{
    Snapshot, Span, Timestamp,
    mesh::{KEY_AGE, KeyReport, OwnKeys},
    server::{Liveness, ServerSpec},
    wireguard::PublicKey,
};
use std::sync::Arc;

const NEW: PublicKey = PublicKey([9; 32]);

fn three(commands: &str) -> Snapshot {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4");
    world.run(commands);
    world.run("job web 3\nsettle");
    world.snapshot
}

fn store(snapshot: &mut Snapshot, servers: Vec<ServerSpec>) {
    snapshot.servers.extend(servers.into_iter().map(|server| (server.name.clone(), Arc::new(server))));
}

/// Takes a server's report in, and one step. Says whether s1 may switch; None when its rotation is over.
fn after(snapshot: &mut Snapshot, server: &str, keys: KeyReport) -> Option<bool> {
    Arc::make_mut(snapshot.reports.get_mut(server).unwrap()).keys = keys;
    store(snapshot, rotation::steps(snapshot, Timestamp(7)));
    snapshot.servers["s1"].mesh.rotation.map(|rotation| rotation.accepted)
}

#[test]
fn a_server_switches_its_key_only_when_all_others_are_there_and_accept_the_new_one() {
    let snapshot = &mut three("look");
    let old = snapshot.servers["s1"].facts.wireguard.unwrap();
    let own = |current, next| KeyReport { own: Some(OwnKeys { current, next }), ..KeyReport::default() };
    let accepts = || KeyReport { accepted: [NEW].into(), ..KeyReport::default() };
    store(snapshot, rotation::request(snapshot, &[name("s1")]).unwrap());
    assert_eq!(after(snapshot, "s1", own(old, Some(NEW))), Some(false));
    assert_eq!(after(snapshot, "s2", accepts()), Some(false));
    snapshot.liveness.insert(name("s2"), Liveness::AgentAway);
    assert_eq!(after(snapshot, "s3", accepts()), Some(false));
    assert!(rotation::request(snapshot, &[]).unwrap_err().message.contains("s2 does not answer"));
    snapshot.liveness.insert(name("s2"), Liveness::Alive);
    assert_eq!(after(snapshot, "s3", accepts()), Some(true));
    let lost = after(&mut snapshot.clone(), "s1", own(old, Some(PublicKey([8; 32]))));
    assert_eq!(lost, Some(false), "a key that was made again has to be accepted again");
    assert_eq!(after(snapshot, "s1", own(NEW, None)), None);
    assert_eq!((snapshot.servers["s1"].facts.wireguard, snapshot.servers["s1"].keyed()), (Some(NEW), Timestamp(7)));
}

#[test]
fn old_keys_are_rotated_one_at_a_time_where_something_is_encrypted() {
    let snapshot = &mut three("network blue type=wireguard subnet=10.9.0.0/20");
    let joined = snapshot.servers["s1"].joined;
    let late = joined.after(KEY_AGE).after(Span::seconds(60));
    assert_eq!((rotation::steps(snapshot, joined).len(), rotation::due(snapshot, joined)), (0, Some(KEY_AGE)));
    assert_eq!(rotation::steps(snapshot, late).len(), 1);
    store(snapshot, rotation::steps(snapshot, late));
    assert_eq!((rotation::steps(snapshot, late).len(), rotation::due(snapshot, late)), (0, None));
    assert_eq!(rotation::steps(&three("look"), late), []);
}

#[test]
fn the_relay_gets_encrypted_networks_when_two_servers_are_behind_nat() {
    let snapshot = &mut three("network blue type=wireguard subnet=10.9.0.0/20 on=s2,s3");
    let told = |snapshot: &Snapshot, server| assignment(snapshot, &name(server), &Arc::default()).unwrap();
    let sent = [172, 16, 0, 2].into();
    for (server, networks) in [("s2", 0), ("s3", 1)] {
        let mut spec = snapshot.servers[server].as_ref().clone();
        assert_eq!(nat(snapshot, &spec, Origin { sent, seen: sent, has_address: true }), None);
        spec.mesh.nat = nat(snapshot, &spec, Origin { sent, seen: spec.address, has_address: false });
        store(snapshot, vec![spec]);
        assert_eq!(told(snapshot, "s1").networks.len(), networks);
    }
    let (one, two) = (told(snapshot, "s1").network, told(snapshot, "s2").network);
    assert_eq!((one.mesh.behind_nat.len(), one.mesh.relay), (2, None));
    assert_eq!((two.underlay, two.mesh.relay.unwrap().address), (sent, one.underlay));
}
