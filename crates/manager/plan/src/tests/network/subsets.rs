//! Tests which backends and addresses the servers of a large cluster get, and counts what is sent to them.

use crate::{
    ClusterTables, Refreshed, ServerFeed, apply, propose, routes,
    tests::simulation::{World, name, world},
};
use api::{
    ClusterState, Name,
    assignment::{Assignment, Backend},
    cluster::visits,
    plan::Placement,
    report::{InstanceReport, Report, SectionReport},
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A cluster that counts as large, with the assignments that its agents hold.
struct Cluster {
    world: World,
    tables: ClusterTables,
    agents: BTreeMap<Name, (ServerFeed, Option<Assignment>)>,
}

#[derive(Debug, Default)]
struct Cost {
    woken: usize,
    /// The bytes of all deltas.
    sent: usize,
    visited: usize,
}

fn bytes(value: &impl serde::Serialize) -> usize {
    serde_json::to_vec(value).unwrap().len()
}

impl Cluster {
    fn new(servers: usize, script: &str) -> Self {
        let mut world = world(&(1..=servers).map(|number| format!("server s{number} 256G 256")).collect::<Vec<_>>().join("\n"));
        let mut agents = BTreeMap::new();
        for (server, _) in world.state.servers.clone() {
            let report: Report =
                api::json::from_value(json!({"server": server, "generation": 0, "instances": {}, "images": []})).unwrap();
            world.state.reports.insert(server.clone(), Arc::new(report));
            Arc::make_mut(&mut world.state.servers[&server]).key_fingerprint = format!("{server:0>64}");
            agents.insert(server.clone(), (ServerFeed::new(server, true), None));
        }
        let mut cluster = Self { world, tables: ClusterTables::default(), agents };
        cluster.place(script).report(|_| true);
        cluster
    }

    fn place(&mut self, script: &str) -> &mut Self {
        let world = self.world.run(script);
        world.state = apply(&world.state, &propose(&world.state, world.now, 0));
        self
    }

    /// Reports the instances that are ready, and sends all changes to the agents.
    fn report(&mut self, is_ready: impl Fn(&Placement) -> bool) -> Cost {
        let state = &mut self.world.state;
        let reports: [InstanceReport; 2] =
            ["starting", "healthy"].map(|health| api::json::from_value(json!({"phase": "running", "health": health})).unwrap());
        for one in state.job_plans.values().flat_map(|plan| plan.placements.iter()) {
            Arc::make_mut(&mut state.reports[&one.server]).instances.insert(one.id, reports[usize::from(is_ready(one))].clone());
        }
        state.refresh_index();
        let (before, mut cost) = (visits::total(), Cost::default());
        let impact = self.tables.update_with(state, |_: &ClusterState| true);
        for (feed, held) in self.agents.values_mut() {
            feed.invalidate(&impact);
            cost.woken += usize::from(feed.is_stale());
            match feed.refresh(&self.tables, || 1) {
                Refreshed::First => *held = feed.assignment(),
                Refreshed::Changed(delta) => {
                    cost.sent += bytes(&delta);
                    delta.apply_in_place(held.as_mut().unwrap()).unwrap();
                }
                Refreshed::Unchanged | Refreshed::Removed => {
                    *held = held.take().filter(|own| state.servers.contains_key(&own.server))
                }
            }
        }
        Cost { visited: visits::total() - before, ..cost }
    }

    fn held(&self) -> impl Iterator<Item = &Assignment> {
        self.agents.values().filter_map(|(_, held)| held.as_ref())
    }

    /// Asserts that a new manager would send the same assignments. Returns the bytes that it needs for that.
    fn restart_manager(&self) -> usize {
        let mut tables = ClusterTables::default();
        tables.update_with(&self.world.state, |_: &ClusterState| true);
        let resume = |held: &Assignment| {
            let mut feed = ServerFeed::new(held.server.clone(), true);
            feed.refresh(&tables, || 1);
            let mut first = feed.assignment().unwrap();
            first.omit_server_list(held.server_list_version().unwrap());
            let sent = bytes(&first);
            assert!(first.restore_server_list(held) && first == *held, "{}", held.server);
            sent
        };
        self.held().map(resume).sum()
    }

    /// Asserts that the servers together use all backends of each port, that each has enough, and that the load is even.
    fn assert_balanced(&self) {
        for (at, whole) in routes(&self.world.state, &name("s1")).into_iter().enumerate() {
            let mut loads = BTreeMap::<Backend, f64>::new();
            for own in self.held().map(|held| &held.routes[at].targets) {
                assert!(own.len() >= whole.targets.len().min(4_096), "{} backends of port {}", own.len(), whole.port);
                own.iter().for_each(|backend| *loads.entry(*backend).or_default() += 1.0 / own.len() as f64);
            }
            assert!(loads.keys().eq(BTreeSet::from_iter(&whole.targets)));
            let mean = self.held().count() as f64 / loads.len() as f64;
            assert!(loads.values().all(|load| *load < 1.15 * mean));
        }
        self.restart_manager();
    }
}

#[test]
#[ignore = "long: it plans and routes 42,000 instances"]
fn a_cluster_of_four_times_the_size_sends_as_much_for_a_new_backend_and_for_each_new_session() {
    let [small, large] = [36, 144].map(|servers| {
        let mut cluster = Cluster::new(servers, &format!("job web {} port=80", 232 * servers));
        let cost = cluster.place(&format!("scale web {}", 232 * servers + 1)).report(|_| true);
        let (first, resumed) = (cluster.held().map(bytes).sum::<usize>() / servers, cluster.restart_manager() / servers);
        println!("{servers} servers: {cost:?}; a first session takes {first} bytes, and a later one {resumed}");
        [cost.woken, cost.sent, cost.visited, resumed]
    });
    assert!(small.iter().zip(large).all(|(small, large)| (1..=small * 5 / 4).contains(&large)), "{small:?}, {large:?}");
}

#[test]
fn every_server_forwards_to_all_backends_of_a_job_with_a_thousand_instances() {
    assert!(Cluster::new(16, "job web 1000 port=80").held().all(|held| held.routes[0].targets.len() == 1_000));
}

#[test]
#[ignore = "long: it compares the routes to 8,300 instances six times"]
fn subsets_follow_health_ports_and_servers_and_are_never_empty() {
    let cluster = &mut Cluster::new(36, "job web 8300 port=80 parallel=1");
    let own: BTreeSet<_> = cluster.held().next().unwrap().routes[0].targets.iter().map(|one| *one.address.ip()).collect();
    assert!(own.len() < 4_200);
    let health: [&dyn Fn(&Placement) -> bool; 4] =
        [&|one| one.slot != 7, &|one| !own.contains(&one.address), &|one| one.slot == 7, &|_| true];
    for is_ready in health {
        cluster.report(is_ready);
        cluster.assert_balanced();
    }
    for script in ["upgrade web port=80,81", "delserver s9"] {
        cluster.place(script).report(|_| true);
        cluster.assert_balanced();
    }
    assert!(cluster.held().all(|held| !held.routes[1].targets.is_empty()));
}

#[test]
#[ignore = "long: it compares the routes to 8,300 instances"]
fn a_client_with_affinity_reaches_the_same_instance_through_every_server() {
    let mut cluster = Cluster::new(36, "job web 8300");
    let spec = json!({
        "selector": [{"key": api::resource::vservice::JOB_LABEL, "values": ["web"]}], "spread": "source", "expose": "servers",
        "ports": [{"port": 80}],
    });
    let record = json!({"kind": "vservice", "name": "web", "generation": 1, "created": 1, "changed": 1, "spec": spec});
    let record = crate::admit_record(&cluster.world.state, api::json::from_value(record).unwrap(), None).unwrap();
    cluster.world.state.records.insert(Arc::new(record));
    for ready in [8_300, 8_299] {
        cluster.report(|one| one.slot as usize <= ready);
        cluster.assert_balanced();
        assert!(cluster.held().flat_map(|held| held.routes.iter()).all(|own| (own.targets.len() == ready) == own.vip.is_none()));
    }
}

#[test]
fn a_name_with_more_addresses_than_an_answer_holds_is_divided_among_the_servers() {
    let mut cluster = Cluster::new(36, "job web 8300 alias=www");
    for server in ["s1", "s2"] {
        let asked = SectionReport { applied: 0, observed: json!(["web", "web-07.web", "web-7.web", "www"]) };
        Arc::make_mut(&mut cluster.world.state.reports[server]).sections.insert("names".to_owned(), asked);
    }
    cluster.report(|_| true);
    assert_eq!(cluster.report(|one| one.slot != 8).woken, 1);
    let [one, other] = ["s1", "s2"].map(|server| &cluster.agents[server].1.as_ref().unwrap().names.names);
    assert_eq!(Vec::from_iter(one.keys()), ["web", "web-7.web", "www"]);
    assert!(one["web"] == one["www"] && (4_096..4_200).contains(&one["web"].len()));
    assert_eq!(BTreeSet::from_iter(one["web"].iter().chain(&other["web"])).len(), 8_299);
}

#[test]
fn a_session_gets_the_list_of_servers_if_a_key_has_changed() {
    let mut cluster = Cluster::new(16, "");
    let before = cluster.held().next().unwrap().clone();
    Arc::make_mut(&mut cluster.world.state.servers["s5"]).key_fingerprint = "new".to_owned();
    cluster.report(|_| true);
    let mut first = cluster.held().next().unwrap().clone();
    first.omit_server_list(before.server_list_version().unwrap());
    assert!(!first.restore_server_list(&before) && first.network.mesh.members.contains("new"));
}
