//! Compares planning by slot with planning each job as a whole, for jobs that are large enough to have slots that are not open.

use super::{
    random_histories::is_applicable,
    simulation::{World, world},
};
use crate::{propose, propose_with_baseline};
use api::{
    ClusterState,
    cluster::{state::Baseline, visits},
    spec::UpdateRules,
};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::sync::Arc;

fn update_rules() -> Vec<Value> {
    vec![
        json!({"monitor": 0}),
        json!({"monitor": 300, "parallel": 9}),
        json!({"monitor": 0, "parallel": 2, "interval": 400}),
        json!({"monitor": 0, "surge": {"percent": 25}, "unavailable": {"percent": 25}, "no_rollback": true}),
        json!({"monitor": 300, "surge": {"count": 8}}),
        json!({"monitor": 0, "unavailable": {"count": 7}}),
    ]
}

/// Returns a cluster with the job `a`. Its servers have 100G in all.
fn cluster(job: &str, rules: &Value, restarts_in_place: bool) -> World {
    let mut world =
        world(&format!("server s1 20G 8\nserver s2 20G 8\nserver s3 20G 8\nserver s4 40G 8\nnetwork blue\njob a {job}"));
    world.follower = None;
    world.change("a", |job| {
        job.update = api::json::from_value::<UpdateRules>(rules.clone()).unwrap();
        Arc::make_mut(&mut job.template).restart_in_place = restarts_in_place;
    });
    world
}

fn event() -> impl Strategy<Value = String> {
    let any = |all: &'static [&'static str]| prop::sample::select(all);
    prop_oneof![
        2 => (0u32..60).prop_map(|count| format!("scale a {count}")),
        3 => any(&["memory=1G", "memory=2G", "in=blue", "stack=shop as=api in=blue"]).prop_map(|new| format!("upgrade a {new}")),
        1 => (2u32..5, any(&["fails", "hangs"])).prop_map(|(revision, how)| format!("bad a {revision} {how}")),
        4 => (any(&["fail", "sick", "busy", "well", "done"]), 1u32..40).prop_map(|(verb, slot)| format!("{verb} a/{slot}")),
        2 => (any(&["lose", "away", "unknown", "slow", "drain"]), 1..5).prop_map(|(verb, server)| format!("{verb} s{server}")),
        4 => (1..5).prop_map(|server| format!("back s{server}\nundrain s{server}")),
        2 => any(&["stop a", "start a", "start a", "pause a", "resume a", "resume a", "tick 2s", "tick 70s"]).prop_map(str::to_owned),
        20 => Just("tick 50ms".to_owned()),
    ]
}

/// Plans from `baseline`, compares the result with that from scratch, and returns the next baseline and the visited instances.
fn compare(world: &World, baseline: Option<&Arc<Baseline>>) -> (Arc<Baseline>, usize) {
    let last_index = baseline.map(|old| old.state.index()).unwrap_or_default();
    let (state, before) = (ClusterState { baseline: baseline.cloned(), last_index, ..world.state.clone() }, visits::total());
    let (proposal, next) = propose_with_baseline(&state, world.now, 7);
    let visited = visits::total() - before;
    assert_eq!(proposal, propose(&world.state, world.now, 7), "{}", world.show());
    assert_eq!(next.classes, propose_with_baseline(&world.state, world.now, 7).1.classes);
    (Arc::new(next), visited)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, max_shrink_iters: 300, cases: ProptestConfig::default().cases / 8, ..ProptestConfig::default() })]

    #[test]
    fn plans_by_slot_equal_plans_from_scratch(
        job in prop::sample::select(&["40 memory=1G", "40 per=12", "30 in=blue", "40 restart=on-failure", "45 memory=2G strategy=binpack"][..]),
        rules in prop::sample::select(update_rules()),
        restarts_in_place in any::<bool>(),
        events in prop::collection::vec((event(), prop::bool::weighted(0.8)), 1..70),
    ) {
        let (mut world, mut baseline) = (cluster(job, &rules, restarts_in_place), None);
        for (event, keeps_baseline) in events {
            if is_applicable(&world, &event) {
                world.run(&event);
                world.change("a", |job| Arc::make_mut(&mut job.template).restart_in_place = restarts_in_place);
            }
            let (next, _) = compare(&world, baseline.as_ref());
            baseline = Some(next).filter(|_| keeps_baseline).or(baseline);
            // When a paused upgrade ends, its kept revision is cleared one pass later, which `step` would refuse.
            world.accept(propose(&world.state, world.now, 0));
        }
    }
}

#[test]
fn a_pass_does_not_visit_the_instances_that_an_upgrade_waits_for() {
    for rules in update_rules() {
        let [few, many] = ["60", "600"].map(|count| {
            let mut world = cluster(count, &rules, false);
            world.run("look\nlook\nlook\nbad a 2 hangs\nupgrade a\nlook\nlook\nlook\nlook\nlook\nlook");
            compare(&world, Some(&compare(&world, None).0)).1
        });
        assert!((1..=2 * few).contains(&many), "{rules}: {few} visits for 60 instances, and {many} for 600");
    }
}
