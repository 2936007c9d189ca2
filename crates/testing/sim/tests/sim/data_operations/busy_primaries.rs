//! A database with automatic fail-over on `s2` and `s3` whose containers or servers are slow, but not dead.

use super::fixtures::instance;
use api::cluster::store_key::LEASE_EXTENSION;
use http::Method;
use serde_json::json;
use sim::{
    Cluster, os,
    random::Random,
    scenario::database_failover::{Clients, DB, add_database, is_synchronous, stored, wait_for},
    stand_ins::database::Instance,
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn primary(cluster: &Cluster) -> String {
    stored(cluster).unwrap().server.to_string()
}

fn pids(cluster: &Cluster) -> Vec<Option<u32>> {
    cluster.servers.iter().flat_map(|server| server.fakes.runtime.pods().into_values()).map(|(_, status)| status.pid).collect()
}

/// Stops the agent and the manager of a server for a while.
async fn stall(cluster: &Cluster, server: usize, time: Duration) {
    let daemons = [&cluster.server(server).agent, &cluster.server(server).manager];
    daemons.iter().for_each(|daemon| daemon.pause());
    cluster.advance(time).await;
    daemons.iter().for_each(|daemon| daemon.resume());
}

/// Returns how long the clients wait for the new primary after a power cut of `s2`.
async fn time_failover(cluster: &Cluster, clients: &Clients) -> Duration {
    let began = os::elapsed();
    cluster.server(2).power_off();
    clients.wait_for_commit(cluster).await.unwrap();
    os::elapsed() - began
}

#[test]
fn stalls_and_slow_disks_stop_no_primary_and_a_power_cut_is_still_repaired() {
    sim::test_with_managers(3, 3, async |cluster| {
        let (clients, random) = (Clients::default(), Random::new(98));
        add_database(cluster, "auto").await.unwrap();
        let (before, leader) = (pids(cluster), cluster.epoch());
        cluster.servers.iter().for_each(|server| server.machine.set_flush_time(Duration::from_millis(300)));
        cluster.advance(5 * SECOND).await;
        let stalls = async {
            for round in 0..24 {
                stall(cluster, round % 3 + 1, random.millis(1_500..=3_000)).await;
                cluster.advance(random.millis(0..=1_000)).await;
            }
        };
        clients.during(cluster, stalls).await;
        assert_eq!((pids(cluster), os::count_lines("a server is lost")), (before, 0));
        assert!(is_synchronous(&stored(cluster).unwrap()) && cluster.epoch() <= leader + 1);
        assert!(time_failover(cluster, &clients).await < 45 * SECOND);
    });
}

#[test]
fn an_extended_lease_binds_the_next_leader_and_shrinks_again() {
    sim::test(3, async |cluster| {
        let clients = Clients::default();
        add_database(cluster, "auto").await.unwrap();
        stall(cluster, 2, 3 * SECOND).await;
        cluster.advance(3 * SECOND).await;
        // The primary runs on under its long lease, and the clients fail the test if a second one starts meanwhile.
        cluster.set_isolated(2, true);
        cluster.depose_manager().await.unwrap();
        clients.during(cluster, cluster.advance(7 * SECOND)).await;
        assert!(Instance::in_runtime(&cluster.server(2).fakes.runtime).is_some(), "the lease was not extended");
        clients.during(cluster, wait_for(cluster, |db| db.server.as_str() == "s3")).await.unwrap();
        assert!(Instance::in_runtime(&cluster.server(2).fakes.runtime).is_none());

        cluster.set_isolated(2, false);
        cluster.advance(200 * SECOND).await;
        assert_eq!(cluster.store.get::<u64>(LEASE_EXTENSION), None);
        let began = os::elapsed();
        cluster.server(3).power_off();
        clients.wait_for_commit(cluster).await.unwrap();
        assert!(os::elapsed() - began < 10 * SECOND, "{:?}", os::elapsed() - began);
    });
}

#[test]
fn an_extended_promise_carries_a_stalling_primary_and_binds_the_replicas_next_agent() {
    sim::test(3, async |cluster| {
        let clients = Clients::default();
        add_database(cluster, "auto").await.unwrap();
        cluster.advance(30 * SECOND).await;
        let before = pids(cluster);
        cluster.server(1).power_off();
        for seconds in [2, 4, 6] {
            cluster.advance(8 * SECOND).await;
            stall(cluster, 2, seconds * SECOND).await;
        }
        cluster.advance(8 * SECOND).await;
        assert_eq!(pids(cluster), before);

        // The clients fail the test if the replica is promoted while the primary still runs.
        cluster.set_isolated(2, true);
        cluster.server(3).agent.crash();
        cluster.server(1).power_on();
        clients.during(cluster, wait_for(cluster, |db| db.server.as_str() == "s3")).await.unwrap();
        assert!(Instance::in_runtime(&cluster.server(2).fakes.runtime).is_none());
    });
}

#[test]
fn a_primary_that_answers_no_probe_stays_while_its_clients_commit() {
    sim::test(3, async |cluster| {
        add_database(cluster, "auto").await.unwrap();
        instance(cluster, 2).ignore_probes().unwrap();
        Clients::default().during(cluster, cluster.advance(60 * SECOND)).await;
        assert_eq!(primary(cluster), "s2");
        cluster.advance(25 * SECOND).await;
        assert_eq!(primary(cluster), "s3");
    });
}

#[test]
fn a_second_silent_primary_is_replaced_only_after_a_pause() {
    sim::test(3, async |cluster| {
        add_database(cluster, "auto").await.unwrap();
        instance(cluster, 2).ignore_probes().unwrap();
        wait_for(cluster, |db| db.server.as_str() == "s3").await.unwrap();
        let first = os::elapsed();
        wait_for(cluster, is_synchronous).await.unwrap();
        instance(cluster, 3).ignore_probes().unwrap();
        wait_for(cluster, |db| db.server.as_str() == "s2").await.unwrap();
        assert!((55 * SECOND..70 * SECOND).contains(&(os::elapsed() - first)), "{:?}", os::elapsed() - first);
    });
}

#[test]
fn a_primary_at_its_cpu_limit_is_named_as_overloaded_and_stays() {
    sim::test(3, async |cluster| {
        add_database(cluster, "auto").await.unwrap();
        let mut spec = cluster.get(DB).await.unwrap()["spec"].take();
        spec["limits"]["cpu"] = json!(500);
        cluster.send(Method::PUT, DB, spec).await.unwrap();
        cluster.advance(15 * SECOND).await;
        wait_for(cluster, is_synchronous).await.unwrap();
        let (fakes, before) = (&cluster.server(2).fakes, pids(cluster));
        fakes.runtime.pods().into_keys().for_each(|id| fakes.inspect.set_throttled(id, true));
        instance(cluster, 2).ignore_probes().unwrap();
        cluster.advance(120 * SECOND).await;
        assert_eq!((primary(cluster), pids(cluster)), ("s2".to_owned(), before));

        let cause = "db is overloaded on s2: it needs more than its CPU limit of 0.5";
        let (why, alerts) = (cluster.get("/v1/why/db").await.unwrap(), cluster.get(api::alert::PATH).await.unwrap());
        assert!(why.to_string().contains(cause) && alerts.to_string().contains(cause), "{why}\n{alerts}");
    });
}
