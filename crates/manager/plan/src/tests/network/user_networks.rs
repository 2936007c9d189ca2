//! Scenario and property tests of user-created networks.

use crate::{
    assignment, name_table,
    tests::simulation::{Options, World, name, world},
    validate_attachments,
};
use api::{
    network::dataplane::Uplink,
    plan::{Lease, Owner},
};
use proptest::prelude::*;
use std::{collections::BTreeSet, sync::Arc};

fn three_servers(commands: &str) -> World {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4");
    world.run(commands);
    world
}

/// Lists all address leases, one per line, in the form `a s1 eth1 10.9.0.2 blue`.
fn leases(world: &World) -> String {
    let all = world.state.placements().flat_map(|(owner, one)| one.leases.iter().map(move |lease| (owner, one, lease)));
    let line = |(owner, one, Lease { network, number, address }): (Owner<'_>, _, &Lease)| {
        let one: &api::plan::Placement = one;
        format!("{} {} eth{number} {address} {network}\n", owner.instance_name(one), one.server)
    };
    all.map(line).collect()
}

#[test]
fn of_two_containers_that_ask_for_one_address_one_gets_it_and_both_stay() {
    let mut world = three_servers("container a server=s1\ncontainer b server=s1\nsettle");
    let placed = |world: &World| world.state.placements().map(|(_, one)| (one.id, one.address)).collect::<Vec<_>>();
    let (before, address) = (placed(&world), world.state.servers["s1"].subnet.hosts().nth(50).unwrap());
    for which in ["a", "b"] {
        let spec = api::spec::ContainerSpec { address: Some(address), ..world.state.containers[which].as_ref().clone() };
        world.state.containers.insert(name(which), Arc::new(spec));
    }
    world.run("settle");
    assert_eq!(placed(&world), [(before[0].0, address), before[1]]);
}

#[test]
fn the_name_table_maps_leased_addresses_to_their_servers() {
    let world = three_servers(
        "network blue subnet=10.9.0.0/24\ncontainer a server=s1 in=blue:10.9.0.7\n\
         container b server=s2 in=blue:10.9.0.77 network=attached\ncontainer c server=s3\nsettle",
    );
    let table = name_table(&world.state);
    let servers: Vec<_> = table.lease_servers.iter().map(|(address, server)| format!("{address} {server}")).collect();
    assert_eq!(servers, ["10.9.0.7 s1", "10.9.0.77 s2"]);
}

#[test]
fn an_instance_keeps_an_address_in_each_network_while_attached() {
    let mut world = three_servers(
        "network blue subnet=10.9.0.0/24\nnetwork red type=routed subnet=10.8.0.0/20\n\
         container a server=s1 in=blue\ncontainer b server=s2 in=blue:10.9.0.77,red network=attached\n\
         container c server=s3 in=red\njob web 2 per=1 in=blue\nsettle",
    );
    let before = leases(&world);
    let web = "web/1 s1 eth1 10.9.0.5 blue\nweb/2 s2 eth1 10.9.0.6 blue\na s1 eth1 10.9.0.2 blue\n";
    assert_eq!(before, format!("{web}b s2 eth0 10.9.0.77 blue\nb s2 eth1 10.8.0.131 red\nc s3 eth1 10.8.0.196 red\n"));
    world.run("join red a\nleave blue b\nsettle");
    assert_eq!(leases(&world), format!("{web}a s1 eth2 10.8.0.66 red\nb s2 eth1 10.8.0.131 red\nc s3 eth1 10.8.0.196 red\n"));
    world.run("leave red a\njoin blue:10.9.0.77 b\nsettle");
    assert_eq!(leases(&world), before);
    world.run("rm a\nrm b\nrm c\ndeljob web\nsettle");
    assert_eq!(leases(&world), "");
}

