//! Tests the steps of a database with automatic fail-over.

use super::{
    proxy_instances::{put, run},
    simulation::{World, name, world},
};
use crate::{
    alerts::{Measured, StandbyGaps},
    db_failover::{self, Cause, Observation, Step},
};
use api::{
    Span,
    problem::ProblemCode::{DatabaseUnwritable, FailoverImpossible},
    resource::{
        Db, Record,
        db::StandbyState::{self, Detached, Joining, Synchronous, TakingOver},
    },
    volume::Role,
};
use serde_json::json;
use std::sync::Arc;

const HEALTHY: Observation = Observation {
    has_lease_ended: false,
    silent: None,
    unlinked: None,
    stalled: None,
    alone: None,
    without_commit: None,
    delay: Span(0),
    failovers: None,
};
const LOST: Observation = Observation { has_lease_ended: true, silent: Some(Span::seconds(6)), ..HEALTHY };
const UNLINKED: Observation = Observation { unlinked: Some(Span::seconds(3)), ..HEALTHY };

/// Returns a cluster with the database `db` on s1, whose replica on s2 is in this state.
fn cluster(failover: &str, standby: StandbyState) -> World {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4\nsettle");
    let spec = json!({"engine": "mysql", "server": "s1", "replica": "s2", "failover": failover, "image": {"name": "db"}});
    put(&mut world, "db", "db", spec).unwrap();
    let (record, db) = db_failover::automatic(&world.state).next().unwrap();
    let record = Record { spec: db_failover::with_state(&world.state, db, standby).into(), ..record.clone() };
    world.state.records.insert(Arc::new(record));
    world
}

fn db(world: &World) -> &Db {
    db_failover::automatic(&world.state).next().unwrap().1
}

fn step(world: &World, seen: Observation) -> Option<Step> {
    db_failover::next_step(&world.state, &name("db"), db(world), &seen)
}

#[test]
fn only_a_synchronous_replica_takes_over() {
    let steps = [Detached, Joining, Synchronous].map(|standby| step(&cluster("auto", standby), LOST));
    assert_eq!(steps, [None, None, Some(Step::TakeOver(Cause::LeaseEnded))]);
    let world = cluster("auto", Joining);
    assert!(db_failover::promoted(&world.state, db(&world), false, world.now).is_empty());
}

#[test]
fn a_replica_joins_before_it_is_confirmed() {
    let steps = [Detached, Joining, Synchronous].map(|standby| step(&cluster("auto", standby), HEALTHY));
    assert_eq!(steps, [Some(Step::Join), Some(Step::Confirm), None]);
}

#[test]
fn a_replica_that_does_not_acknowledge_is_detached_and_only_the_strict_mode_still_waits() {
    for (mode, waits) in [("auto", false), ("strict", true)] {
        assert_eq!(step(&cluster(mode, Synchronous), UNLINKED), Some(Step::Detach));
        let detached = cluster(mode, Detached);
        assert_eq!((db(&detached).waits_for_replica(), step(&detached, LOST)), (waits, None));
    }
}

#[test]
fn a_recovered_store_does_not_vouch_for_the_replica() {
    let mut world = cluster("auto", Synchronous);
    Arc::make_mut(&mut world.state.lost_ids).skipped.push(100..200);
    assert_eq!([step(&world, LOST), step(&world, HEALTHY)], [None, Some(Step::Detach)]);
}

#[test]
fn a_replica_is_replaced_only_while_the_primary_works() {
    let (mut world, alone) = (cluster("auto", Detached), Some(Span::seconds(300)));
    run(&mut world, "lose s2");
    assert_eq!(step(&world, Observation { alone: Some(Span::seconds(299)), ..UNLINKED }), None);
    assert_eq!(step(&world, Observation { alone, ..UNLINKED }), Some(Step::Replace(vec![name("s3")])));
    assert_eq!(step(&world, Observation { alone, ..LOST }), None);
}

#[test]
fn the_place_of_the_replica_is_kept_for_a_server_that_has_not_reported_since_its_return() {
    let mut world = cluster("auto", Detached);
    let alone = db_failover::with_replica(db(&world), None, world.now);
    let seen = Observation { alone: Some(Span::seconds(30)), ..UNLINKED };
    let is_replaced = |world: &World| db_failover::next_step(&world.state, &name("db"), &alone, &seen).is_some();
    assert!(is_replaced(&world));
    world.state.reports.remove(&name("s2"));
    assert!(!is_replaced(&world));
}

#[test]
fn a_new_primary_does_not_wait_for_a_server_that_is_alive_and_receives_nothing() {
    let mut world = cluster("auto", Synchronous);
    assert!(db_failover::ignores_predecessor(&world.state, &name("db-replica"), &name("s2")));
    assert!(!db_failover::ignores_predecessor(&world.state, &name("db"), &name("s1")));
    assert!(!Observation::is_alone(&world.state, &name("db"), db(&world)));
    Arc::make_mut(world.state.reports.get_mut(&name("s2")).unwrap()).instances.clear();
    assert!(Observation::is_alone(&world.state, &name("db"), db(&world)));
    let seen = Observation { alone: Some(Span::seconds(300)), ..HEALTHY };
    assert_eq!(step(&world, seen), Some(Step::Replace(vec![name("s3")])));
}

