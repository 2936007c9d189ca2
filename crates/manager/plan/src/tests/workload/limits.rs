//! Tests of upgrades within limits, of ordered and exclusive jobs, and of replacements on request.

use super::rollouts::{revisions, run_upgrade, three_servers};
use crate::tests::simulation::World;
use api::plan::{Placement, RolloutState, Wanted};
use serde_json::{Value, json};
use std::sync::Arc;

/// Returns a cluster with the job `web`, which has not been planned yet.
fn with_rules(job: &str, mut update: Value) -> World {
    let mut world = three_servers(&format!("job web {job}"));
    update["monitor"] = json!(0);
    world.change("web", |job| job.update = api::json::from_value(update).unwrap());
    assert_eq!(api::spec::validate::job(&world.state.jobs["web"]), [""; 0]);
    world
}

fn instance(world: &World, slot: u32) -> Placement {
    world.plan("web").placements.iter().find(|one| one.slot == slot).unwrap().clone()
}

fn replace(world: &mut World, slot: u32) -> Placement {
    let id = instance(world, slot).id;
    world.change("web", |job| job.replaced = vec![id]);
    world.converge();
    assert_ne!(instance(world, slot).id, id);
    instance(world, slot)
}

fn oldest_first(world: &World) -> Vec<Placement> {
    let mut all = world.plan("web").placements.to_vec();
    all.sort_by_key(|one| one.id);
    all
}

fn run_while_true(world: &mut World, holds: impl Fn(&World, &[Placement]) -> bool) {
    for _ in 0..100 {
        world.step();
        assert!(holds(world, &oldest_first(world)), "{}", world.show());
    }
}

#[test]
fn an_upgrade_uses_its_limits_and_never_exceeds_them() {
    let cases = [
        ("10", json!({"surge": {"percent": 25}, "unavailable": {"percent": 25}}), 8, 13),
        ("10", json!({"unavailable": {"percent": 1}}), 9, 10),
        ("4", json!({"surge": {"count": 1}}), 4, 5),
        ("3 global=yes", json!({"surge": {"count": 1}}), 3, 4),
        ("3 global=yes", json!({"unavailable": {"percent": 50}}), 1, 3),
    ];
    for (job, rules, fewest, most) in cases {
        let mut world = with_rules(job, rules);
        let seen = run_upgrade(world.run("settle\nupgrade web image=nginx:2"), "web");
        assert!(seen.0 == fewest && seen.1 <= most, "{job}: {seen:?}");
        assert!(revisions(&world, "web").iter().all(|revision| *revision == 2));
    }
}

#[test]
fn a_lack_of_room_fails_the_upgrade_within_its_limits() {
    for (rules, memory, fewest) in [(json!({"surge": {"count": 1}}), "11G", 3), (json!({"unavailable": {"count": 1}}), "64G", 2)]
    {
        let mut world = with_rules("3 memory=10G", rules);
        assert_eq!(run_upgrade(world.run(&format!("settle\nupgrade web memory={memory}")), "web").0, fewest);
        assert_eq!(world.rollout("web"), Some(RolloutState::RolledBack));
    }
}

#[test]
fn an_old_instance_stays_until_the_new_one_is_available() {
    let mut world = with_rules("1", json!({"surge": {"count": 1}, "min_ready": 20_000}));
    run_while_true(world.run("settle\nupgrade web image=nginx:2"), |world, all| {
        all.iter().map(|one| crate::is_available(&world.state, &world.state.jobs["web"], one)).eq([true, false])
    });
    assert_eq!(revisions(world.run("settle"), "web"), [2]);
}

#[test]
fn recreate_never_has_two_revisions() {
    let mut world = with_rules("4", json!({"recreate": true}));
    run_while_true(world.run("settle\nupgrade web image=nginx:2"), |_, all| {
        all.iter().all(|one| one.revision == all[0].revision)
    });
    assert_eq!(revisions(&world, "web"), [2; 4]);
}

#[test]
fn an_ordered_job_starts_upwards_and_upgrades_and_stops_downwards() {
    let mut world = with_rules("3", json!({"ordered": true}));
    run_while_true(&mut world, |world, all| all.iter().all(|one| one.slot as usize <= world.ready_count("web") + 1));
    assert_eq!(run_upgrade(world.run("upgrade web image=nginx:2"), "web"), (2, 3));
    assert!(oldest_first(&world).iter().map(|one| one.slot).eq([3, 2, 1]));
    run_while_true(world.run("scale web 0"), |_, all| all.iter().skip(1).all(|one| one.wanted == Wanted::Run));
    assert!(world.plan("web").placements.is_empty());
}

