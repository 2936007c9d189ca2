//! Members whose disks go back in time, and the copies of the store during a change of the members.

use super::fixtures::*;
use api::{cluster::managers::status::ClusterStatus, path};
use sim::Cluster;

async fn warnings(cluster: &Cluster, number: usize) -> String {
    cluster.client(number).get::<ClusterStatus>(path::CLUSTER_STATUS).await.unwrap().warnings.join("\n")
}

#[test]
fn a_reverted_member_forms_no_quorum_with_one_that_has_missed_a_write() {
    sim::test_with_managers(3, 3, async |cluster| {
        let [leader, reverted, behind] = roles(cluster);
        let snapshot = cluster.server(reverted).role.snapshot_member().unwrap();
        write(cluster, leader, "app", "old").await.unwrap();
        cluster.advance(12 * SECOND).await;
        cluster.server(behind).power_off();
        cluster.wait_until(async || write(cluster, leader, "app", "new").await).await.unwrap();
        [leader, reverted].into_iter().for_each(|number| cluster.server(number).power_off());
        cluster.server(reverted).role.revert_member(snapshot);
        [behind, reverted].into_iter().for_each(|number| cluster.server(number).power_on());
        cluster.advance(15 * SECOND).await;
        write(cluster, behind, "other", "text").await.unwrap_err();
        let expected = format!("the disk of s{reverted} is older than s{behind} has seen it");
        assert!(warnings(cluster, behind).await.contains(&expected));

        cluster.server(leader).power_on();
        converge_all(cluster).await;
        assert_eq!((read(cluster, reverted, "app").await.unwrap().as_str(), etcd(cluster).voters()), ("new", 3));
    });
}

#[test]
fn a_demoted_voter_stays_until_its_replacement_votes() {
    sim::test_with_managers(4, 3, async |cluster| {
        cluster.request_role(4, MANAGER).await.unwrap();
        cluster.request_role(3, None).await.unwrap();
        while cluster.managers() != [1, 2, 4] {
            assert!(etcd(cluster).voters() >= 3 && sim::os::elapsed() < 120 * SECOND);
            cluster.advance(SECOND / 200).await;
        }
    });
}

#[test]
fn a_standby_that_changes_its_address_is_added_again_and_gets_no_vote() {
    sim::test_with_managers(2, 2, async |cluster| {
        let before = etcd(cluster).members();
        cluster.server(2).change_address(20);
        let is_new = || etcd(cluster).members().iter().any(|member| before.iter().all(|old| old.id != member.id));
        cluster.wait_until(async || require(is_new(), "the standby has a new member")).await.unwrap();
        converge_all(cluster).await;
        let votes: Vec<_> = cluster.status().await.unwrap().members.iter().map(|member| member.votes).collect();
        assert_eq!(votes, [Some(true), Some(false)]);
    });
}

#[test]
fn no_recovery_is_suggested_while_a_majority_answers() {
    sim::test_with_managers(3, 3, async |cluster| {
        cluster.advance(12 * SECOND).await;
        let hint = async || write(cluster, 1, "app", "text").await.unwrap_err().hint.unwrap();
        // No member flushes quickly enough to lead etcd.
        cluster.servers.iter().for_each(|server| server.machine.set_flush_time(2 * SECOND));
        cluster.advance(15 * SECOND).await;
        assert!(!hint().await.contains("recover") && !warnings(cluster, 1).await.contains("recover"));
        (2..=3).for_each(|number| cluster.server(number).power_off());
        cluster.advance(5 * SECOND).await;
        assert!(hint().await.contains("roost cluster recover"));
    });
}

#[test]
fn managers_that_all_get_no_processor_for_a_while_keep_their_leader() {
    sim::test_with_managers(3, 3, async |cluster| {
        let ([leader, followers @ ..], epoch) = (roles(cluster), cluster.epoch());
        for _ in 0..3 {
            cluster.servers.iter().for_each(|server| server.manager.pause());
            cluster.advance(6 * SECOND).await;
            followers.iter().for_each(|number| cluster.server(*number).manager.resume());
            cluster.advance(SECOND / 2).await;
            cluster.server(leader).manager.resume();
            cluster.advance(2 * SECOND).await;
        }
        assert_eq!(cluster.epoch(), epoch);
    });
}
