//! Promotions and demotions.

use super::fixtures::*;
use api::cluster::managers::{
    MemberRole,
    status::{MemberState, StoreKind},
};
use http::Method;
use serde_json::Value;
use sim::Cluster;
use std::{collections::BTreeSet, convert::Infallible};

/// The changes that take a cluster from one manager to three and back.
const GROW_AND_SHRINK: [(usize, Option<MemberRole>); 4] = [(2, MANAGER), (3, MANAGER), (3, None), (2, None)];

#[test]
fn a_cluster_grows_to_three_managers_and_shrinks_under_load() {
    sim::test_with_managers(3, 1, async |cluster| {
        add_job(cluster, "web", 3).await;
        let before = pods(cluster);
        let changes = async {
            for ((number, role), members) in GROW_AND_SHRINK.into_iter().zip([2, 3, 2, 1]) {
                cluster.set_role(number, role).await.unwrap();
                assert!(cluster.request_role(number, role).await.unwrap().unchanged);
                let status = cluster.status().await.unwrap();
                assert_eq!((status.members.len(), status.tolerated_failures), (members, u32::from(members == 3)));
                assert_eq!(status.store == StoreKind::Embedded, members == 1);
                assert_eq!(status.members.iter().any(|member| member.state == MemberState::Standby), members == 2);
                assert!(members != 2 || !status.warnings.is_empty());
            }
        };
        let pause = longest_pause(cluster, || 1, SECOND / 4, changes).await;
        converge_all(cluster).await;
        assert_eq!((pods(cluster), cluster.managers()), (before, vec![1]));
        assert!(pause <= 5 * SECOND, "writes paused for {pause:?}");
    });
}

/// Kills the leader whenever the stored roles, etcd's members or the servers' setups reach a new combination.
async fn kill_at_every_step(cluster: &Cluster, seen: &mut BTreeSet<String>) -> Infallible {
    loop {
        let stored: Option<Value> = cluster.store.get(api::cluster::store_key::MEMBERSHIP);
        let members: Vec<_> = cluster.servers.iter().map(|server| server.role.etcd().map(|etcd| etcd.members())).collect();
        if seen.insert(format!("{stored:?} {members:?}")) {
            cluster.server(cluster.leader()).manager.crash();
        }
        cluster.advance(SECOND / 200).await;
    }
}

#[test]
fn growing_and_shrinking_finish_when_the_leader_is_killed_at_every_step() {
    sim::test_with_managers(3, 1, async |cluster| {
        add_job(cluster, "web", 3).await;
        let (before, mut steps) = (pods(cluster), BTreeSet::new());
        let changes = async {
            for (number, role) in GROW_AND_SHRINK {
                cluster.wait_until(async || cluster.set_role(number, role).await).await.unwrap();
            }
        };
        tokio::select! {
            () = changes => {}
            never = kill_at_every_step(cluster, &mut steps) => match never {},
        }
        assert!(steps.len() >= 12, "{steps:#?}");
        converge_all(cluster).await;
        assert_eq!((pods(cluster), cluster.managers()), (before, vec![1]));
        assert!(cluster.servers.iter().all(|server| server.role.etcd().is_none()));
    });
}

#[test]
fn a_promotion_is_withdrawn_if_the_store_cannot_be_converted() {
    sim::test_with_managers(2, 1, async |cluster| {
        cluster.server(1).role.fails_conversion.set(true);
        cluster.request_role(2, MANAGER).await.unwrap();
        let status = cluster.wait_for_status(|status| status.failure.is_some()).await.unwrap();
        assert!(status.failure.unwrap().contains("the new store cannot be written"));
        converge_all(cluster).await;
        assert_eq!((status.store, cluster.managers()), (StoreKind::Embedded, vec![1]));
        cluster.server(1).role.fails_conversion.set(false);
        cluster.set_role(2, MANAGER).await.unwrap();
        assert_eq!(cluster.status().await.unwrap().failure, None);
    });
}

async fn demote_leader(cluster: &Cluster) {
    add_job(cluster, "web", 2).await;
    let (former, before) = (cluster.leader(), pods(cluster));
    cluster.set_role(former, None).await.unwrap();
    converge_all(cluster).await;
    assert!(cluster.leader() != former && !cluster.managers().contains(&former));
    write(cluster, former, "app", "text").await.unwrap();
    assert_eq!(pods(cluster), before);
}

#[test]
fn demoting_the_leader_of_three_leaves_a_leader_and_a_standby() {
    sim::test_with_managers(3, 3, async |cluster| {
        demote_leader(cluster).await;
        assert_eq!((etcd(cluster).members().len(), etcd(cluster).voters()), (2, 1));
    });
}

#[test]
fn demoting_the_leader_of_two_leaves_the_standby_with_an_embedded_store() {
    sim::test_with_managers(2, 2, async |cluster| {
        demote_leader(cluster).await;
        assert_eq!((cluster.leader(), cluster.status().await.unwrap().store), (2, StoreKind::Embedded));
    });
}

#[test]
fn a_dead_manager_is_demoted_and_replaced_and_returns_as_an_ordinary_server() {
    sim::test_with_managers(4, 3, async |cluster| {
        let dead = cluster.leader();
        cluster.server(dead).power_off();
        wait_for_write(cluster, 4).await;
        cluster.set_role(dead, None).await.unwrap();
        cluster.set_role(4, MANAGER).await.unwrap();
        assert_eq!((etcd(cluster).voters(), cluster.status().await.unwrap().tolerated_failures), (3, 1));
        let epoch = cluster.epoch();
        cluster.server(dead).power_on();
        converge_all(cluster).await;
        assert!(!cluster.managers().contains(&dead) && cluster.server(dead).role.etcd().is_none());
        assert_eq!(cluster.epoch(), epoch);
    });
}

#[test]
fn a_deleted_manager_that_returns_is_refused_and_retires() {
    sim::test_with_managers(3, 3, async |cluster| {
        cluster.server(3).power_off();
        cluster.advance(5 * SECOND).await;
        cluster.set_role(3, None).await.unwrap();
        cluster.send(Method::DELETE, "/v1/servers/s3?force=true", Value::Null).await.unwrap();
        let before = (cluster.epoch(), etcd(cluster).members());
        cluster.server(3).power_on();
        cluster.advance(10 * SECOND).await;
        write(cluster, 3, "app", "text").await.unwrap_err();
        assert_eq!((cluster.epoch(), etcd(cluster).members()), before);
        assert!(cluster.store.keys("server/s3").is_empty() && cluster.store.keys("noun/config/").is_empty());
        let role = &cluster.server(3).role;
        cluster
            .wait_until(async || require(role.authority().is_none() && role.etcd().is_none(), "s3 has retired"))
            .await
            .unwrap();
    });
}
