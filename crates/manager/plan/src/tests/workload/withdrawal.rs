//! Tests that instances are removed from load balancers before they stop, and that jobs with data are replaced one server at a
//! time.

use super::rollouts::{revisions, run_upgrade, three_servers};
use crate::{
    assignment, name_table,
    tests::simulation::{World, name, world},
    withdrawals,
};
use api::{
    Name, Span,
    plan::{Placement, RolloutState, Wanted},
    resource::{Lb, Record, Spec, vservice::JOB_LABEL},
};
use proptest::prelude::*;
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};

/// Adds a resource record without expanding it, so that no containers are created for it.
fn add_record(world: &mut World, spec: Spec) {
    let record = Record {
        name: name("front"),
        generation: 1,
        created: world.now,
        changed: world.now,
        spec,
        image_changed: None,
        history: Vec::new(),
    };
    world.state.records.insert(Arc::new(record));
}

fn add_balancer(world: &mut World, backend: &str) {
    let spec: Lb = api::json::from_value(json!({"port": 80, "backends": [backend]})).unwrap();
    add_record(world, spec.into());
}

fn offer_service(world: &mut World) {
    let mut spec = world.state.jobs["web"].as_ref().clone();
    let offer = api::json::from_value(json!({"port": 80})).unwrap();
    spec.offers.services.insert(name("shop"), offer);
    world.state.jobs.insert(name("web"), Arc::new(spec));
}

fn retired(world: &World) -> Vec<&Placement> {
    world.plan("web").placements.iter().filter(|one| one.wanted != Wanted::Run).collect()
}

/// Plans until an instance is no longer meant to run. Returns, in milliseconds, the timeout for removing it from traffic and the
/// delay that follows.
fn first_withdrawal(world: &mut World) -> Option<(u64, u64)> {
    for _ in 0..20 {
        if retired(world).is_empty() {
            world.step();
        }
    }
    assert!(!retired(world).is_empty(), "{}", world.show());
    withdrawals(&world.state, &BTreeSet::new()).first().map(|one| (one.timeout.0, one.delay.0))
}

#[test]
fn a_replaced_version_behind_a_site_waits_for_the_assets_of_its_pages() {
    for (script, delay) in [("upgrade web image=web:2", 3_000), ("scale web 1", 1_250)] {
        let mut world = three_servers("job web 2\nsettle");
        let spec = json!({"server": "s1", "image": {"name": "nginx"}, "sites": {"a.example": {"backend": "job:web"}}});
        add_record(&mut world, api::json::from_value(json!({"kind": "webserver", "spec": spec})).unwrap());
        world.change("web", |job| (job.update.parallel, job.update.monitor) = (Some(2), Some(Span(0))));
        world.run(script);
        assert_eq!(first_withdrawal(&mut world), Some((6_000, delay)), "{script}");
    }
}

#[test]
fn the_last_instance_of_a_job_waits_for_its_assets_if_another_job_serves_the_site() {
    for (jobs, delay) in [(json!(["web", "stable"]), 3_000), (json!(["web"]), 0)] {
        let mut world = three_servers("job web 1\njob stable 1\nsettle");
        let service = json!({"selector": [{"key": JOB_LABEL, "values": jobs}], "ports": [{"port": 80}]});
        let sites = json!({"a.example": {"backend": "vservice::front:80"}});
        let server = json!({"server": "s1", "image": {"name": "nginx"}, "sites": sites});
        for (kind, spec) in [("vservice", service), ("webserver", server)] {
            add_record(&mut world, api::json::from_value(json!({"kind": kind, "spec": spec})).unwrap());
        }
        world.run("scale web 0");
        assert_eq!(first_withdrawal(&mut world).map(|(_, wait)| wait), Some(delay), "{jobs}");
    }
}

