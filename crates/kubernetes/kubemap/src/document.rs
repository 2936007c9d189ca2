//! The entries of a list, and the parts that documents of all kinds share.

use std::hash::{DefaultHasher, Hash, Hasher};

use api::Timestamp;
use api::object::Uid;
use kubeobject::Kind;
use serde_json::{Value, json};

/// The name of the built-in StorageClass and IngressClass.
pub(crate) const CLASS: &str = "roost";

/// An object that is rendered on demand.
pub struct Item<'a> {
    pub name: String,
    /// A value that changes whenever the rendering does. It is comparable only within one process.
    pub fingerprint: u64,
    /// Returns the object, without a `resourceVersion` and without a Secret's data.
    pub render: Box<dyn Fn() -> Value + 'a>,
}

impl Item<'_> {
    pub(crate) fn of(document: Value) -> Self {
        let name = text(&document["metadata"]["name"]).to_owned();
        Self { name, fingerprint: fingerprint(&document), render: Box::new(move || without_nulls(document.clone())) }
    }
}

/// What identifies an object within its namespace.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Identity {
    pub kind: Kind,
    pub name: String,
    pub uid: Uid,
    pub created: Timestamp,
}

impl Identity {
    /// Returns the identity of an object that is derived from this one.
    pub fn child(&self, kind: Kind, name: String) -> Self {
        Self { kind, uid: self.uid.derive(kind.as_str(), 0).derive(&name, 0), name, created: self.created }
    }

    /// Adds the kind and the identifying metadata to a document.
    pub fn object(&self, namespace: &str, mut document: Value) -> Value {
        set(&mut document, &["apiVersion"], self.kind.preferred().api_version);
        set(&mut document, &["kind"], self.kind.as_str());
        set(&mut document, &["metadata", "name"], self.name.as_str());
        set(&mut document, &["metadata", "uid"], self.uid.to_string());
        set(&mut document, &["metadata", "creationTimestamp"], time(self.created));
        if self.kind.preferred().is_namespaced {
            set(&mut document, &["metadata", "namespace"], namespace);
        }
        document
    }

    /// Returns the `ownerReferences` of an object that this one controls.
    pub fn owner_references(&self) -> Value {
        json!([{
            "apiVersion": self.kind.preferred().api_version, "kind": self.kind.as_str(), "name": self.name, "uid": self.uid,
            "controller": true, "blockOwnerDeletion": true,
        }])
    }
}

pub(crate) fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Sets a field, and creates the objects that lead to it.
pub(crate) fn set(document: &mut Value, path: &[&str], value: impl Into<Value>) {
    let mut place = document;
    for key in path {
        if !place.is_object() {
            *place = json!({});
        }
        place = &mut place[*key];
    }
    *place = value.into();
}

/// Removes the fields that are null, at every depth.
pub(crate) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, field)| !field.is_null()).map(|(key, field)| (key, without_nulls(field))).collect()
        }
        Value::Array(entries) => entries.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn entries(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns a count unless it is 0, which Kubernetes omits in optional fields.
pub(crate) fn positive(count: usize) -> Option<usize> {
    (count > 0).then_some(count)
}

/// Formats a time in whole seconds. Such texts sort like the times.
pub fn time(at: Timestamp) -> String {
    jiff::Timestamp::from_second(i64::try_from(at.0 / 1000).unwrap_or_default()).unwrap_or_default().to_string()
}

/// Returns a condition, whose status is `Unknown` for `None`.
pub(crate) fn condition(name: &str, holds: Option<bool>, since: Timestamp) -> Value {
    let status = holds.map_or("Unknown", |holds| if holds { "True" } else { "False" });
    json!({"type": name, "status": status, "lastTransitionTime": time(since)})
}

/// Adds a reason and a message to a condition.
pub(crate) fn explained(mut condition: Value, reason: &str, message: &str) -> Value {
    set(&mut condition, &["reason"], reason);
    set(&mut condition, &["message"], message);
    condition
}
