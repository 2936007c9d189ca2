//! Fits a custom resource to its schema: removes unknown fields and nulls, and adds defaults.

use std::fmt::{self, Display};

use serde_json::Value;

use crate::body::Size;
use crate::failure::{Failure, Result};
use crate::resource::Resource;
use crate::schema::{self, MAX_UNKNOWN};

pub(crate) const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";
pub(crate) const EMBEDDED: &str = "x-kubernetes-embedded-resource";

/// Returns the schema of an object's field.
pub(crate) fn field_schema<'a>(schema: &'a Value, name: &str) -> Option<&'a Value> {
    schema["properties"].get(name).or_else(|| schema.get("additionalProperties"))
}

/// Prunes the object of a request, normalises all metadata in it, and returns the paths of its unknown fields.
pub(crate) fn normalise(resource: &Resource, schema: &Value, object: &mut Value) -> Result<Vec<String>> {
    let mut pruner = Pruner { resource: Some(resource), ..Pruner::default() };
    pruner.visit(schema, object, &Path::Root, false);
    pruner.failure.map_or(Ok(pruner.unknown), Err)
}

/// Prunes a stored object.
pub(super) fn prune(schema: &Value, object: &mut Value) {
    Pruner::default().visit(schema, object, &Path::Root, false);
}

/// Whether pruning would remove a field from a part of an object.
pub(crate) fn has_unknown_fields(schema: &Value, part: &Value) -> bool {
    let mut pruner = Pruner::default();
    pruner.visit(schema, &mut part.clone(), &Path::Item(&Path::Root, 0), false);
    !pruner.unknown.is_empty()
}

/// A position in an object. It is formatted only when it is reported, because every read prunes.
enum Path<'a> {
    Root,
    Field(&'a Path<'a>, &'a str),
    Item(&'a Path<'a>, usize),
}

impl Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Self::Root, name) => write!(f, "{name:.256}"),
            Self::Field(parent, name) => write!(f, "{parent}.{name:.256}"),
            Self::Item(parent, index) => write!(f, "{parent}[{index}]"),
        }
    }
}

#[derive(Default)]
struct Pruner<'a> {
    /// The resource of a request. Without it, metadata is left as it is.
    resource: Option<&'a Resource>,
    unknown: Vec<String>,
    failure: Option<Failure>,
}

impl Pruner<'_> {
    fn visit(&mut self, schema: &Value, value: &mut Value, path: &Path, keeps_unknown: bool) {
        match value {
            Value::Object(fields) => {
                let is_resource = matches!(path, Path::Root) || schema[EMBEDDED] == true;
                fields.retain(|name, field| match field_schema(schema, name) {
                    _ if is_resource && matches!(name.as_str(), "apiVersion" | "kind" | "metadata") => true,
                    Some(own) if field.is_null() => own.is_boolean() || own["nullable"] == true || own.get("default").is_some(),
                    Some(own) => {
                        self.visit(own, field, &Path::Field(path, name), false);
                        true
                    }
                    None if keeps_unknown || schema[PRESERVES] == true => true,
                    None => {
                        self.report(path, name);
                        false
                    }
                });
                match self.resource.filter(|_| is_resource).map(|resource| schema::normalise(resource, value)) {
                    Some(Ok(unknown)) => unknown.iter().for_each(|name| self.report(path, name)),
                    Some(Err(failure)) => self.failure = Some(failure),
                    None => {}
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.visit(&schema["items"], item, &Path::Item(path, index), keeps_unknown || schema[PRESERVES] == true);
                }
            }
            Value::Number(number) if number.is_f64() => *value = schema::number(number.as_f64().unwrap_or_default()),
            _ => {}
        }
    }

    fn report(&mut self, parent: &Path, name: &str) {
        if self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push(Path::Field(parent, name).to_string());
        }
    }
}

/// Sets the missing fields that have a default. It fails once the defaults alone exceed the size of an object.
pub(crate) fn add_defaults(schema: &Value, object: &mut Value) -> Result<()> {
    fill(schema, object, &mut Size::default())
}

fn fill(schema: &Value, value: &mut Value, added: &mut Size) -> Result<()> {
    if value.is_null()
        && schema["nullable"] != true
        && let Some(default) = schema.get("default")
    {
        *value = counted(default, added)?;
    }
    match value {
        Value::Object(fields) => {
            for (name, own) in schema["properties"].as_object().into_iter().flatten() {
                if let Some(default) = own.get("default").filter(|_| !fields.contains_key(name)) {
                    added.bytes += name.len();
                    fields.insert(name.clone(), counted(default, added)?);
                }
            }
            fields
                .iter_mut()
                .try_for_each(|(name, field)| field_schema(schema, name).map_or(Ok(()), |own| fill(own, field, added)))
        }
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(&schema["items"], item, added)),
        _ => Ok(()),
    }
}

fn counted(default: &Value, added: &mut Size) -> Result<Value> {
    *added = added.plus(Size::of(default));
    added.check().map(|()| default.clone())
}
