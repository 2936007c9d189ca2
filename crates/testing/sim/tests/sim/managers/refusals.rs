//! Promotions, demotions and deletions that are refused, and change nothing.

use super::fixtures::*;
use api::{
    Kind,
    cluster::{managers::Membership, server::INBOUND_LABEL, store_key},
    view::ChangeSummary,
};
use http::Method;
use serde_json::{Value, json};

#[test]
fn an_unsuitable_server_is_not_promoted() {
    sim::test_with_managers(2, 1, async |cluster| {
        assert_refused(cluster.request_role(9, MANAGER).await, Kind::NotFound, "no server s9");
        assert_refused(cluster.request_role(2, WITNESS).await, Kind::Conflict, "a witness needs two managers");
        assert_refused(cluster.request_role(1, WITNESS).await, Kind::Conflict, "server s1 is a manager");
        assert_refused(cluster.request_role(1, None).await, Kind::Conflict, "server s1 is the only manager");
        cluster.server(2).machine.set_flush_time(SECOND / 5);
        assert_refused(cluster.request_role(2, MANAGER).await, Kind::Conflict, "the disk of s2 takes 200 ms");
        cluster.server(2).machine.set_flush_time(SECOND / 50);
        let tried: ChangeSummary = cluster.root.post("/v1/servers/s2/promote?dry_run=true", &()).await.unwrap();
        assert!(tried.summary.iter().any(|line| line.starts_with("warning: the disk of s2 takes 20 ms")), "{tried:?}");
        cluster.send(Method::PATCH, "/v1/servers/s2", json!({ "labels": { INBOUND_LABEL: "false" } })).await.unwrap();
        assert_refused(cluster.request_role(2, MANAGER).await, Kind::Conflict, "accepts no inbound connections");
        cluster.server(2).power_off();
        cluster.advance(5 * SECOND).await;
        assert_refused(cluster.request_role(2, MANAGER).await, Kind::NotPlaced, "server s2");
        assert_eq!((cluster.store.get::<Membership>(store_key::MEMBERSHIP), cluster.managers()), (None, vec![1]));
    });
}

#[test]
fn a_server_with_another_version_of_etcd_is_not_promoted() {
    sim::test_with_managers(3, 1, async |cluster| {
        const MESSAGE: &str = "server s3 has etcd 3.4.23, and another member has version 3.5.16";
        cluster.server(3).role.etcd_version.set("3.4.23");
        assert_refused(cluster.request_role(3, MANAGER).await, Kind::Conflict, MESSAGE);
        cluster.set_role(2, MANAGER).await.unwrap();
        assert_refused(cluster.request_role(3, WITNESS).await, Kind::Conflict, MESSAGE);
        assert_eq!(cluster.status().await.unwrap().members.len(), 2);
    });
}

#[test]
fn a_member_that_the_quorum_needs_is_neither_demoted_nor_deleted() {
    sim::test_with_managers(3, 3, async |cluster| {
        cluster.server(3).power_off();
        cluster.advance(5 * SECOND).await;
        let before: Option<Membership> = cluster.store.get(store_key::MEMBERSHIP);
        for number in [1, 2] {
            assert_refused(cluster.request_role(number, None).await, Kind::Conflict, "too few members work for a quorum");
        }
        let deleted = cluster.send(Method::DELETE, "/v1/servers/s2?force=true", Value::Null).await;
        assert_refused(deleted, Kind::Conflict, "server s2 has a copy of the cluster's store");
        assert_eq!(cluster.store.get::<Membership>(store_key::MEMBERSHIP), before);
        write(cluster, 2, "app", "text").await.unwrap();
    });
}
