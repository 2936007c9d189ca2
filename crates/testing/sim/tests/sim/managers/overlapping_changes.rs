//! Changes to the members that begin before another has finished.

use super::fixtures::*;
use api::cluster::{
    managers::{Membership, status::StoreKind},
    store_key,
};
use http::Method;
use serde_json::Value;
use sim::{Cluster, os};

/// Returns within a millisecond after a condition has become true, which is before the leader's next step.
async fn as_soon_as(cluster: &Cluster, holds: impl Fn() -> bool) {
    let deadline = os::elapsed() + 30 * SECOND;
    while !holds() {
        assert!(os::elapsed() < deadline, "the condition has not become true");
        cluster.advance(SECOND / 1000).await;
    }
}

async fn wait_for_pending(cluster: &Cluster, text: &str) {
    cluster.wait_for_status(|status| status.pending.as_ref().is_some_and(|step| step.contains(text))).await.unwrap();
}

async fn wait_for_voters(cluster: &Cluster, count: usize) {
    cluster.wait_until(async || require(etcd(cluster).voters() == count, "the voters have changed")).await.unwrap();
}

/// Promotes a server, and fills its disk between the setup of its member and that member's start.
async fn promote_without_start(cluster: &Cluster, number: usize) {
    cluster.request_role(number, MANAGER).await.unwrap();
    as_soon_as(cluster, || cluster.server(number).role.etcd().is_some()).await;
    cluster.server(number).machine.set_disk_full(true);
    wait_for_pending(cluster, &format!("the store on s{number} to reach the others")).await;
}

#[test]
fn a_member_that_is_demoted_and_deleted_at_once_gives_up_its_copy() {
    for role in [MANAGER, WITNESS] {
        sim::test_with_managers(3, 2, async move |cluster| {
            cluster.set_role(3, role).await.unwrap();
            cluster.request_role(3, None).await.unwrap();
            cluster.wait_until(async || cluster.send(Method::DELETE, "/v1/servers/s3", Value::Null).await).await.unwrap();
            converge_all(cluster).await;
            assert!(cluster.server(3).role.etcd().is_none());
            assert_eq!((cluster.managers(), etcd(cluster).members().len()), (vec![1, 2], 2));
        });
    }
}

#[test]
fn two_servers_are_promoted_and_demoted_repeatedly_without_waiting() {
    sim::test_with_managers(3, 1, async |cluster| {
        add_job(cluster, "web", 3).await;
        let before = pods(cluster);
        for role in [MANAGER, None, MANAGER, None, MANAGER] {
            for number in [2, 3] {
                cluster.wait_until(async || cluster.request_role(number, role).await).await.unwrap();
            }
        }
        converge_all(cluster).await;
        assert_eq!((etcd(cluster).voters(), pods(cluster)), (3, before));
    });
}

#[test]
fn a_demoted_leader_can_stay_if_its_only_successor_fails() {
    sim::test_with_managers(2, 2, async |cluster| {
        let is_stored = || cluster.store.get::<Membership>(store_key::MEMBERSHIP).is_some_and(|one| !one.retiring.is_empty());
        let (demoted, ()) = tokio::join!(cluster.request_role(1, None), async {
            as_soon_as(cluster, is_stored).await;
            cluster.server(2).power_off();
        });
        demoted.unwrap();
        wait_for_pending(cluster, "the store on s2").await;
        cluster.set_role(1, MANAGER).await.unwrap();
        cluster.set_role(2, None).await.unwrap();
        assert_eq!((cluster.leader(), cluster.status().await.unwrap().store), (1, StoreKind::Embedded));
    });
}

#[test]
fn demoting_a_member_that_never_started_lets_the_next_one_join() {
    sim::test_with_managers(4, 2, async |cluster| {
        promote_without_start(cluster, 3).await;
        cluster.request_role(4, MANAGER).await.unwrap();
        cluster.request_role(3, None).await.unwrap();
        wait_for_voters(cluster, 3).await;
        cluster.server(3).machine.set_disk_full(false);
        converge_all(cluster).await;
        assert_eq!(cluster.managers(), [1, 2, 4]);
    });
}

#[test]
fn a_new_member_starts_although_another_was_removed_after_its_setup() {
    sim::test_with_managers(4, 3, async |cluster| {
        promote_without_start(cluster, 4).await;
        cluster.request_role(3, None).await.unwrap();
        wait_for_voters(cluster, 2).await;
        cluster.server(4).machine.set_disk_full(false);
        converge_all(cluster).await;
        assert_eq!((cluster.managers(), etcd(cluster).voters()), (vec![1, 2, 4], 3));
    });
}

#[test]
fn a_promotion_names_the_dead_manager_that_it_waits_for() {
    sim::test_with_managers(4, 3, async |cluster| {
        cluster.server(3).power_off();
        cluster.request_role(4, MANAGER).await.unwrap();
        wait_for_pending(cluster, "s3 to return or to be demoted").await;
        cluster.set_role(3, None).await.unwrap();
        cluster.wait_for_status(|status| status.tolerated_failures == 1).await.unwrap();
    });
}
