//! Describes the difference between two versions of an object for the audit log, whose readers may not see secrets.

use super::audit::shortened;
use api::project::local_name;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns one phrase for each field that differs, such as `count: 1 -> 3` or `template.containers.0.env.KEY`.
pub fn changed_fields(old: &Value, new: &Value) -> Vec<String> {
    let mut found = Vec::new();
    compare(&[], old, new, &mut found);
    found
}

fn compare(path: &[&str], old: &Value, new: &Value, found: &mut Vec<String>) {
    if old == new || is_bookkeeping(path) {
        return;
    }
    match (old, new) {
        _ if is_confidential(path) => found.push(shortened(&path.join("."))),
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let keys: BTreeSet<_> = [old, new].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys()).collect();
            keys.into_iter().for_each(|key| compare(&[path, &[local_name(key)]].concat(), &old[key], &new[key], found));
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() && new.iter().all(Value::is_object) => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&[path, &[index.to_string().as_str()]].concat(), old, new, found);
            }
        }
        _ => {
            let values = shown(path, old).zip(shown(path, new)).map(|(old, new)| format!(": {old} -> {new}"));
            found.push(shortened(&(path.join(".") + &values.unwrap_or_default())));
        }
    }
}

/// Whether a field only follows from the change of others.
fn is_bookkeeping(path: &[&str]) -> bool {
    matches!(
        path,
        ["history" | "generation" | "changed" | "created"]
            | ["spec", "revisions" | "waiting"]
            | ["spec", "document", "metadata", "managedFields" | "generation"]
    )
}

/// Whether even the keys below a field need the right to read secrets.
fn is_confidential(path: &[&str]) -> bool {
    matches!(path, ["spec", "document", "data" | "binaryData" | "stringData"])
}

/// Returns a value if it cannot be sensitive. Whole paths are compared, because users choose the keys of variables.
fn shown(path: &[&str], value: &Value) -> Option<String> {
    let is_public = matches!(
        path,
        ["power" | "role" | "user" | "cluster_role"]
            | ["roles", _]
            | ["template", "containers", _, "image", "name"]
            | ["spec", "image", "name"]
    );
    match value {
        Value::Null => Some("none".to_owned()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::String(text) if is_public => Some(local_name(text).to_owned()),
        _ => None,
    }
}
