//! Requests and objects that the tests of the Kubernetes API share.

use crate::commands::harness::{Lab, advance, block_on};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

pub const CORE: &str = "/api/v1/namespaces/default";
pub const APPS: &str = "/apis/apps/v1/namespaces/default";
pub const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
pub const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
pub const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
pub const VOLUMES: &str = "/api/v1/persistentvolumes";

/// Sends a request, asserts its status, and returns the message of a refusal.
#[track_caller]
pub fn expect(lab: &Lab, status: u16, (method, path): (Method, &str), body: &Value) -> String {
    let (given, answer) = block_on(lab.cluster.root.relay(method, path, body.to_string().into())).unwrap();
    let answer = String::from_utf8_lossy(&answer).into_owned();
    assert_eq!(given.as_u16(), status, "{path}: {answer}");
    answer
}

pub fn stateful_set(replicas: u32) -> Value {
    let main = json!({"name": "main", "image": "tiny", "imagePullPolicy": "Never", "command": ["sleep", "1"]});
    let template = json!({"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [main]}});
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"app": "db"}}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec})
}

pub fn claim(name: &str) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
}

#[track_caller]
pub fn create(lab: &Lab, path: &str, body: &Value) {
    expect(lab, 201, (Method::POST, path), body);
}

#[track_caller]
pub fn delete(lab: &Lab, path: &str) {
    expect(lab, 200, (Method::DELETE, path), &json!({}));
}

/// Returns an object, or null if it does not exist.
#[track_caller]
pub fn get(lab: &Lab, path: &str) -> Value {
    let (status, answer) = block_on(lab.cluster.root.relay(Method::GET, path, Default::default())).unwrap();
    if status.as_u16() == 404 { Value::Null } else { serde_json::from_slice(&answer).unwrap() }
}

/// Reads an object, changes it and writes it back. Returns the answer, which must have this status.
#[track_caller]
pub fn edit(lab: &Lab, status: u16, path: &str, change: impl FnOnce(&mut Value)) -> String {
    let mut object = get(lab, path);
    change(&mut object);
    expect(lab, status, (Method::PUT, path), &object)
}

/// Gives the cluster the time to start and stop pods.
pub fn settle() {
    advance(Duration::from_secs(45));
}

/// Returns a Deployment whose pods have this spec besides their container.
pub fn deployment(name: &str, replicas: u32, mut pod: Value) -> Value {
    let mounts = Vec::from_iter(
        pod["volumes"].as_array().into_iter().flatten().map(|one| json!({"name": one["name"], "mountPath": "/data"})),
    );
    pod["containers"] = json!([{"name": "main", "image": "tiny", "command": ["sleep", "1"], "volumeMounts": mounts}]);
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": pod});
    json!({"metadata": {"name": name}, "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}})
}

/// Returns the pods with the label `app`.
pub fn pods(lab: &Lab, app: &str) -> Vec<Value> {
    get(lab, &format!("{CORE}/pods?labelSelector=app%3D{app}"))["items"].as_array().unwrap().clone()
}

/// Returns the node of each pod with the label `app`, in order. That of a pending pod is empty.
pub fn nodes(lab: &Lab, app: &str) -> Vec<String> {
    let mut all =
        Vec::from_iter(pods(lab, app).iter().map(|pod| pod["spec"]["nodeName"].as_str().unwrap_or_default().to_owned()));
    all.sort();
    all
}

/// Removes a field from a stored manifest, as if an earlier release had written it.
pub fn forget_field(lab: &Lab, record: &str, field: &str) {
    let key = format!("{}manifest/{record}", api::cluster::store_key::RESOURCES);
    let mut stored: Value = lab.cluster.store.get(&key).unwrap();
    stored["spec"].as_object_mut().unwrap().remove(field).unwrap();
    stored["generation"] = json!(stored["generation"].as_u64().unwrap() + 1);
    block_on(lab.cluster.store.write(store::Commit::new().put(key, stored.to_string()))).unwrap();
    advance(Duration::from_secs(1));
}
