//! Tests the published JSON Schema, and the examples against it and against the loader.

use super::*;
use crate::shape::{Shape, sections};
use compose::{
    limits::Budget,
    yaml::{self, Node},
};
use serde_json::json;
use std::{collections::BTreeSet, fs, path::PathBuf};

const PUBLISHED: &str = "docs/reference/stack.schema.json";

fn source(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path)
}

/// Converts a node to the JSON that an editor validates.
fn to_json(node: &Node) -> Value {
    match &node.value {
        yaml::Value::Null => Value::Null,
        yaml::Value::Bool(value) => json!(value),
        yaml::Value::Int(value) => json!(value),
        yaml::Value::Float(value) => json!(value),
        yaml::Value::Text(text) => json!(text),
        yaml::Value::List(items) => items.iter().map(to_json).collect(),
        yaml::Value::Map(map) => Value::Object(map.iter().map(|(key, child)| (key.clone(), to_json(child))).collect()),
    }
}

/// Returns a function that validates a file, and returns the complaint.
fn validator() -> impl Fn(&str) -> Option<String> {
    let (mut compiler, mut schemas, url) = (boon::Compiler::new(), boon::Schemas::new(), "https://roost.invalid/stack.json");
    compiler.add_resource(url, api::json::from_str(&crate::schema()).unwrap()).unwrap();
    let index = compiler.compile(url, &mut schemas).unwrap();
    move |text: &str| {
        let document = to_json(&yaml::parse(text, &"a.yaml".into(), &mut Budget::default()).unwrap()[0]);
        schemas.validate(&document, index).err().map(|error| format!("{error:#}"))
    }
}

#[test]
fn the_published_schema_is_current() {
    if std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
        fs::write(source(PUBLISHED), crate::schema()).unwrap();
    }
    let is_current = fs::read_to_string(source(PUBLISHED)).is_ok_and(|published| published == crate::schema());
    assert!(is_current, "{PUBLISHED} is out of date: run INSTA_UPDATE=always cargo test -p roost-manifest schema");
}

#[test]
fn the_schema_accepts_valid_files_and_refuses_mistakes() {
    let complaint = validator();
    assert_eq!((complaint(EVERY_KIND), complaint(LOADED)), (None, None));
    for text in ["job: {}", "jobs: {a: {}}", "jobs: {a: {image: a, limits: {memroy: 1G}}}", "secrets: {a: {value: b}}"] {
        assert!(complaint(text).is_some(), "{text}");
    }
}

#[test]
fn the_examples_are_valid() {
    let read = |path: &str| fs::read_to_string(source(path)).unwrap();
    let mut texts = vec![read("examples/shop/stack.yaml"), read("examples/shop/production/production.yaml")];
    for page in ["docs/reference/channels.md", "docs/stacks.md", "docs/reference/stack-files.md"] {
        texts.extend(read(page).split("```yaml\n").skip(1).map(|block| block.split("```").next().unwrap().to_owned()));
    }
    let files = ["nginx.conf", "html/index.html", "scripts/migrate.sh", "scripts/report.sh", "cert.pem", "key.pem"];
    let variables = ["SHOP_REPORT_TOKEN", "SHOP_DB_PASSWORD", "SHOP_BACKUP_PASSPHRASE", "HOOK_URL", "MAIL_PASSWORD"];
    let host = MemoryHost {
        files: files.map(|path| (path.to_owned(), b"text".to_vec())).into(),
        variables: variables.map(|name| (name.to_owned(), SECRET.to_owned())).into(),
    };
    let complaint = validator();
    assert!(texts.len() > 4);
    for text in &texts {
        assert_eq!((complaint(text), load_on(&host, &[text]).err()), (None, None), "{text}");
    }
}

/// Checks that every value below `path` has a known shape, and that no record has a key twice.
fn check_shape(shape: &Shape, path: &str) {
    match shape {
        Shape::Any => panic!("{path} has a schema that `convert` does not know"),
        Shape::Optional(inner) | Shape::List(inner) | Shape::Named(_, inner) | Shape::Map { value: inner, .. } => {
            check_shape(inner, path);
        }
        Shape::Short { long: Some(long), .. } => check_shape(long, path),
        _ => {
            let mut keys = BTreeSet::new();
            for field in shape.fields() {
                assert!(keys.insert(&field.key), "{path} has the key {} twice", field.key);
                check_shape(&field.shape, &format!("{path}.{}", field.key));
            }
        }
    }
}

#[test]
fn every_field_of_the_api_has_a_shape_and_a_key_of_its_own() {
    for section in sections() {
        check_shape(&Shape::Record(section.record.clone()), section.key);
    }
}
