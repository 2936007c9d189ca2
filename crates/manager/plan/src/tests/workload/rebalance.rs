//! Tests of rebalancing: which instances move, how the planner moves them, and when the manager does so by itself.

use crate::{
    rebalance::{MoveState, Selection, Timer, forecast, left_alone, move_states, next_batch, pause_after_failures},
    tests::simulation::{World, name, world},
};
use api::{
    Span,
    plan::Wanted,
    resource::{Fleet, Record},
    spec::InstanceMove,
};
use proptest::prelude::*;
use std::sync::Arc;

/// Returns a cluster in which `jobs` were placed on s1 and s2 before s3 joined.
fn joined(jobs: &str) -> World {
    world(&format!("server s1 16G 8\nserver s2 16G 8\n{jobs}\nsettle\nserver s3 16G 8\nsettle"))
}

fn request(world: &mut World, moves: &[InstanceMove]) {
    Arc::make_mut(world.state.cluster.as_mut().unwrap()).rebalancing.moves = moves.to_vec();
}

fn request_batch(world: &mut World) -> Vec<InstanceMove> {
    let batch = next_batch(&world.state, Selection::default(), world.now);
    request(world, &batch);
    batch
}

fn states(world: &World, moves: &[InstanceMove]) -> Vec<MoveState> {
    move_states(&world.state, moves, world.now, Span(0))
}

fn ready(world: &World) -> Vec<usize> {
    world.state.jobs.keys().map(|job| world.ready_count(job.as_str())).collect()
}

/// Rebalances as the operation does, and returns the moves. No job may lose a ready instance, and only a job with waiting slots
/// may gain one. The forecast must come true until a waiting slot takes room that a move has freed.
fn rebalance(world: &mut World) -> Vec<String> {
    let (expected, before, mut made) = (forecast(&world.state, Selection::default(), world.now), ready(world), Vec::new());
    let may_gain: Vec<bool> = world.state.jobs.keys().map(|job| !world.plan(job.as_str()).waiting.is_empty()).collect();
    let mut foreseeable = None;
    loop {
        let batch = request_batch(world);
        if batch.is_empty() {
            break;
        }
        assert!(batch.len() <= 4 && made.len() < 200, "{batch:?} after {made:?}");
        for _ in 0..8 {
            let previous = ready(world);
            world.step();
            for ((now, previous), may_gain) in ready(world).into_iter().zip(previous).zip(&may_gain) {
                assert!(now == previous || (*may_gain && now > previous), "{}", world.show());
            }
        }
        assert!(states(world, &batch).iter().all(|state| *state == MoveState::Done), "{batch:?}\n{}", world.show());
        made.extend(batch.iter().map(InstanceMove::to_string));
        request(world, &[]);
        foreseeable = foreseeable.or((ready(world) != before).then_some(made.len()));
    }
    let limit = foreseeable.unwrap_or(usize::MAX);
    let expected: Vec<String> = expected.moves.iter().take(limit).map(InstanceMove::to_string).collect();
    assert_eq!(made[..limit.min(made.len())], expected);
    made
}

fn counts(world: &World, job: &str) -> Vec<usize> {
    let on = |server: &api::Name| world.plan(job).placements.iter().filter(|one| one.server == *server).count();
    world.state.servers.keys().map(on).collect()
}

fn reason(world: &World, job: &str) -> String {
    let all = left_alone(&world.state, Selection { jobs: &[name(job)], ..Selection::default() }, world.now);
    all.into_iter().map(|one| one.reason).collect()
}

#[test]
fn a_job_is_evened_out_with_the_fewest_moves() {
    for options in ["", "memory=64M", "memory=1G", "memory=1G strategy=spread", "restart=on-failure"] {
        let world = &mut joined(&format!("job web 12 {options}"));
        assert_eq!(rebalance(world).len(), 4, "{options}");
        assert_eq!(counts(world, "web"), [4, 4, 4], "{options}");
        assert_eq!((rebalance(world).len(), reason(world, "web").as_str()), (0, ""), "{options}");
    }
}

#[test]
fn a_count_that_the_servers_do_not_divide_comes_to_rest() {
    let world = &mut joined("job web 7");
    assert_eq!((rebalance(world).len(), rebalance(world).len()), (2, 0));
    assert_eq!(counts(world, "web")[2], 2);
}

#[test]
fn jobs_with_one_instance_share_the_new_server() {
    let world = &mut joined("job a 1\njob b 1\njob c 1\njob d 1\njob e 1\njob f 1");
    assert_eq!(rebalance(world).len(), 2);
    assert_eq!(world.state.placements().filter(|(_, one)| one.server == name("s3")).count(), 2);
}

#[test]
fn a_waiting_slot_takes_the_room_that_a_move_frees() {
    let world = &mut world("server s1 2G 8\njob a 2 memory=1G\nsettle\nserver s2 16G 8\njob b 2 memory=512M per=1\nsettle");
    assert_eq!(ready(world), [2, 1]);
    assert_eq!(rebalance(world).len(), 1);
    assert_eq!((counts(world, "a"), counts(world, "b"), ready(world)), (vec![1, 1], vec![1, 1], vec![2, 2]));
}

