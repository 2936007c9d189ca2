//! Tests of data locality: an instance runs on the server that has its volumes, or waits for that server.

use super::rollouts::{revisions, run_upgrade, three_servers};
use crate::{storage::locality, tests::simulation::World};
use api::{
    plan::{RolloutState, Wanted},
    spec::Mount,
    volume::anonymous::Slot,
};
use std::sync::Arc;

/// Returns the server of each of a job's instances that is meant to run, in slot order.
fn slot_servers(world: &World, job: &str) -> Vec<String> {
    let mut slots: Vec<_> = world.plan(job).placements.iter().filter(|one| one.wanted == Wanted::Run).collect();
    slots.sort_by_key(|one| one.slot);
    slots.into_iter().map(|one| one.server.to_string()).collect()
}

#[test]
fn an_instance_with_data_waits_for_its_lost_server_and_reports_why() {
    let mut world = three_servers("job db 1 volume=data\njob web 2 strategy=spread\nsettle");
    let home = slot_servers(&world, "db")[0].clone();
    world.run(&format!("lose {home}\nsettle"));
    assert_eq!(world.ready_count("db"), 0);
    assert_eq!(world.ready_count("web"), 2, "an instance without data is replaced");
    let why = world.why("db/1");
    assert!(why.contains(&format!("db/1 is waiting for {home}, which has its data")), "{why}");
    assert!(why.contains(&format!("volume data is on {home}")) && why.contains("roost job start-empty db/1"), "{why}");
    world.run(&format!("back {home}\nsettle"));
    assert_eq!((world.ready_count("db"), slot_servers(&world, "db")), (1, vec![home]));
}

#[test]
fn start_empty_moves_a_slot_to_another_server_permanently() {
    let mut world = three_servers("job db 1 volume=data\nsettle");
    let home = slot_servers(&world, "db")[0].clone();
    world.run(&format!("lose {home}\nsettle\nempty db/1\nsettle"));
    let next = slot_servers(&world, "db")[0].clone();
    assert!(next != home && world.ready_count("db") == 1, "{}", world.show());
    world.run(&format!("back {home}\nsettle\nlose {next}\nsettle"));
    assert_eq!(world.ready_count("db"), 0, "its data is on {next} now");
}

#[test]
fn a_slot_stays_with_its_data_through_an_upgrade_a_failure_and_a_drain() {
    let mut world = three_servers("job db 2 volume=data strategy=spread monitor=3s\nsettle");
    let homes = slot_servers(&world, "db");
    world.run("upgrade db volume=data image=db:2");
    let (_, most) = run_upgrade(&mut world, "db");
    world.converge();
    assert_eq!((most, revisions(&world, "db"), slot_servers(&world, "db")), (2, vec![2; 2], homes.clone()), "one user at a time");
    world.run("fail db/1\nsettle\nsick db/2\nsettle");
    assert_eq!((world.ready_count("db"), slot_servers(&world, "db")), (2, homes.clone()));
    world.run(&format!("drain {}\nsettle", homes[0]));
    assert_eq!((world.ready_count("db"), slot_servers(&world, "db")), (2, homes), "it keeps running on its server");
}

#[test]
fn a_failed_upgrade_rolls_back_on_the_server_with_the_data() {
    let mut world = three_servers("job db 1 volume=data\nsettle");
    let homes = slot_servers(&world, "db");
    world.run("upgrade db volume=data image=broken\nbad db 2 fails");
    run_upgrade(&mut world, "db");
    world.converge();
    assert_eq!((world.rollout("db"), revisions(&world, "db")), (Some(RolloutState::RolledBack), vec![1]));
    assert_eq!((world.ready_count("db"), slot_servers(&world, "db")), (1, homes));
}

#[test]
fn each_slot_returns_to_its_data_after_scaling_down_and_up() {
    let mut world = three_servers("job db 3 volume=data strategy=spread\nsettle");
    let homes = slot_servers(&world, "db");
    world.run("scale db 0\nsettle\njob web 5\nsettle\nscale db 3\nsettle");
    assert_eq!(slot_servers(&world, "db"), homes);
}

#[test]
fn a_recreated_container_returns_to_its_volume_unless_a_server_is_specified() {
    let mut world = three_servers("container c1 volume=data\nsettle");
    let server = |world: &World| world.state.container_plans["c1"].placement.as_ref().map(|one| one.server.to_string());
    let home = server(&world).unwrap();
    let other = ["s1", "s2", "s3"].into_iter().find(|name| *name != home).unwrap();
    world.run(&format!("rm c1\njob web 1 on={home} memory=8G\nsettle\ncontainer c1 volume=data\nsettle"));
    assert_eq!(server(&world), Some(home.clone()), "although other servers have more free memory");
    world.run(&format!("rm c1\nsettle\ncontainer c1 volume=data server={other}\nsettle"));
    assert_eq!(server(&world).as_deref(), Some(other));
    world.run("rm c1\nsettle\ncontainer c1 volume=new\nsettle");
    assert!(server(&world).is_some());
}

#[test]
fn a_recreated_single_instance_job_returns_to_its_volume() {
    let mut world = three_servers("job db 1 volume=data\nsettle");
    let homes = slot_servers(&world, "db");
    world.run(&format!("deljob db\nsettle\njob web 1 on={} memory=8G\nsettle\njob db 1 volume=data\nsettle", homes[0]));
    assert_eq!(slot_servers(&world, "db"), homes);
}

