//! Tests of tasks: retries, deadlines, parallelism and lost servers.

use super::rollouts::three_servers;
use crate::tests::simulation::World;
use api::plan::TaskStatus;

fn status(world: &World) -> TaskStatus {
    world.plan("t").task.clone().unwrap()
}

/// Returns the number of instances that have ever been placed.
fn started(world: &World) -> u64 {
    world.state.next_instance - 1
}

#[test]
fn a_task_fails_for_good_after_its_retries() {
    let mut world = three_servers("job t 1 retries=1\nsettle\nfail t/1\nsettle");
    assert_eq!((started(&world), status(&world).failure), (2, None));
    world.run("fail t/1\nsettle\ntick 1h\nsettle");
    assert!(status(&world).failure.unwrap().ends_with("nginx: [emerg] unknown directive"));
    assert!(started(&world) == 2 && world.why("t").starts_with("task t has failed"), "{}", world.why("t"));
    world.run("stop t\nsettle\nstart t\nsettle");
    assert_eq!(started(&world), 2, "only a new revision runs it again");
    world.run("upgrade t\nsettle\ndone t/1\nsettle");
    assert_eq!((started(&world), status(&world).exit_code), (3, Some(0)));
}

#[test]
fn no_more_instances_work_at_once_than_the_parallelism_allows() {
    let mut world = three_servers("job t 5 retries=0 together=2\nsettle");
    for slot in 1..=5 {
        assert_eq!((world.ready_count("t"), status(&world).ended), (2.min(6 - slot), None));
        world.run(&format!("done t/{slot}\nsettle"));
    }
    assert_eq!((started(&world), status(&world).exit_code), (5, Some(0)));
}

#[test]
fn a_task_is_stopped_at_its_deadline() {
    let mut world = three_servers("job t 2 retries=5 deadline=1m\nlook\nlook\ntick 59s\nlook");
    assert_eq!((world.ready_count("t"), status(&world).ended), (2, None));
    world.run("settle");
    assert!(status(&world).timed_out && world.plan("t").placements.is_empty() && started(&world) == 2);
}

#[test]
fn a_task_without_retries_is_not_started_again_when_its_server_is_drained_or_lost() {
    let mut world = three_servers("job t 1 retries=0 on=s1,s2\nsettle\ndrain s1\nsettle\nlose s1\nlook\ntick 4m\nlook");
    assert_eq!((started(&world), status(&world).ended), (1, None));
    let mut returned = world.clone();
    returned.run("back s1\ndone t/1\nsettle");
    assert_eq!((started(&returned), status(&returned).exit_code), (1, Some(0)));
    world.run("settle");
    assert!(started(&world) == 1 && status(&world).failure.unwrap().contains("which is lost"));
}

#[test]
fn a_task_does_not_repeat_a_revision_that_becomes_current_again() {
    let mut world = three_servers("job t 1 retries=0\nsettle\ndone t/1\nsettle\nupgrade t image=t:2\nsettle\nfail t/1\nsettle");
    assert_eq!((status(&world).revision, status(&world).failure.is_some()), (2, true));
    world.run("restore t 1\nsettle");
    assert_eq!((started(&world), status(&world).revision, status(&world).exit_code), (2, 1, Some(0)));
}
