//! Checks that everything which follows the cluster state change by change gives the same result as a computation from scratch.

use super::{
    expansion::Expansions,
    random_histories::{events, initial_cluster, is_applicable},
    simulation::{name, world},
};
use crate::{ClusterTables, Refreshed, ServerFeed, propose, propose_with_baseline};
use api::{ClusterState, Name, Timestamp, assignment::Assignment, report::SectionReport};
use proptest::prelude::*;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc};

/// The incremental parts of a manager, and the assignments of its agents.
#[derive(Clone, Default)]
pub struct Follower {
    /// The last state, with its index and baseline.
    last: ClusterState,
    tables: ClusterTables,
    agents: BTreeMap<Name, (ServerFeed, Option<Assignment>)>,
    generation: u64,
}

/// The test clusters cross this size in both directions.
fn is_large(state: &ClusterState) -> bool {
    state.index().count() > 8
}

impl Follower {
    /// Takes the next state, which has neither an index nor a baseline, and compares all results.
    pub fn check(&mut self, scratch: &ClusterState, now: Timestamp) {
        let mut state = ClusterState { last_index: self.last.index(), baseline: self.last.baseline.clone(), ..scratch.clone() };
        state.refresh_index();
        assert_eq!(state.last_index, scratch.index());
        let (proposal, baseline) = propose_with_baseline(&state, now, 7);
        assert_eq!(proposal, propose(scratch, now, 7));
        self.check_assignments(&state);
        self.last = ClusterState { baseline: Some(Arc::new(baseline)), ..state };
    }

    fn check_assignments(&mut self, state: &ClusterState) {
        let (impact, mut fresh) = (self.tables.update_with(state, is_large), ClusterTables::default());
        fresh.update_with(state, is_large);
        self.generation += 1;
        self.agents.retain(|server, _| state.servers.contains_key(server));
        for (server, spec) in &state.servers {
            // The first agent is an old one, and the last ones are too slow to take every change.
            let mut expected = ServerFeed::new(server.clone(), spec.number > 1);
            let (feed, held) = self.agents.entry(server.clone()).or_insert_with(|| (expected.clone(), None));
            feed.invalidate(&impact);
            if spec.number > 3 && !self.generation.is_multiple_of(3) {
                continue;
            }
            let before = held.clone();
            match feed.refresh(&self.tables, || self.generation) {
                Refreshed::First => *held = feed.assignment(),
                Refreshed::Changed(delta) => *held = Some(delta.apply(before.as_ref().unwrap()).unwrap()),
                Refreshed::Unchanged | Refreshed::Removed => {}
            }
            expected.refresh(&fresh, || 1);
            let mut expected = expected.assignment().unwrap();
            expected.number(feed.generation(), before.as_ref());
            assert_eq!(held.as_ref(), Some(&expected));
        }
    }
}

fn ask_for_names(state: &mut ClusterState, server: &str, keys: &[&str]) {
    if let Some(report) = state.reports.get_mut(server) {
        Arc::make_mut(report).sections.insert("names".to_owned(), SectionReport { applied: 0, observed: json!(keys) });
    }
}

/// Events that change names, routes, networks and the set of servers.
fn other_event() -> impl Strategy<Value = String> {
    let all = vec![
        "container c2 port=81 alias=www host=blog.example",
        "container a server=s2 alias=www",
        "container www in=blue avoid=b",
        "rm c2",
        "rm a",
        "rm www",
        "job d 3 port=80 alias=www in=blue",
        "job d 2 stack=shop as=api",
        "job e 2 stack=shop as=api in=blue after=a",
        "upgrade d port=82",
        "sick d/1",
        "fail e/2",
        "deljob d",
        "deljob e",
        "label s2 disk=ssd",
    ];
    prop::sample::select(all).prop_map(str::to_owned)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, max_shrink_iters: 0, cases: ProptestConfig::default().cases / 8, ..ProptestConfig::default() })]

    #[test]
    fn incremental_results_equal_those_from_scratch(start in initial_cluster(), events in events(), others in prop::collection::vec(other_event(), 40), edits in prop::collection::vec(0..60usize, 160)) {
        let mut world = world(&start);
        world.follower = None;
        world.run("network blue\nsettle");
        let (mut follower, mut expansions) = (Follower::default(), Expansions::new());
        let mut edits = edits.into_iter();
        for event in events.iter().zip(&others).flat_map(|(event, other)| [event.as_str(), "look", other, "look"]) {
            if is_applicable(&world, event) {
                world.run(event);
            }
            let mut state = world.state.clone();
            ask_for_names(&mut state, "s2", &["a", "b-1.b", "www", "d", "10.0.2.3", "10.0.1.2"]);
            follower.check(&state, world.now);
            expansions.edit(edits.next().unwrap_or(usize::MAX));
            expansions.check(&world);
        }
    }
}

#[test]
fn a_partial_table_has_only_the_names_that_its_server_asked_for() {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\njob web 9\njob db 1\njob other 1");
    world.run("settle");
    let address = world.plan("db").placements[0].address.to_string();
    ask_for_names(&mut world.state, "s2", &[&address, "missing", "web"]);
    let mut follower = Follower::default();
    follower.check(&world.state, world.now);
    let table = |server: &str| Arc::clone(&follower.agents[&name(server)].1.as_ref().unwrap().names);
    assert_eq!(Vec::from_iter(table("s2").names.keys()), ["db-1.db", "web"]);
    assert_eq!(table("s2").covered, Some([address, "missing".to_owned(), "web".to_owned()].into()));
    assert_eq!(*table("s1"), crate::name_table(&world.state), "an older agent cannot ask, and gets all names");
}

#[test]
fn a_new_count_changes_no_entry_of_the_index() {
    let mut world = world("server s1 8G 4\nserver s2 8G 4\njob web 4");
    let before = world.run("settle").state.index();
    let after = ClusterState { last_index: before.clone(), ..world.run("scale web 5").state.clone() }.index();
    assert_eq!((before.changed_workloads(&after).len(), before.changed_servers(&after).count()), (1, 0));
}