#[test]
fn a_partition_keeps_its_revision_until_it_is_lowered() {
    let mut world = with_rules("3", json!({"ordered": true, "partition": 2}));
    assert_eq!(revisions(world.run("settle\nupgrade web image=nginx:2\nsettle"), "web"), [1, 1, 2]);
    assert_eq!(replace(&mut world, 1).revision, 1);
    world.change("web", |job| job.update.partition = 0);
    assert_eq!(run_upgrade(&mut world, "web"), (2, 3));
    assert_eq!(revisions(&world, "web"), [2; 3]);
}

#[test]
fn only_a_replaced_instance_gets_the_new_revision() {
    let mut world = with_rules("2", json!({"on_replacement": true}));
    assert_eq!(revisions(world.run("settle\nupgrade web image=nginx:2\nsettle"), "web"), [1, 1]);
    assert_eq!(replace(&mut world, 1).revision, 2);
}

#[test]
fn a_paused_job_grows_at_its_old_revision() {
    let mut world = with_rules("2", json!({"surge": {"count": 1}}));
    assert_eq!(revisions(world.run("settle\nupgrade web image=nginx:2\npause web\nscale web 3\nsettle"), "web"), [1; 3]);
    assert_eq!(revisions(world.run("resume web\nsettle"), "web"), [2; 3]);
}

#[test]
fn an_exclusive_instance_leaves_a_draining_server_but_waits_for_a_lost_one() {
    let mut world = with_rules("1", json!({"exclusive": true}));
    world.run("settle\ndrain s1\nsettle\nlose s2\nsettle");
    assert_eq!(instance(&world, 1).server.as_str(), "s2");
    assert_eq!(replace(&mut world, 1).server.as_str(), "s3");
}

#[test]
fn an_exclusive_slot_waits_for_a_server_that_was_lost_while_its_instance_stopped() {
    for release in ["back s1", "delserver s1", "scale web 0\nsettle\nscale web 1"] {
        let mut world = with_rules("1", json!({"exclusive": true}));
        let id = instance(world.run("settle\nunknown s1"), 1).id;
        world.change("web", |job| job.replaced = vec![id]);
        assert_eq!(instance(world.run("look\nlose s1\nsettle"), 1).id, id);
        assert_eq!(world.plan("web").waiting.len(), 1);
        assert_ne!(instance(world.run(release).run("settle"), 1).id, id);
    }
}

#[test]
fn an_instance_that_was_upgraded_long_ago_may_be_unready_for_a_while() {
    let mut world = with_rules("3", json!({"ordered": true, "partition": 2}));
    world.run("settle\nupgrade web image=nginx:2");
    world.change("web", |job| Arc::make_mut(&mut job.template).restart_in_place = true);
    world.run("settle\ntick 3600s").change("web", |job| job.update.partition = 0);
    assert_eq!(world.run("look\nbusy web/3\nlook\nlook").rollout("web"), Some(RolloutState::Running));
    assert_eq!(world.run("pause web\nsettle\ntick 3600s\nlook").rollout("web"), Some(RolloutState::Running));
    assert_eq!(world.run("resume web\nlook\nlook").rollout("web"), Some(RolloutState::Running));
    assert_eq!(revisions(world.run("well web/3\nsettle"), "web"), [2; 3]);
}

#[test]
fn an_unhealthy_instance_can_stay_in_place() {
    let mut world = three_servers("job web 1");
    world.change("web", |job| Arc::make_mut(&mut job.template).restart_in_place = true);
    let before = instance(world.run("settle"), 1);
    assert_eq!(world.run("sick web/1\nsettle").plan("web").placements.to_vec(), [before]);
}

#[test]
fn the_instances_of_a_task_share_its_total_retries() {
    let mut world = three_servers("job web 2 retries=0 total=1\nsettle\nfail web/1\nsettle");
    assert_eq!(world.plan("web").task.as_ref().unwrap().failure, None);
    let status = world.run("fail web/2\nsettle").plan("web").task.clone().unwrap();
    assert_eq!((status.failure.is_some(), status.failed_attempts), (true, Some(2)));
}

#[test]
fn a_failed_task_can_keep_its_last_instance_without_a_reservation() {
    let mut world = three_servers("job web 2 retries=0 keep=yes");
    world.change("web", |job| Arc::make_mut(&mut job.template).containers[0].limits.memory = Some(api::Bytes(1 << 30)));
    let kept = instance(world.run("settle\nfail web/1\nsettle\ntick 3600s\nsettle"), 1);
    let server = &kept.server;
    assert_eq!(world.state.index().get(server, kept.id).unwrap().memory.0, 0);
    let all = world.run(&format!("unknown {server}\nlook")).plan("web").placements.clone();
    assert!(all.iter().map(|one| one.wanted).eq([Wanted::Run]));
    assert!(world.run(&format!("back {server}\ndrain {server}\nsettle")).plan("web").placements.is_empty());
}
