//! Tests of the order in which the jobs of a stack are started and upgraded.

use super::rollouts::{revisions, three_servers};
use crate::{stuck_reasons, tests::simulation::World};
use api::plan::RolloutState;
use proptest::prelude::*;

const UPGRADE: &str = "tick 1s
    upgrade web stack=s image=web:2 after=db,migrate:completed
    upgrade migrate stack=s image=web:2 after=db
    upgrade db stack=s image=db:2";

fn running_stack() -> World {
    let mut world = three_servers(
        "job web 2 stack=s after=db,migrate:completed\njob migrate 1 stack=s retries=0 after=db\njob db 1 stack=s monitor=2s\nsettle",
    );
    assert_eq!((world.ready_count("migrate"), world.plan("web").placements.len()), (1, 0));
    assert_eq!(world.run("done migrate/1\nsettle").ready_count("web"), 2);
    world
}

fn has_revision(world: &World, job: &str, revision: u32) -> bool {
    world.plan(job).placements.iter().any(|one| one.revision == revision)
}

#[test]
fn a_failed_migration_leaves_its_dependant_as_it_was_until_the_stack_is_restored() {
    let mut world = running_stack();
    let before = world.plan("web").placements.clone();
    world.run(UPGRADE).run("settle\ntick 1h\nsettle");
    assert!(stuck_reasons(&world.state, &world.state.jobs["web"]).is_empty());
    assert!(world.why("web").contains("waits: it comes after migrate, which has not done its work yet"), "{}", world.why("web"));
    world.run("fail migrate/1\nsettle");
    let reasons = stuck_reasons(&world.state, &world.state.jobs["web"]);
    assert!(reasons[0].starts_with("it comes after migrate, which has failed") && reasons[1].contains("unknown directive"));
    world.run("restore web 1\nrestore migrate 1\nrestore db 1\nsettle");
    assert_eq!((&world.plan("web").placements, &world.plan("web").hold), (&before, &None));
    assert_eq!((revisions(&world, "db"), world.plan("migrate").placements.len()), (vec![1], 0));
    world.run("upgrade db stack=s image=db:3\nsettle");
    assert_eq!(revisions(&world, "db"), [3]);
}

#[test]
fn a_dependency_that_is_rolled_back_holds_only_the_revisions_of_the_same_commit() {
    let mut world = running_stack();
    world.run("bad db 2 fails").run(UPGRADE).run("settle");
    assert!(world.rollout("db") == Some(RolloutState::RolledBack) && !has_revision(&world, "migrate", 2));
    assert!(stuck_reasons(&world.state, &world.state.jobs["migrate"])[0].contains("db, which was rolled back"));
    world.run("upgrade migrate stack=s image=web:3 after=db\nsettle");
    assert!(has_revision(&world, "migrate", 3));
}

#[test]
fn a_held_job_replaces_a_failed_instance_at_its_old_revision() {
    let mut world = running_stack();
    world.run(UPGRADE).run("settle\nfail web/1\nsettle");
    assert_eq!((world.ready_count("web"), revisions(&world, "web")), (2, vec![1, 1]));
}

#[test]
fn a_woken_job_starts_nothing_before_its_migration_and_is_rolled_back_if_it_fails() {
    let mut world = running_stack();
    world.run("sleepy web\nscale web 0\nsettle\nscale web 1\nbad web 2 fails").run(UPGRADE).run("settle");
    assert!(has_revision(&world, "migrate", 2) && world.plan("web").placements.is_empty(), "{}", world.show());
    world.run("done migrate/1\nsettle");
    assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::RolledBack), vec![1]));
}

#[test]
fn a_woken_job_is_repaired_without_starting_its_broken_revision() {
    let mut world = three_servers("job web 1 monitor=2s\nsettle\nsleepy web\nscale web 0\nsettle\nbad web 1 fails");
    world.run("scale web 1\nupgrade web image=web:2\nlook");
    assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::Running), vec![2]));
    assert_eq!(world.run("settle").rollout("web"), Some(RolloutState::Done));
}

#[test]
fn a_stopped_dependency_is_named() {
    let mut world = running_stack();
    world.run("stop db\nupgrade web stack=s image=web:2 after=db\nsettle");
    assert_eq!(stuck_reasons(&world.state, &world.state.jobs["web"]), ["it comes after db, which is stopped"]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn no_job_gets_its_new_revision_before_its_dependencies(
        events in prop::collection::vec(prop::sample::select(vec!["", "", "", "tick 1s", "away s1", "back s1", "lose s2", "back s2", "done"]), 0..60),
    ) {
        let mut world = running_stack();
        world.run(UPGRADE);
        let mut has_migrated = false;
        for event in events {
            let is_migrating = has_revision(&world, "migrate", 2) && world.server_of("migrate/1").is_some();
            has_migrated |= event == "done" && is_migrating;
            world.run(match event { "done" if is_migrating => "done migrate/1", "done" => "", other => other }).run("look");
            prop_assert!(!has_revision(&world, "migrate", 2) || world.rollout("db") == Some(RolloutState::Done), "{}", world.show());
            prop_assert!(!has_revision(&world, "web", 2) || has_migrated, "{}", world.show());
        }
    }
}
