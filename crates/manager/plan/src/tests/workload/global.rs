//! Tests of global jobs, stopped jobs and paused rollouts.

use super::rollouts::{revisions, three_servers};
use crate::tests::simulation::World;
use api::plan::RolloutState;

/// Returns the server and the id of each of the job's instances.
fn instances(world: &World, job: &str) -> Vec<(String, u64)> {
    let mut all: Vec<_> = world.plan(job).placements.iter().map(|one| (one.server.to_string(), one.id.0)).collect();
    all.sort();
    all
}

#[test]
fn a_global_job_follows_servers_without_touching_its_other_instances() {
    let mut world = three_servers("job log 1 global=yes\nsettle");
    let first = instances(&world, "log");
    assert_eq!(first.iter().map(|(server, _)| server.as_str()).collect::<Vec<_>>(), ["s1", "s2", "s3"]);
    world.run("server s4 16G 4\nsettle");
    assert_eq!((world.server_of("log/4").as_deref(), &instances(&world, "log")[..3]), (Some("s4"), &first[..]));
    let others = [first[2].clone(), instances(&world, "log")[3].clone()];
    world.run("drain s1\nlose s2\nsettle");
    assert_eq!(instances(&world, "log"), others);
    assert!(world.why("log").starts_with("log has 2 of 2 instances healthy"), "{}", world.why("log"));
    world.run("undrain s1\nback s2\nupgrade log image=log:2\nsettle");
    assert_eq!((world.rollout("log"), revisions(&world, "log")), (Some(RolloutState::Done), vec![2; 4]));
}

#[test]
fn a_global_job_runs_only_where_its_rules_allow() {
    let mut world = three_servers("job log 1 global=yes require=disk:fast\nsettle");
    assert_eq!(world.ready_count("log"), 0);
    world.run("label s2 disk=fast\nsettle");
    assert_eq!((world.ready_count("log"), world.server_of("log/2").as_deref()), (1, Some("s2")));
}

#[test]
fn a_stopped_job_has_no_instances_and_gets_them_back() {
    let mut world = three_servers("job web 3\nsettle\nstop web\nsettle");
    assert!(world.plan("web").placements.is_empty() && world.why("web").starts_with("web is stopped"));
    assert_eq!(world.run("start web\nsettle").ready_count("web"), 3);
}

#[test]
fn a_paused_rollout_finishes_its_batch_and_starts_no_other() {
    let mut world = three_servers("job web 4\nsettle\nupgrade web image=web:2\nlook\npause web\nsettle\ntick 1h\nsettle");
    assert_eq!(revisions(&world, "web").iter().filter(|revision| **revision == 2).count(), 1);
    assert_eq!((world.rollout("web"), world.ready_count("web")), (Some(RolloutState::Running), 4));
    world.run("resume web\nsettle");
    assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::Done), vec![2; 4]));
}

#[test]
fn a_locally_published_port_leads_only_to_the_servers_own_instance() {
    let mut world = three_servers("job log 1 global=yes port=8080");
    world.change("log", |job| std::sync::Arc::make_mut(&mut job.template).publish_locally = true);
    assert_eq!(instances(world.run("settle"), "log").len(), 3);
    for one in &world.plan("log").placements {
        let routes = crate::routes(&world.state, &one.server);
        assert!(routes[0].targets.iter().map(|target| *target.address.ip()).eq([one.address]));
    }
}
