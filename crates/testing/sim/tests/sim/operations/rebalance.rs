//! Rebalancing a job onto a server that has returned to service.

use super::{
    fixtures::{add_job, assert_ended, post, running_pods},
    kill_points::{Case, request},
};
use api::{
    Kind, Result,
    cluster::store_key,
    operation::{OperationKind, OperationState},
    spec::ClusterSpec,
};
use driver::DriverError;
use http::Method;
use serde_json::{Value, json};
use sim::Cluster;
use std::time::Duration;

const CASE: Case = Case::new(OperationKind::Rebalance, 2);
const UNMOVED: [&str; 2] = ["s1:web-1", "s1:web-2"];

async fn set_up(cluster: &Cluster) {
    post(cluster, "/v1/servers/s2/drain", Value::Null).await;
    add_job(cluster, "web", 2).await;
    post(cluster, "/v1/servers/s2/undrain", Value::Null).await;
}

async fn start(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, api::rebalance::PATH, json!({})).await
}

fn assert_pods(cluster: &Cluster, expected: [&str; 2]) {
    assert_eq!(running_pods(cluster), expected);
    assert_eq!(cluster.store.get::<ClusterSpec>(store_key::CLUSTER).unwrap().rebalancing.moves, []);
}

#[test]
fn a_rebalance_finishes() {
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_pods(cluster, ["s1:web-1", "s2:web-2"]);
        assert_eq!(ended.result.as_ref().unwrap().summary, ["moved web/2 from s1 to s2"]);
    });
}

#[test]
fn a_rebalance_whose_replacement_fails_keeps_the_old_instance() {
    let set_up = async |cluster: &Cluster| {
        set_up(cluster).await;
        cluster.server(2).fakes.runtime.faults.fail("ensure", u32::MAX, DriverError::fatal("no such device"));
    };
    CASE.shortened().with_kills_from_the_start().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Failed).await;
        assert_eq!(ended.error.as_ref().unwrap().kind, Kind::NotPlaced);
        assert_pods(cluster, UNMOVED);
    });
}

#[test]
fn a_cancelled_rebalance_removes_the_replacement() {
    let set_up = async |cluster: &Cluster| {
        set_up(cluster).await;
        cluster.server(2).fakes.network.faults.fail("ensure_pod", u32::MAX, DriverError::retryable("the link is not up yet"));
    };
    let case = CASE.shortened().cancelled_in("move").after(Duration::from_millis(500));
    case.kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Cancelled).await;
        assert_pods(cluster, UNMOVED);
        assert_eq!(ended.result.as_ref().unwrap().summary, [""; 0]);
    });
}
