//! Generates the JSON Schema of stack files. It follows draft 7, which editors support best.

use crate::{
    read::{EXTENSION_PREFIX, NAME_KEY},
    shape::{Record, Shape, sections},
};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const NAME_PATTERN: &str = "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$";

/// Returns the JSON Schema of stack files, as indented text.
pub fn schema() -> String {
    let mut definitions = Definitions::default();
    let mut properties = Map::new();
    let name =
        json!({"description": "The stack's name. Default: the directory's name.", "type": "string", "pattern": NAME_PATTERN});
    properties.insert(NAME_KEY.to_owned(), name);
    for section in sections() {
        let about = format!("The stack's {}, by name.", section.key);
        let body = definitions.record(&section.record);
        let objects = json!({"description": about, "type": ["object", "null"], "additionalProperties": body});
        properties.insert(section.key.to_owned(), objects);
    }
    let schema = json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Roost stack file",
        "type": "object",
        "properties": properties,
        "patternProperties": {format!("^{EXTENSION_PREFIX}"): {}},
        "additionalProperties": false,
        "definitions": definitions.0,
    });
    format!("{schema:#}\n")
}

/// The schemas of the named shapes that have occurred so far.
#[derive(Default)]
struct Definitions(Map<String, Value>);

/// Returns the schema of a string. Files keep the spelling of unquoted numbers and booleans, so these count too.
fn scalar() -> Value {
    json!({"type": ["string", "number", "boolean"]})
}

impl Definitions {
    fn shape(&mut self, shape: &Shape) -> Value {
        match shape {
            Shape::Any => json!({}),
            Shape::Bool => json!({"type": "boolean"}),
            Shape::Integer { min, max } => {
                json!({"type": "integer", "minimum": i64::try_from(*min).unwrap_or(i64::MIN), "maximum": u64::try_from(*max).unwrap_or(0)})
            }
            Shape::Text | Shape::Load(..) => scalar(),
            Shape::Optional(inner) if matches!(inner.unnamed(), Shape::Record(_)) => self.shape(inner),
            Shape::Optional(inner) => json!({"anyOf": [self.shape(inner), {"type": "null"}]}),
            Shape::List(item) => json!({"type": ["array", "null"], "items": self.shape(item)}),
            Shape::Tuple(shapes) => {
                let items: Vec<Value> = shapes.iter().map(|shape| self.shape(shape)).collect();
                json!({"type": "array", "minItems": items.len(), "maxItems": items.len(), "items": items})
            }
            Shape::Map { value, .. } if matches!(**value, Shape::Text) => {
                let pair = json!({"type": "string", "pattern": "^[^=]+="});
                json!({"type": ["object", "array", "null"], "additionalProperties": scalar(), "items": pair})
            }
            Shape::Map { value, .. } => json!({"type": ["object", "null"], "additionalProperties": self.shape(value)}),
            Shape::Record(record) => self.record(record),
            Shape::Choice { words, variants } => {
                let words: BTreeSet<String> = words.iter().flat_map(|word| [word.clone(), word.replace('_', "-")]).collect();
                match (words.is_empty(), variants.fields.is_empty()) {
                    (_, true) => json!({"enum": words}),
                    (true, false) => self.record(variants),
                    (false, false) => json!({"anyOf": [{"enum": words}, self.record(variants)]}),
                }
            }
            Shape::Short { form, long } => {
                let short = json!({"description": format!("Write {}.", form.expected), "type": ["string", "number"]});
                match long {
                    Some(long) => json!({"anyOf": [short, self.shape(long)]}),
                    None => short,
                }
            }
            Shape::Named(name, inner) => {
                if !self.0.contains_key(name) {
                    let definition = self.shape(inner);
                    self.0.insert(name.clone(), definition);
                }
                json!({"$ref": format!("#/definitions/{name}")})
            }
        }
    }

    fn record(&mut self, record: &Record) -> Value {
        let mut properties = Map::new();
        for field in &record.fields {
            let mut property = self.shape(&field.shape);
            property["description"] = field.about.as_str().into();
            properties.insert(field.key.clone(), property);
        }
        let required = record.fields.iter().filter(|field| field.required && field.implied.is_none());
        let required: Vec<&str> = required.map(|field| field.key.as_str()).collect();
        let kind = if required.is_empty() && !record.needs_one { json!(["object", "null"]) } else { json!("object") };
        let mut schema = json!({"type": kind, "properties": properties, "additionalProperties": false});
        if !required.is_empty() {
            schema["required"] = json!(required);
        }
        if record.needs_one {
            schema["oneOf"] = record.alternatives.iter().map(|key| json!({"required": [key]})).collect();
        }
        schema
    }
}
