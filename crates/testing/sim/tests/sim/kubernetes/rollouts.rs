//! Tests what happens to a rollout that exceeds its deadline.

use super::requests::{APPS, CLAIMS, claim, create, settle};
use crate::commands::harness::{Lab, advance, block_on, ok, with_tiny};
use serde_json::{Value, json};
use std::time::Duration;

fn write(lab: &Lab, method: http::Method, path: &str, body: &Value) {
    let (status, answer) = block_on(lab.cluster.root.relay(method, path, body.to_string().into())).unwrap();
    assert!(status.is_success(), "{}", String::from_utf8_lossy(&answer));
}

/// Returns one version of a workload with data.
fn workload(kind: &str, version: u32, annotations: &Value) -> Value {
    let mounts = [json!({"name": "data", "mountPath": "/data"})];
    let main = json!({"name": "main", "image": "tiny", "imagePullPolicy": "Never", "command": ["sleep", version.to_string()], "volumeMounts": mounts});
    let pod = json!({"containers": [main], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    let mut spec =
        json!({"selector": {"matchLabels": {"app": "db"}}, "template": {"metadata": {"labels": {"app": "db"}}, "spec": pod}});
    if kind == "Deployment" {
        (spec["progressDeadlineSeconds"], spec["strategy"]) = (json!(20), json!({"type": "Recreate"}));
    }
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db", "annotations": annotations}, "spec": spec})
}

/// Starts the first version, and then one that crashes until `seconds` have passed.
fn upgrade_and_crash(lab: &Lab, kind: &str, annotations: &Value, seconds: u32) {
    let list = format!("{APPS}/{}s", kind.to_lowercase());
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec});
    write(lab, http::Method::POST, "/api/v1/namespaces/default/persistentvolumeclaims", &claim);
    write(lab, http::Method::POST, &list, &workload(kind, 1, annotations));
    advance(Duration::from_secs(10));
    write(lab, http::Method::PUT, &format!("{list}/db"), &workload(kind, 2, annotations));
    for _ in 0..seconds {
        advance(Duration::from_secs(1));
        // A container spends most of the time in its back-off, and asking the runtime costs much less than a command.
        if lab.pods("s1").is_empty() {
            continue;
        }
        lab.containers().iter().filter(|one| one.revision == 2 && one.pid.is_some()).for_each(|one| lab.exit(&one.name, 1));
    }
}

fn revisions(lab: &Lab) -> Vec<u32> {
    lab.containers().iter().map(|one| one.revision).collect()
}

fn progress(lab: &Lab) -> Value {
    let mut deployment: Value = block_on(lab.cluster.get(&format!("{APPS}/deployments/db"))).unwrap();
    deployment["status"]["conditions"][1]["reason"].take()
}

#[test]
fn a_late_rollout_is_reported_and_continues() {
    with_tiny(1, |lab| {
        upgrade_and_crash(lab, "Deployment", &json!({}), 40);
        assert_eq!((revisions(lab), progress(lab)), (vec![2], json!("ProgressDeadlineExceeded")));
        assert!(lab.roost(&["why", "db"]).stdout.contains("is not rolled back"));
        advance(Duration::from_secs(400));
        assert_eq!((revisions(lab), progress(lab)), (vec![2], json!("NewReplicaSetAvailable")));
        assert_eq!(lab.job("db").rollout.unwrap().message, None);
    });
}

#[test]
fn a_later_template_replaces_the_pods_of_a_failed_rollout() {
    for kind in ["Deployment", "StatefulSet", "DaemonSet"] {
        with_tiny(1, move |lab| {
            upgrade_and_crash(lab, kind, &json!({}), 620);
            assert_eq!(revisions(lab), [2], "{kind}");
            write(lab, http::Method::PUT, &format!("{APPS}/{}s/db", kind.to_lowercase()), &workload(kind, 3, &json!({})));
            advance(Duration::from_secs(60));
            assert_eq!(revisions(lab), [3], "{kind}");
        });
    }
}

#[test]
fn an_annotation_asks_for_the_rollback_which_leaves_the_data() {
    with_tiny(1, |lab| {
        upgrade_and_crash(lab, "Deployment", &json!({"roost/auto-rollback": "true"}), 40);
        assert_eq!((revisions(lab), progress(lab)), (vec![1], json!("ProgressDeadlineExceeded")));
        assert!(ok(lab, "events").stdout.contains("the data is not rolled back"));
    });
}

#[test]
fn a_crash_after_a_complete_rollout_exceeds_no_deadline() {
    with_tiny(1, |lab| {
        create(lab, CLAIMS, &claim("data"));
        let (list, faults) = (format!("{APPS}/deployments"), &lab.server("s1").fakes.runtime);
        for (version, method, path) in [(1, http::Method::POST, list.clone()), (2, http::Method::PUT, format!("{list}/db"))] {
            faults.set_immediate_exit(None);
            write(lab, method, &path, &workload("Deployment", version, &json!({})));
            settle();
            faults.set_immediate_exit(Some(1));
            lab.exit("db/1", 1);
            settle();
            assert_eq!(progress(lab), "NewReplicaSetAvailable");
        }
    });
}