#[test]
fn an_assignment_marks_an_instance_withdrawn_only_after_the_manager_records_it() {
    let mut world = three_servers("job web 3 volume=data\nsettle\nupgrade web volume=data image=web:2\nlook");
    let old = retired(&world)[0].clone();
    let withdrawn = |world: &World| assignment(&world.state, &old.server).unwrap().pods[&old.id].withdrawn;
    assert_eq!((old.wanted, withdrawn(&world)), (Wanted::Drain, Some(false)));
    assert!(!name_table(&world.state).names["web"].contains(&old.address));
    assert_eq!(withdrawals(&world.state, &BTreeSet::new())[0].instances, [old.id]);
    assert_eq!(withdrawals(&world.state, &BTreeSet::from([old.id])), []);
    world.state.withdrawn.insert(old.id);
    assert_eq!(withdrawn(&world), Some(true));
}

#[test]
fn the_wait_depends_on_how_clients_reach_the_job() {
    let table = [
        (3, "", "", Some((1_000, 1_250))),
        (3, "volume=data", "", Some((1_000, 0))),
        (3, "volume=data", "job:other:80", Some((1_000, 0))),
        (3, "volume=data", "job:web:80", Some((6_000, 1_250))),
        (3, "volume=data", "web.app:80", Some((6_000, 1_250))),
        (3, "volume=data", "service:shop", Some((6_000, 1_250))),
        (3, "volume=data port=80", "", Some((6_000, 1_250))),
        (3, "volume=data alias=also", "also.internal:80", Some((6_000, 3_000))),
        (1, "volume=data port=80", "", Some((6_000, 0))),
        (1, "volume=data", "", None),
    ];
    for (count, options, backend, expected) in table {
        let mut world = three_servers(&format!("job web {count} {options}\nsettle\nupgrade web {options} image=web:2"));
        if !backend.is_empty() {
            add_balancer(&mut world, backend);
        }
        if backend.starts_with("service:") {
            offer_service(&mut world);
        }
        assert_eq!(first_withdrawal(&mut world), expected, "{count} {options} {backend}");
    }
}

#[test]
fn the_only_instance_drains_behind_a_balancer() {
    let mut world = three_servers("job web 1 volume=data\nsettle\nupgrade web volume=data image=web:2");
    add_balancer(&mut world, "job:web:80");
    assert_eq!(first_withdrawal(&mut world), Some((6_000, 0)));
}

#[test]
fn scaling_down_and_draining_a_server_withdraw_too() {
    for change in ["scale web 2", "drain s2"] {
        let mut world = three_servers(&format!("job web 3 strategy=spread\nsettle\n{change}"));
        add_balancer(&mut world, "job:web:80");
        assert_eq!(first_withdrawal(&mut world), Some((6_000, 1_250)), "{change}");
    }
}

#[test]
fn an_unhealthy_instance_with_data_stops_at_once() {
    let mut world = three_servers("job web 3 volume=data port=80\nsettle\nsick web/1");
    assert_eq!(first_withdrawal(&mut world), None);
}

#[test]
fn a_lost_server_does_not_hold_a_draining_instance() {
    let mut world = three_servers("job web 3 volume=data port=80\nsettle\nupgrade web volume=data port=80 image=web:2\nlook");
    let server = retired(&world)[0].server.clone();
    world.run(&format!("lose {server}\nlook"));
    assert!(retired(&world).iter().all(|one| one.server != server), "{}", world.show());
}

#[test]
fn a_batch_size_that_the_job_sets_may_span_servers() {
    let mut world =
        three_servers("job web 6 volume=data strategy=spread parallel=4\nsettle\nupgrade web volume=data image=web:2\nlook");
    let servers: BTreeSet<&Name> = retired(&world).iter().map(|one| &one.server).collect();
    assert_eq!((retired(&world).len(), servers.len()), (4, 2), "two whole servers");
    assert_eq!(run_upgrade(&mut world, "web").0, 2);
}

#[test]
fn in_the_host_network_a_replacement_starts_first_only_on_a_server_without_an_instance() {
    for (count, fewest) in [(2, 2), (3, 2)] {
        let mut world = three_servers(&format!("job web {count} network=host\nsettle\nupgrade web network=host image=web:2"));
        assert_eq!(run_upgrade(&mut world, "web").0, fewest);
        assert_eq!(world.notes.iter().any(|note| note.contains("it holds ports of its server")), count == 3);
        assert_eq!((world.rollout("web"), revisions(&world, "web")), (Some(RolloutState::Done), vec![2; count]));
    }
}