#[test]
fn nothing_moves_to_a_server_that_cannot_take_it() {
    for (script, expected) in [
        ("server s2 1G 8\njob web 4 memory=2G strategy=spread", "not enough memory"),
        ("job web 4 require=disk:ssd\nsettle\nserver s2 16G 8", "without label disk=ssd"),
        ("server s2 16G 8\njob web 4 on=s1", "not among the servers asked for"),
        ("server s2 16G 8\ncontainer c server=s2\nsettle\njob web 4 avoid=c", "c is there"),
        ("server s2 16G 8\ncontainer c server=s2 memory=12G\nsettle\njob web 4 memory=1G", "s2 is fuller"),
    ] {
        let world = &mut world(&format!("server s1 16G 8 disk=ssd\n{script}\nsettle"));
        assert_eq!(rebalance(world), [""; 0], "{script}");
        assert!(reason(world, "web").contains(expected), "{script}: {}", reason(world, "web"));
    }
    for change in ["drain s3", "lose s3", "away s3"] {
        assert_eq!(rebalance(joined("job web 6").run(change)), [""; 0], "{change}");
    }
}

#[test]
fn jobs_that_must_stay_are_left_alone_with_the_reason() {
    for (script, expected) in [
        ("job web 6 strategy=binpack memory=1G", "binpack"),
        ("job web 6 group=g", "group g"),
        ("job web 6 volume=data", "their data: data"),
        ("job web 6 retries=1", "task"),
        ("job web 2 restart=on-failure\nsettle\ndone web/1\ndone web/2", "have completed"),
        ("job web 6 global=yes", "each server"),
        ("job web 6\nsettle\nupgrade web image=new\npause web", "upgrade is in progress"),
        ("job web 6\nsettle\nbusy web/1", "unhealthy"),
    ] {
        let world = &mut joined(script);
        assert_eq!(rebalance(world), [""; 0], "{script}");
        assert!(reason(world, "web").contains(expected), "{script}: {}", reason(world, "web"));
    }
}

#[test]
fn a_failed_replacement_is_judged_and_not_tried_again() {
    for (fault, expected) in [("fail", "its replacement failed: its program ended"), ("sick", "was not healthy after")] {
        let world = &mut joined("job web 4");
        let batch = request_batch(world);
        let slot = format!("web/{}", batch[0].slot);
        world.run(&format!("look\n{fault} {slot}\nlook\nlook"));
        let next = world.state.next_instance;
        assert_eq!(states(world, &batch) == [MoveState::Starting], fault == "sick");
        world.run("tick 1h\nlook\nlook");
        let [MoveState::Failed(error)] = &states(world, &batch)[..] else { panic!("{}", world.show()) };
        assert!(error.message.contains(expected), "{error}");
        request(world, &[]);
        world.converge();
        assert_eq!((counts(world, "web"), world.state.next_instance), (vec![2, 2, 0], next));
        assert!(world.plan("web").placements.iter().any(|one| one.id == batch[0].instance && one.wanted == Wanted::Run));
    }
}

#[test]
fn completed_slots_neither_move_nor_count() {
    let script = "server s1 16G 8\njob web 6 restart=on-failure\nsettle\ndone web/5\ndone web/6\nsettle\nserver s2 16G 8";
    for (change, expected) in
        [("", vec![4, 2]), ("drain s1\nsettle\nundrain s1", vec![2, 2]), ("lose s1\nsettle\nserver s3 16G 8", vec![2, 2, 2])]
    {
        let world = &mut world(&format!("{script}\n{change}\nsettle"));
        let moves = rebalance(world);
        assert!(moves.len() == 2 && moves[0].contains("web/4") && moves[1].contains("web/3"), "{change}: {moves:?}");
        assert_eq!((counts(world, "web"), world.plan("web").completed.len()), (expected, 2), "{change}");
        assert_eq!((rebalance(world).len(), reason(world, "web").as_str()), (0, ""), "{change}");
    }
}

#[test]
fn a_replacement_that_exits_with_zero_does_not_complete_its_slot() {
    let world = &mut joined("job web 4 restart=on-failure");
    let batch = request_batch(world);
    world.run(&format!("look\ndone web/{}\nlook\nlook", batch[0].slot));
    assert!(format!("{:?}", states(world, &batch)).contains("its replacement exited"), "{}", world.show());
    request(world, &[]);
    world.converge();
    assert_eq!((counts(world, "web"), ready(world), world.plan("web").completed.len()), (vec![2, 2, 0], vec![4], 0));
}

#[test]
fn a_slot_that_completes_ends_its_move() {
    let world = &mut joined("job web 4 restart=on-failure");
    let batch = request_batch(world);
    world.run(&format!("done web/{}\nsettle", batch[0].slot));
    assert!(format!("{:?}", states(world, &batch)).contains("has completed meanwhile"), "{}", world.show());
    assert_eq!(counts(world, "web"), [2, 2, 0]);
}

