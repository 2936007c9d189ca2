//! Tests of conversion in both directions.

use super::*;

/// Checks that an object survives conversion to a version and back, and returns it in that version.
fn round_trip(version: &str, kind: Kind, mut object: Value) -> Value {
    let resource = Resource::find(version, kind.as_str()).unwrap();
    object["apiVersion"] = kind.preferred().api_version.into();
    let converted = from_preferred(resource, object.clone());
    assert_eq!(converted["apiVersion"], version);
    assert_eq!(to_preferred(resource, converted.clone()).unwrap(), object);
    converted
}

#[test]
fn an_old_workload_selects_the_labels_of_its_template() {
    let resource = Resource::find("extensions/v1beta1", "Deployment").unwrap();
    let object = to_preferred(resource, json!({"spec": {"template": {"metadata": {"labels": {"a": "b"}}}}})).unwrap();
    assert_eq!(object["spec"]["selector"], json!({"matchLabels": {"a": "b"}}));
    assert_eq!(object["metadata"]["labels"], json!({"a": "b"}));
}

#[test]
fn backends_and_events_are_renamed() {
    let ingress = json!({"spec": {"defaultBackend": {"service": {"name": "web", "port": {"name": "http"}}}}});
    let old = round_trip("extensions/v1beta1", Kind::Ingress, ingress);
    assert_eq!(old["spec"], json!({"backend": {"serviceName": "web", "servicePort": "http"}}));
    assert_eq!(round_trip("events.k8s.io/v1", Kind::Event, json!({"message": "started"}))["note"], "started");
}

#[test]
fn an_autoscaler_keeps_what_a_version_cannot_express() {
    let hits = json!({"describedObject": {"name": "a"}, "metric": {"name": "hits"}, "target": {"type": "Value", "value": "1"}});
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}});
    let metrics = json!([{"type": "Object", "object": hits}, {"type": "Resource", "resource": cpu}]);
    let object = json!({"metadata": {"annotations": {}}, "spec": {"metrics": metrics, "behavior": {"scaleUp": {}}}});
    let kind = Kind::HorizontalPodAutoscaler;
    assert_eq!(round_trip("autoscaling/v1", kind, object.clone())["spec"], json!({"targetCPUUtilizationPercentage": 50}));
    assert_eq!(round_trip("autoscaling/v2beta1", kind, object)["spec"]["metrics"][0]["object"]["targetValue"], "1");
}

#[test]
fn wrong_types_are_left_for_the_schema() {
    for resource in Resource::all() {
        for object in [json!(1), json!({"metadata": 1, "spec": [1]}), json!({"spec": {"backend": 1, "metrics": [{"pods": 1}]}})] {
            assert!(to_preferred(resource, object).is_ok());
        }
    }
}
