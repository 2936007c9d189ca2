//! Decodes request bodies, and limits their size and nesting. Errors give a position and never quote the body.

use serde_json::Value;

use crate::{
    failure::{Failure, Reason, Result},
    protobuf,
};

/// The maximum size of a body or an object in bytes. Kubernetes has the same limit for bodies.
pub const MAX_BYTES: usize = 3 << 20;
/// The maximum number of nested lists and objects, which bounds recursion. The deepest definitions have about 35.
pub const MAX_DEPTH: usize = 64;
/// The maximum number of values in a document. A decoded value can need a hundred times the memory of its text.
const MAX_VALUES: usize = 100_000;

/// Decodes JSON, YAML or protobuf. A body without a content type is JSON.
pub fn decode(content_type: &str, bytes: &[u8]) -> Result<Value> {
    Size { bytes: bytes.len(), ..Size::default() }.check()?;
    let value = match media_type(content_type).as_str() {
        ""
        | "application/json"
        | "application/json-patch+json"
        | "application/merge-patch+json"
        | "application/strategic-merge-patch+json" => decode_json(bytes),
        // Most clients send JSON under these types.
        "application/yaml" | "application/apply-patch+yaml" => decode_json(bytes).or_else(|_| decode_yaml(bytes)),
        "application/vnd.kubernetes.protobuf" => protobuf::decode(bytes),
        _ => Err(Failure::new(
            Reason::UnsupportedMediaType,
            "the content type must be application/json, application/yaml or application/vnd.kubernetes.protobuf",
        )),
    }?;
    Size::of(&value).check()?;
    Ok(value)
}

/// Returns a content type in lower case and without its parameters.
pub(crate) fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

fn decode_json(bytes: &[u8]) -> Result<Value> {
    Size { values: estimate_json_values(bytes), ..Size::default() }.check()?;
    serde_json::from_slice(bytes).map_err(|error| {
        Failure::bad_request(format!("the body is not valid JSON at line {}, column {}", error.line(), error.column()))
    })
}

/// Counts the places in JSON text where a value can start, without allocating.
fn estimate_json_values(bytes: &[u8]) -> usize {
    let (mut count, mut in_string, mut is_escaped) = (0, false, false);
    for byte in bytes {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn decode_yaml(bytes: &[u8]) -> Result<Value> {
    // The budget also counts what aliases expand to.
    let budget = serde_saphyr::budget! {
        max_depth: MAX_DEPTH,
        max_nodes: MAX_VALUES,
        max_total_scalar_bytes: MAX_BYTES,
        max_recorded_anchor_events: MAX_VALUES,
        max_recorded_anchor_bytes: MAX_BYTES,
    };
    let options = serde_saphyr::options! { budget: budget, legacy_octal_numbers: true, with_snippet: false };
    serde_saphyr::from_slice_with_options(bytes, options).map_err(|error| {
        let place = error.location().map(|location| format!(" at line {}", location.line())).unwrap_or_default();
        Failure::bad_request(format!("the body is not valid YAML, or exceeds a limit on nesting or aliases{place}"))
    })
}

/// The measures of a value that are limited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    /// The total length of the keys and strings.
    pub bytes: usize,
    pub values: usize,
    pub depth: usize,
}

impl Size {
    pub fn of(value: &Value) -> Self {
        let (bytes, inner) = match value {
            Value::Array(items) => (0, items.iter().map(Self::of).fold(Self::default(), Self::plus)),
            Value::Object(map) => {
                (map.keys().map(String::len).sum::<usize>(), map.values().map(Self::of).fold(Self::default(), Self::plus))
            }
            _ => return Self { bytes: value.as_str().map_or(0, str::len), values: 1, depth: 0 },
        };
        Self { bytes: inner.bytes + bytes, values: inner.values + 1, depth: inner.depth + 1 }
    }

    pub fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, values: self.values + other.values, depth: self.depth.max(other.depth) }
    }

    pub fn check(self) -> Result<()> {
        if self.bytes > MAX_BYTES || self.values > MAX_VALUES {
            let message = format!("the request or its result exceeds the limit of {MAX_BYTES} bytes or {MAX_VALUES} values");
            return Err(Failure::new(Reason::RequestEntityTooLarge, message));
        }
        if self.depth > MAX_DEPTH {
            return Err(Failure::bad_request(format!("the request or its result has more than {MAX_DEPTH} levels of nesting")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_has_aliases_and_octal_modes() {
        let value = decode("Application/YAML; charset=utf-8", b"a: &m 0644\nb: *m\nc: '1'\n").unwrap();
        assert_eq!(value, json!({"a": 420, "b": 420, "c": "1"}));
    }

    #[test]
    fn size_nesting_and_aliases_are_limited() {
        let reason = |content_type: &str, text: String| decode(content_type, text.as_bytes()).unwrap_err().reason;
        assert_eq!(reason("", " ".repeat(MAX_BYTES + 1)), Reason::RequestEntityTooLarge);
        assert_eq!(reason("", format!("[{}0]", "0,".repeat(MAX_VALUES))), Reason::RequestEntityTooLarge);
        assert_eq!(reason("", "[".repeat(70) + &"]".repeat(70)), Reason::BadRequest);
        let aliases = format!("a: &a {}\nb: [{}]", "x".repeat(50_000), "*a,".repeat(90));
        assert_eq!(reason("application/yaml", aliases), Reason::BadRequest);
        assert_eq!(reason("text/plain", "{}".into()), Reason::UnsupportedMediaType);
        assert!(decode("", format!("\"\\\"{}\"", ",".repeat(MAX_VALUES + 1)).as_bytes()).is_ok());
    }

    #[test]
    fn errors_do_not_quote_the_body() {
        for content_type in ["application/json", "application/yaml"] {
            assert!(!decode(content_type, b"password: *hunter2").unwrap_err().message.contains("hunter2"));
        }
    }
}