#[test]
fn containers_go_where_their_networks_are() {
    let world = three_servers(
        "network blue subnet=10.9.0.0/24 on=s2\nnetwork red type=routed subnet=10.8.0.0/20\n\
         container a in=blue\ncontainer b in=red:10.8.0.200\njob web 2 in=blue\ncontainer c server=s1 in=blue\nsettle",
    );
    let web = "web/1 s2 eth1 10.9.0.4 blue\nweb/2 s2 eth1 10.9.0.5 blue\n";
    assert_eq!(leases(&world), format!("{web}a s2 eth1 10.9.0.2 blue\nb s3 eth1 10.8.0.200 red\n"));
    assert!(world.show().contains("c waits: "), "{}", world.show());
}

#[test]
fn an_assignment_has_the_networks_of_its_pods_and_their_remote_peers() {
    let world = three_servers(
        "network blue subnet=10.9.0.0/24\nnetwork red type=routed subnet=10.8.0.0/20 on=s1,s2\n\
         container a server=s1 in=blue,red\ncontainer b server=s2 in=blue\nsettle",
    );
    let assigned = |server: &str| assignment(&world.state, &name(server)).unwrap().networks;
    let (one, two) = (assigned("s1"), assigned("s2"));
    assert_eq!((one.len(), two.len(), assigned("s3").len()), (2, 1, 0));
    let Uplink::Tunnel { remotes, .. } = &one["blue"].beyond else { panic!("{one:?}") };
    assert_eq!(format!("{remotes:?}"), "{10.9.0.3: 192.168.1.2}");
    let Uplink::Routes(routes) = &one["red"].beyond else { panic!("{one:?}") };
    assert_eq!(
        (one["red"].subnet.to_string(), format!("{routes:?}")),
        ("10.8.0.64/26".into(), "{10.8.0.128/26: 192.168.1.2}".into())
    );
}

#[test]
fn an_encrypted_network_routes_only_to_servers_with_known_keys() {
    let mut world = three_servers("network blue type=wireguard subnet=10.9.0.0/20\ncontainer a server=s1 in=blue\nsettle");
    let mut old = world.state.servers["s3"].as_ref().clone();
    old.facts.wireguard = None;
    world.state.servers.insert(old.name.clone(), Arc::new(old));
    let told = assignment(&world.state, &name("s1")).unwrap().networks;
    let Uplink::Encrypted(others) = &told["blue"].beyond else { panic!("{told:?}") };
    let others: Vec<String> = others.iter().map(|(slice, other)| format!("{slice} {} {}", other.address, other.key)).collect();
    assert_eq!(others, ["10.9.0.128/26 192.168.1.2 AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="]);
}

#[test]
fn names_have_an_address_in_each_network() {
    let world = three_servers(
        "network blue subnet=10.9.0.0/24\ncontainer a server=s1 in=blue\ncontainer b server=s2 in=blue network=attached\nsettle",
    );
    let table = name_table(&world.state);
    assert_eq!(format!("{:?} {:?}", table.names["a"], table.names["b"]), "[10.0.1.2, 10.9.0.2] [10.9.0.3]");
    assert_eq!(format!("{:?}", table.networks), "[10.9.0.0/24]");
}

#[test]
fn an_invalid_network_is_rejected_in_one_sentence() {
    let mut world = three_servers("network blue subnet=10.9.0.0/24\ncontainer a server=s1 in=blue\nsettle");
    let mut error_for = |which: &str, more: &str| {
        let words: Vec<&str> = more.split_whitespace().collect();
        world.network(which, &Options::parse(&words)).map_err(|error| error.message).err().unwrap_or_default()
    };
    for (which, more, why) in [
        ("red", "subnet=10.9.0.128/25", "subnet 10.9.0.128/25 of network red overlaps 10.9.0.0/24 of network blue"),
        ("red", "subnet=10.0.7.0/24", "subnet 10.0.7.0/24 of network red overlaps 10.0.0.0/16 of network default"),
        ("red", "subnet=192.168.1.0/24", "subnet 192.168.1.0/24 of network red overlaps the address 192.168.1.1 of server s1"),
        ("red", "on=s9", "no server s9"),
        ("default", "", "default is a reserved network name: choose another name"),
        ("blue", "subnet=10.7.0.0/24", "network blue cannot change its type or its subnet"),
        ("blue", "on=s2", "a is in network blue on s1"),
        ("blue", "on=s1,s2", ""),
        ("red", "", ""),
        ("green", "type=routed", ""),
    ] {
        assert_eq!(error_for(which, more), why, "{which} {more}");
    }
    let subnets: Vec<String> = crate::resource::network::subnets(&world.state).iter().map(ToString::to_string).collect();
    assert_eq!(subnets, ["10.9.0.0/24", "10.129.0.0/16", "10.128.0.0/24"]);
}

