//! Tests of the conversion between services and jobs.

use super::{Change, References, Service, ServiceSpec};
use crate::{fields, identifier};
use api::{
    InstanceId, Timestamp,
    object::{ObjectKind, ObjectMeta, ObjectRef, Uid},
    spec::{HealthCheck, JobSpec, Probe},
};
use serde_json::{Value, json};

fn references() -> References {
    References { networks: Default::default(), files: Vec::new(), servers: Vec::new() }
}

fn decode(spec: &Value) -> ServiceSpec {
    fields::decode(spec.to_string().as_bytes(), ServiceSpec::FIELDS).unwrap().value
}

fn written() -> Value {
    json!({
        "Name": "shop_web",
        "Labels": {"rule": "Host(`a`, `b`)"},
        "UpdateConfig": {"Parallelism": 2, "Delay": 5, "Order": "stop-first"},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web", "Env": ["B=hunter2", "A=1"], "Healthcheck": {"Test": ["CMD", "hunter2"]}},
            "LogDriver": {"Name": "splunk", "Options": {"splunk-token": "hunter2"}},
            "Placement": {"Constraints": ["node.role != worker", "node.labels.disk == ssd"]},
        },
    })
}

fn created() -> Change {
    Change::create(decode(&written()), &references()).unwrap()
}

/// Returns the service that a change results in.
fn stored(change: &Change, before: Option<&Service>) -> Service {
    let mut job = JobSpec::new(change.name.clone(), change.definition.template.clone(), Timestamp(0));
    job.set_settings(change.definition.settings());
    job.count = change.definition.count.unwrap();
    let mut metadata = ObjectMeta::new(&ObjectRef::new(ObjectKind::Job, &job.name), Uid::random([1; 16]), Timestamp(0));
    metadata.annotations = api::json::from_value(&change.to_request(before, Timestamp(1))["metadata"]["annotations"]).unwrap();
    let mut view = api::json::to_value(&job).unwrap();
    let status = json!({"healthy": 0, "running": 0, "waiting": [], "instances": [], "deleting": false, "metadata": metadata});
    view.as_object_mut().unwrap().extend(status.as_object().unwrap().clone());
    Service::new(api::json::from_value(view).unwrap()).unwrap()
}

#[test]
fn a_client_reads_back_what_it_wrote_and_annotations_hold_no_values() {
    let service = stored(&created(), None);
    let shown = service.to_json(&references(), false)["Spec"].take();
    for pointer in ["/Name", "/Labels", "/UpdateConfig", "/TaskTemplate/Placement", "/TaskTemplate/ContainerSpec/Healthcheck"] {
        assert_eq!(shown.pointer(pointer), written().pointer(pointer));
    }
    assert!(!format!("{:?}", service.metadata.annotations).contains("hunter2"));
    assert_eq!(service.update(decode(&written()), &references()).unwrap().definition, created().definition);
}

#[test]
fn an_update_keeps_what_docker_cannot_express() {
    let mut change = created();
    change.definition.template.containers[0].health = Some(HealthCheck::new(Probe::Tcp(80)));
    change.definition.placement.servers = vec!["s1".parse().unwrap(), "s2".parse().unwrap()];
    change.definition.placement.require.clear();
    let service = stored(&change, None);
    let mut spec = service.spec(&references());
    assert_eq!(spec.task.placement.constraints, ["node.role==manager"]);
    spec.task.placement.constraints.clear();
    change.definition.placement.selectors.clear();
    assert_eq!(service.update(spec, &references()).unwrap().definition, change.definition);
}

#[test]
fn a_rollback_undoes_scaling() {
    let service = stored(&created(), None);
    assert!(service.roll_back(&references()).is_err());
    let mut spec = service.to_json(&references(), false)["Spec"].take();
    spec["Mode"]["Replicated"]["Replicas"] = 3.into();
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = "web:latest".into();
    let scaled = service.update(decode(&spec), &references()).unwrap();
    assert!(scaled.only_scales);
    assert_eq!(stored(&scaled, Some(&service)).roll_back(&references()).unwrap().definition, created().definition);
}

#[test]
fn the_id_of_a_task_names_its_service_and_slot() {
    let id = identifier::of_task("0123456789abcdef", JobSpec::COUNT_MAX, InstanceId(7));
    assert_eq!(identifier::split_task(&id), Some(("01234567", JobSpec::COUNT_MAX)));
    assert_eq!(identifier::split_task(&id[..12]), None);
}
