//! The kinds of content that a field can declare. Each function is a value for serde's `serialize_with`.

use super::{CURRENT, HIDDEN, Reader};
use crate::{Error, project::ProjectId};
use serde::{
    Serialize, Serializer,
    ser::{Error as _, SerializeMap as _},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// A whole value that is encoded like a field with [`user_text`].
#[derive(Debug, Serialize)]
#[serde(bound = "T: Serialize")]
pub struct UserText<T>(#[serde(serialize_with = "user_text")] pub T);

/// Text that comes back exactly as it was given, such as a label or a path.
pub fn user_text<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    let _entered = Reader { project: ProjectId::DEFAULT, other_projects: true, ..CURRENT.get() }.enter();
    field.serialize(out)
}

/// Labels, which are [`user_text`] except for Roost's own. The values of those can be stored names.
pub fn labels<S: Serializer>(labels: &BTreeMap<String, String>, out: S) -> Result<S::Ok, S::Error> {
    let mut map = out.serialize_map(Some(labels.len()))?;
    for (key, value) in labels {
        if key.starts_with("roost.") {
            map.serialize_entry(key, value)?;
        } else {
            map.serialize_entry(&UserText(key), &UserText(value))?;
        }
    }
    map.end()
}

/// Users' text that may contain a password, such as a command line or the values of a map of variables.
pub fn sensitive<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().values { user_text(field, out) } else { edited(Reader::TRUSTED.to_value(field), hide, out) }
}

/// Like [`sensitive`], for text that also contains stored names.
pub fn sensitive_with_names<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().values { field.serialize(out) } else { sensitive(field, out) }
}

/// Variables in the form `NAME=value`, whose values are [`sensitive`].
pub fn assignments<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().values { user_text(field, out) } else { edited(Reader::TRUSTED.to_value(field), hide_assigned, out) }
}

/// A URL or its path, which is [`sensitive`] if it has a query or a login.
pub fn url<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().values { user_text(field, out) } else { edited(Reader::TRUSTED.to_value(field), hide_url, out) }
}

/// Settings of LXC or of a database engine, as a map or a list of pairs. Those that hold a variable or a command line are
/// [`sensitive`], and the others are [`user_text`].
pub fn settings<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().values {
        return user_text(field, out);
    }
    let mut all = Reader::TRUSTED.to_value(field).map_err(S::Error::custom)?;
    match &mut all {
        Value::Object(map) => map.iter_mut().for_each(|(name, value)| hide_setting(name, value)),
        Value::Array(pairs) => {
            for pair in pairs.iter_mut().filter_map(Value::as_array_mut) {
                if let [Value::String(name), value] = pair.as_mut_slice() {
                    hide_setting(name, value);
                }
            }
        }
        other => edit_strings(other, hide),
    }
    user_text(&all, out)
}

/// Lines that a container has printed.
pub fn log_lines<S: Serializer>(lines: &[String], out: S) -> Result<S::Ok, S::Error> {
    user_text(&if CURRENT.get().logs { lines } else { &[] }, out)
}

/// Declares one text that a container has written. It is null for a reader without the right to logs.
pub fn log_text<S: Serializer>(text: &Option<String>, out: S) -> Result<S::Ok, S::Error> {
    user_text(&text.as_ref().filter(|_| CURRENT.get().logs), out)
}

/// Roost's own messages, in which every line after the first quotes a container's output.
pub fn message_with_logs<T: Serialize, S: Serializer>(field: &T, out: S) -> Result<S::Ok, S::Error> {
    if CURRENT.get().logs { field.serialize(out) } else { edited(Reader::TRUSTED.to_value(field), keep_first_line, out) }
}

/// Like [`message_with_logs`], for a message that is a list of lines.
pub fn lines_with_logs<S: Serializer>(lines: &[String], out: S) -> Result<S::Ok, S::Error> {
    out.collect_seq(lines.iter().take(if CURRENT.get().logs { lines.len() } else { 1 }))
}

/// A stored error, whose details may quote a container's output.
pub fn error_with_logs<S: Serializer>(error: &Option<Error>, out: S) -> Result<S::Ok, S::Error> {
    let mut error = error.clone();
    if let Some(error) = error.as_mut().filter(|_| !CURRENT.get().logs) {
        keep_first_line(&mut error.message);
        error.details.clear();
        // The message that quoted the command may have been moved to the details.
        if let Some(part) = &mut error.part {
            part.command = None;
        }
    }
    error.serialize(out)
}

fn hide(text: &mut String) {
    HIDDEN.clone_into(text);
}

fn hide_assigned(text: &mut String) {
    text.replace_range(text.find('=').map_or(0, |at| at + 1).., HIDDEN);
}

fn hide_setting(name: &str, value: &mut Value) {
    if name.starts_with("lxc.environment") {
        edit_strings(value, hide_assigned);
    } else if name.starts_with("lxc.hook.") || name.ends_with("_command") {
        edit_strings(value, hide);
    }
}

fn hide_url(text: &mut String) {
    if text.contains(['?', '@']) {
        hide(text);
    }
}

fn keep_first_line(text: &mut String) {
    text.truncate(text.find('\n').unwrap_or(text.len()));
}

fn edited<S: Serializer>(field: serde_json::Result<Value>, edit: fn(&mut String), out: S) -> Result<S::Ok, S::Error> {
    let mut field = field.map_err(S::Error::custom)?;
    edit_strings(&mut field, edit);
    field.serialize(out)
}

/// Edits every string in a value, except the keys of maps.
fn edit_strings(value: &mut Value, edit: fn(&mut String)) {
    match value {
        Value::String(text) => edit(text),
        Value::Array(items) => items.iter_mut().for_each(|item| edit_strings(item, edit)),
        Value::Object(fields) => fields.values_mut().for_each(|field| edit_strings(field, edit)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
