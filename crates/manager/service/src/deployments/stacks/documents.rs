//! Prepares the documents of Kubernetes manifests for a comparison field by field.

use api::{object::ObjectKind, primitives::credentials::is_sensitive_name, resource::Kind, stack::StackObject};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) const MANIFEST: ObjectKind = ObjectKind::Other(Kind::Manifest);

/// Removes a workload's number of pods.
pub(super) fn remove_replicas(object: &mut StackObject) {
    object.spec.pointer_mut("/document/spec").and_then(Value::as_object_mut).and_then(|spec| spec.remove("replicas"));
}

/// Returns a manifest without the number of pods and the digests that `other` leaves open.
pub(super) fn comparable(object: &StackObject, other: &StackObject) -> StackObject {
    let mut object = object.clone();
    if other.spec["document"]["spec"]["replicas"].is_null() {
        remove_replicas(&mut object);
    }
    if let Some(Value::Object(digests)) = object.spec.get_mut("digests") {
        digests.retain(|image, _| other.spec["digests"].get(image).is_some());
    }
    object
}

/// Replaces each list of objects with a mapping by mount path, name or index. `field` is the key of `value`.
pub(super) fn keyed(field: &str, value: &Value) -> Value {
    let items = match value {
        Value::Object(fields) => return fields.iter().map(|(key, inner)| (key.clone(), keyed(key, inner))).collect(),
        Value::Array(items) if items.iter().all(Value::is_object) => items,
        _ => return value.clone(),
    };
    let is_unique = |key: &str| items.iter().filter_map(|item| item[key].as_str()).collect::<BTreeSet<_>>().len() == items.len();
    let key = ["mountPath", "name"].into_iter().find(|key| is_unique(key));
    let entry = |(index, item): (usize, &Value)| match key.and_then(|key| item[key].as_str()) {
        Some(name) if field == "env" && item["valueFrom"].is_null() => {
            (name.to_owned(), json!(item["value"].as_str().unwrap_or_default()))
        }
        name => (name.map_or_else(|| index.to_string(), str::to_owned), keyed("", item)),
    };
    items.iter().enumerate().map(entry).collect()
}

/// Whether a field holds the data of a Secret, or what seems to be a password in a ConfigMap.
pub(super) fn is_confidential(object: &StackObject, path: &str) -> bool {
    let key = path.strip_prefix("data.").filter(|_| object.kind == MANIFEST);
    key.is_some_and(|key| object.spec["document"]["kind"] == "Secret" || is_sensitive_name(key))
}
