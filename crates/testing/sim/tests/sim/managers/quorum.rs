//! Managers that are not in contact with a majority.

use super::fixtures::*;
use api::{
    Kind,
    cluster::server::Liveness,
    view::{JobView, ServerView},
};
use sim::{Cluster, os::network};

#[test]
fn agents_leave_a_leader_that_is_cut_off_from_the_other_managers() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 2).await;
        write(cluster, 4, "app", "old").await.unwrap();
        let [former, second, third] = roles(cluster);
        cluster.set_cut(former, second, true);
        cluster.set_cut(former, third, true);
        cluster.advance(10 * SECOND).await;
        assert_ne!(cluster.leader(), former);
        assert_eq!(agent_epoch(cluster, 4).await, cluster.epoch());
        write(cluster, 4, "app", "new").await.unwrap();
        assert_read_only(cluster, former).await;
        assert_eq!(read(cluster, former, "app").await.unwrap(), "old");
        let epoch = cluster.epoch();
        network::heal();
        converge_all(cluster).await;
        assert_eq!((read(cluster, former, "app").await.unwrap().as_str(), cluster.epoch()), ("new", epoch));
    });
}

#[test]
fn a_server_that_reaches_only_a_minority_keeps_its_pods_and_counts_as_lost() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let ([leader, follower, minority], before) = (roles(cluster), pods(cluster).remove(3));
        assert_eq!(before.len(), 1);
        for majority in [leader, follower] {
            cluster.set_cut(majority, minority, true);
            cluster.set_cut(majority, 4, true);
        }
        cluster.advance(20 * SECOND).await;
        assert_eq!(pods(cluster)[3], before);
        assert_eq!(cluster.client(leader).get::<ServerView>("/v1/servers/s4").await.unwrap().liveness, Liveness::Lost);
        network::heal();
        converge_all(cluster).await;
    });
}

async fn liveness(cluster: &Cluster, number: usize) -> Liveness {
    cluster.client(cluster.leader()).get::<ServerView>(&format!("/v1/servers/s{number}")).await.unwrap().liveness
}

#[test]
fn a_server_that_a_follower_hears_is_not_lost_until_it_dies() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let before = pods(cluster);
        cluster.set_cut(cluster.leader(), 4, true);
        cluster.advance(45 * SECOND).await;
        assert_eq!((liveness(cluster, 4).await, pods(cluster)), (Liveness::AgentAway, before));
        cluster.server(4).power_off();
        cluster.advance(5 * SECOND).await;
        assert_eq!(liveness(cluster, 4).await, Liveness::Lost);
    });
}

#[test]
fn a_contact_with_a_follower_does_not_delay_the_loss_of_a_dead_server() {
    sim::test_with_managers(3, 3, async |cluster| {
        // The agent of a manager asks the other managers for the leader even while it has a session.
        cluster.advance(6 * SECOND).await;
        let [_, _, dead] = roles(cluster);
        cluster.server(dead).power_off();
        cluster.advance(2 * SECOND).await;
        assert_eq!(liveness(cluster, dead).await, Liveness::Lost);
    });
}

/// Switches off the last member that `survivor` has a quorum with, checks what still works, and switches all servers on.
async fn lose_quorum(cluster: &Cluster, survivor: usize, last: usize) {
    wait_for_write(cluster, survivor).await;
    let before = pods(cluster).remove(survivor - 1);
    assert!(!before.is_empty());
    cluster.server(last).power_off();
    cluster.advance(8 * SECOND).await;
    assert_read_only(cluster, survivor).await;
    assert!(cluster.client(survivor).get::<JobView>("/v1/jobs/web").await.unwrap().healthy > 0);
    assert!(before.iter().all(|(id, pid)| pods(cluster)[survivor - 1].get(id) == Some(pid)));
    assert!(format!("{:?}", cluster.server(survivor).fakes.names()).contains("web"));
    cluster.servers.iter().for_each(|server| server.power_on());
    converge_all(cluster).await;
    assert_eq!(read(cluster, survivor, "refused").await.unwrap_err().kind, Kind::NotFound);
}

#[test]
fn the_last_of_three_managers_serves_reads_and_refuses_writes() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 3).await;
        let [leader, survivor, other] = roles(cluster);
        cluster.server(other).power_off();
        lose_quorum(cluster, survivor, leader).await;
    });
}

#[test]
fn losing_the_witness_and_then_a_manager_loses_the_quorum() {
    sim::test_with_managers(3, 2, async |cluster| {
        cluster.set_role(3, WITNESS).await.unwrap();
        assert_eq!((cluster.managers(), cluster.status().await.unwrap().tolerated_failures), (vec![1, 2], 1));
        let witness: ServerView = cluster.client(3).get("/v1/servers/s3").await.unwrap();
        assert!(witness.witness && !witness.spec.manager);
        add_job(cluster, "web", 3).await;
        cluster.server(3).power_off();
        lose_quorum(cluster, 1, 2).await;
    });
}

#[test]
fn the_managers_return_from_a_power_cut_in_any_order() {
    let orders = [[3, 2, 1], [1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2]];
    for [first, second, late] in orders.into_iter().take(if lab::is_long() { 6 } else { 1 }) {
        sim::test_with_managers(4, 3, async |cluster| {
            add_job(cluster, "web", 4).await;
            write(cluster, 1, "app", "kept").await.unwrap();
            // A member that boots alone answers nothing, so its manager reads the dump that it saves every few seconds.
            cluster.advance(12 * SECOND).await;
            let before = pods(cluster).remove(3);
            (1..=3).for_each(|number| cluster.server(number).power_off());
            cluster.advance(2 * SECOND).await;
            cluster.server(first).power_on();
            cluster.advance(12 * SECOND).await;
            assert_read_only(cluster, first).await;
            cluster.server(second).power_on();
            wait_for_write(cluster, first).await;
            let epoch = cluster.epoch();
            cluster.advance(SECOND * if lab::is_long() { 600 } else { 10 }).await;
            cluster.server(late).power_on();
            converge_all(cluster).await;
            assert_eq!((read(cluster, late, "app").await.unwrap().as_str(), cluster.epoch()), ("kept", epoch));
            assert!(!before.is_empty() && before.iter().all(|(id, pid)| pods(cluster)[3].get(id) == Some(pid)));
        });
    }
}
