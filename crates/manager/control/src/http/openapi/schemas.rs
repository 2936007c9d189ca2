//! Generates JSON schemas from Rust types, in a form that suits both readers and client generators.

use schemars::{Schema, SchemaGenerator, generate::SchemaSettings, transform::transform_subschemas};
use serde_json::{Map, Value, json};

/// The functions that produce the schema of one Rust type.
#[derive(Clone, Copy)]
pub struct Type {
    /// Returns a reference to the named component, or the inline schema if the type has no name.
    pub schema: fn(&mut SchemaGenerator) -> Schema,
    /// Returns the full inline schema.
    pub inline: fn(&mut SchemaGenerator) -> Schema,
}

/// Returns the schema generator for this API. Requests and responses share one schema: a field that is optional in a request is
/// not guaranteed in a response either, since an older manager may lack it.
pub fn generator() -> SchemaGenerator {
    let mut settings = SchemaSettings::draft2020_12().with_transform(tidy);
    settings.definitions_path = "/components/schemas".into();
    settings.meta_schema = None;
    settings.into_generator()
}

/// Returns all named schemas. An object inside an enum variant gets a name too, such as `ProbeHttp`, because the client generator
/// for Python would otherwise drop the variant.
pub fn components(generator: &mut SchemaGenerator) -> Map<String, Value> {
    let (mut all, mut inner) = (generator.take_definitions(true), Map::new());
    let taken: Vec<String> = all.keys().cloned().collect();
    for (parent, schema) in &mut all {
        for variant in schema.get_mut("oneOf").and_then(Value::as_array_mut).into_iter().flatten() {
            let description = variant["description"].clone();
            for (field, schema) in variant.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
                let name: String = parent.chars().chain(field.split('_').flat_map(capitalised)).collect();
                if schema.get("properties").is_some() && !taken.contains(&name) {
                    schema["description"] = description.clone();
                    let reference = json!({"$ref": format!("#/components/schemas/{name}")});
                    inner.insert(name, std::mem::replace(schema, reference));
                }
            }
        }
    }
    all.extend(inner);
    all
}

fn capitalised(word: &str) -> impl Iterator<Item = char> {
    word.char_indices().map(|(at, letter)| if at == 0 { letter.to_ascii_uppercase() } else { letter })
}

/// Converts the fields of a query type to OpenAPI Parameter Objects.
pub fn parameters(query: &Schema) -> Vec<Value> {
    let required = |name: &str| {
        let names = query.get("required").and_then(Value::as_array);
        names.is_some_and(|names| names.iter().any(|one| one == name))
    };
    let fields = query.get("properties").and_then(Value::as_object).into_iter().flatten();
    fields
        .map(|(name, schema)| {
            let mut schema = without_null(schema.clone());
            let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
            let mut out = json!({"name": name, "in": "query", "required": required(name), "schema": schema});
            if let Some(Value::String(text)) = description {
                out["description"] = strip_doc_links(&text).into();
            }
            out
        })
        .collect()
}

/// Removes `null` from the schema of an optional field, because a query string cannot express it.
fn without_null(mut schema: Value) -> Value {
    let Some(object) = schema.as_object_mut() else { return schema };
    if object.get("default") == Some(&Value::Null) {
        object.remove("default");
    }
    if let Some(Value::Array(types)) = object.get_mut("type") {
        types.retain(|one| one != "null");
        if types.len() == 1 {
            let one = types.remove(0);
            object.insert("type".to_owned(), one);
        }
    }
    if let Some(Value::Array(mut choices)) = object.remove("anyOf") {
        choices.retain(|one| one.get("type") != Some(&json!("null")));
        match choices.pop() {
            Some(Value::Object(one)) if choices.is_empty() => object.extend(one),
            last => {
                choices.extend(last);
                object.insert("anyOf".to_owned(), choices.into());
            }
        }
    }
    schema
}

/// Rewrites a derived schema so that common client generators produce a good type from it.
fn tidy(schema: &mut Schema) {
    simplify_enum(schema);
    simplify_map(schema);
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = strip_doc_links(text);
    }
    transform_subschemas(&mut tidy, schema);
}

/// Rewrites a `oneOf` of string constants as an `enum`, and lists the meaning of each value in the description.
fn simplify_enum(schema: &mut Schema) {
    let Some(Value::Array(choices)) = schema.get("oneOf") else { return };
    let texts: Option<Vec<&str>> = choices.iter().map(|choice| choice.get("const")?.as_str()).collect();
    let Some(texts) = texts else { return };
    let about = |choice: &Value| choice.get("description").and_then(Value::as_str).map(str::to_owned);
    let lines: Vec<_> =
        choices.iter().zip(&texts).filter_map(|(one, text)| Some(format!("* `{text}`: {}", about(one)?))).collect();
    let about = schema.get("description").and_then(Value::as_str).unwrap_or_default();
    let description = format!("{about}\n\n{}", lines.join("\n"));
    let texts = json!(texts);
    schema.remove("oneOf");
    schema.insert("type".to_owned(), "string".into());
    schema.insert("enum".to_owned(), texts);
    schema.insert("description".to_owned(), description.trim().into());
}

/// Rewrites a map with a key pattern to use `additionalProperties` and `propertyNames`, which more generators support than
/// `patternProperties`.
fn simplify_map(schema: &mut Schema) {
    let Some(Value::Object(patterns)) = schema.get("patternProperties") else { return };
    if patterns.len() != 1 || schema.get("additionalProperties") != Some(&Value::Bool(false)) {
        return;
    }
    let Some((pattern, value)) = patterns.iter().next().map(|(pattern, value)| (pattern.clone(), value.clone())) else { return };
    schema.remove("patternProperties");
    schema.insert("propertyNames".to_owned(), json!({ "pattern": pattern }));
    schema.insert("additionalProperties".to_owned(), value);
}

/// Removes the brackets of rustdoc links from a doc comment.
fn strip_doc_links(text: &str) -> String {
    text.replace("[`", "`").replace("`]", "`").replace("`crate::", "`")
}
