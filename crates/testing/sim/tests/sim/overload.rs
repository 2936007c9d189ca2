//! Tests of a manager or an agent that is far behind.

use crate::faults::{add_job, converge, pids};
use api::plan::RolloutState;
use http::Method;
use serde_json::json;
use sim::{Cluster, os::count_lines};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const LOST: &str = "a server is lost";

/// Makes each start of a pod take five seconds, and upgrades all instances of a new job at once.
async fn upgrade_slowly(cluster: &Cluster, count: u32) {
    add_job(cluster, "web", count).await.unwrap();
    converge(cluster).await;
    cluster.servers.iter().for_each(|server| server.fakes.runtime.faults.delay_simulated("ensure", 5 * SECOND));
    let body = json!({ "env": { "VERSION": "2" }, "parallel": count });
    cluster.send(Method::POST, "/v1/jobs/web/upgrade", body).await.unwrap();
}

async fn assert_upgraded(cluster: &Cluster) {
    converge(cluster).await;
    let rollout = cluster.store.job_plan("web").unwrap().rollout.unwrap();
    assert_eq!(rollout.state, RolloutState::Done, "{rollout:?}");
}

#[test]
fn a_manager_that_hardly_runs_keeps_all_sessions_and_then_finds_a_dead_server_at_once() {
    sim::test(3, async |cluster| {
        add_job(cluster, "web", 6).await.unwrap();
        converge(cluster).await;
        let observe = || (pids(cluster), count_lines("session with the manager"), count_lines(LOST));
        let before = observe();
        for seconds in [3, 45, 8, 90] {
            cluster.manager.pause();
            cluster.advance(seconds * SECOND).await;
            cluster.manager.resume();
            cluster.advance(SECOND).await;
        }
        assert_eq!(observe(), before);
        cluster.server(3).power_off();
        cluster.advance(2 * SECOND).await;
        assert_eq!(count_lines(LOST), 1);
    });
}

#[test]
fn the_time_in_which_the_manager_stood_still_does_not_count_against_a_slow_agent() {
    sim::test(3, async |cluster| {
        add_job(cluster, "web", 3).await.unwrap();
        converge(cluster).await;
        let before = pids(cluster);
        cluster.server(3).agent.stop();
        cluster.advance(10 * SECOND).await;
        cluster.manager.pause();
        cluster.advance(40 * SECOND).await;
        cluster.manager.resume();
        cluster.advance(5 * SECOND).await;
        cluster.server(3).agent.start();
        converge(cluster).await;
        assert_eq!((pids(cluster), count_lines(LOST)), (before, 0));
    });
}

#[test]
fn an_upgrade_outlasts_a_manager_that_stands_still_beyond_its_deadline() {
    sim::test(2, async |cluster| {
        upgrade_slowly(cluster, 2).await;
        cluster.advance(SECOND).await;
        cluster.manager.pause();
        cluster.advance(40 * SECOND).await;
        cluster.manager.resume();
        assert_upgraded(cluster).await;
    });
}

#[test]
fn an_upgrade_outlasts_an_agents_queue_of_starts() {
    sim::test(1, async |cluster| {
        upgrade_slowly(cluster, 32).await;
        cluster.advance(32 * SECOND).await;
        assert!((33..64).contains(&pids(cluster)[0].len()), "some instances are still queued at their deadline");
        assert_upgraded(cluster).await;
    });
}
