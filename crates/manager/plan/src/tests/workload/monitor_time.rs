//! Tests of the monitor time, for which an upgrade watches new instances to catch a revision that starts well and fails later.

use super::rollouts::{revisions, run_upgrade, three_servers};
use crate::tests::simulation::World;
use api::plan::{RolloutState, Wanted};

/// Runs planning passes until the job `web` has a ready instance of this revision, and then runs one more.
fn plan_until_ready(world: &mut World, revision: u32) {
    for _ in 0..200 {
        world.step();
        let plan = world.plan("web").clone();
        if plan.placements.iter().any(|one| one.revision == revision && world.state.is_ready(one)) {
            drop(world.step());
            return;
        }
    }
    panic!("revision {revision} never becomes ready:\n{}", world.show());
}

#[test]
fn the_first_batch_is_monitored_and_then_all_instances_at_the_end() {
    let mut world = three_servers("job web 8 monitor=10s\nsettle\nupgrade web image=nginx:2");
    let start = world.now;
    assert_eq!(run_upgrade(&mut world, "web"), (8, 10), "no more than a batch beside the old ones");
    let took = world.now.since(start);
    assert!((20_000..25_000).contains(&took.0), "{took}: twice the monitor time, however many batches there are");
    assert_eq!(revisions(&world, "web"), [2; 8]);
}

#[test]
fn a_single_batch_is_monitored_once() {
    let mut world = three_servers("job web 3 parallel=3 monitor=10s\nsettle\nupgrade web image=nginx:2");
    let start = world.now;
    assert_eq!(run_upgrade(&mut world, "web"), (3, 6));
    assert!((10_000..12_000).contains(&world.now.since(start).0), "{}", world.now.since(start));
}

#[test]
fn a_revision_that_fails_during_the_monitor_time_causes_no_downtime() {
    for (parallel, breaks) in [(1, "sick"), (3, "sick"), (3, "exit"), (1, "fail")] {
        let mut world = three_servers(&format!("job web 3 parallel={parallel} monitor=10s\nsettle\nupgrade web image=flaky"));
        plan_until_ready(&mut world, 2);
        world.run("tick 4s");
        let newest = world.plan("web").placements.iter().max_by_key(|one| one.id).unwrap().slot;
        world.run(&format!("{breaks} web/{newest}"));
        let (fewest, most) = run_upgrade(&mut world, "web");
        world.converge();
        assert_eq!((fewest, revisions(&world, "web")), (3, vec![1; 3]), "{breaks}, {parallel} at a time");
        assert_eq!(world.rollout("web"), Some(RolloutState::RolledBack));
        assert!(most <= 3 + parallel, "{most}");
    }
}

#[test]
fn a_rollback_drains_an_instance_that_may_still_get_requests() {
    let table = [
        (3, "port=80", "sick web/1", Wanted::Drain),
        (3, "port=80", "busy web/1\ntick 40s", Wanted::Drain),
        (3, "port=80", "fail web/1", Wanted::Stop),
        (1, "port=80 volume=data", "sick web/1", Wanted::Stop),
    ];
    for (count, options, fault, expected) in table {
        let mut world = three_servers(&format!("job web {count} {options} parallel=1 monitor=10s\nsettle"));
        world.run(&format!("upgrade web {options} image=flaky"));
        plan_until_ready(&mut world, 2);
        world.run(fault).run("look");
        let wanted = world.plan("web").placements.iter().find(|one| one.revision == 2).map(|one| one.wanted);
        assert_eq!(wanted, Some(expected), "{options}, {fault}:\n{}", world.show());
        world.converge();
        assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::RolledBack), vec![1; count]));
        assert_eq!(world.plan("web").placements.len(), count, "{}", world.show());
    }
}

#[test]
fn a_failure_during_later_batches_or_at_the_end_rolls_the_upgrade_back() {
    for wait in ["tick 1s", "tick 9s"] {
        let mut world = three_servers("job web 4 parallel=1 monitor=10s\nsettle\nupgrade web image=flaky");
        while revisions(&world, "web").iter().filter(|revision| **revision == 2).count() < 3 {
            let due = world.step().requeue_after;
            world.now = world.now.after(due.unwrap_or_default().min(api::Span::millis(500)));
        }
        let first = world.plan("web").placements.iter().filter(|one| one.revision == 2).min_by_key(|one| one.id).unwrap().slot;
        world.run(wait).run(&format!("sick web/{first}"));
        run_upgrade(&mut world, "web");
        world.converge();
        assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::RolledBack), vec![1; 4]), "{wait}");
        let message = world.plan("web").rollout.as_ref().unwrap().message.clone().unwrap();
        assert!(message.contains("healthy at first, and then no longer"), "{message}");
    }
}

#[test]
fn losing_a_server_during_the_monitor_time_does_not_fail_the_upgrade() {
    let mut world = three_servers("job web 3 parallel=3 monitor=10s\nsettle\nupgrade web image=nginx:2");
    plan_until_ready(&mut world, 2);
    world.run("look\nlook\ntick 4s\nlose s2");
    run_upgrade(&mut world, "web");
    world.converge();
    assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::Done), vec![2; 3]));
}

#[test]
fn a_new_instance_has_until_the_deadline_to_become_healthy() {
    let mut world = three_servers("job web 2 parallel=1\nsettle\nupgrade web image=slow\nbad web 2 hangs\nlook\nlook");
    let newest = world.plan("web").placements.iter().max_by_key(|one| one.id).unwrap().clone();
    world.run(&format!("sick web/{}", newest.slot)).run("look\ntick 20s\nlook\nlook");
    assert!(world.plan("web").placements.in_slot(newest.slot).contains(&newest), "it is not replaced:\n{}", world.show());
    assert_eq!(world.rollout("web"), Some(RolloutState::Running));
    world.run("tick 10s\nlook\nsettle");
    assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::RolledBack), vec![1; 2]));
}

#[test]
fn scaling_to_zero_during_the_monitor_time_completes_the_upgrade() {
    let mut world = three_servers("job web 1 monitor=3s\nsettle\nupgrade web image=nginx:2");
    plan_until_ready(&mut world, 2);
    world.run("scale web 0\nsettle");
    assert_eq!(world.rollout("web"), Some(RolloutState::Done));
}
