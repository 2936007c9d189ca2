//! The table that `kubectl get` prints for a custom kind.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::{definition::Definition, json_path};
use crate::resource::Resource;
use crate::table::format::{items, number, or, since, text};

static DEFAULT: LazyLock<Value> =
    LazyLock::new(|| json!([{"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}]));

fn declared<'a>(definition: &'a Definition, resource: &Resource) -> impl Iterator<Item = &'a Value> {
    items(definition.version(resource).get("additionalPrinterColumns").unwrap_or(&DEFAULT))
}

/// Returns the `columnDefinitions` of a version's table.
pub fn columns(definition: &Definition, resource: &Resource) -> Value {
    let column = |own: &Value| {
        let [name, data_type, format, description] = ["name", "type", "format", "description"].map(|key| text(&own[key]));
        json!({"name": name, "type": data_type, "format": format, "description": description, "priority": number(&own["priority"])})
    };
    let name = json!({"name": "Name", "type": "string", "format": "name"});
    std::iter::once(&name).chain(declared(definition, resource)).map(column).collect()
}

/// Returns the cells of an object in the version of `resource`. A cell is null if its value is missing or has another type.
pub fn cells(definition: &Definition, resource: &Resource, object: &Value, now_seconds: i64) -> Value {
    let cell = |column: &Value| {
        let value = json_path::first(column["jsonPath"].as_str()?, object)?;
        Some(match (column["type"].as_str()?, value) {
            (_, Value::Null) => return None,
            ("string", _) => text(value).into(),
            ("integer", _) => value.as_i64().unwrap_or(value.as_f64()? as i64).into(),
            ("number", Value::Number(_)) | ("boolean", Value::Bool(_)) => value.clone(),
            ("date", Value::String(_)) => or(since(value, now_seconds), "<invalid>").into(),
            _ => return None,
        })
    };
    let others = declared(definition, resource).map(|column| cell(column).unwrap_or_default());
    std::iter::once(object["metadata"]["name"].clone()).chain(others).collect()
}
