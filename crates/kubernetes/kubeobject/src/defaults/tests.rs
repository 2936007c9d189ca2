//! Tests of the defaults that depend on other fields or on the old object.

use super::*;

fn defaulted(kind: Kind, mut object: Value, old: Option<&Value>) -> Value {
    apply(kind, &mut object, old);
    object
}

#[test]
fn defaults_are_idempotent() {
    let object = json!({"metadata": {"name": "a"}, "spec": {"template": {"spec": {"containers": [{}]}}, "ports": [{"port": 1}]}});
    for &kind in Kind::ALL {
        let once = defaulted(kind, object.clone(), None);
        assert_eq!(defaulted(kind, once.clone(), Some(&once)), once);
    }
}

#[test]
fn only_the_latest_image_is_always_pulled() {
    for (image, always) in [("a", true), ("host:5000/a", true), ("a:latest", true), ("a:1", false), ("a@sha256:0", false)] {
        let pod = defaulted(Kind::Pod, json!({"spec": {"containers": [{"image": image}]}}), None);
        assert_eq!(pod["spec"]["containers"][0]["imagePullPolicy"] == "Always", always, "{image}");
    }
}

#[test]
fn a_service_keeps_its_allocations_while_its_type_has_them() {
    let spec = json!({"type": "NodePort", "clusterIP": "10.0.0.1", "ports": [{"port": 80, "nodePort": 30080}]});
    let old = defaulted(Kind::Service, json!({"spec": spec}), None);
    let mut new = defaulted(Kind::Service, json!({"spec": {"type": "NodePort", "ports": [{"port": 80}]}}), Some(&old));
    assert_eq!(new, old);
    new["spec"]["type"] = json!("ExternalName");
    let fresh = defaulted(Kind::Service, json!({"spec": {"type": "ExternalName", "ports": [{"port": 80}]}}), None);
    assert_eq!(defaulted(Kind::Service, new, Some(&old)), fresh);
}

#[test]
fn string_data_replaces_data() {
    let secret = defaulted(Kind::Secret, json!({"data": {"a": "MQ=="}, "stringData": {"a": "2"}}), None);
    assert_eq!(secret, json!({"type": "Opaque", "data": {"a": "Mg=="}}));
}
