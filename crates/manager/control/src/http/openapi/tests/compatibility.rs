//! Checks that every released route, parameter and JSON field in `compat/api.txt` is still in the OpenAPI document.
//! `ROOST_RELEASE=1` adds the current ones to the list.
//!
//! A line is `METHOD PATH`, `METHOD PATH ?parameter`, or `METHOD PATH request|response|line STEPS`. The steps form a path into
//! the JSON value: `.field`, `.[]` for an item, `.*` for a value of a map, and `.=word` for a value of an enum. No line names a
//! type, so types can be renamed.

use super::{describe, operation_objects};
use serde_json::Value;
use std::{collections::BTreeSet, fs, path::Path};

/// The parts of an operation that have a schema, each with its JSON pointer.
const BODIES: [(&str, &str); 4] = [
    ("request", "/requestBody/content/application~1json/schema"),
    ("response", "/responses/200/content/application~1json/schema"),
    ("line", "/responses/200/content/application~1x-ndjson/schema"),
    ("error", "/responses/default/content/application~1json/schema"),
];

/// Returns the path steps (fields, items, enum values) directly below a schema, each with its own schema. Follows references and
/// alternatives.
fn steps<'a>(document: &'a Value, schema: &'a Value) -> Vec<(String, &'a Value)> {
    let fields = schema["properties"].as_object().into_iter().flatten().map(|(name, inner)| (name.clone(), inner));
    let patterns = schema["patternProperties"].as_object().into_iter().flatten().map(|(_, inner)| ("*", inner));
    let inner = [("[]", &schema["items"]), ("*", &schema["additionalProperties"])].into_iter().chain(patterns);
    let inner = inner.filter(|(_, inner)| inner.is_object()).map(|(step, inner)| (step.to_owned(), inner));
    let words = schema["enum"].as_array().into_iter().flatten().chain([&schema["const"]]).filter_map(Value::as_str);
    let words = words.map(|word| (format!("={word}"), &Value::Null));
    let target = schema["$ref"].as_str().and_then(|reference| document.pointer(&reference[1..]));
    let alternatives = ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten().chain(target);
    fields.chain(inner).chain(words).chain(alternatives.flat_map(|alternative| steps(document, alternative))).collect()
}

/// Adds a line for each field below a schema. A field's own fields are listed only where its type first occurs.
fn list_fields<'a>(
    document: &'a Value,
    (at, schema): (&str, &'a Value),
    seen: &mut Vec<&'a Value>,
    lines: &mut BTreeSet<String>,
) {
    let is_top = !at.contains(" .") || at.ends_with(" .[]");
    for (step, inner) in steps(document, schema) {
        let is_new = !seen.iter().any(|other| std::ptr::eq(*other, inner)) || inner.is_null();
        let line = format!("{at}.{step}");
        if is_new {
            seen.push(inner);
            list_fields(document, (&line, inner), seen, lines);
        }
        if is_new || is_top {
            lines.insert(line);
        }
    }
}

fn list(document: &Value, lines: &mut BTreeSet<String>) {
    let mut seen = Vec::new();
    for (route, operation) in operation_objects(document) {
        let query = operation["parameters"].as_array().unwrap().iter().filter(|parameter| parameter["in"] == "query");
        lines.extend(query.map(|parameter| format!("{route} ?{}", parameter["name"].as_str().unwrap())));
        // All operations have the same error schema, so it is listed for only one of them.
        for (place, pointer) in BODIES.iter().filter(|(place, _)| *place != "error" || route == "get /v1/version") {
            if let Some(schema) = operation.pointer(pointer) {
                list_fields(document, (&format!("{route} {place} "), schema), &mut seen, lines);
            }
        }
        lines.insert(route);
    }
}

/// Whether the document still has the route, parameter or field that a line of `compat/api.txt` names.
fn exists(document: &Value, line: &str) -> bool {
    let words: Vec<&str> = line.splitn(4, ' ').collect();
    let operation = &document["paths"][words[1]][words[0]];
    match words[2..] {
        [] => operation.is_object(),
        [parameter] => operation["parameters"].as_array().into_iter().flatten().any(|own| own["name"] == parameter[1..]),
        [place, path, ..] => {
            let start = BODIES.iter().filter(|(own, _)| *own == place).filter_map(|(_, pointer)| operation.pointer(pointer));
            let ends = path.split('.').skip(1).fold(start.collect(), |schemas: Vec<&Value>, wanted| {
                let next = schemas.into_iter().flat_map(|schema| steps(document, schema));
                next.filter(|(step, _)| step == wanted).map(|(_, inner)| inner).collect()
            });
            !ends.is_empty()
        }
    }
}

#[test]
fn every_released_route_and_field_exists() {
    let (document, file) = (describe(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../compat/api.txt"));
    let mut released: BTreeSet<String> = fs::read_to_string(&file).unwrap().lines().map(str::to_owned).collect();
    if let Ok(release) = std::env::var("ROOST_RELEASE") {
        // `ROOST_RELEASE` may also be the path of an earlier release's saved OpenAPI document.
        let saved = fs::read(release).ok().map(|bytes| serde_json::from_slice(&bytes).unwrap());
        list(saved.as_ref().unwrap_or(&document), &mut released);
        fs::write(&file, released.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    assert!(released.len() > 1000, "the list is incomplete");
    let gone: Vec<_> = released.iter().filter(|line| !exists(&document, line)).collect();
    assert!(gone.is_empty(), "a release offered these, so they must keep working: {gone:#?}");
}

#[test]
fn a_route_parameter_or_field_that_does_not_exist_is_noticed() {
    let document = describe();
    assert!(exists(&document, "get /v1/jobs response .[].instances.[].state.=running"));
    for line in ["get /v1/gone", "put /v1/jobs", "get /v1/jobs ?gone", "get /v1/jobs response .[].instances.[].state.=gone"] {
        assert!(!exists(&document, line), "{line}");
    }
}