/// Deletes a job as the API does, which includes storing a record of where its data is.
fn delete(world: &mut World, job: &str) {
    let spec = world.state.jobs[job].clone();
    let record = locality::deleted_job_record(&world.state, &spec, world.now).unwrap();
    world.state.deleted_jobs.insert(spec.name.clone(), Arc::new(record));
    world.run(&format!("deljob {job}\nsettle"));
}

#[test]
fn a_renamed_job_of_a_stack_starts_after_its_predecessor_has_stopped() {
    let mut world = three_servers("job old 1 volume=data stack=shop\nsettle");
    let spec = world.state.jobs["old"].clone();
    let record = locality::deleted_job_record(&world.state, &spec, world.now).unwrap();
    world.state.deleted_jobs.insert(spec.name.clone(), Arc::new(record));
    world.run("deljob old\njob new 1 volume=data stack=shop\nlook");
    assert!(world.plan("new").placements.is_empty(), "{}", world.show());
    assert_eq!(world.plan("new").waiting[0].after.as_ref(), Some(&spec.name));
    world.converge();
    assert_eq!(world.ready_count("new"), 1);
}

fn initial_homes(world: &World, job: &str) -> api::Result<Vec<String>> {
    let homes = locality::initial_homes(&world.state, &world.state.jobs[job], None)?;
    Ok(homes.into_iter().map(|home| format!("{}:{}", home.slot, home.server)).collect())
}

#[test]
fn each_slot_of_a_job_that_is_added_again_returns_to_its_own_server() {
    let mut world =
        three_servers("drain s1\ndrain s2\njob db 1 volume=data per=1\nsettle\nundrain s2\nscale db 2\nsettle\nundrain s1");
    assert_eq!(slot_servers(&world, "db"), ["s3", "s2"]);
    delete(&mut world, "db");
    // The manager was restarted while s3 is down, so it has no report of that server.
    world.run("unknown s3\nlose s3\njob db 3 volume=data per=1\nsettle");
    assert_eq!(slot_servers(&world, "db"), ["s2", "s1"], "slot 1 waits");
    world.run("back s3\nsettle");
    assert_eq!(slot_servers(&world, "db"), ["s3", "s2", "s1"]);
}

#[test]
fn a_slot_that_waits_for_its_reported_volume_keeps_waiting_under_a_new_manager() {
    let mut world = three_servers("drain s2\njob db 1");
    let spec = Arc::make_mut(world.state.jobs.get_mut("db").unwrap());
    let container = &mut Arc::make_mut(&mut spec.template).containers[0];
    container.volumes = vec!["/data".to_owned()];
    let volume = Slot { job: "db", number: 2 }.mount(container.name.as_str(), "/data").source;
    world.run("settle");
    world.volumes.entry("s2".parse().unwrap()).or_default().insert(volume);
    // A new manager has no report of s2.
    world.run("look\nscale db 2\nsettle\nunknown s2\nlose s2\nsettle");
    assert_eq!(slot_servers(&world, "db").len(), 1, "{}", world.show());
    world.run("back s2\nundrain s2\nsettle");
    assert_eq!(slot_servers(&world, "db")[1], "s2");
}

#[test]
fn volumes_without_a_record_of_their_job_are_all_used_or_the_job_is_refused() {
    let mut world = three_servers("container a volume=data server=s2\ncontainer b volume=data server=s3\nsettle");
    world.run("job two 2 volume=data\njob one 1 volume=data\njob chosen 1 volume=data on=s3\njob away 1 volume=data on=s1");
    assert_eq!(initial_homes(&world, "two").unwrap(), ["1:s2", "2:s3"]);
    assert_eq!(initial_homes(&world, "one").unwrap_err().message, "s2 and s3 each have a volume data");
    assert_eq!(initial_homes(&world, "chosen").unwrap(), ["1:s3"]);
    assert!(initial_homes(&world, "away").unwrap().is_empty());
    let warnings = locality::warnings::create_job(&world.state, &world.state.jobs["away"], &[]);
    assert!(warnings.iter().any(|line| line.starts_with("the data of volume data is on s2, s3")), "{warnings:?}");
}

#[test]
fn a_container_whose_volumes_are_on_two_servers_is_placed_on_neither() {
    let world = three_servers(
        "container a volume=left server=s1\ncontainer b volume=right server=s2\nsettle\ncontainer c volume=left,right\nsettle",
    );
    assert!(world.state.container_plans["c"].placement.is_none(), "{}", world.show());
    let refusal = locality::check_container(&world.state, &world.state.containers["c"]).unwrap_err();
    assert!(refusal.message.ends_with("volume left is on s1; volume right is on s2"), "{refusal}");
}

#[test]
fn only_writable_directories_and_anonymous_volumes_hold_an_instance_on_its_server() {
    let mount =
        |source: &str, read_only| vec![Mount { source: source.into(), target: "/m".into(), read_only, ..Mount::default() }];
    for (mounts, volumes, stays) in [
        (mount("/srv/db", false), vec![], true),
        (vec![], vec!["/var/lib/db".to_owned()], true),
        (mount("/etc/localtime", true), vec![], false),
        (mount("/run/service.sock", false), vec![], false),
        (mount("/dev/shm", false), vec![], false),
    ] {
        let mut world = three_servers("job db 1");
        let spec = Arc::make_mut(world.state.jobs.get_mut("db").unwrap());
        let container = &mut Arc::make_mut(&mut spec.template).containers[0];
        (container.mounts, container.volumes) = (mounts.clone(), volumes);
        world.run("settle");
        let home = slot_servers(&world, "db");
        world.run(&format!("fail db/1\nsettle\nlose {}\nsettle", home[0]));
        assert_eq!(world.ready_count("db"), usize::from(!stays), "{mounts:?}");
    }
}
