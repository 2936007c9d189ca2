//! Reads and writes the entries of `metadata.managedFields`.

use serde_json::{Value, json};

use super::set::FieldSet;
use crate::resource::Resource;

/// The maximum number of entries for updates, as in Kubernetes. Beyond it, the oldest are combined.
const MAX_UPDATES: usize = 10;
const COMBINED_MANAGER: &str = "ancient-changes";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) enum Operation {
    Apply,
    Update,
}

/// The fields that one manager owns through one operation.
#[derive(Debug, PartialEq)]
pub(super) struct Entry {
    pub manager: String,
    pub operation: Operation,
    pub time: String,
    pub fields: FieldSet,
    subresource: String,
}

/// Returns an object's entries, or none if any is malformed.
pub(super) fn read(document: &Value) -> Vec<Entry> {
    let entries = document["metadata"]["managedFields"].as_array().into_iter().flatten().map(|entry| {
        let text = |key: &str| entry[key].as_str().unwrap_or_default().to_owned();
        let operation = serde_json::from_value(entry["operation"].clone()).ok()?;
        (entry["fieldsType"] == "FieldsV1").then(|| Entry {
            manager: text("manager"),
            operation,
            time: text("time"),
            fields: FieldSet::decode(&entry["fieldsV1"]),
            subresource: text("subresource"),
        })
    });
    entries.collect::<Option<Vec<_>>>().unwrap_or_default()
}

/// Removes and returns a manager's entry, or returns an empty one.
pub(super) fn take(entries: &mut Vec<Entry>, manager: &str, operation: Operation, subresource: &str) -> Entry {
    match entries
        .iter()
        .position(|entry| entry.manager == manager && entry.operation == operation && entry.subresource == subresource)
    {
        Some(index) => entries.remove(index),
        None => Entry {
            manager: manager.to_owned(),
            operation,
            time: String::new(),
            fields: FieldSet::default(),
            subresource: subresource.to_owned(),
        },
    }
}

/// Replaces an object's entries with those that own anything.
pub(super) fn write(resource: &Resource, document: &mut Value, mut entries: Vec<Entry>) {
    let Some(metadata) = document.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    entries.retain(|entry| !entry.fields.is_empty());
    sort(&mut entries);
    let first_update = entries.partition_point(|entry| entry.operation == Operation::Apply);
    if entries.len() - first_update > MAX_UPDATES {
        let mut combined = take(&mut entries, COMBINED_MANAGER, Operation::Update, "");
        let last_combined = entries.len() - MAX_UPDATES;
        for entry in entries.drain(first_update..=last_combined) {
            combined.fields.include(&entry.fields);
            combined.time = entry.time;
        }
        entries.push(combined);
        sort(&mut entries);
    }
    if entries.is_empty() {
        metadata.remove("managedFields");
    } else {
        metadata.insert("managedFields".to_owned(), entries.iter().map(|entry| encode(resource, entry)).collect());
    }
}

fn sort(entries: &mut [Entry]) {
    entries.sort_by(|a, b| {
        (a.operation, &a.time, &a.manager, &a.subresource).cmp(&(b.operation, &b.time, &b.manager, &b.subresource))
    });
}

fn encode(resource: &Resource, entry: &Entry) -> Value {
    let mut value = json!({
        "apiVersion": resource.api_version, "operation": entry.operation, "fieldsType": "FieldsV1", "fieldsV1": entry.fields.encode(),
    });
    for (key, text) in [("manager", &entry.manager), ("time", &entry.time), ("subresource", &entry.subresource)] {
        if !text.is_empty() {
            value[key] = json!(text);
        }
    }
    value
}

/// Whether the same managers own the same fields in two objects, whatever the entries' times.
pub(crate) fn has_same_owners(a: &Value, b: &Value) -> bool {
    let timeless = |document: &Value| {
        let mut entries: Vec<_> = read(document).into_iter().map(|entry| Entry { time: String::new(), ..entry }).collect();
        sort(&mut entries);
        entries
    };
    timeless(a) == timeless(b)
}
