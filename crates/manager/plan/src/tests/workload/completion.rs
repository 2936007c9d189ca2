//! Tests of jobs that run to completion: a completed slot is not run again.

use super::rollouts::{revisions, run_upgrade, three_servers};
use crate::tests::simulation::World;
use api::plan::{RolloutState, Wanted};

/// Returns the slot and server of each of a job's instances that is meant to run or has completed, sorted by slot.
fn placed_slots(world: &World, job: &str) -> Vec<(u32, String)> {
    let ones = world.plan(job).placements.iter().filter(|one| one.wanted == Wanted::Run);
    let mut kept: Vec<_> = ones.map(|one| (one.slot, one.server.to_string())).collect();
    kept.sort();
    kept
}

#[test]
fn a_completed_slot_is_not_rerun_when_its_server_is_lost_or_drained() {
    let mut world = three_servers("job sum 3 restart=on-failure strategy=spread\nsettle\ndone sum/1\ndone sum/2\nsettle");
    let before = placed_slots(&world, "sum");
    assert_eq!((before.len(), world.ready_count("sum")), (3, 1), "an instance stays for its logs");
    assert!(world.why("sum/1").starts_with("sum/1 has ended with exit code 0 on s1"), "{}", world.why("sum/1"));
    world.run("lose s1\nsettle");
    assert_eq!(placed_slots(&world, "sum"), before, "it may come back with its logs");
    world.run("drain s2\nsettle");
    assert_eq!(placed_slots(&world, "sum"), [before[0].clone(), before[2].clone()]);
    assert!(world.why("sum/2").starts_with("sum/2 has completed"), "{}", world.why("sum/2"));
    world.run("lose s3\nundrain s2\nsettle");
    assert_eq!(world.ready_count("sum"), 1, "the unfinished slot restarts elsewhere");
    assert_eq!(world.plan("sum").completed.len(), 2);
}

#[test]
fn new_slots_new_revisions_and_recreated_jobs_run_again() {
    let mut world = three_servers("job sum 2 restart=on-failure\nsettle\ndone sum/1\ndone sum/2\nsettle\nscale sum 3\nsettle");
    assert_eq!(world.ready_count("sum"), 1);
    world.run("done sum/3\nupgrade sum restart=on-failure image=sum:2");
    run_upgrade(&mut world, "sum");
    world.converge();
    assert_eq!(
        (world.rollout("sum"), world.ready_count("sum"), revisions(&world, "sum")),
        (Some(RolloutState::Done), 3, vec![2; 3])
    );
    world.run("tick 1s\ndeljob sum\nsettle\njob sum 2\nsettle");
    assert_eq!(world.ready_count("sum"), 2);
}

#[test]
fn a_completed_instance_releases_its_resources() {
    let mut world = three_servers("job sum 3 restart=on-failure memory=16G\nsettle\njob web 1 memory=8G\nsettle");
    assert_eq!(world.ready_count("web"), 0);
    world.run("done sum/2\nsettle");
    assert_eq!(world.ready_count("web"), 1);
}

#[test]
fn a_long_running_job_replaces_an_instance_that_exits_successfully() {
    let world = three_servers("job web 3\nsettle\ndone web/2\nsettle");
    assert_eq!((world.ready_count("web"), world.plan("web").completed.len()), (3, 0));
}