/// Runs an upgrade to its end, and calls `check` with the cluster before and after each planning pass.
fn each_step(world: &mut World, mut check: impl FnMut(&World, &World)) {
    for _ in 0..2_000 {
        let before = world.clone();
        let due = world.step().requeue_after;
        check(&before, world);
        if matches!(world.rollout("web"), Some(RolloutState::Done | RolloutState::RolledBack)) {
            return;
        }
        world.now = world.now.after(due.unwrap_or_default().min(Span::millis(500)));
    }
    panic!("the upgrade does not end:\n{}", world.show());
}

fn upgrading(servers: usize, count: usize, options: &str) -> World {
    let servers: String = (1..=servers).map(|number| format!("server s{number} 64G 8\n")).collect();
    world(&format!("{servers}job web {count} {options}\nsettle\nupgrade web {options} image=web:2"))
}

/// Fails the newest instance of revision 2 once `after` instances of that revision are ready, so that the upgrade is rolled back.
fn fail_after(world: &mut World, after: usize) {
    for _ in 0..500 {
        let serving = world.plan("web").placements.iter().filter(|one| one.revision == 2 && world.state.is_ready(one)).count();
        if serving >= after {
            break;
        }
        world.step();
    }
    let newest = world.plan("web").placements.iter().filter(|one| one.revision == 2).max_by_key(|one| one.id).unwrap().slot;
    world.run(&format!("fail web/{newest}"));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_ready_instance_among_others_always_drains_before_it_stops(
        servers in 1usize..5,
        count in 2usize..10,
        options in prop::sample::select(vec!["", "volume=data", "volume=data parallel=3", "network=host", "volume=data monitor=2s"]),
        fails in any::<bool>(),
    ) {
        let mut world = upgrading(servers, count, options);
        if fails {
            fail_after(&mut world, 1);
        }
        each_step(&mut world, |before, after| {
            for old in before.plan("web").placements.iter().filter(|one| one.wanted == Wanted::Run && before.state.is_ready(one)) {
                let now = after.plan("web").placements.iter().find(|one| one.id == old.id).map(|one| one.wanted);
                assert!(matches!(now, Some(Wanted::Run | Wanted::Drain)), "{}---\n{}", before.show(), after.show());
            }
        });
    }
}

/// This test and the next have so few cases that they try all of them.
#[test]
fn a_job_with_data_is_never_down_on_two_servers() {
    for (servers, count) in (2..5).flat_map(|servers| (2..17).map(move |count| (servers, count))) {
        for fails in [false, true] {
            let mut world = upgrading(servers, count, "volume=data strategy=spread monitor=1s");
            if fails {
                fail_after(&mut world, count / 2);
            }
            each_step(&mut world, |before, after| {
                let plan = after.plan("web");
                let was_running = |one: &Placement| {
                    before.plan("web").placements.iter().any(|old| old.id == one.id && old.wanted == Wanted::Run)
                };
                if plan.placements.iter().any(|one| one.wanted == Wanted::Drain && was_running(one)) {
                    let down = plan.placements.iter().filter(|one| one.wanted != Wanted::Run || !after.state.is_ready(one));
                    assert_eq!(down.map(|one| &one.server).collect::<BTreeSet<_>>().len(), 1, "{}", after.show());
                }
            });
        }
    }
}

#[test]
fn instances_in_the_host_network_never_share_a_server_in_an_upgrade() {
    for (count, spare) in (1..6).flat_map(|count| (0..3).map(move |spare| (count, spare))) {
        for parallel in 1..4 {
            let mut world = upgrading(count + spare, count, &format!("network=host parallel={parallel} monitor=1s"));
            each_step(&mut world, |_, after| {
                let placements = &after.plan("web").placements;
                assert_eq!(
                    placements.iter().map(|one| &one.server).collect::<BTreeSet<_>>().len(),
                    placements.len(),
                    "{}",
                    after.show()
                );
            });
            assert_eq!(revisions(&world, "web"), vec![2; count], "{spare} spare servers, {parallel} at once");
        }
    }
}
