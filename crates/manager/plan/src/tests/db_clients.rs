//! Tests of databases that allow their clients by name.

use super::{
    proxy_instances::{put, run},
    simulation::{World, world},
};
use api::{assignment::ProjectedText, network::connectivity::PathCheckQuery};
use serde_json::json;
use std::{net::Ipv4Addr, sync::Arc};

fn cluster(commands: &str) -> World {
    world(&format!("server s1 8G 4\nserver s2 8G 4\nnetwork blue subnet=10.9.0.0/20\n{commands}\nsettle"))
}

fn allow(world: &mut World, clients: &[&str]) -> api::Result<()> {
    let spec = json!({"engine": "postgresql", "server": "s1", "image": {"name": "pg"}, "replication": {}, "clients": clients});
    put(world, "db", "db", spec)
}

/// Returns the DNS names, except that of the database, that resolve only to addresses which its firewall allows.
fn admitted(world: &World) -> Vec<String> {
    let firewall = &world.state.containers["db"].template.allow;
    assert!(!firewall.is_empty(), "an empty list would admit every client");
    let table = crate::name_table(&world.state).names;
    let is_admitted = |address: &Ipv4Addr| firewall.iter().any(|range| range.contains(address));
    table.into_iter().filter(|(name, own)| name != "db" && own.iter().all(is_admitted)).map(|(name, _)| name).collect()
}

fn host_rules(world: &World) -> String {
    let (ProjectedText::Plain(text) | ProjectedText::Sealed(text)) = &world.state.rendered["folder/db/pg_hba.conf"].text;
    text.to_string()
}

#[test]
fn a_job_is_admitted_wherever_its_instances_are_and_the_engine_needs_no_change() {
    let world = &mut cluster("job web 1\ncontainer neighbour server=s1");
    allow(world, &["web"]).unwrap();
    let rules = host_rules(world);
    assert!(rules.contains("10.0.0.0/16"), "{rules}");
    for commands in ["scale web 2", "upgrade web image=new", "drain s2"] {
        run(world, commands);
        assert_eq!(admitted(world), ["web", "web-1.web", "web-2.web"], "{commands}");
    }
    run(world, "deljob web");
    assert_eq!((admitted(world).len(), host_rules(world)), (0, rules));
    allow(world, &["job:web", "neighbour"]).unwrap();
    assert_eq!(admitted(world), ["neighbour"]);
}

#[test]
fn the_database_joins_the_network_of_its_clients() {
    let world = &mut cluster("container a in=blue network=attached\ncontainer both in=blue\ncontainer other");
    for (client, expected) in [("blue", &["a", "both"][..]), ("container:a", &["a"])] {
        allow(world, &[client]).unwrap();
        assert_eq!(admitted(world), expected);
        assert_eq!(crate::name_table(&world.state).names["db"].len(), 2);
    }
    allow(world, &["cluster"]).unwrap();
    run(world, "server s3 8G 4\ncontainer late server=s3");
    assert_eq!(admitted(world), ["a", "both", "late", "other"]);
    assert_eq!(crate::name_table(&world.state).names["db"].len(), 1);
}

#[test]
fn unknown_and_ambiguous_names_are_refused() {
    let world = &mut cluster("job blue 1\ncontainer c1\nnetwork far on=s2");
    for (client, says) in [
        ("wbe", "no job, container, network or server wbe"),
        ("network:red", "no network red"),
        ("job:c1", "there is no job:c1"),
        ("blue", "write job:blue or network:blue"),
        ("far", "network far is not on s1"),
    ] {
        let said = allow(world, &[client]).unwrap_err().message;
        assert!(said.contains(says), "{client}: {said}");
    }
}

#[test]
fn why_and_the_network_check_name_the_range_that_blocks_an_instance() {
    let world = &mut cluster("job web 2 strategy=spread");
    allow(world, &[]).unwrap();
    let [near, far] = if world.server_of("web/1").unwrap() == "s1" { ["web/1", "web/2"] } else { ["web/2", "web/1"] };
    assert!(!world.why(far).contains("database"), "nothing shows that the job is a client");
    let template = Arc::make_mut(&mut Arc::make_mut(world.state.jobs.get_mut("web").unwrap()).template);
    template.containers[0].env.insert("URL".to_owned(), "postgres://ann@db:5432/shop".to_owned());
    let checked = |from: &str| {
        let ways = crate::path_checks(&world.state, &PathCheckQuery { from: from.parse().ok(), to: "db".parse().ok() }).unwrap();
        ways.iter().filter_map(|check| check.diagnose(Some(&[])).message).collect::<String>()
    };
    let range = "it allows only 10.0.1.0/24 (containers on s1)";
    for blocked in [far, "web", "s2"] {
        assert!(checked(blocked).contains(range), "{blocked}: {}", checked(blocked));
    }
    assert!(world.why(far).contains(range) && world.why(far).contains("roost db allow db --add job:web"));
    assert!(checked(near).is_empty() && !world.why(near).contains(range));
}
