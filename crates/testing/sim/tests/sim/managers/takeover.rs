//! The leader fails, and another manager takes over.

use super::fixtures::*;
use api::{
    Kind,
    operation::{self, OperationState, OperationView},
    view::JobView,
};
use http::Method;
use serde_json::json;
use std::cell::Cell;

#[test]
fn killing_the_leader_under_load_loses_no_write_and_moves_no_instance() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 3).await;
        let (before, killed) = (pods(cluster), Cell::new(0));
        // A client of the killed manager's socket would wait for that manager to return.
        let follower = || (1..=3).find(|number| ![cluster.leader(), killed.get()].contains(number)).unwrap();
        let kills = async {
            for _ in 0..if lab::is_long() { 50 } else { 3 } {
                let leader = cluster.leader();
                killed.set(leader);
                cluster.server(leader).manager.stop();
                wait_for_takeover(cluster, leader).await;
                cluster.advance(SECOND).await;
                cluster.server(leader).manager.start();
                cluster.advance(SECOND).await;
            }
        };
        let pause = longest_pause(cluster, follower, SECOND / 50, kills).await;
        converge_all(cluster).await;
        assert_eq!(pods(cluster), before);
        assert!(pause <= 2 * SECOND, "writes paused for {pause:?}");
    });
}

#[test]
fn a_leader_that_was_paused_changes_nothing_when_it_continues() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 3).await;
        let former = cluster.leader();
        cluster.server(former).manager.pause();
        let (late, (before, epoch)) = tokio::join!(write(cluster, former, "late", "text"), async {
            cluster.advance(10 * SECOND).await;
            assert_ne!(cluster.leader(), former);
            cluster.server(former).manager.resume();
            (pods(cluster), cluster.epoch())
        });
        converge_all(cluster).await;
        assert!(late.is_err(), "{late:?}");
        assert_eq!(read(cluster, former, "late").await.unwrap_err().kind, Kind::NotFound);
        assert_eq!((pods(cluster), cluster.epoch()), (before, epoch));
        for number in 1..=3 {
            assert_eq!(agent_epoch(cluster, number).await, epoch, "s{number}");
        }
    });
}

#[test]
fn a_rollout_finishes_when_the_server_of_the_leader_loses_power() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 3).await;
        let upgrade = json!({ "env": { "NEW": "1" }, "interval": 0, "monitor": 1_000 });
        let started = cluster.send(Method::POST, "/v1/jobs/web/upgrade", upgrade).await.unwrap();
        let path = format!("{}/{}", operation::PATH, started["operation"].as_str().unwrap());
        let [leader, follower, _] = roles(cluster);
        let client = cluster.client(follower);
        let state = async || client.get::<OperationView>(&path).await.map(|operation| operation.state);
        cluster.advance(SECOND / 2).await;
        assert!(!state().await.unwrap().is_finished());
        cluster.server(leader).power_off();
        cluster.advance(5 * SECOND).await;
        write(cluster, follower, "after", "text").await.unwrap();
        cluster.wait_until(async || require(state().await?.is_finished(), "the rollout has ended")).await.unwrap();
        assert_eq!(state().await.unwrap(), OperationState::Succeeded);
        let is_whole = async || require(client.get::<JobView>("/v1/jobs/web").await?.healthy == 3, "the job is healthy");
        cluster.wait_until(is_whole).await.unwrap();
        cluster.server(leader).power_on();
        converge_all(cluster).await;
        let mut all = cluster.servers.iter().flat_map(|server| server.fakes.runtime.pods().into_values());
        assert!(all.all(|(pod, _)| pod.containers[0].env.contains(&"NEW=1".to_owned())));
    });
}

#[test]
fn a_commit_without_an_answer_is_not_reported_as_refused() {
    sim::test_with_managers(3, 3, async |cluster| {
        cluster.advance(2 * SECOND).await;
        let epoch = cluster.epoch();
        etcd(cluster).lose_next_answer();
        let error = write(cluster, cluster.leader(), "unknown", "text").await.unwrap_err();
        assert!(matches!(error.kind, Kind::Unreachable | Kind::Failed), "{error:?}");
        cluster.wait_until(async || require(cluster.epoch() > epoch, "the leader has stepped down")).await.unwrap();
        converge_all(cluster).await;
        assert_eq!(read(cluster, 2, "unknown").await.unwrap(), "text");
    });
}

#[test]
fn clocks_that_jump_by_an_hour_cause_no_takeover() {
    const HOUR_MILLIS: i64 = 3_600_000;
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let before = (pods(cluster), cluster.epoch());
        for hours in [[1, -1, 0, -1], [-1, 1, -1, 1], [0; 4]] {
            cluster.servers.iter().zip(hours).for_each(|(server, hours)| server.machine.set_clock_skew(hours * HOUR_MILLIS));
            cluster.advance(5 * SECOND).await;
            write(cluster, cluster.leader(), "clocks", &format!("{hours:?}")).await.unwrap();
        }
        converge_all(cluster).await;
        assert_eq!((pods(cluster), cluster.epoch()), before);
    });
}

#[test]
fn five_managers_survive_the_loss_of_two_leaders() {
    sim::test_with_managers(5, 5, async |cluster| {
        for tolerated in [2, 1] {
            cluster.wait_for_status(|status| status.tolerated_failures == tolerated).await.unwrap();
            let leader = cluster.leader();
            cluster.server(leader).power_off();
            wait_for_write(cluster, wait_for_takeover(cluster, leader).await).await;
        }
        assert_eq!(cluster.status().await.unwrap().tolerated_failures, 0);
    });
}
