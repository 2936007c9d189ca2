//! Tests the inventory of data, and which commands its owners keep the data from.

use crate::{
    storage::{
        inventory::{Cover, Inventory, Piece, References, Tie, holders},
        locality::check_server,
    },
    tests::simulation::{name, world},
};
use api::{
    object::{ObjectKind, ObjectRef},
    project::ProjectScope,
};

const SERVERS: &str = "server s1 16G 4\nserver s2 16G 4";

fn describe(piece: &Piece) -> String {
    let owners = Vec::from_iter(piece.owners.iter().map(|owner| owner.object.to_string()));
    format!("{} on {}: {}", piece.name, piece.server.as_ref().unwrap(), owners.join(", "))
}

#[test]
fn a_volume_is_owned_only_by_the_workloads_of_its_server() {
    let mut world = world(&format!("{SERVERS}\ncontainer a volume=data server=s1\ncontainer b volume=data server=s2\nsettle"));
    world.state.containers.remove("b");
    let inventory = Inventory::new(&world.state, References::default());
    let all = inventory.list(ProjectScope::All);
    assert_eq!(Vec::from_iter(all.iter().map(describe)), ["data on s1: container a", "data on s2: ", "a on s1: "]);
    assert_eq!(inventory.volumes_on(&name("s2")), all[1..2]);
    assert_eq!(all[0].check_covered(Cover::Owner, |_| false).unwrap_err().message, "volume data is used by a");
    all[1].check_covered(Cover::Prune, |_| false).unwrap();
}

#[test]
fn each_tie_keeps_data_from_the_commands_that_do_not_cover_it() {
    let mut world = world(&format!("{SERVERS}\ncontainer a volume=data server=s1\nsettle"));
    world.state.containers.remove("a");
    for (tie, expected) in [
        (Tie::Retains, [false, false, false]),
        (Tie::Claims, [false, false, true]),
        (Tie::Declares, [false, true, true]),
        (Tie::Holds, [false, true, true]),
    ] {
        let mut references = References::default();
        references.add("data", tie, ObjectRef::new(ObjectKind::Stack, "shop"));
        let piece = Inventory::new(&world.state, references).volume_at("data", Some(&name("s1"))).unwrap();
        let covered = [Cover::Prune, Cover::Name, Cover::Owner].map(|cover| piece.check_covered(cover, |_| false).is_ok());
        assert_eq!(covered, expected, "{tie:?}");
    }
}

#[test]
fn the_volume_of_a_job_is_known_on_a_server_that_has_not_reported() {
    let mut world = world(&format!("{SERVERS}\njob db 1 volume=data on=s2\nsettle"));
    world.state.reports.remove("s2");
    assert_eq!(Vec::from_iter(holders(&world.state, "data")), [&name("s2")]);
    assert!(holders(&world.state, "other").is_empty());
}

#[test]
fn a_container_may_join_a_workload_whose_volume_is_not_reported_yet() {
    let mut world = world(&format!("{SERVERS}\ncontainer a volume=data server=s1\ncontainer b volume=data server=s2\nsettle"));
    world.state.reports.remove("s2");
    let spec = world.state.containers["a"].clone();
    check_server(&world.state, &spec, &name("s2")).unwrap();
    world.state.containers.remove("b");
    assert!(check_server(&world.state, &spec, &name("s2")).unwrap_err().message.ends_with("volume data is on s1"));
}
