//! Encodes the OpenAPI v2 document in protobuf, the only form in which kubectl reads it.
//!
//! The field numbers are those of gnostic's `OpenAPIv2.proto`. Responses and path parameters are left out, as kubectl ignores them.

use serde_json::Value;

/// Encodes a `Document` from the JSON of its parts.
pub(super) fn document(
    info: &Value,
    paths: impl Iterator<Item = (String, Value)>,
    definitions: impl Iterator<Item = (String, Value)>,
) -> Vec<u8> {
    let paths: Vec<u8> = paths.flat_map(|(path, item)| named(2, &path, &path_item(&item))).collect();
    let definitions: Vec<u8> = definitions.flat_map(|(name, value)| named(1, &name, &schema(&value))).collect();
    let info = [strings(1, &info["title"]), strings(2, &info["version"])].concat();
    [field(1, b"2.0"), field(2, &info), field(8, &paths), field(9, &definitions)].concat()
}

fn path_item(item: &Value) -> Vec<u8> {
    members(item, |method, value| match method {
        "get" => field(2, &operation(value)),
        "put" => field(3, &operation(value)),
        "post" => field(4, &operation(value)),
        "delete" => field(5, &operation(value)),
        "patch" => field(8, &operation(value)),
        _ => Vec::new(),
    })
}

fn operation(object: &Value) -> Vec<u8> {
    members(object, |key, value| match key {
        "consumes" => strings(7, value),
        "parameters" => value.as_array().into_iter().flatten().flat_map(|one| field(8, &query_parameter(one))).collect(),
        "responses" => Vec::new(),
        _ => extension(13, key, value),
    })
}

/// Encodes a `ParametersItem`, which holds a `Parameter`, a `NonBodyParameter` and the query parameter within each other.
fn query_parameter(object: &Value) -> Vec<u8> {
    let query = [strings(2, &object["in"]), strings(4, &object["name"]), strings(6, &object["type"])].concat();
    field(1, &field(2, &field(3, &query)))
}

fn schema(object: &Value) -> Vec<u8> {
    members(object, |key, value| match key {
        "$ref" => strings(1, value),
        "format" => strings(2, value),
        "description" => strings(4, value),
        "required" => strings(19, value),
        "additionalProperties" => field(21, &field(1, &schema(value))),
        "type" => field(22, &strings(1, value)),
        "items" => field(23, &field(1, &schema(value))),
        "properties" => field(25, &members(value, |name, property| named(1, name, &schema(property)))),
        _ => extension(31, key, value),
    })
}

fn members(object: &Value, encode: fn(&str, &Value) -> Vec<u8>) -> Vec<u8> {
    object.as_object().into_iter().flatten().flat_map(|(key, value)| encode(key, value)).collect()
}

/// Encodes a vendor extension. Its value is YAML, which includes JSON.
fn extension(number: usize, name: &str, value: &Value) -> Vec<u8> {
    named(number, name, &field(2, value.to_string().as_bytes()))
}

fn named(number: usize, name: &str, message: &[u8]) -> Vec<u8> {
    field(number, &[field(1, name.as_bytes()), field(2, message)].concat())
}

/// Encodes a string, or each string of a list.
fn strings(number: usize, value: &Value) -> Vec<u8> {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter_map(Value::as_str).flat_map(|text| field(number, text.as_bytes())).collect()
}

/// Encodes a length-delimited field.
fn field(number: usize, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut integer in [(number << 3) | 2, content.len()] {
        while integer >= 0x80 {
            bytes.push(integer as u8 | 0x80);
            integer >>= 7;
        }
        bytes.push(integer as u8);
    }
    bytes.extend_from_slice(content);
    bytes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn schemas_are_encoded_with_their_wrappers() {
        assert_eq!(schema(&json!({"items": {"$ref": "a"}})), b"\xba\x01\x05\x0a\x03\x0a\x01a");
        assert_eq!(schema(&json!({"x-a": "b"})), b"\xfa\x01\x0c\x0a\x03x-a\x12\x05\x12\x03\"b\"");
        assert_eq!(field(1, &[0; 300])[..3], [0x0a, 0xac, 0x02]);
    }
}
