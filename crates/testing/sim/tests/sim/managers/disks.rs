//! Members whose disks are empty, full or slow, and a store that has reached its quota.

use super::fixtures::*;
use api::{Kind, cluster::managers::status::MemberState, path};
use http::Method;
use serde_json::{Value, json};

#[test]
fn a_manager_that_has_lost_its_copy_joins_as_a_new_member() {
    sim::test_with_managers(3, 3, async |cluster| {
        write(cluster, 1, "app", "kept").await.unwrap();
        let ([leader, emptied, _], before) = (roles(cluster), etcd(cluster).members());
        cluster.server(emptied).power_off();
        cluster.server(emptied).role.lose_store();
        cluster.server(emptied).power_on();
        converge_all(cluster).await;
        let new: Vec<_> = etcd(cluster).members().into_iter().filter(|one| !before.contains(one)).map(|one| one.name).collect();
        assert_eq!((new, etcd(cluster).voters()), (vec![Some(format!("s{emptied}"))], 3));
        cluster.server(leader).power_off();
        wait_for_write(cluster, emptied).await;
        assert_eq!(read(cluster, emptied, "app").await.unwrap(), "kept");
    });
}

#[test]
fn a_full_disk_moves_the_leadership_and_shows_in_the_status() {
    sim::test_with_managers(3, 3, async |cluster| {
        let full = cluster.leader();
        cluster.server(full).machine.set_disk_full(true);
        wait_for_write(cluster, wait_for_takeover(cluster, full).await).await;
        let status = cluster.status().await.unwrap();
        assert!(matches!(state_of(&status, full), Some(MemberState::Unreachable | MemberState::NoQuorum)));
        assert!(status.tolerated_failures == 0 && !status.warnings.is_empty());
        cluster.server(full).machine.set_disk_full(false);
        converge_all(cluster).await;
    });
}

#[test]
fn nothing_can_be_deleted_while_all_disks_are_full_and_the_reserves_are_used_up() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 3).await;
        let before = pods(cluster);
        cluster.servers.iter().for_each(|server| server.machine.set_disk_full(true));
        cluster.advance(5 * SECOND).await;
        cluster.send(Method::DELETE, "/v1/jobs/web", Value::Null).await.unwrap_err();
        cluster.servers.iter().for_each(|server| server.machine.set_disk_full(false));
        converge_all(cluster).await;
        assert_eq!(pods(cluster), before);
    });
}

#[test]
fn a_repair_clears_the_alarm_of_a_full_store() {
    sim::test_with_managers(3, 3, async |cluster| {
        etcd(cluster).fill();
        cluster.advance(5 * SECOND).await;
        let error = write(cluster, 2, "app", "text").await.unwrap_err();
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains("roost cluster repair")), "{error:?}");
        assert!(cluster.status().await.unwrap().warnings.iter().any(|warning| warning.contains("roost cluster repair")));
        cluster.client(2).post::<_, Value>(path::CLUSTER_REPAIR, &()).await.unwrap();
        assert!(!etcd(cluster).is_full());
        wait_for_write(cluster, 2).await;
        converge_all(cluster).await;
    });
}

#[test]
fn a_slow_disk_moves_the_leadership_at_most_three_times() {
    sim::test_with_managers(3, 3, async |cluster| {
        let (slow, epoch) = (cluster.leader(), cluster.epoch());
        cluster.server(slow).machine.set_flush_time(2 * SECOND);
        cluster.advance(30 * SECOND).await;
        assert_ne!(cluster.leader(), slow);
        write(cluster, cluster.leader(), "app", "text").await.unwrap();
        cluster.server(slow).machine.set_flush_time(SECOND / 1_000);
        converge_all(cluster).await;
        assert!(cluster.epoch() <= epoch + 3, "{} takeovers", cluster.epoch() - epoch);
    });
}

#[test]
fn slow_disks_on_all_members_do_not_move_the_leadership() {
    sim::test_with_managers(3, 3, async |cluster| {
        let epoch = cluster.epoch();
        // A commit then takes 1.2 s, and etcd keeps its leader.
        cluster.servers.iter().for_each(|server| server.machine.set_flush_time(SECOND * 6 / 10));
        cluster.advance(30 * SECOND).await;
        write(cluster, cluster.leader(), "app", "text").await.unwrap();
        assert_eq!(cluster.epoch(), epoch);
    });
}

#[test]
fn a_leader_that_often_waits_for_a_processor_keeps_leading() {
    sim::test_with_managers(3, 3, async |cluster| {
        let (busy, epoch) = (cluster.server(cluster.leader()), cluster.epoch());
        busy.machine.set_flush_time(SECOND / 10);
        for _ in 0..15 {
            busy.manager.pause();
            cluster.advance(SECOND * 12 / 10).await;
            busy.manager.resume();
            cluster.advance(SECOND / 20).await;
        }
        assert_eq!(cluster.epoch(), epoch);
    });
}

#[test]
fn the_reserves_allow_deletions_and_a_repair_while_all_disks_are_full() {
    sim::test_with_managers(3, 3, async |cluster| {
        write(cluster, 1, "app", "text").await.unwrap();
        cluster.servers.iter().for_each(|server| server.machine.set_disk_full(true));
        cluster.advance(5 * SECOND).await;
        etcd(cluster).release_reserves();
        cluster.advance(15 * SECOND).await;
        cluster.send(Method::DELETE, "/v1/configs/app", Value::Null).await.unwrap();
        cluster.client(2).post::<_, Value>(path::CLUSTER_REPAIR, &()).await.unwrap();
    });
}

#[test]
fn a_nearly_full_store_refuses_growth_and_allows_deletions() {
    sim::test_with_managers(3, 3, async |cluster| {
        let is_accepted = async |verb: &str, key: &str| {
            let commands = json!([{ "key": { "verb": verb, "key": key } }]);
            cluster.send(Method::POST, path::DISCOVERY, commands).await.unwrap()[0].get("answered").is_some()
        };
        add_job(cluster, "web", 3).await;
        write(cluster, 1, "app", "text").await.unwrap();
        assert!(is_accepted("set", "old").await);
        etcd(cluster).in_use.set(store::etcd::QUOTA / 100 * 81);
        cluster.advance(2 * SECOND).await;
        assert_refused(write(cluster, 2, "new", "text").await, Kind::Conflict, "80 % full");
        assert_refused(write(cluster, 2, "app", &"x".repeat(4_000)).await, Kind::Conflict, "80 % full");
        assert!(!is_accepted("set", "new").await);
        assert!(is_accepted("set", "old").await && is_accepted("delete", "old").await);
        for object in ["/v1/jobs/web", "/v1/configs/app"] {
            cluster.send(Method::DELETE, object, Value::Null).await.unwrap();
        }
        etcd(cluster).in_use.set(0);
        wait_for_write(cluster, 2).await;
    });
}
