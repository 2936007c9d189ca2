//! Writes objects as a stack file, in the short forms and without defaults.

mod yaml;

use crate::{
    pods::{self, Owner},
    read::NAME_KEY,
    shape::{ANNOTATIONS, Field, LABELS, Record, Section, Shape, sections},
};
use api::{Error, Name, Result, collections::Order as _, resource::Kind, stack::StackObject};
use serde_json::{Value, json};
use yaml::Output;

/// The keys that are written first, in this order. The others follow in alphabetical order.
const FIRST_KEYS: [&str; 21] = [
    "name",
    "engine",
    "image",
    "count",
    "provider",
    "min",
    "max",
    "schedule",
    "task",
    "entrypoint",
    "command",
    "http",
    "tcp",
    "grpc",
    "subject",
    "action",
    "path",
    "from",
    "to",
    "server",
    "servers",
];

/// Returns a stack file with these objects. `stack` is the name that the file states. Kubernetes manifests follow as further
/// documents.
///
/// The values of secrets are never written. A secret in the file then refers to the value that the cluster has.
pub fn export(objects: &[StackObject], stack: Option<&Name>) -> Result<String> {
    let (manifests, own): (Vec<_>, Vec<_>) = objects.iter().partition(|object| object.kind == Kind::Manifest.into());
    let first = (stack.is_some() || !own.is_empty() || manifests.is_empty()).then(|| stack_file(&own, stack)).transpose()?;
    let others = manifests.iter().map(|object| yaml::render(&write(&object.spec["document"], &Shape::Any)));
    Ok(first.into_iter().chain(others).collect::<Vec<_>>().join("---\n"))
}

fn stack_file(objects: &[&StackObject], stack: Option<&Name>) -> Result<String> {
    if let Some(object) = objects.iter().find(|object| sections().iter().all(|section| section.kind != object.kind)) {
        return Err(Error::failed(format!("{} cannot be written in a stack file", object.reference())));
    }
    let mut parts: Vec<_> = stack.map(|name| (NAME_KEY, Output::Text(name.to_string()))).into_iter().collect();
    for section in sections() {
        let own = objects.iter().filter(|object| object.kind == section.kind);
        let mut bodies =
            own.map(|object| Ok((object.name.clone(), body(object, section, stack)?))).collect::<Result<Vec<_>>>()?;
        bodies.order_by(|(first, _), (second, _)| first.cmp(second));
        parts.extend((!bodies.is_empty()).then_some((section.key, Output::Map(bodies))));
    }
    let texts: Vec<String> =
        parts.into_iter().map(|(key, part)| yaml::render(&Output::Map(vec![(key.to_owned(), part)]))).collect();
    Ok(if texts.is_empty() { "{}\n".to_owned() } else { texts.join("\n") })
}

fn body(object: &StackObject, section: &Section, stack: Option<&Name>) -> Result<Output> {
    let invalid = |why: &dyn std::fmt::Display| Error::failed(format!("{} cannot be exported: {why}", object.reference()));
    if !object.spec.is_object() {
        return Err(invalid(&"its spec is not a JSON object"));
    }
    let mut spec = (section.complete)(object.spec.clone()).map_err(|error| invalid(&error))?;
    if section.has_pod() {
        pods::abbreviate(&mut spec, Owner { kind: section.kind, stack });
    }
    (spec[LABELS], spec[ANNOTATIONS]) = (json!(object.labels), json!(object.annotations));
    Ok(write_record(&spec, &section.record))
}

fn write(value: &Value, shape: &Shape) -> Output {
    match (shape, value) {
        (_, Value::Null) => Output::Literal("null".to_owned()),
        (Shape::Optional(inner) | Shape::Named(_, inner), _) => write(value, inner),
        (Shape::Short { form, long: None }, _) => (form.print)(value).map_or_else(|| write(value, &Shape::Any), Output::Text),
        (Shape::Short { form, long: Some(long) }, _) => {
            let complete = write(value, long);
            let is_exact = |text: &String| (form.parse)(text).is_some_and(|again| write(&again, long) == complete);
            (form.print)(value).filter(is_exact).map_or(complete, Output::Text)
        }
        (Shape::Record(record), _) | (Shape::Choice { variants: record, .. }, Value::Object(_)) => write_record(value, record),
        (Shape::List(item), Value::Array(items)) => Output::List(items.iter().map(|value| write(value, item)).collect()),
        (Shape::Tuple(shapes), Value::Array(items)) => {
            Output::List(items.iter().zip(shapes).map(|(value, shape)| write(value, shape)).collect())
        }
        (Shape::Map { value: shape, .. }, Value::Object(map)) => {
            Output::Map(map.iter().map(|(key, value)| (key.clone(), write(value, shape))).collect())
        }
        (_, Value::Array(items)) => Output::List(items.iter().map(|value| write(value, &Shape::Any)).collect()),
        (_, Value::Object(map)) => Output::Map(map.iter().map(|(key, value)| (key.clone(), write(value, &Shape::Any))).collect()),
        (_, Value::String(text)) => Output::Text(text.clone()),
        (_, Value::Bool(_) | Value::Number(_)) => Output::Literal(value.to_string()),
    }
}

fn write_record(value: &Value, record: &Record) -> Output {
    let entries = record.fields.iter().filter_map(|field| Some((field.key.clone(), write_field(value, field, record)?)));
    let mut entries: Vec<_> = entries.collect();
    let rank = |key: &String| FIRST_KEYS.iter().position(|first| first == key).unwrap_or(FIRST_KEYS.len());
    entries.order_by(|(first, _), (second, _)| (rank(first), first).cmp(&(rank(second), second)));
    Output::Map(entries)
}

/// Writes one field of a record's JSON. Returns `None` if a file without the field means the same.
fn write_field(parent: &Value, field: &Field, record: &Record) -> Option<Output> {
    if matches!(field.shape, Shape::Load(..)) {
        return None;
    }
    let implied = field.implied.and_then(|implied| implied(parent));
    // The JSON omits some fields that have the API's default. The file must state it if its own default differs.
    let omitted = implied.as_ref().map(|_| field.default.clone().unwrap_or_else(|| json!({})));
    let value = field.get(parent).or(omitted.as_ref())?;
    let has_own_keys = |other: &Field| other.path.len() > field.path.len() && other.path.starts_with(&field.path);
    let default = implied.as_ref().or(field.default.as_ref());
    if default == Some(value) || (value.is_object() && record.fields.iter().any(has_own_keys)) {
        return None;
    }
    Some(write(value, &field.shape)).filter(|output| default.is_none_or(|default| write(default, &field.shape) != *output))
}