#[test]
fn other_changes_take_precedence_over_a_move() {
    for (change, expected) in [
        ("upgrade web image=new", "an upgrade began"),
        ("scale web 1", "scaled down"),
        ("drain s3", "s3 is draining"),
        ("lose s3", "because s3 is lost"),
        ("deljob web", "deleted"),
    ] {
        let world = &mut joined("job web 4");
        let batch = request_batch(world);
        world.run(&format!("look\n{change}\nlook"));
        let state = format!("{:?}", states(world, &batch));
        assert!(state.contains(expected), "{change}: {state}");
        world.converge();
    }
}

#[test]
fn a_move_survives_the_silence_after_a_managers_start() {
    let world = &mut joined("job web 4");
    let batch = request_batch(world);
    world.run("look");
    let next = world.state.next_instance;
    world.run("unknown s1\nunknown s2\nunknown s3\ntick 1h\nlook\nback s1\nback s2\nlook\nlook");
    assert_eq!(states(world, &batch), [MoveState::Starting]);
    world.run("back s3\nsettle");
    assert_eq!((states(world, &batch), world.state.next_instance), (vec![MoveState::Done], next));
}

/// Lets time pass, and returns the servers that may receive instances if a check is due.
fn check(timer: &mut Timer, world: &mut World, script: &str) -> Option<String> {
    const AFTER: Span = Span::seconds(60);
    world.run(script);
    timer.observe(&world.state, world.now);
    let targets = (timer.due(AFTER) <= world.now).then(|| timer.check(&world.state, AFTER, world.now))?;
    Some(targets.iter().map(api::Name::as_str).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_server_receives_instances_only_after_an_uninterrupted_time_in_service() {
    let (timer, world) = (&mut Timer::default(), &mut joined(""));
    assert_eq!(check(timer, world, "").as_deref(), Some(""));
    assert_eq!(check(timer, world, "tick 50s\nlose s3"), None);
    assert_eq!(check(timer, world, "tick 5s\nback s3"), None);
    assert_eq!(check(timer, world, "tick 5s").as_deref(), Some("s1 s2"));
    assert_eq!(check(timer, world, "tick 54s"), None);
    assert_eq!(check(timer, world, "tick 1s").as_deref(), Some("s1 s2 s3"));
    assert_eq!(check(timer, world, "tick 59s\ndrain s2"), None);
    assert_eq!(check(timer, world, "tick 59s"), None, "a drain postpones the check");
    assert_eq!(check(timer, world, "tick 1s").as_deref(), Some("s1 s3"));
    assert_eq!([0, 1, 2, 99].map(|failures| pause_after_failures(Span(10), failures).0), [0, 20, 40, 640]);
}

#[test]
fn servers_that_a_fleet_may_remove_receive_nothing_automatically() {
    for (min, expected) in [(0, "s1 s2"), (1, "s1 s2 s3")] {
        let (timer, world) = (&mut Timer::default(), &mut joined(""));
        let (spec, now) = (Fleet::new("sandbox", min, 3).into(), world.now);
        let record = Record {
            name: name("extra"),
            generation: 1,
            created: now,
            changed: now,
            spec,
            image_changed: None,
            history: Vec::new(),
        };
        world.state.records.insert(Arc::new(record));
        check(timer, world, "label s3 roost-fleet=extra");
        assert_eq!(check(timer, world, "tick 60s").as_deref(), Some(expected));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_rebalance_always_ends_and_makes_no_job_less_even(
        sizes in prop::collection::vec(2..24u32, 2..6),
        jobs in prop::collection::vec((1..7u32, 0..6usize), 1..5),
    ) {
        const OPTIONS: [&str; 6] = ["", "memory=1G", "memory=3G", "cpu=1 strategy=spread", "memory=512M per=2", "avoid=j0"];
        let servers: Vec<String> = sizes.iter().enumerate().map(|(at, size)| format!("server s{at} {size}G 8\n")).collect();
        let script: String = jobs.iter().enumerate().map(|(at, (count, kind))| format!("job j{at} {count} {}\n", OPTIONS[*kind])).collect();
        let (first, later) = servers.split_at(servers.len() / 2);
        let world = &mut world(&format!("{}{script}settle\n{}settle", first.concat(), later.concat()));
        let unevenness = |world: &World| -> Vec<usize> {
            world.state.jobs.keys().map(|job| counts(world, job.as_str()).iter().map(|count| count * count).sum()).collect()
        };
        let (before, ready_before) = (unevenness(world), ready(world));
        rebalance(world);
        // The measure compares only jobs of the same size, so it leaves out those whose waiting slots have found room.
        for (job, after) in unevenness(world).into_iter().enumerate() {
            prop_assert!(after <= before[job] || ready(world)[job] > ready_before[job], "{}", world.show());
        }
        prop_assert!(rebalance(world).is_empty());
    }
}
