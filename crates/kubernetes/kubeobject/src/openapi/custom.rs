//! Publishes the schemas of custom kinds.

use serde_json::{Value, json};

use crate::custom::{EMBEDDED, PRESERVES};
use crate::defaults::edit::{each, fill, set};
use crate::resource::Resource;

/// Returns the name of a custom kind's schema, such as `com.example.v1.Widget`.
pub(super) fn name(resource: &Resource) -> String {
    resource.group().rsplit('.').chain([resource.version(), resource.kind.as_str()]).collect::<Vec<_>>().join(".")
}

/// Returns a definition's schema with the fields that every object has. `metadata` is the reference to their schema.
pub(super) fn published(schema: &Value, metadata: &Value, is_v3: bool) -> Value {
    let mut schema = schema.clone();
    adapt(&mut schema, metadata, is_v3, true);
    schema
}

fn adapt(schema: &mut Value, metadata: &Value, is_v3: bool, is_root: bool) {
    let is_open = schema[PRESERVES] == true || schema["nullable"] == true;
    if !is_v3 {
        reduce(schema, is_open, is_root);
    }
    for (key, value) in schema.as_object_mut().into_iter().flatten() {
        match (key.as_str(), value) {
            ("properties", Value::Object(all)) => all.values_mut().for_each(|own| adapt(own, metadata, is_v3, false)),
            ("items" | "additionalProperties", own) => adapt(own, metadata, is_v3, false),
            _ => {}
        }
    }
    if (is_root || schema[EMBEDDED] == true) && (is_v3 || !is_open) {
        fill(schema, json!({"properties": {"apiVersion": {"type": "string"}, "kind": {"type": "string"}}}));
        each(schema, "properties", |properties| set(properties, "metadata", metadata.clone()));
    }
}

/// Keeps only what version 2 can express, so that a client which validates with it refuses no valid object.
fn reduce(schema: &mut Value, is_open: bool, is_root: bool) {
    let is_needed = |name: &&Value| {
        let own = &schema["properties"][name.as_str().unwrap_or_default()];
        own["nullable"] != true && own["default"].is_null()
    };
    let required: Vec<_> = schema["required"].as_array().into_iter().flatten().filter(is_needed).cloned().collect();
    let Some(keywords) = schema.as_object_mut() else { return };
    keywords.retain(|key, value| match key.as_str() {
        "type" => is_root || !is_open,
        "properties" | "items" | "additionalProperties" => !is_open && value.is_object(),
        _ => matches!(key.as_str(), "description" | "format") || key.starts_with("x-kubernetes-"),
    });
    if !is_open && !required.is_empty() {
        keywords.insert("required".to_owned(), required.into());
    }
}
