//! One version of an object: its JSON text, and what selectors read.

use std::borrow::Cow;

use kubeobject::Kind;
use serde_json::Value;

use crate::pod_row::PodRow;

/// The initial sizes of the buffers for an object and for pairs, in bytes. A typical pod fits, so they rarely grow.
const JSON_BYTES: usize = 4096;
const PAIRS_BYTES: usize = 512;

pub struct Entry {
    pub name: Box<str>,
    pub uid: Box<str>,
    pub version: u64,
    /// The object in its preferred API version, with its `resourceVersion`.
    pub json: Box<[u8]>,
    pub labels: Pairs,
    pub fields: Pairs,
    pub pod_row: PodRow,
}

impl Entry {
    pub fn new(kind: Kind, object: &mut Value, version: u64) -> Self {
        set_version(object, version);
        let (object, metadata) = (&*object, &object["metadata"]);
        let labels = metadata["labels"].as_object().into_iter().flatten();
        let mut json = Vec::<u8>::with_capacity(JSON_BYTES);
        if serde_json::to_writer(&mut json, object).is_err() {
            json.clear();
        }
        Self {
            name: metadata["name"].as_str().unwrap_or_default().into(),
            uid: metadata["uid"].as_str().unwrap_or_default().into(),
            version,
            // Copying avoids the gaps that shrinking each buffer would leave in the heap.
            json: json.as_slice().into(),
            labels: Pairs::new(labels.map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()))),
            fields: Pairs::new(selectable_fields(kind).map(|key| (key, field(object, key))).filter(|pair| !pair.1.is_empty())),
            pod_row: PodRow::default(),
        }
    }

    /// Returns the values of fields such as `spec.colour`.
    pub fn read_fields(&self, keys: &[String]) -> Pairs {
        let object = self.object();
        Pairs::new(keys.iter().map(|key| (key.as_str(), field(&object, key))))
    }

    pub fn object(&self) -> Value {
        serde_json::from_slice(&self.json).unwrap_or_default()
    }
}

/// Keys and values in one allocation. Each is followed by a NUL.
pub struct Pairs(Box<str>);

impl Pairs {
    fn new<'a>(pairs: impl Iterator<Item = (&'a str, impl AsRef<str>)>) -> Self {
        let mut text = String::with_capacity(PAIRS_BYTES);
        for (key, value) in pairs {
            text.extend([key, "\0", value.as_ref(), "\0"]);
        }
        Self(text.as_str().into())
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        let mut parts = self.0.split('\0');
        std::iter::from_fn(|| parts.next().zip(parts.next())).find(|pair| pair.0 == key).map(|pair| pair.1)
    }
}

pub fn set_version(object: &mut Value, version: u64) {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.insert("resourceVersion".to_owned(), version.to_string().into());
    }
}

/// Returns the keys that a field selector may use.
pub fn selectable_fields(kind: Kind) -> impl Iterator<Item = &'static str> {
    let own: &'static [&'static str] = match kind {
        Kind::Pod => &[
            "spec.nodeName",
            "spec.restartPolicy",
            "spec.schedulerName",
            "spec.serviceAccountName",
            "spec.hostNetwork",
            "status.phase",
            "status.podIP",
            "status.nominatedNodeName",
        ],
        Kind::Event => &[
            "involvedObject.kind",
            "involvedObject.namespace",
            "involvedObject.name",
            "involvedObject.uid",
            "involvedObject.apiVersion",
            "involvedObject.resourceVersion",
            "involvedObject.fieldPath",
            "reason",
            "reportingComponent",
            "source",
            "type",
        ],
        Kind::Secret => &["type"],
        Kind::Service => &["spec.clusterIP", "spec.type"],
        Kind::Namespace => &["status.phase"],
        Kind::Node => &["spec.unschedulable"],
        Kind::ReplicaSet | Kind::ReplicationController => &["status.replicas"],
        Kind::Job => &["status.successful"],
        _ => &[],
    };
    ["metadata.name", "metadata.namespace"].into_iter().chain(own.iter().copied())
}

fn field<'a>(object: &'a Value, key: &str) -> Cow<'a, str> {
    let (path, default) = match key {
        "source" => ("source.component", ""),
        "status.successful" => ("status.succeeded", "0"),
        "status.replicas" => (key, "0"),
        "spec.hostNetwork" | "spec.unschedulable" => (key, "false"),
        _ => (key, ""),
    };
    match path.split('.').fold(object, |value, part| &value[part]) {
        Value::Null => Cow::Borrowed(default),
        Value::String(text) => Cow::Borrowed(text.as_str()),
        other => Cow::Owned(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_entry_of_any_size_has_the_exact_text_and_fields() {
        for name in ["a".to_owned(), "a".repeat(JSON_BYTES)] {
            let mut job = json!({"metadata": {"name": name}, "status": {"succeeded": 2}});
            let entry = Entry::new(Kind::Job, &mut job, 7);
            assert_eq!(entry.json.to_vec(), serde_json::to_vec(&job).unwrap());
            let fields = ["metadata.name", "metadata.namespace", "status.successful"].map(|key| entry.fields.get(key));
            assert_eq!(fields, [Some(name.as_str()), None, Some("2")]);
        }
        assert_eq!(field(&Value::Null, "spec.hostNetwork"), "false");
    }
}
