//! Moves and copies of a container with a volume.

use super::{
    fixtures::{assert_ended, assert_payloads, container, converge, names, post, running_pods, write_payload},
    kill_points::{Case, request},
};
use api::{
    Result,
    operation::{OperationKind, OperationState},
    path,
};
use driver::DriverError;
use http::Method;
use serde_json::{Value, json};
use sim::Cluster;
use std::time::Duration;

const CASE: Case = Case::new(OperationKind::Transfer, 2);

async fn set_up(cluster: &Cluster) {
    post(cluster, path::CONTAINERS, json!({ "spec": container("db", "s1", Some("files")) })).await;
    converge(cluster).await;
    write_payload(cluster, 1, "files");
}

async fn start_move(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, "/v1/containers/db/transfer", json!({ "server": "s2", "move": true })).await
}

async fn start_copy(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, "/v1/containers/db/transfer", json!({ "server": "s2", "name": "twin", "start": true })).await
}

/// Checks that there has been one transfer, which is in `state`.
async fn assert_transfer(cluster: &Cluster, state: &str) {
    let all: Vec<Value> = cluster.root.get(path::TRANSFERS).await.unwrap();
    assert_eq!(all.iter().map(|transfer| &transfer["state"]).collect::<Vec<_>>(), [state]);
}

async fn assert_undone(cluster: &Cluster) {
    assert_transfer(cluster, "failed").await;
    assert_eq!(names(cluster, path::CONTAINERS).await, ["db"]);
    assert_eq!(running_pods(cluster), ["s1:db"]);
    assert_payloads(cluster, &["s1:files"]).await;
}

#[test]
fn a_move_finishes() {
    CASE.kill_at_every_commit(set_up, start_move, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_transfer(cluster, "done").await;
        assert_eq!(running_pods(cluster), ["s2:db"]);
        assert_payloads(cluster, &["s2:files"]).await;
    });
}

#[test]
fn a_copy_finishes_and_its_source_keeps_running() {
    CASE.shortened().kill_at_every_commit(set_up, start_copy, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_transfer(cluster, "done").await;
        assert_eq!(running_pods(cluster), ["s1:db", "s2:twin"]);
        let source = &cluster.server(1).fakes.runtime;
        assert!(source.pods().values().all(|(_, status)| status.state == driver::runtime::PodState::Running));
        assert_eq!(source.faults.count("stop"), 0);
        assert_payloads(cluster, &["s1:files", "s2:twin-files"]).await;
    });
}

#[test]
fn a_move_is_undone_if_the_container_fails_on_the_target() {
    let set_up = async |cluster: &Cluster| {
        set_up(cluster).await;
        cluster.server(2).fakes.runtime.set_immediate_exit(Some(1));
    };
    CASE.shortened().kill_at_every_commit(set_up, start_move, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Failed).await;
        assert_undone(cluster).await;
    });
}

#[test]
fn a_cancelled_copy_is_undone() {
    let set_up = async |cluster: &Cluster| {
        set_up(cluster).await;
        cluster.server(2).fakes.runtime.faults.fail("ensure", u32::MAX, DriverError::retryable("the runtime is busy"));
    };
    let case = CASE.shortened().cancelled_in("start").after(Duration::from_millis(100));
    case.kill_at_every_commit(set_up, start_copy, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Cancelled).await;
        assert_undone(cluster).await;
    });
}
