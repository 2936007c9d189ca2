//! Converts the JSON Schemas that `schemars` generates for the API's types to shapes.

use super::{Field, Record, Shape, adjust};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value};

/// Returns the shape of an API type.
pub fn shape_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Shape {
    let schema = generator.subschema_for::<T>();
    Converter { definitions: generator.definitions() }.shape(schema.as_value(), "")
}

struct Converter<'a> {
    definitions: &'a Map<String, Value>,
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn strings(value: &Value) -> impl Iterator<Item = &str> {
    items(value).iter().filter_map(Value::as_str).chain(value.as_str())
}

impl Converter<'_> {
    /// Converts a schema. `owner` is the name of its type, followed by the keys that lead from there to an unnamed type.
    fn shape(&self, schema: &Value, owner: &str) -> Shape {
        if let Some(name) = schema["$ref"].as_str().and_then(|reference| reference.rsplit('/').next()) {
            let shape = self.definitions.get(name).map_or(Shape::Any, |definition| self.shape(definition, name));
            return Shape::Named(name.to_owned(), Box::new(adjust::named(name, shape)));
        }
        match (items(&schema["anyOf"]), items(&schema["oneOf"])) {
            ([inner, null], _) if null["type"] == "null" => return Shape::Optional(Box::new(self.shape(inner, owner))),
            (_, []) if schema["enum"].is_null() => {}
            (_, []) => return self.choice(std::slice::from_ref(schema), owner),
            (_, variants) => return self.choice(variants, owner),
        }
        let shape = match strings(&schema["type"]).find(|kind| *kind != "null") {
            Some("boolean") => Shape::Bool,
            Some("integer") => integer(schema),
            Some("string") => adjust::text(schema["format"].as_str()),
            Some("array") if schema["prefixItems"].is_array() => {
                Shape::Tuple(items(&schema["prefixItems"]).iter().map(|item| self.shape(item, owner)).collect())
            }
            Some("array") => Shape::List(Box::new(self.shape(&schema["items"], owner))),
            Some("object") => self.object(schema, owner),
            _ => return Shape::Any,
        };
        if strings(&schema["type"]).any(|kind| kind == "null") { Shape::Optional(Box::new(shape)) } else { shape }
    }

    fn object(&self, schema: &Value, owner: &str) -> Shape {
        // The only keys with a pattern are names.
        let named = schema["patternProperties"].as_object().and_then(|patterns| patterns.values().next());
        match named.or(schema.get("additionalProperties").filter(|value| value.is_object())) {
            Some(value) => Shape::Map { has_names: named.is_some(), value: Box::new(self.shape(value, owner)) },
            None => Shape::Record(Record::new(self.fields(schema, owner))),
        }
    }

    fn fields(&self, schema: &Value, owner: &str) -> Vec<Field> {
        let field = |(key, property): (&String, &Value)| {
            let shape = self.shape(property, &format!("{owner}.{key}"));
            let default = property.get("default").cloned().or(matches!(shape, Shape::Optional(_)).then_some(Value::Null));
            let required = strings(&schema["required"]).any(|name| name == key);
            let about = property["description"].as_str().or(schema["description"].as_str()).unwrap_or_default();
            adjust::field(owner, Field { required, default, ..Field::new(key, shape, &about.replace('\n', " ")) })
        };
        schema["properties"].as_object().into_iter().flatten().filter_map(field).collect()
    }

    /// Converts the variants of an enum. Each is a word, or an object with one key.
    fn choice(&self, variants: &[Value], owner: &str) -> Shape {
        let (mut words, mut fields) = (Vec::new(), Vec::new());
        for variant in variants {
            match variant["properties"].as_object().map(Map::len) {
                None if variant["type"] == "string" => {
                    words.extend(strings(&variant["const"]).chain(strings(&variant["enum"])).map(str::to_owned));
                }
                Some(1) => fields.extend(self.fields(variant, owner).into_iter().map(|field| Field { required: false, ..field })),
                _ => return Shape::Any,
            }
        }
        let alternatives = fields.iter().map(|field| field.key.clone()).collect();
        Shape::Choice { words, variants: Record { alternatives, needs_one: true, ..Record::new(fields) } }
    }
}

fn integer(schema: &Value) -> Shape {
    let (min, max): (i128, i128) = match schema["format"].as_str() {
        Some("uint32") => (0, u32::MAX.into()),
        Some("uint64") => (0, u64::MAX.into()),
        Some("int32") => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN.into(), i64::MAX.into()),
    };
    let bound = |key: &str| schema[key].as_i64().map(i128::from);
    Shape::Integer { min: bound("minimum").unwrap_or(min), max: bound("maximum").unwrap_or(max) }
}
