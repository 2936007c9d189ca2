//! The text of values that many tables show.

use serde_json::Value;

use crate::selector::Labels;

pub const NONE: &str = "<none>";
pub const UNKNOWN: &str = "<unknown>";
pub const UNSET: &str = "<unset>";

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

pub fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default()
}

/// Returns the text, or `absent` if it is empty.
pub fn or(text: String, absent: &str) -> String {
    if text.is_empty() { absent.to_owned() } else { text }
}

pub fn shown(value: &Value, absent: &str) -> String {
    or(text(value), absent)
}

pub fn joined(parts: impl Iterator<Item = String>) -> String {
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(",")
}

/// Joins the first `limit` parts, and counts the others.
pub fn shortened(mut parts: impl Iterator<Item = String>, separator: &str, limit: usize) -> String {
    let first = parts.by_ref().filter(|part| !part.is_empty()).take(limit).collect::<Vec<_>>().join(separator);
    match parts.count() {
        0 => first,
        more => format!("{first} + {more} more..."),
    }
}

pub fn labels(map: &Value) -> String {
    or(joined(entries(map).map(|(key, value)| format!("{key}={}", text(value)))), NONE)
}

pub fn selector(selector: &Value) -> String {
    or(Labels::of_value(selector).to_string(), NONE)
}

/// Whether an object has this condition with the status `True`.
pub fn holds(object: &Value, condition: &str) -> bool {
    items(&object["status"]["conditions"]).any(|own| own["type"] == condition && own["status"] == "True")
}

pub fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub fn seconds(time: &Value) -> Option<i64> {
    Some(time.as_str()?.parse::<jiff::Timestamp>().ok()?.as_second())
}

/// Returns how long ago a time was, or empty text for none.
pub fn since(time: &Value, now: i64) -> String {
    seconds(time).map(|then| duration(now - then)).unwrap_or_default()
}

/// Formats a duration with kubectl's precision.
pub fn duration(seconds: i64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    let (large, unit, small, small_unit) = match seconds {
        ..120 => (seconds.max(0), 's', 0, ' '),
        _ if minutes < 10 => (minutes, 'm', seconds % 60, 's'),
        _ if hours < 3 => (minutes, 'm', 0, ' '),
        _ if hours < 8 => (hours, 'h', minutes % 60, 'm'),
        _ if days < 2 => (hours, 'h', 0, ' '),
        _ if days < 8 => (days, 'd', hours % 24, 'h'),
        _ if days < 2 * 365 => (days, 'd', 0, ' '),
        _ if days < 8 * 365 => (days / 365, 'y', days % 365, 'd'),
        _ => (days / 365, 'y', 0, ' '),
    };
    if small == 0 { format!("{large}{unit}") } else { format!("{large}{unit}{small}{small_unit}") }
}
