//! Tests of which backends server s1 removes from its routes and DNS answers during a manager outage. The job `web` has one
//! instance on each of s1, s2 and s3.

use super::*;
use crate::testing::{self, name};
use model::spec::Protocol;
use std::{net::SocketAddrV4, sync::Arc};

const fn instance(server: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 70, server, 2)
}

fn serving(addresses: &[Ipv4Addr]) -> Status {
    Status { serving: addresses.iter().copied().collect(), ..Status::default() }
}

struct Fixture {
    assignment: Assignment,
    own: Status,
    peers: BTreeMap<Name, PeerRecord>,
    withheld: Withheld,
    now: Instant,
}

impl Fixture {
    /// Creates a fixture in which port 80 routes to all instances, and port 81 only to the one on s2.
    fn new() -> Self {
        let route = |port, servers: &[u8]| Route {
            port,
            protocol: Protocol::Tcp,
            address: None,
            vip: None,
            count: 1,
            except: Vec::new(),
            exclusive: false,
            spread: Default::default(),
            targets: servers.iter().map(|server| SocketAddrV4::new(instance(*server), 80).into()).collect(),
        };
        let mut assignment = testing::assignment(1);
        assignment.network.peers = vec![testing::peer(2), testing::peer(3)].into();
        assignment.routes = Arc::new(vec![route(80, &[1, 2, 3]), route(81, &[2])]);
        let own = serving(&[instance(1)]);
        let mut fixture =
            Self { assignment, own, peers: BTreeMap::new(), withheld: Withheld::default(), now: base::env::timer() };
        fixture.add_name("web", &[1, 2, 3].map(instance));
        fixture.add_name("web-2.web", &[instance(2)]);
        fixture
    }

    fn add_name(&mut self, name: &str, addresses: &[Ipv4Addr]) {
        Arc::make_mut(&mut self.assignment.names).names.insert(name.to_owned(), addresses.to_vec());
    }

    fn report(&mut self, server: &str, status: Status) {
        self.peers.entry(name(server)).or_default().record_status(status, self.now);
    }

    fn probe(&mut self, server: &str, outcomes: &[bool]) {
        outcomes.iter().for_each(|answered| self.peers.entry(name(server)).or_default().record_probe(*answered, self.now));
    }

    /// Recomputes which backends are removed, and returns the numbers of the servers that each of the two ports routes to.
    fn ports(&mut self) -> [Vec<u8>; 2] {
        self.withheld = self.withheld.next(&Backends::of(&self.assignment), &self.own, &self.peers, self.now);
        let mut routes = self.assignment.routes.to_vec();
        self.withheld.filter_routes(&mut routes);
        [0, 1].map(|at| routes[at].targets.iter().map(|target| target.address.ip().octets()[2]).collect())
    }

    fn resolve(&mut self, name: &str) -> Option<Vec<Ipv4Addr>> {
        self.ports();
        self.withheld.filter_names(&self.assignment.names).names.remove(name)
    }
}

#[test]
fn a_silent_server_is_taken_out_after_two_probes_and_is_back_with_its_status() {
    let mut fixture = Fixture::new();
    fixture.report("s3", serving(&[instance(3)]));
    fixture.probe("s2", &[false, true, false]);
    assert_eq!(fixture.ports(), [vec![1, 2, 3], vec![2]]);
    fixture.probe("s2", &[false]);
    assert_eq!(fixture.ports(), [vec![1, 3], vec![]]);
    assert_eq!((fixture.resolve("web"), fixture.resolve("web-2.web")), (Some(vec![instance(1), instance(3)]), None));
    fixture.probe("s2", &[true]);
    assert_eq!(fixture.ports()[0], [1, 3], "its instance may still be starting");
    fixture.report("s2", serving(&[instance(2)]));
    assert_eq!(fixture.ports(), [vec![1, 2, 3], vec![2]]);
    assert_eq!(fixture.withheld, Withheld::default());
}

#[test]
fn a_server_without_an_agent_keeps_the_instances_that_served_last() {
    let mut fixture = Fixture::new();
    fixture.report("s2", serving(&[instance(2)]));
    fixture.report("s3", serving(&[]));
    assert_eq!(fixture.ports()[0], [1, 2]);
    fixture.now += 10 * STATUS_TTL;
    ["s2", "s3"].iter().for_each(|server| fixture.probe(server, &[false; 2]));
    assert_eq!(fixture.ports()[0], [1]);
    ["s2", "s3"].iter().for_each(|server| fixture.probe(server, &[true; 3]));
    assert_eq!(fixture.ports()[0], [1, 2]);
}

