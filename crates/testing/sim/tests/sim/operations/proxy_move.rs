//! Moves of a load balancer from `s1` to `s2`.

use super::{
    fixtures::{converge_services, post, running_pods},
    kill_points::{Case, request},
};
use api::{
    Kind, Result,
    operation::{OperationKind, OperationState, OperationView},
};
use driver::DriverError;
use http::Method;
use serde_json::json;
use sim::{Cluster, IMAGE};
use std::time::Duration;

const CASE: Case = Case::new(OperationKind::ProxyMove, 2);
const LB: &str = "/v1/lbs/haproxy1";

async fn add_balancer(cluster: &Cluster) {
    post(cluster, "/v1/lbs", json!({ "servers": ["s1"], "image": { "name": IMAGE }, "port": 80 })).await;
    converge_services(cluster).await;
}

/// Adds the balancer, and makes `s2` slow to start a pod.
async fn with_slow_target(cluster: &Cluster) {
    add_balancer(cluster).await;
    cluster.server(2).fakes.runtime.faults.delay_simulated("ensure", Duration::from_secs(5));
}

async fn move_to(cluster: &Cluster, server: &str) -> Result<String> {
    request(cluster, Method::POST, &format!("{LB}/move"), json!({ "servers": [server] })).await
}

async fn start(cluster: &Cluster) -> Result<String> {
    move_to(cluster, "s2").await
}

async fn assert_only_on(cluster: &Cluster, server: &str) {
    assert_eq!(cluster.get(LB).await.unwrap()["spec"]["servers"], json!([server]));
    let pods = running_pods(cluster);
    assert!(matches!(&pods[..], [only] if only.starts_with(server)), "{pods:?}");
}

#[test]
fn a_balancer_ends_on_its_new_server() {
    CASE.shortened().kill_at_every_commit(add_balancer, start, async |cluster, ended| {
        assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
        converge_services(cluster).await;
        assert_only_on(cluster, "s2").await;
    });
}

#[test]
fn a_balancer_that_cannot_start_keeps_its_old_container() {
    let set_up = async |cluster: &Cluster| {
        add_balancer(cluster).await;
        cluster.server(2).fakes.runtime.faults.fail("ensure", u32::MAX, DriverError::fatal("no such program"));
    };
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_eq!(ended.state, OperationState::Failed, "{ended:?}");
        converge_services(cluster).await;
        assert_only_on(cluster, "s1").await;
        assert_eq!(cluster.server(1).fakes.runtime.faults.count("stop"), 0);
    });
}

#[test]
fn another_manager_finishes_the_move_and_keeps_a_concurrent_change() {
    sim::test_with_managers(3, 3, async |cluster| {
        with_slow_target(cluster).await;
        let id = start(cluster).await.unwrap();
        assert_eq!(start(cluster).await.unwrap(), id);
        assert_eq!(move_to(cluster, "s3").await.unwrap_err().kind, Kind::Conflict);
        cluster.advance(Duration::from_millis(100)).await;
        let mut spec = cluster.get(LB).await.unwrap()["spec"].take();
        assert_eq!(spec["servers"], json!(["s2", "s1"]));
        spec["log"] = json!(true);
        cluster.send(Method::PUT, LB, spec).await.unwrap();
        let leader = cluster.leader();
        cluster.server(leader).manager.stop();
        let (follower, path) = (cluster.client(leader % 3 + 1), format!("/v1/operations/{id}?wait=true"));
        let ended: OperationView = cluster.wait_until(async || follower.get(&path).await).await.unwrap();
        cluster.server(leader).manager.start();
        assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
        converge_services(cluster).await;
        assert_only_on(cluster, "s2").await;
        assert_eq!(cluster.get(LB).await.unwrap()["spec"]["log"], true);
    });
}
