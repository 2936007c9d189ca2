//! Tests how a project's quota appears to Kubernetes clients, and claims under a quota for storage.

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, with_tiny};
use serde_json::{Value, json};

const CORE: &str = "/api/v1/namespaces/shop";
const APPS: &str = "/apis/apps/v1/namespaces/shop";

fn with_shop(flags: &'static str, body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, move |lab| {
        ok(lab, "image share tiny");
        ok(lab, &format!("project add shop {flags}"));
        body(lab);
    });
}

#[track_caller]
fn send(lab: &Lab, request: &str, body: &Value, expected: u16) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    let (status, answer) = block_on(lab.cluster.root.relay(method.parse().unwrap(), path, body.to_string().into())).unwrap();
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    assert_eq!(status.as_u16(), expected, "{answer}");
    answer
}

fn get(lab: &Lab, path: &str) -> Value {
    block_on(lab.cluster.get(&format!("{CORE}/{path}"))).unwrap()
}

fn used(lab: &Lab) -> Value {
    get(lab, "resourcequotas/project")["status"]["used"].take()
}

fn wait_for_pods(lab: &Lab, count: usize) {
    eventually(TIMEOUT, "the pods run", || lab.pods("s1").len() + lab.pods("s2").len() == count);
}

fn workload(kind: &str, claims: &[&str]) -> Value {
    let mounts = Vec::from_iter(claims.iter().map(|name| json!({"name": name, "mountPath": format!("/{name}")})));
    let main = json!({"name": "main", "image": "tiny", "imagePullPolicy": "Never", "command": ["sleep"], "volumeMounts": mounts});
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [main]}});
    let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec})
}

fn claim(name: &str, size: &str) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
}

fn scale(replicas: u32) -> Value {
    json!({"metadata": {"name": "web"}, "spec": {"replicas": replicas}})
}

#[test]
fn a_quota_is_shown_and_its_refusal_is_final() {
    with_shop("--instances 2 --memory 1G --default-memory 64M", |lab| {
        assert_eq!(get(lab, "resourcequotas/project")["spec"]["hard"], json!({"pods": "2", "limits.memory": "1Gi"}));
        assert_eq!(get(lab, "limitranges/project")["spec"]["limits"][0]["default"], json!({"memory": "64Mi"}));
        send(lab, &format!("POST {APPS}/deployments"), &workload("Deployment", &[]), 201);
        assert_eq!(send(lab, &format!("PUT {APPS}/deployments/web/scale"), &scale(3), 403)["reason"], "Forbidden");
        assert_eq!(used(lab), json!({"pods": "1", "limits.memory": "64Mi"}));
        ok(lab, "project set shop --instances none --memory none --default-memory none");
        assert_eq!(["resourcequotas", "limitranges"].map(|kind| get(lab, kind)["items"].take()), [json!([]), json!([])]);
    });
}

#[test]
fn a_job_counts_only_the_pods_that_run_at_a_time() {
    with_shop("--instances 2", |lab| {
        let mut template = workload("Job", &[])["spec"]["template"].take();
        template["spec"]["restartPolicy"] = json!("Never");
        for (parallelism, status) in [(3, 403), (2, 201)] {
            let spec = json!({"completions": 9, "parallelism": parallelism, "template": template});
            let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work"}, "spec": spec});
            send(lab, "POST /apis/batch/v1/namespaces/shop/jobs", &job, status);
        }
        wait_for_pods(lab, 2);
        assert_eq!(used(lab)["pods"], "2");
    });
}

#[test]
fn claims_are_bound_and_counted_at_once_even_after_their_workload() {
    with_shop("--storage 1G", |lab| {
        let (mut web, claims) = (workload("Deployment", &["a", "b"]), format!("{CORE}/persistentvolumeclaims"));
        web["spec"]["template"]["spec"]["volumes"] =
            json!(["a", "b"].map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}})));
        send(lab, &format!("POST {APPS}/deployments"), &web, 201);
        let grow = |name: &str, size: &str, status| {
            let mut current = get(lab, &format!("persistentvolumeclaims/{name}"));
            assert_eq!(current["status"]["phase"], "Bound");
            current["spec"]["resources"]["requests"]["storage"] = json!(size);
            send(lab, &format!("PUT {claims}/{name}"), &current, status);
        };
        for name in ["a", "b"] {
            send(lab, &format!("POST {claims}"), &claim(name, "64Mi"), 201);
            grow(name, "300Mi", 200);
        }
        wait_for_pods(lab, 1);
        send(lab, &format!("POST {claims}"), &claim("c", "500Mi"), 403);
        grow("a", "900Mi", 403);
        grow("a", "400Mi", 200);
        eventually(TIMEOUT, "the claim has grown", || used(lab)["requests.storage"] == "700Mi");
    });
}

#[test]
fn the_claims_of_a_stateful_set_count_until_they_are_deleted() {
    with_shop("--storage 1G", |lab| {
        let (mut web, scaling) = (workload("StatefulSet", &["data"]), format!("PUT {APPS}/statefulsets/web/scale"));
        web["spec"]["volumeClaimTemplates"] = json!([claim("data", "400Mi")]);
        send(lab, &format!("POST {APPS}/statefulsets"), &web, 201);
        send(lab, &scaling, &scale(3), 403);
        send(lab, &scaling, &scale(2), 200);
        wait_for_pods(lab, 2);
        send(lab, &format!("DELETE {APPS}/statefulsets/web"), &json!({}), 200);
        advance(TIMEOUT);
        assert_eq!(used(lab)["requests.storage"], "800Mi");
        send(lab, &format!("DELETE {CORE}/persistentvolumeclaims/data-web-1"), &json!({}), 200);
        eventually(TIMEOUT, "the claim is gone", || used(lab)["requests.storage"] == "400Mi");
    });
}

#[test]
fn the_claim_of_a_stateful_set_grows_within_the_quota() {
    with_shop("--storage 1G", |lab| {
        let (mut web, path) = (workload("StatefulSet", &["data"]), "persistentvolumeclaims/data-web-0");
        web["spec"]["volumeClaimTemplates"] = json!([claim("data", "400Mi")]);
        send(lab, &format!("POST {APPS}/statefulsets"), &web, 201);
        advance(TIMEOUT);
        for (size, status, capacity) in [("2Gi", 403, "400Mi"), ("600Mi", 200, "600Mi")] {
            let mut current = get(lab, path);
            current["spec"]["resources"]["requests"]["storage"] = json!(size);
            send(lab, &format!("PUT {CORE}/{path}"), &current, status);
            assert_eq!(get(lab, path)["status"]["capacity"]["storage"], capacity);
            assert_eq!(used(lab)["requests.storage"], capacity);
        }
    });
}
