//! Edits of JSON values that do nothing where a value has an unexpected type.

use serde_json::{Value, json};

/// Calls `edit` for each object at a dotted path. A list on the path stands for all of its items.
pub(crate) fn each(value: &mut Value, path: &str, edit: impl Fn(&mut Value)) {
    visit(value, path, &edit);
}

fn visit(value: &mut Value, path: &str, edit: &dyn Fn(&mut Value)) {
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(|item| visit(item, path, edit));
    } else if path.is_empty() && value.is_object() {
        edit(value);
    } else if let Some(child) = value.get_mut(key) {
        visit(child, rest, edit);
    }
}

/// Copies the fields of `defaults` that are absent or empty strings in `value`, at any depth. Null defaults are skipped.
pub(crate) fn fill(value: &mut Value, defaults: Value) {
    match defaults {
        Value::Object(defaults) => {
            if value.is_null() {
                *value = json!({});
            }
            let Some(fields) = value.as_object_mut() else { return };
            for (key, default) in defaults.into_iter().filter(|(_, default)| !default.is_null()) {
                fill(fields.entry(key).or_insert(Value::Null), default);
            }
        }
        default if value.is_null() || value.as_str() == Some("") => *value = default,
        _ => {}
    }
}

/// Fills each existing object at a dotted path.
pub(crate) fn fill_each(value: &mut Value, path: &str, defaults: Value) {
    each(value, path, |object| fill(object, defaults.clone()));
}

/// Removes and returns a field, which is null if it was absent.
pub(crate) fn take(object: &mut Value, key: &str) -> Value {
    object.as_object_mut().and_then(|fields| fields.remove(key)).unwrap_or_default()
}

/// Sets a field, unless the new value is null.
pub(crate) fn set(object: &mut Value, key: &str, value: Value) {
    if let Some(fields) = object.as_object_mut().filter(|_| !value.is_null()) {
        fields.insert(key.to_owned(), value);
    }
}

/// Whether a value is absent, or is a string, list or object without content.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => value.is_null(),
    }
}
