//! Rejects the fields of a request body that Roost does not support.

use serde::Deserialize;
use serde_json::{Map, Value};

/// Fields that can safely be ignored. Clients either just echo them from an earlier response, or use them to send an ACL token.
const HARMLESS: [&str; 9] =
    ["createindex", "modifyindex", "contenthash", "servicename", "servicetags", "type", "datacenter", "token", "writerequest"];
/// The prefix that marks the name of a rejected field in the message of a deserialisation error.
const MARKER: &str = "unsupported field: ";

/// A catch-all for the remaining fields of an object, for use with `#[serde(flatten)]`. Deserialisation fails unless each such
/// field is listed in `HARMLESS` or has its default value. Many clients send default values for all the fields that they know.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(try_from = "Map<String, Value>")]
pub struct NoOtherFields;

impl TryFrom<Map<String, Value>> for NoOtherFields {
    type Error = String;

    fn try_from(fields: Map<String, Value>) -> Result<Self, String> {
        let is_accepted = |name: &str, value: &Value| match name {
            "namespace" | "partition" | "ns" if value == "default" => true,
            "outputmaxsize" if value.as_u64() == Some(4096) => true,
            _ => HARMLESS.contains(&name) || is_default(value),
        };
        fields.iter().find(|(name, value)| !is_accepted(name, value)).map_or(Ok(Self), |(name, _)| Err(format!("{MARKER}{name}")))
    }
}

fn is_default(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty() || text == "0s",
        Value::Array(elements) => elements.is_empty(),
        Value::Object(fields) => fields.values().all(is_default),
    }
}

/// Normalises a field name by removing underscores and converting it to lower case.
pub fn folded_name(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Returns the unsupported field that caused a deserialisation error, spelt as the client wrote it in `body`.
pub fn refused_field(error: &serde_json::Error, body: &[u8]) -> Option<String> {
    let message = error.to_string();
    let folded = message.strip_prefix(MARKER)?;
    let body: Value = serde_json::from_slice(body).ok()?;
    Some(spelling(&body, folded).unwrap_or(folded).to_owned())
}

fn spelling<'a>(value: &'a Value, folded: &str) -> Option<&'a str> {
    match value {
        Value::Array(elements) => elements.iter().find_map(|element| spelling(element, folded)),
        Value::Object(fields) => fields
            .iter()
            .find_map(|(name, value)| if folded_name(name) == folded { Some(name.as_str()) } else { spelling(value, folded) }),
        _ => None,
    }
}