#[test]
fn a_long_copy_does_not_count_as_a_broken_replica() {
    let (world, long) = (cluster("auto", Detached), Some(Span::seconds(3_600)));
    assert_eq!(step(&world, Observation { unlinked: long, ..HEALTHY }), None);
    assert!(matches!(step(&world, Observation { unlinked: long, stalled: long, ..HEALTHY }), Some(Step::Replace(_))));
}

#[test]
fn an_agent_of_an_earlier_release_gets_no_database_with_automatic_fail_over() {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\nsettle");
    "0.2.0".clone_into(&mut Arc::make_mut(world.state.servers.get_mut(&name("s2")).unwrap()).facts.version);
    let spec = json!({"engine": "mysql", "server": "s1", "replica": "s2", "failover": "auto", "image": {"name": "db"}});
    assert!(put(&mut world, "db", "db", spec).unwrap_err().message.contains("on s2 is too old"));
}

#[test]
fn nothing_renews_the_lease_while_the_replica_takes_over() {
    for (standby, renews, role) in [(Synchronous, true, Role::Copy), (TakingOver, false, Role::Pending)] {
        let world = cluster("auto", standby);
        assert_eq!(db_failover::may_renew(db(&world), &name("s1"), db_failover::epoch(db(&world))), renews);
        assert_eq!(db_failover::assigned_leases(&world.state, &name("s2"))["db.db"].volume.role, role);
    }
}

#[test]
fn a_switch_needs_no_room_for_a_second_container_but_a_larger_limit_does() {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\nsettle");
    let spec = json!({
        "engine": "mysql", "server": "s1", "replica": "s2", "failover": "auto", "image": {"name": "db"},
        "limits": {"memory": 5_u64 << 30},
    });
    put(&mut world, "db", "db", spec).unwrap();
    let inherits = |world: &World| world.state.containers.values().any(|one| db_failover::inherits_place(&world.state, one));
    assert!(!inherits(&world));
    world.now = world.now.after(Span::seconds(1));
    let (record, before) = db_failover::automatic(&world.state).next().unwrap();
    let synchronous = db_failover::with_state(&world.state, before, Synchronous);
    let swapped = db_failover::promoted(&world.state, &synchronous, true, world.now).remove(0);
    let record = Record { spec: swapped.into(), ..record.clone() };
    world.state.records.insert(Arc::new(record));
    run(&mut world, "");
    let server = |container: &str| world.state.container_plans[container].placement.as_ref().unwrap().server.to_string();
    assert_eq!([server("db"), server("db-replica")], ["s2", "s1"]);
    assert!(inherits(&world));
    let mut larger = api::spec::ContainerSpec::clone(&world.state.containers["db"]);
    Arc::make_mut(&mut larger.template).containers[0].limits.memory = Some(api::Bytes(9 << 30));
    assert!(!db_failover::inherits_place(&world.state, &larger));
}

#[test]
fn a_missing_replica_becomes_a_problem_after_a_while() {
    let problems = |world: &World| {
        let mut gaps = StandbyGaps::default();
        [0, 15, 120].map(|seconds| {
            let mut measured = Measured::default();
            gaps.report(&world.state, &[].into(), world.now.after(Span::seconds(seconds)), &mut measured);
            Vec::from_iter(measured.problems.iter().map(|problem| problem.code))
        })
    };
    assert_eq!(problems(&cluster("auto", Detached)), [vec![], vec![], vec![FailoverImpossible]]);
    let mut strict = cluster("strict", Synchronous);
    assert!(problems(&strict).iter().all(Vec::is_empty));
    run(&mut strict, "lose s2");
    assert_eq!(problems(&strict), [vec![], vec![DatabaseUnwritable], vec![DatabaseUnwritable, FailoverImpossible]]);
}

#[test]
fn why_suggests_a_promotion_only_if_nothing_takes_over() {
    let suggests = [Detached, Synchronous].map(|standby| {
        let mut world = cluster("auto", standby);
        run(&mut world, "lose s1");
        crate::why(&world.state, &"db".parse().unwrap(), world.now).unwrap().fix.unwrap().contains("db promote")
    });
    assert_eq!(suggests, [true, false]);
}

#[test]
fn delays_lengthen_the_waits_for_a_primary_and_for_its_replica() {
    let (world, delay) = (cluster("auto", Synchronous), Span::seconds(2));
    let silent = |seconds| step(&world, Observation { silent: Some(Span::seconds(seconds)), delay, ..HEALTHY });
    assert_eq!([20, 21].map(silent), [None, Some(Step::TakeOver(Cause::Silence))]);
    let unlinked = |seconds| step(&world, Observation { unlinked: Some(Span::seconds(seconds)), delay, ..HEALTHY });
    assert_eq!([8, 9].map(unlinked), [None, Some(Step::Detach)]);
}

#[test]
fn repeated_failovers_from_silent_primaries_back_off_but_a_lost_server_does_not_wait() {
    let world = cluster("auto", Synchronous);
    let after = |seen, count, seconds| {
        let failovers = Some(db_failover::SilentFailovers { count, since_last: Span::seconds(seconds) });
        step(&world, Observation { failovers, ..seen }).is_some()
    };
    let silent = Observation { silent: Some(Span::seconds(60)), ..HEALTHY };
    let cases = [(1, 59), (1, 60), (3, 239), (3, 240), (99, 959), (99, 960)];
    assert_eq!(cases.map(|(count, seconds)| after(silent, count, seconds)), [false, true, false, true, false, true]);
    assert!(after(LOST, 3, 0));
}
