//! Tests of where builds go, and of servers that are reserved for them.

use super::simulation::{World, name, world};
use crate::builds::choose_server;
use api::{Bytes, image::build::BuildRequest, plan::Wanted, spec::NetworkMode};
use std::{collections::BTreeSet, sync::Arc};

/// Builds three idle servers, of which s1 is the manager's. `labels` are those of s3.
fn cluster(labels: &str) -> World {
    let mut world = world(&format!("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4 {labels}\nsettle"));
    for server in ["s1", "s2", "s3"] {
        load(&mut world, server, 0, 0);
    }
    world
}

fn load(world: &mut World, server: &str, gibibytes: u64, cores: u32) {
    let usage = &mut Arc::make_mut(world.state.reports.get_mut(server).unwrap()).usage;
    (usage.memory, usage.cpu_milli, usage.disk_free) = (Bytes(gibibytes << 30), cores * 1000, Bytes(100 << 30));
}

fn chosen(world: &World) -> String {
    choose_server(&world.state, &name("s1"), &BuildRequest { name: "web:1".to_owned(), ..BuildRequest::default() }).to_string()
}

fn servers_of(world: &World, job: &str) -> BTreeSet<String> {
    let running = world.state.job_plans[job].placements.iter().filter(|one| one.wanted == Wanted::Run);
    running.map(|one| one.server.to_string()).collect()
}

#[test]
fn a_build_leaves_its_cache_only_for_a_server_with_clearly_more_room() {
    let mut world = cluster("");
    for (gibibytes, cores, expected) in [(0, 0, "s1"), (4, 3, "s1"), (7, 0, "s2"), (0, 4, "s2")] {
        load(&mut world, "s1", gibibytes, cores);
        assert_eq!(chosen(&world), expected, "{gibibytes}G and {cores} cores in use");
    }
    load(&mut world, "s2", 0, 4);
    assert_eq!(chosen(&world), "s3");
    load(&mut world, "s3", 0, 3);
    assert_eq!(chosen(&world), "s1");
}

#[test]
fn a_reserved_server_gets_the_builds_that_it_can_make() {
    let reserved = cluster("roost.builds=true");
    assert_eq!(chosen(&reserved), "s3");
    let changes: [fn(&mut api::cluster::server::ServerSpec); 3] =
        [|server| server.worker = true, |server| server.cordoned = true, |server| server.facts.arch = "riscv64".to_owned()];
    for change in changes {
        let mut world = reserved.clone();
        change(Arc::make_mut(world.state.servers.get_mut("s3").unwrap()));
        assert_eq!(chosen(&world), "s1");
    }
    assert_eq!(chosen(reserved.clone().run("lose s3")), "s1");
    let mut on_host = BuildRequest::default();
    on_host.commands.network = NetworkMode::Host;
    assert_eq!(choose_server(&reserved.state, &name("s1"), &on_host).as_str(), "s1");
}

#[test]
fn a_reserved_server_gets_only_the_workloads_that_ask_for_it() {
    let mut world = cluster("roost.builds=true");
    world.run("job web 6\njob named 1 on=s3\njob labelled 1 require=roost.builds:true\njob logs 1 global=yes\nsettle");
    assert_eq!(Vec::from_iter(servers_of(&world, "web")), ["s1", "s2"]);
    assert!(["named", "labelled", "logs"].iter().all(|job| servers_of(&world, job).contains("s3")));
}
