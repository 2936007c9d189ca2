//! Conversion between the preferred version of a kind and its other versions.
//!
//! A request is converted before its types are checked, so any value may have any type here.

mod autoscaler;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use crate::defaults::edit::{each, fill, fill_each, is_empty, set, take};
use crate::defaults::inherit_labels;
use crate::failure::{Failure, Result};
use crate::resource::{Kind, Resource};

const BACKENDS: [&str; 2] = ["defaultBackend", "rules.http.paths.backend"];

/// The fields of an Event that have different names in `events.k8s.io` and in the core group.
const EVENT_FIELDS: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
];

/// Converts an object from the version of `resource`.
pub fn to_preferred(resource: &Resource, mut object: Value) -> Result<Value> {
    match resource.kind {
        _ if resource.is_preferred() => {}
        Kind::Deployment | Kind::DaemonSet | Kind::ReplicaSet | Kind::StatefulSet => upgrade_workload(&mut object)?,
        Kind::Ingress => each(&mut object, "spec", upgrade_ingress),
        Kind::HorizontalPodAutoscaler if resource.version() != "v2beta2" => autoscaler::upgrade(&mut object, resource.version())?,
        Kind::Event => EVENT_FIELDS.into_iter().for_each(|(other, core)| rename(&mut object, other, core)),
        _ => {}
    }
    set(&mut object, "apiVersion", resource.kind.preferred().api_version.into());
    Ok(object)
}

/// Converts an object to the version of `resource`.
pub fn from_preferred(resource: &Resource, mut object: Value) -> Value {
    match resource.kind {
        _ if resource.is_preferred() => {}
        Kind::Ingress => each(&mut object, "spec", downgrade_ingress),
        Kind::HorizontalPodAutoscaler if resource.version() != "v2beta2" => {
            autoscaler::downgrade(&mut object, resource.version())
        }
        Kind::Event => EVENT_FIELDS.into_iter().for_each(|(other, core)| rename(&mut object, core, other)),
        _ => {}
    }
    set(&mut object, "apiVersion", resource.api_version.into());
    object
}

fn rename(object: &mut Value, from: &str, to: &str) {
    let value = take(object, from);
    set(object, to, value);
}

fn upgrade_workload(object: &mut Value) -> Result<()> {
    if !object["spec"]["rollbackTo"].is_null() {
        return Err(Failure::bad_request("spec.rollbackTo is not supported: use kubectl rollout undo"));
    }
    each(object, "spec", |spec| drop(take(spec, "templateGeneration")));
    let labels = inherit_labels(object);
    if object["spec"]["selector"].is_null() && !is_empty(&labels) {
        fill(object, json!({"spec": {"selector": {"matchLabels": labels}}}));
    }
    Ok(())
}

fn upgrade_ingress(spec: &mut Value) {
    rename(spec, "backend", "defaultBackend");
    fill_each(spec, "rules.http.paths", json!({"pathType": "ImplementationSpecific"}));
    for path in BACKENDS {
        each(spec, path, |backend| {
            let (name, port) = (take(backend, "serviceName"), take(backend, "servicePort"));
            let key = if port.is_string() { "name" } else { "number" };
            if !is_empty(&name) {
                fill(backend, json!({"service": {"name": name, "port": {key: port}}}));
            }
        });
    }
}

fn downgrade_ingress(spec: &mut Value) {
    for path in BACKENDS {
        each(spec, path, |backend| {
            let service = take(backend, "service");
            let port = service["port"].get("name").or(service["port"].get("number"));
            fill(backend, json!({"serviceName": service["name"], "servicePort": port}));
        });
    }
    rename(spec, "defaultBackend", "backend");
}
