//! Tests how problems are grouped along the dependencies between objects.

use super::{
    proxy_instances::{put, run},
    simulation::{World, world},
};
use crate::alerts::{Inputs, Observations, detect, report};
use api::{
    alert::{AlertSettings, Condition},
    incident::Incident,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    report::Report,
};
use serde_json::json;
use std::sync::Arc;

/// Returns a cluster in which the job `web` on s1 uses the database `db` on s2, which has a replica on s1.
fn shop() -> World {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4\njob web 1 on=s1\njob other 1 on=s1\nsettle");
    let spec = json!({
        "engine": "postgresql", "server": "s2", "replica": "s1", "image": {"name": "pg"}, "replication": {}, "clients": ["web"],
    });
    put(&mut world, "db", "db", spec).unwrap();
    world
}

fn incidents(world: &World, observed: &Observations) -> Vec<Incident> {
    let (state, now) = (&world.state, world.now);
    let inputs = Inputs { state, observed, settings: &|_| AlertSettings::default(), firing: &[].into(), now, wall: now };
    report(&inputs, &detect(&inputs)).incidents
}

#[test]
fn a_lost_primary_leads_to_its_promotion_and_explains_only_its_clients() {
    let mut world = shop();
    assert_eq!(incidents(&world, &Observations::default()), []);
    run(&mut world, "lose s2");
    world.run("sick web/1\nsick other/1");
    let all = incidents(&world, &Observations::default());
    let [lost, other] = &all[..] else { panic!("{all:#?}") };
    assert_eq!(
        (lost.condition, lost.summary.as_str()),
        (Condition::ServerLost, "database db is down, because server s2 is lost")
    );
    assert_eq!(lost.next_command, "roost db promote db");
    assert!(lost.is_outage && lost.concerns("web") && !lost.concerns("other"), "{lost:#?}");
    assert_eq!((other.summary.as_str(), other.has_effects()), ("job other keeps failing", false));
}

#[test]
fn a_fault_of_the_databases_server_explains_a_client_on_another_server() {
    let (mut world, mut observed) = (shop(), Observations::default());
    world.run("sick web/1");
    let (mut own, server) = (Report::clone(&world.state.reports["s2"]), ObjectRef::new(ObjectKind::Server, "s2"));
    own.add_problem(Problem::new(ProblemCode::DiskNearlyFull).with_object(server.clone()));
    world.state.record_report(Arc::new(own));
    observed.disks.insert(server, Default::default());
    let titles = Vec::from_iter(incidents(&world, &observed).into_iter().map(|incident| incident.summary));
    assert_eq!(titles, ["job web keeps failing, because the disk of s2 is full"]);
}

#[test]
fn a_host_directory_concerns_only_the_workloads_that_mount_it_on_that_server() {
    let mut world = world(
        "server s1 8G 4\nserver s2 8G 4\njob web 1 on=s1 volume=/srv\njob far 1 on=s2 volume=/srv\njob other 1 on=s1\nsettle",
    );
    let mut own = Report::clone(&world.state.reports["s1"]);
    let problem = Problem::new(ProblemCode::VolumeUnwritable).with_fact("volume", "/srv").with_fact("server", "s1");
    own.add_problem(problem.with_fact("fault", "the file system is read-only"));
    world.state.record_report(Arc::new(own));
    let all = incidents(&world, &Observations::default());
    let [one] = &all[..] else { panic!("{all:#?}") };
    assert!(one.condition == Condition::DiskFailing && one.concerns("web"), "{one:#?}");
    let has_problem = |job: &str| crate::diagnosis::undone_work(&world.state, &job.parse().unwrap(), world.now).is_some();
    assert_eq!(["web", "far", "other"].map(has_problem), [true, false, false]);
    let is_listed = |job: &str| crate::diagnosis::listed::job_fails(&world.state, &world.state.jobs[job], world.now);
    assert_eq!(["web", "far", "other"].map(is_listed), [true, false, false]);
}

#[test]
fn a_firewall_that_drops_the_packets_for_containers_explains_their_failures() {
    let mut world = shop();
    world.run("sick web/1");
    let mut own = Report::clone(&world.state.reports["s2"]);
    own.add_problem(Problem::new(ProblemCode::HostFirewall).with_detail("the host's firewall drops by default"));
    world.state.record_report(Arc::new(own));
    let all = incidents(&world, &Observations::default());
    let [one] = &all[..] else { panic!("{all:#?}") };
    assert!(one.condition == Condition::PathBroken && one.concerns("web") && one.cause.contains("firewall"), "{one:#?}");
}
