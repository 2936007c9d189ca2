//! Moves of a volume that a running container mounts.

use super::{
    fixtures::{assert_ended, assert_payloads, container, converge, payloads, post, require, running_pods, write_payload},
    kill_points::{Case, request},
};
use api::{
    operation::{OperationKind, OperationState},
    path,
    volume::request::VolumeDetails,
};
use http::Method;
use serde_json::{Value, json};
use sim::Cluster;
use std::time::Duration;

const CASE: Case = Case::new(OperationKind::VolumeMove, 2);
/// The lowest limit that a move accepts, in bytes per second.
const LOWEST_BANDWIDTH: u64 = 256 << 10;
const MOVE: &str = "/v1/volumes/files/move";

async fn set_up(cluster: &Cluster) {
    post(cluster, path::VOLUMES, json!({ "name": "files", "server": "s1" })).await;
    let mut spec = container("db", "s1", Some("files"));
    spec["server"] = Value::Null;
    post(cluster, path::CONTAINERS, json!({ "spec": spec })).await;
    converge(cluster).await;
    write_payload(cluster, 1, "files");
    post(cluster, "/v1/volumes/files/snapshots", json!({ "name": "before" })).await;
}

/// Checks that `server` holds the volume and runs its container.
async fn assert_holder(cluster: &Cluster, server: &str) {
    let details: VolumeDetails = cluster.root.get("/v1/volumes/files").await.unwrap();
    assert_eq!(details.view.server.unwrap().as_str(), server);
    assert_eq!(running_pods(cluster), [format!("{server}:db")]);
}

#[test]
fn a_move_finishes() {
    let start = async |cluster: &Cluster| request(cluster, Method::POST, MOVE, json!({ "to": "s2" })).await;
    CASE.kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_holder(cluster, "s2").await;
        cluster.advance(Duration::from_secs(2)).await;
        // The source keeps its last state as a snapshot, whose name contains the time.
        let mut places = payloads(cluster);
        places.retain(|place| !(place.starts_with("s1:") && place.contains("/moved-")));
        assert_eq!(places, ["s2:.store/files/trees/snapshots/before/data", "s2:files"]);
    });
}

#[test]
fn a_cancelled_move_is_undone() {
    let start = async |cluster: &Cluster| {
        let id = request(cluster, Method::POST, MOVE, json!({ "to": "s2", "bandwidth": LOWEST_BANDWIDTH })).await?;
        let has_arrived = || payloads(cluster).iter().any(|place| place.starts_with("s2:"));
        cluster.wait_until(async || require(has_arrived(), "the target has data")).await.map(|()| id)
    };
    CASE.cancelled_in("copy").kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Cancelled).await;
        assert_holder(cluster, "s1").await;
        assert_payloads(cluster, &["s1:.store/files/trees/snapshots/before/data", "s1:files"]).await;
    });
}
