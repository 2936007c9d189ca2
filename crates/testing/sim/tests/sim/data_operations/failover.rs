//! Automatic fail-over of the database on `s2`, whose replica is on `s3`. Each write of the clients checks the invariants.

use super::fixtures::{add_image, error_text, instance, run_to_success, wait_for_end};
use crate::operations::kill_points::{Case, request};
use api::{
    operation::{OperationKind, OperationState},
    resource::db::StandbyState,
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster, os,
    scenario::database_failover::{Clients, DB, add_database, is_synchronous, run, stored, wait_for},
    stand_ins::database::{Engine, Instance},
};
use std::{ops::Range, time::Duration};

/// Several leases, and longer than a primary may stay silent.
const LONG: Duration = Duration::from_secs(25);

fn with_database(failover: &'static str, body: impl AsyncFnOnce(&Cluster, &Clients) + Send) {
    sim::test(3, async move |cluster| {
        let clients = Clients::default();
        add_database(cluster, failover).await.unwrap();
        assert!(clients.write(cluster));
        body(cluster, &clients).await;
    });
}

async fn wait_until_healed(cluster: &Cluster, clients: &Clients, primary: &str) {
    clients.during(cluster, wait_for(cluster, |db| db.server.as_str() == primary && is_synchronous(db))).await.unwrap();
    clients.wait_for_commit(cluster).await.unwrap();
}

async fn trash(cluster: &Cluster) -> String {
    cluster.get("/v1/trash").await.unwrap().to_string()
}

#[test]
fn the_replica_takes_over_and_the_former_primary_returns_as_the_replica() {
    with_database("auto", async |cluster, clients| {
        let began = os::elapsed();
        cluster.server(2).power_off();
        clients.wait_for_commit(cluster).await.unwrap();
        assert!(os::elapsed() - began < Duration::from_secs(10), "{:?}", os::elapsed() - began);
        cluster.server(2).power_on();
        wait_until_healed(cluster, clients, "s3").await;
        assert_eq!(instance(cluster, 2).role(), "replica");
        cluster.advance(Duration::from_secs(1)).await;
        assert!(trash(cluster).await.contains("db.db@before-failover"));
    });
}

#[test]
fn a_primary_that_is_cut_off_stops_before_the_replica_starts() {
    with_database("auto", async |cluster, clients| {
        cluster.set_isolated(2, true);
        clients.during(cluster, cluster.advance(LONG)).await;
        assert_eq!(instance(cluster, 3).role(), "primary");
        assert!(clients.write(cluster));
    });
}

#[test]
fn a_replica_that_is_not_synchronous_does_not_take_over() {
    with_database("auto", async |cluster, clients| {
        cluster.set_cut(2, 3, true);
        assert!(!clients.write(cluster));
        clients.wait_for_commit(cluster).await.unwrap();
        assert_eq!(stored(cluster).unwrap().standby().state, StandbyState::Detached);
        cluster.server(2).power_off();
        clients.during(cluster, cluster.advance(LONG)).await;
        cluster.set_cut(2, 3, false);
        cluster.server(2).power_on();
        wait_until_healed(cluster, clients, "s2").await;
    });
}

#[test]
fn a_replica_that_has_lost_its_relay_log_does_not_take_over() {
    with_database("auto", async |cluster, clients| {
        [2, 3].into_iter().for_each(|server| cluster.server(server).power_off());
        cluster.server(3).power_on();
        clients.during(cluster, cluster.advance(LONG)).await;
        assert_eq!(instance(cluster, 3).role(), "replica");
        cluster.server(2).power_on();
        clients.wait_for_commit(cluster).await.unwrap();
    });
}

#[test]
fn the_database_works_without_a_manager() {
    with_database("auto", async |cluster, clients| {
        cluster.server(1).power_off();
        for _ in 0..LONG.as_secs() {
            cluster.advance(Duration::from_secs(1)).await;
            assert!(clients.write(cluster));
        }
    });
}

#[test]
fn late_renewals_keep_a_primary_running_that_cannot_ask_its_replica() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_database(cluster, "strict").await.unwrap();
        cluster.set_cut(2, 3, true);
        // A renewal then takes two to three seconds, because it waits for the leader's heartbeat and for its own commit.
        cluster.servers.iter().for_each(|server| server.machine.set_flush_time(Duration::from_millis(450)));
        for _ in 0..LONG.as_millis() / 100 {
            cluster.advance(Duration::from_millis(100)).await;
            assert!(Instance::in_runtime(&cluster.server(2).fakes.runtime).is_some(), "the primary has stopped");
        }
    });
}

#[test]
fn the_primary_continues_without_its_replica_and_another_server_gets_one() {
    with_database("auto", async |cluster, clients| {
        cluster.server(3).power_off();
        clients.wait_for_commit(cluster).await.unwrap();
        cluster.advance(Duration::from_secs(290)).await;
        wait_until_healed(cluster, clients, "s2").await;
        assert_eq!(instance(cluster, 1).role(), "replica");
    });
}

