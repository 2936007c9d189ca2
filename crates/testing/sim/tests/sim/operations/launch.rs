//! Launches that have to pull their image first.

use super::{
    fixtures::{add_job, assert_ended, container, names, running_pods},
    kill_points::{Case, request},
};
use api::{
    Reason, Result,
    operation::{OperationKind, OperationState, OperationView},
    path,
    view::{JobView, LaunchRequest},
};
use driver::DriverError;
use http::Method;
use serde_json::json;
use sim::{Cluster, IMAGE};

const CASE: Case = Case::new(OperationKind::Launch, 1);
const NEW_IMAGE: &str = "app:2";

async fn launch_container(cluster: &Cluster) -> Result<String> {
    let mut spec = container("web", "s1", None);
    spec["template"]["containers"][0]["image"]["name"] = json!(NEW_IMAGE);
    request(cluster, Method::POST, LaunchRequest::PATH, json!({ "workload": { "container": { "spec": spec } } })).await
}

#[test]
fn a_container_is_created() {
    let set_up = async |cluster: &Cluster| assert_eq!(names(cluster, path::IMAGES).await, [IMAGE]);
    CASE.kill_at_every_commit(set_up, launch_container, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_eq!(names(cluster, path::IMAGES).await, [IMAGE, NEW_IMAGE]);
        assert_eq!(running_pods(cluster), ["s1:web"]);
    });
}

#[test]
fn a_job_is_upgraded_exactly_once() {
    let upgrade = json!({ "workload": { "upgrade": { "job": "web", "request": { "image": NEW_IMAGE, "monitor": 0 } } } });
    let start = async |cluster: &Cluster| request(cluster, Method::POST, LaunchRequest::PATH, upgrade.clone()).await;
    let set_up = async |cluster: &Cluster| add_job(cluster, "web", 1).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        let job: JobView = cluster.root.get("/v1/jobs/web").await.unwrap();
        assert_eq!((job.spec.revision, job.instances[0].image.as_str()), (2, NEW_IMAGE));
        let rollouts: Vec<OperationView> = cluster.root.get("/v1/operations?kind=rollout").await.unwrap();
        let [rollout] = &rollouts[..] else { panic!("{rollouts:?}") };
        assert_eq!(rollout.state, OperationState::Succeeded);
        assert_eq!(ended.result.as_ref().unwrap().value.as_ref().unwrap()["rollout"], rollout.id);
    });
}

#[test]
fn nothing_is_created_if_the_pull_fails() {
    let set_up = async |cluster: &Cluster| {
        cluster.server(1).fakes.images.faults.fail("pull", u32::MAX, DriverError::fatal("the registry has no such image"));
    };
    CASE.kill_at_every_commit(set_up, launch_container, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Failed).await;
        assert_eq!(ended.error.as_ref().unwrap().reason, Some(Reason::NoImage));
        assert_eq!(names(cluster, path::IMAGES).await, [IMAGE]);
        assert_eq!(cluster.get(path::CONTAINERS).await.unwrap(), json!([]));
    });
}