#[test]
fn an_invalid_attachment_is_rejected_in_one_sentence() {
    let world = three_servers("network blue subnet=10.9.0.0/24\ncontainer a server=s1 in=blue:10.9.0.5\nsettle");
    let own = name("b");
    for (options, why) in [
        ("in=blue", ""),
        ("in=blue:10.9.0.6", ""),
        ("in=blue:10.9.0.5", "address 10.9.0.5 of network blue is taken by a"),
        ("in=blue:10.9.1.5", "address 10.9.1.5 is outside the subnet 10.9.0.0/24 of network blue"),
        ("in=blue:10.9.0.1", "address 10.9.0.1 is reserved by network blue: use another address in 10.9.0.0/24"),
        ("in=blue,blue", "network blue is named twice"),
        ("in=red", "no network red"),
        ("in=blue network=host", "b has no network of its own, and joins none: leave out --network none or host"),
    ] {
        let words: Vec<&str> = options.split_whitespace().collect();
        let said = validate_attachments(&world.state, Owner::Container(&own), &Options::parse(&words).template());
        assert_eq!(said.map_err(|error| error.message).err().unwrap_or_default(), why, "{options}");
    }
}

#[test]
fn a_released_address_goes_to_a_waiting_container_in_the_same_pass() {
    let mut world = three_servers("network n subnet=10.9.0.0/29");
    for number in 1..=6 {
        world.run(&format!("container c{number} in=n\nsettle"));
    }
    assert!(!leases(&world).contains("c6"));
    world.run("leave n c1\nlook");
    assert!(leases(&world).contains("c6"));
}

#[test]
fn a_container_gets_the_address_that_another_releases_in_the_same_pass() {
    let mut world = three_servers("container a server=s1\ncontainer b server=s1\nsettle");
    let addresses = |world: &World| world.state.placements().map(|(_, one)| one.address).collect::<Vec<_>>();
    let requested = [addresses(&world)[1], world.state.servers["s1"].subnet.hosts().nth(50).unwrap()];
    for (which, address) in ["a", "b"].into_iter().zip(requested) {
        let spec = api::spec::ContainerSpec { address: Some(address), ..world.state.containers[which].as_ref().clone() };
        world.state.containers.insert(name(which), Arc::new(spec));
    }
    world.step();
    assert_eq!(addresses(&world), requested);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// No two leases ever have the same address. At each step the simulation also runs the plan checker, and verifies that
    /// planning again changes nothing.
    #[test]
    fn no_address_is_ever_leased_twice(steps in prop::collection::vec((0..5u8, 1..7u8, prop::bool::ANY), 1..40)) {
        let mut world = three_servers("network n1 subnet=10.9.0.0/29\nnetwork n2 type=routed subnet=10.8.0.0/26");
        for (what, which, first) in steps {
            let network = if first { "n1" } else { "n2" };
            let there = world.state.containers.get(&name(&format!("c{which}"))).cloned();
            let joined = there.as_ref().is_some_and(|spec| spec.template.attachments.iter().any(|one| one.network == name(network)));
            let line = match (what, there.is_some()) {
                (0, false) => format!("container c{which} in={network}"),
                (1, true) => format!("rm c{which}"),
                (2, true) if !joined => format!("join {network} c{which}"),
                (3, true) if joined => format!("leave {network} c{which}"),
                _ => "look".to_owned(),
            };
            world.run(&line);
            world.run("look");
            let all: Vec<_> = world.state.placements().flat_map(|(_, one)| &one.leases).map(|lease| lease.address).collect();
            prop_assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
        }
    }
}
