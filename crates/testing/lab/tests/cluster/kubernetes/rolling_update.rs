//! Rolling updates of a Deployment under load.

use super::client::{Cluster, debian_tools};
use lab::command_line::words;
use lab::{Client, OUTSIDE, Output, Requests, eventually};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;

/// These two values are also in `rolling.yaml`.
const REPLICAS: usize = 3;
const NODE_PORT: u16 = 30080;
const STATUS: &str = "kubectl rollout status deployment/web --timeout=40s";
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
struct Limits {
    surge: usize,
    unavailable: usize,
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// Changes the container, and checks the limits until `rollout status` exits. As in Kubernetes, terminating pods do not count.
fn update(cluster: &Cluster, limits: Limits, container: &Value, deadline_seconds: u32) -> Output {
    let patch = json!({"spec": {
        "progressDeadlineSeconds": deadline_seconds,
        "strategy": {"rollingUpdate": {"maxSurge": limits.surge, "maxUnavailable": limits.unavailable}},
        "template": {"spec": {"containers": [container]}},
    }});
    cluster.command(&["kubectl", "patch", "deployment/web", "-p", &patch.to_string()]).run().assert_code(0);
    let mut status = cluster.command(&words(STATUS)).start();
    let mut most = 0;
    while status.is_running() {
        let list: Value = serde_json::from_str(&cluster.ok("kubectl get pods -l app=web -o json").stdout).unwrap();
        let pods = list["items"].as_array().unwrap().iter().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null());
        most = most.max(pods.clone().count());
        assert!(most <= REPLICAS + limits.surge, "too many pods: {list}");
        assert!(pods.filter(|pod| is_ready(pod)).count() >= REPLICAS - limits.unavailable, "too few ready pods: {list}");
        std::thread::sleep(Duration::from_millis(100));
    }
    let output = status.wait(TIMEOUT);
    assert_eq!(most, REPLICAS + limits.surge, "the update was not observed\n{output}");
    output
}

fn update_under_load(limits: Limits) {
    let cluster = Cluster::up(2, debian_tools());
    cluster.ok("kubectl apply -f rolling.yaml");
    cluster.ok(STATUS);
    let outside = cluster.lab.netns(OUTSIDE);
    let targets = ["s1", "s2"].map(|server| SocketAddr::from((cluster.lab.address(server), NODE_PORT)));
    eventually(TIMEOUT, "the node port answers", || outside.run(|| targets.iter().all(|target| Client::get(*target).is_ok())));
    let load = Requests::start(&outside, targets.to_vec());

    update(&cluster, limits, &json!({"name": "app", "image": "app:2"}), 60).assert_code(0);
    let failed = update(&cluster, limits, &json!({"name": "app", "command": ["sleep", "600"]}), 3).assert_code(1);
    assert!(failed.stderr.contains("exceeded its progress deadline"), "{failed}");

    let requests = load.stop();
    requests.assert_none_lost(50);
    assert_eq!(requests.bodies.iter().map(|body| body.trim()).collect::<Vec<_>>(), ["app:1", "app:2"]);
    assert_eq!(outside.run(|| Client::get(targets[0])).unwrap().trim(), "app:2");
}

#[test]
fn updates_with_a_surge_lose_no_request_and_a_failure_is_reported() {
    update_under_load(Limits { surge: 1, unavailable: 0 });
}

#[test]
#[ignore = "long: repeats the updates with other limits"]
fn updates_without_a_surge_lose_no_request_and_a_failure_is_reported() {
    update_under_load(Limits { surge: 0, unavailable: 1 });
}
