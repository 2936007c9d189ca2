//! Rolling upgrades of a job.

use super::{
    fixtures::{add_job, assert_ended},
    kill_points::{Case, request},
};
use api::{
    Kind, Result,
    operation::{OperationKind, OperationState},
};
use http::Method;
use serde_json::json;
use sim::{Cluster, cluster::BROKEN_VARIABLE};
use std::time::Duration;

const CASE: Case = Case::new(OperationKind::Rollout, 1);
const INSTANCES: u32 = 2;

async fn set_up(cluster: &Cluster) {
    add_job(cluster, "web", INSTANCES).await;
}

/// Starts an upgrade that sets a variable to 1, and watches each new instance for `monitor` milliseconds.
async fn upgrade(cluster: &Cluster, variable: &str, monitor: u64) -> Result<String> {
    let body = json!({ "env": { variable: "1" }, "interval": 0, "monitor": monitor });
    request(cluster, Method::POST, "/v1/jobs/web/upgrade", body).await
}

/// Checks that the job has all its pods, and that all or none of them have a variable.
fn assert_pods(cluster: &Cluster, variable: &str, is_set: bool) {
    let pods = cluster.server(1).fakes.runtime.pods();
    let have: Vec<_> = pods.values().map(|(pod, _)| pod.containers[0].env.contains(&format!("{variable}=1"))).collect();
    assert_eq!(have, [is_set; INSTANCES as usize]);
}

#[test]
fn a_rollout_finishes() {
    let start = async |cluster: &Cluster| upgrade(cluster, "NEW", 200).await;
    CASE.kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_pods(cluster, "NEW", true);
        assert_eq!(ended.result.as_ref().unwrap().summary, ["job web runs revision 2, 2/2 healthy"]);
    });
}

#[test]
fn a_broken_version_is_rolled_back() {
    let start = async |cluster: &Cluster| upgrade(cluster, BROKEN_VARIABLE, 200).await;
    // The planner rolls the job back before the operation fails.
    CASE.shortened().with_kills_from_the_start().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Failed).await;
        assert_eq!(ended.error.as_ref().unwrap().kind, Kind::RolledBack);
        assert_pods(cluster, BROKEN_VARIABLE, false);
    });
}

#[test]
fn a_cancelled_rollout_is_rolled_back() {
    let start = async |cluster: &Cluster| upgrade(cluster, "NEW", 5_000).await;
    CASE.shortened().cancelled_in("replace").after(Duration::from_millis(500)).kill_at_every_commit(
        set_up,
        start,
        async |cluster, ended| {
            assert_ended(cluster, ended, OperationState::Cancelled).await;
            assert_eq!(ended.error.as_ref().unwrap().kind, Kind::RolledBack);
            assert_pods(cluster, "NEW", false);
        },
    );
}
