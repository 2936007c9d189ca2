//! Tests that each kind of mistake is reported at its field.

use serde_json::json;

use super::*;

/// Checks that an object is valid, and returns the first field that is refused after a merge patch.
fn refused(kind: Kind, mut old: Value, patch: Value) -> String {
    old["metadata"] = json!({"name": "web"});
    crate::defaults::apply(kind, &mut old, None);
    assert_eq!(check(kind, &old, None), Ok(()));
    let mut new = old.clone();
    json_patch::merge(&mut new, &patch);
    crate::defaults::apply(kind, &mut new, Some(&old));
    check(kind, &new, Some(&old)).err().map(|failure| failure.causes[0].field.clone()).unwrap_or_default()
}

fn pod_with(mut fields: Value) -> Value {
    crate::defaults::edit::fill(&mut fields, json!({"name": "app", "image": "app:1"}));
    json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [fields]}})
}

#[test]
fn containers_are_checked_and_only_their_image_changes() {
    for (fields, path) in [
        (json!({"image": "app:2"}), ""),
        (json!({"args": ["a"]}), "spec"),
        (json!({"name": "A"}), "spec.containers[0].name"),
        (json!({"ports": [{"containerPort": 65_536}]}), "spec.containers[0].ports[0].containerPort"),
        (json!({"livenessProbe": {}}), "spec.containers[0].livenessProbe"),
        (json!({"volumeMounts": [{"name": "a", "mountPath": "/a"}]}), "spec.containers[0].volumeMounts[0].name"),
        (json!({"resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "500m"}}}), "spec.containers[0].resources.requests"),
    ] {
        assert_eq!(refused(Kind::Pod, pod_with(json!({})), pod_with(fields)), path);
    }
}

#[test]
fn a_selector_matches_its_template_and_never_changes() {
    let object = json!({"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": pod_with(json!({}))}});
    for kind in [Kind::Deployment, Kind::ReplicaSet, Kind::DaemonSet] {
        let with = |selector: Value| refused(kind, object.clone(), json!({"spec": {"selector": selector}}));
        assert_eq!(with(json!({"matchLabels": {"a": "c"}})), "spec.template.metadata.labels");
        assert_eq!(with(json!({"matchExpressions": [{"key": "a", "operator": "Exists"}]})), "spec.selector");
    }
}

#[test]
fn services_are_checked() {
    let with = |spec: Value| refused(Kind::Service, json!({"spec": {"ports": [{"port": 80}]}}), json!({"spec": spec}));
    assert_eq!(with(json!({"type": "ExternalName", "externalName": "db.example."})), "");
    assert_eq!(with(json!({"ports": [{"port": 80}, {"port": 81}]})), "spec.ports[0].name");
    assert_eq!(with(json!({"clusterIP": "None"})), "spec.clusterIPs[0]");
}

#[test]
fn data_has_plain_keys_and_at_most_a_mebibyte() {
    let with = |key: &str, bytes: usize| refused(Kind::Secret, json!({}), json!({"stringData": {key: "x".repeat(bytes)}}));
    assert_eq!(with("a", 1 << 20), "");
    assert_eq!(with("a", (1 << 20) + 1), "data");
    assert_eq!(with("../a", 0), "data[../a]");
}

#[test]
fn schedules_have_five_columns_within_their_ranges() {
    assert!(["@daily", "*/30 1-3 ? JAN,feb mon-fri"].into_iter().all(syntax::SCHEDULE.accepts));
    assert!(!["@often", "* * * *", "60 * * * *", "*/0 * * * *", "3-1 * * * *"].into_iter().any(syntax::SCHEDULE.accepts));
}