#[test]
fn the_strict_mode_waits_for_a_new_replica() {
    with_database("strict", async |cluster, clients| {
        cluster.server(3).power_off();
        cluster.advance(LONG).await;
        assert!(!clients.write(cluster));
        clients.wait_for_commit(cluster).await.unwrap();
        assert_eq!(instance(cluster, 1).role(), "replica");
    });
}

#[test]
fn a_switch_keeps_the_data_of_the_former_primary() {
    with_database("auto", async |cluster, clients| {
        for primary in ["s3", "s2"] {
            clients.during(cluster, run_to_success(cluster, &format!("{DB}/switch"), Value::Null)).await;
            wait_until_healed(cluster, clients, primary).await;
            assert!(stored(cluster).unwrap().standby().keeps_data);
        }
        assert!(!trash(cluster).await.contains("before-failover"));
    });
}

#[test]
fn a_drain_and_a_shutdown_move_the_primary() {
    with_database("auto", async |cluster, clients| {
        clients.during(cluster, cluster.server(2).shut_down()).await;
        clients.wait_for_commit(cluster).await.unwrap();
        cluster.server(2).power_on();
        wait_until_healed(cluster, clients, "s3").await;
        assert!(stored(cluster).unwrap().standby().keeps_data, "the shutdown has waited for the switch");
        cluster.send(Method::POST, "/v1/servers/s3/drain", Value::Null).await.unwrap();
        wait_until_healed(cluster, clients, "s2").await;
        assert_eq!(instance(cluster, 1).role(), "replica");
    });
}

#[test]
fn a_drain_in_the_strict_mode_switches_and_then_replaces_the_replica() {
    with_database("strict", async |cluster, clients| {
        cluster.send(Method::POST, "/v1/servers/s2/drain", Value::Null).await.unwrap();
        wait_until_healed(cluster, clients, "s3").await;
        assert_eq!(instance(cluster, 1).role(), "replica");
    });
}

#[test]
fn a_replica_on_a_cordoned_server_takes_over() {
    with_database("auto", async |cluster, clients| {
        cluster.send(Method::POST, "/v1/servers/s3/cordon", Value::Null).await.unwrap();
        cluster.server(2).power_off();
        clients.wait_for_commit(cluster).await.unwrap();
        assert_eq!(instance(cluster, 3).role(), "primary");
    });
}

#[test]
fn a_minor_upgrade_switches_to_the_upgraded_replica() {
    for mode in ["auto", "strict"] {
        with_database(mode, async |cluster, clients| {
            add_image(cluster, "mariadb:10.1", Engine { version: 10, crashes: false }).await;
            let path = format!("{DB}/upgrade");
            clients.during(cluster, run_to_success(cluster, &path, json!({ "image": "mariadb:10.1" }))).await;
            wait_until_healed(cluster, clients, "s3").await;
            let db = stored(cluster).unwrap();
            assert_eq!((db.image.name.as_str(), db.history.primary_restarts), ("mariadb:10.1", 0));
            assert!(db.standby().keeps_data && instance(cluster, 2).role() == "replica");
        });
    }
}

#[test]
fn an_image_that_crashes_on_the_replica_never_reaches_the_primary() {
    with_database("auto", async |cluster, clients| {
        add_image(cluster, "mariadb:10.1", Engine { version: 10, crashes: true }).await;
        let id = request(cluster, Method::POST, &format!("{DB}/upgrade"), json!({ "image": "mariadb:10.1" })).await.unwrap();
        let ended = clients.during(cluster, wait_for_end(cluster, &id)).await;
        assert!(error_text(&ended).contains("db-replica does not start"), "{ended:?}");
        wait_until_healed(cluster, clients, "s2").await;
        assert_eq!(stored(cluster).unwrap().history.primary_restarts, 0);
    });
}

#[test]
#[ignore = "long: starts a cluster for each commit"]
fn a_switch_survives_the_loss_of_the_manager() {
    Case::new(OperationKind::DbPromotion, 3).kill_at_every_commit(
        async |cluster| {
            add_database(cluster, "auto").await.unwrap();
            instance(cluster, 2).insert("apple").unwrap();
        },
        async |cluster| request(cluster, Method::POST, &format!("{DB}/switch"), Value::Null).await,
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
            wait_until_healed(cluster, &Clients::default(), "s3").await;
            assert_eq!(instance(cluster, 3).data().unwrap().rows[0], "apple");
        },
    );
}

fn assert_seeds_pass(seeds: Range<u64>) {
    for seed in seeds {
        let trace = run(seed).unwrap();
        assert!(trace.failures.is_empty(), "{}\n\nseed {seed}: {}", trace.tail(), trace.failures.join("\n"));
    }
}

#[test]
fn the_first_seeds_lose_no_commit() {
    assert_seeds_pass(0..5);
}

#[test]
#[ignore = "long: runs 2,000 seeds"]
fn two_thousand_seeds_lose_no_commit() {
    lab::in_parallel([5..1_000, 1_000..2_000], assert_seeds_pass);
}
