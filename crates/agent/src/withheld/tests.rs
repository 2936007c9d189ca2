//! Server s1 decides about the job `web`, which has one instance on each of s1, s2 and s3.

use super::*;
use crate::testing::{self, name};
use api::spec::Protocol;
use std::{net::SocketAddrV4, sync::Arc};

const fn instance(server: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 70, server, 2)
}

fn serving(addresses: &[Ipv4Addr]) -> Status {
    Status { serving: addresses.iter().copied().collect(), ..Status::default() }
}

struct Scene {
    told: Assignment,
    own: Status,
    peers: BTreeMap<Name, PeerRecord>,
    withheld: Withheld,
    now: Instant,
}

impl Scene {
    /// Port 80 leads to all instances, and port 81 only to the one on s2.
    fn new() -> Self {
        let route = |port, servers: &[u8]| Route {
            port,
            protocol: Protocol::Tcp,
            address: None,
            vip: None,
            count: 1,
            except: Vec::new(),
            spread: Default::default(),
            targets: servers.iter().map(|server| SocketAddrV4::new(instance(*server), 80).into()).collect(),
        };
        let mut told = testing::assignment(1);
        told.network.peers = vec![testing::peer(2), testing::peer(3)];
        told.routes = Arc::new(vec![route(80, &[1, 2, 3]), route(81, &[2])]);
        let own = serving(&[instance(1)]);
        let mut scene = Self { told, own, peers: BTreeMap::new(), withheld: Withheld::default(), now: base::env::timer() };
        scene.add_name("web", &[1, 2, 3].map(instance));
        scene.add_name("web-2.web", &[instance(2)]);
        scene
    }

    fn add_name(&mut self, name: &str, addresses: &[Ipv4Addr]) {
        Arc::make_mut(&mut self.told.names).names.insert(name.to_owned(), addresses.to_vec());
    }

    fn report(&mut self, server: &str, status: Status) {
        self.peers.entry(name(server)).or_default().reported(status, self.now);
    }

    fn probe(&mut self, server: &str, outcomes: &[bool]) {
        outcomes.iter().for_each(|answered| self.peers.entry(name(server)).or_default().probed(*answered, self.now));
    }

    /// Decides, and returns the servers behind each port.
    fn ports(&mut self) -> [Vec<u8>; 2] {
        self.withheld = self.withheld.next(&self.told, &self.own, &self.peers, self.now);
        let mut routes = self.told.routes.to_vec();
        self.withheld.filter_routes(&mut routes);
        [0, 1].map(|at| routes[at].targets.iter().map(|target| target.address.ip().octets()[2]).collect())
    }

    fn resolve(&mut self, name: &str) -> Option<Vec<Ipv4Addr>> {
        self.ports();
        self.withheld.filter_names(&self.told.names).names.remove(name)
    }
}

#[test]
fn a_silent_server_is_taken_out_after_two_probes_and_is_back_with_its_status() {
    let mut scene = Scene::new();
    scene.report("s3", serving(&[instance(3)]));
    scene.probe("s2", &[false, true, false]);
    assert_eq!(scene.ports(), [vec![1, 2, 3], vec![2]]);
    scene.probe("s2", &[false]);
    assert_eq!(scene.ports(), [vec![1, 3], vec![]]);
    assert_eq!((scene.resolve("web"), scene.resolve("web-2.web")), (Some(vec![instance(1), instance(3)]), None));
    scene.probe("s2", &[true]);
    assert_eq!(scene.ports()[0], [1, 3], "its instance may still be starting");
    scene.report("s2", serving(&[instance(2)]));
    assert_eq!(scene.ports(), [vec![1, 2, 3], vec![2]]);
    assert_eq!(scene.withheld, Withheld::default());
}

#[test]
fn a_server_without_an_agent_keeps_the_instances_that_served_last() {
    let mut scene = Scene::new();
    scene.report("s2", serving(&[instance(2)]));
    scene.report("s3", serving(&[]));
    assert_eq!(scene.ports()[0], [1, 2]);
    scene.now += 10 * FRESH;
    ["s2", "s3"].iter().for_each(|server| scene.probe(server, &[false; 2]));
    assert_eq!(scene.ports()[0], [1]);
    ["s2", "s3"].iter().for_each(|server| scene.probe(server, &[true; 3]));
    assert_eq!(scene.ports()[0], [1, 2]);
}

#[test]
fn an_isolated_server_prefers_its_own_backends_and_empties_no_list() {
    let mut scene = Scene::new();
    ["s2", "s3"].iter().for_each(|server| scene.probe(server, &[false; 2]));
    assert_eq!(scene.ports(), [vec![1], vec![2]]);
    assert_eq!(scene.resolve("web-2.web"), Some(vec![instance(2)]));
    scene.own = serving(&[]);
    assert_eq!(scene.ports(), [vec![2, 3], vec![2]]);
    scene.report("s3", serving(&[instance(3)]));
    assert_eq!(scene.ports(), [vec![3], vec![2]], "s2 may answer in a moment too");
    scene.now += ISOLATION_ENDS_AFTER;
    scene.report("s3", serving(&[instance(3)]));
    assert_eq!(scene.ports(), [vec![3], vec![]]);
}

#[test]
fn addresses_of_further_networks_and_of_the_host_follow_their_server() {
    let mut scene = Scene::new();
    let (lease, host2, host3) = (Ipv4Addr::new(172, 20, 0, 9), Ipv4Addr::new(192, 0, 2, 2), Ipv4Addr::new(192, 0, 2, 3));
    Arc::make_mut(&mut scene.told.names).lease_servers.insert(lease, name("s2"));
    scene.add_name("db", &[lease]);
    ["exporter", "logger"].iter().for_each(|name| scene.add_name(name, &[host2, host3]));
    scene.report("s2", serving(&[lease]));
    scene.report("s3", Status { stopped_host_names: ["logger".to_owned()].into(), ..Status::default() });
    let all = |scene: &mut Scene| ["db", "exporter", "logger"].map(|name| scene.resolve(name));
    assert_eq!(all(&mut scene), [Some(vec![lease]), Some(vec![host2, host3]), Some(vec![host2])]);
    scene.now += FRESH;
    scene.probe("s2", &[false; 2]);
    scene.probe("s3", &[true]);
    assert_eq!(all(&mut scene), [None, Some(vec![host3]), None]);
}

#[test]
fn a_target_that_is_no_known_instance_is_not_judged_by_a_status() {
    let mut scene = Scene::new();
    scene.told.names = Arc::default();
    scene.report("s2", serving(&[]));
    assert_eq!(scene.ports(), [vec![1, 2, 3], vec![2]]);
}

#[test]
fn a_saved_set_holds_until_there_is_evidence_and_only_shrinks_with_a_manager() {
    let mut scene = Scene::new();
    scene.probe("s2", &[false; 2]);
    scene.ports();
    let saved: Withheld = serde_json::from_slice(&serde_json::to_vec(&scene.withheld).unwrap()).unwrap();
    let mut scene = Scene { withheld: saved.clone(), ..Scene::new() };
    assert_eq!(scene.ports()[0], [1, 3]);
    scene.report("s3", serving(&[]));
    assert_eq!(scene.ports()[0], [1]);
    scene.withheld.limit_to(&saved);
    assert_eq!((scene.withheld.stopped.len(), &scene.withheld.unreachable), (0, &saved.unreachable));
}
