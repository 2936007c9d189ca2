//! Compares what the summary of a large job says with what its instances say.

use super::simulation::{name, world};
use crate::diagnosis::of_job_sampling;
use api::{ClusterState, Timestamp};
use std::collections::BTreeMap;

fn facts(state: &ClusterState, now: Timestamp) -> String {
    let (job, mut counts) = (name("web"), BTreeMap::new());
    let diagnosis = of_job_sampling(state, &state.jobs[&job], now, &mut |one, found, count| {
        counts.entry((one.revision, found.diagnosis.state, found.is_recovering)).or_insert((one.id, 0)).1 += count;
    });
    format!("{diagnosis:?} {counts:?} {:?} {:?}", state.placed_revisions(&job), state.servers_of_job(&job))
}

#[test]
fn a_summary_follows_failures_a_lost_server_an_upgrade_and_scaling() {
    let (mut world, mut last) = (world("server s1 64G 64\nserver s2 64G 64\nserver s3 64G 64"), ClusterState::default());
    world.follower = None;
    let events = "job web 70,fail web/1,sick web/65,lose s2,back s2,upgrade web image=nginx:2,scale web 3,tick 20s,scale web 80";
    for event in events.split(',').flat_map(|event| [event, "look", "look", "look", "look", "look", "look"]) {
        world.run(event);
        last = ClusterState { summaries: last.summaries, last_index: last.last_index, ..world.state.clone() };
        let expected = facts(&world.state, world.now);
        assert_eq!(facts(&last, world.now), expected, "an outdated summary is not used");
        last.refresh_index();
        last.refresh_summaries();
        assert_eq!(facts(&last, world.now), expected);
        assert_eq!(last.sample_slots(&name("web")).is_some(), world.plan("web").placements.len() >= 64);
    }
}