#[test]
fn an_isolated_server_prefers_its_own_backends_and_empties_no_list() {
    let mut fixture = Fixture::new();
    ["s2", "s3"].iter().for_each(|server| fixture.probe(server, &[false; 2]));
    assert_eq!(fixture.ports(), [vec![1], vec![2]]);
    assert_eq!(fixture.resolve("web-2.web"), Some(vec![instance(2)]));
    fixture.own = serving(&[]);
    assert_eq!(fixture.ports(), [vec![2, 3], vec![2]]);
    fixture.report("s3", serving(&[instance(3)]));
    assert_eq!(fixture.ports(), [vec![3], vec![2]], "s2 may answer in a moment too");
    fixture.now += ISOLATION_ENDS_AFTER;
    fixture.report("s3", serving(&[instance(3)]));
    assert_eq!(fixture.ports(), [vec![3], vec![]]);
}

#[test]
fn addresses_of_further_networks_and_of_the_host_follow_their_server() {
    let mut fixture = Fixture::new();
    let (lease, host2, host3) = (Ipv4Addr::new(172, 20, 0, 9), Ipv4Addr::new(192, 0, 2, 2), Ipv4Addr::new(192, 0, 2, 3));
    Arc::make_mut(&mut fixture.assignment.names).lease_servers.insert(lease, name("s2"));
    fixture.add_name("db", &[lease]);
    ["exporter", "logger"].iter().for_each(|name| fixture.add_name(name, &[host2, host3]));
    fixture.report("s2", serving(&[lease]));
    fixture.report("s3", Status { stopped_host_names: ["logger".to_owned()].into(), ..Status::default() });
    let all = |fixture: &mut Fixture| ["db", "exporter", "logger"].map(|name| fixture.resolve(name));
    assert_eq!(all(&mut fixture), [Some(vec![lease]), Some(vec![host2, host3]), Some(vec![host2])]);
    fixture.now += STATUS_TTL;
    fixture.probe("s2", &[false; 2]);
    fixture.probe("s3", &[true]);
    assert_eq!(all(&mut fixture), [None, Some(vec![host3]), None]);
}

#[test]
fn a_target_that_is_no_known_instance_is_not_judged_by_a_status() {
    let mut fixture = Fixture::new();
    fixture.assignment.names = Arc::default();
    fixture.report("s2", serving(&[]));
    assert_eq!(fixture.ports(), [vec![1, 2, 3], vec![2]]);
}

#[test]
fn a_target_that_a_partial_table_does_not_name_is_removed_while_it_is_not_ready() {
    let mut fixture = Fixture::new();
    fixture.assignment.names = Arc::new(NameTable { covered: Some([].into()), ..NameTable::default() });
    fixture.report("s2", Status { unready: [instance(2)].into(), ..Status::default() });
    assert_eq!(fixture.ports(), [vec![1, 3], vec![]]);
    fixture.report("s2", serving(&[instance(2)]));
    assert_eq!(fixture.ports(), [vec![1, 2, 3], vec![2]]);
}

#[test]
fn a_saved_set_holds_until_there_is_evidence_and_only_shrinks_with_a_manager() {
    let mut fixture = Fixture::new();
    fixture.probe("s2", &[false; 2]);
    fixture.ports();
    let saved: Withheld = serde_json::from_slice(&serde_json::to_vec(&fixture.withheld).unwrap()).unwrap();
    let mut fixture = Fixture { withheld: saved.clone(), ..Fixture::new() };
    assert_eq!(fixture.ports()[0], [1, 3]);
    fixture.report("s3", serving(&[]));
    assert_eq!(fixture.ports()[0], [1]);
    fixture.withheld.limit_to(&saved);
    assert_eq!((fixture.withheld.stopped.len(), &fixture.withheld.unreachable), (0, &saved.unreachable));
}

#[test]
fn names_of_a_stack_lose_dead_backends_and_stay_listed() {
    let mut fixture = Fixture::new();
    let (starting, host2, host3) = (Ipv4Addr::new(10, 70, 2, 9), Ipv4Addr::new(192, 0, 2, 2), Ipv4Addr::new(192, 0, 2, 3));
    let names = [("api", vec![instance(2), instance(3)]), ("db", vec![starting]), ("node", vec![host2, host3])];
    Arc::make_mut(&mut fixture.assignment.names)
        .stacks
        .insert(name("shop"), names.map(|(key, all)| (key.to_owned(), all)).into());
    let all = |fixture: &mut Fixture| {
        fixture.ports();
        let table = fixture.withheld.filter_names(&fixture.assignment.names);
        ["api", "db", "node"].map(|key| table.stacks["shop"][key].clone())
    };
    fixture.report("s2", serving(&[instance(2)]));
    fixture.report("s3", Status { stopped_host_names: ["shop/node".to_owned()].into(), ..Status::default() });
    assert_eq!(all(&mut fixture), [vec![instance(2)], vec![starting], vec![host2]]);
    fixture.now += STATUS_TTL;
    fixture.probe("s2", &[false; 2]);
    fixture.probe("s3", &[true]);
    assert_eq!(all(&mut fixture), [vec![instance(3)], vec![], vec![host3]], "what is not ready is used if nothing else is left");
}
