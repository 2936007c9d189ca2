//! Checks that a definition's schema is structural: it gives each field one type, outside `allOf`, `anyOf`, `oneOf` and `not`.

use serde_json::{Value, json};

use super::strings::UNCHECKED_FORMATS;
use super::values::Checker;
use super::{INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE};
use crate::custom::{EMBEDDED, PRESERVES, has_unknown_fields};
use crate::table::format::items;
use crate::validate::field::Field;

#[derive(Default)]
pub(super) struct Structure {
    pub values: Checker,
    pub has_cel_rules: bool,
    pub has_unchecked_formats: bool,
    /// Whether the current schema is within a resource's metadata, which is not pruned.
    is_in_metadata: bool,
}

impl Structure {
    pub fn root(&mut self, schema: &Field) {
        let own_type = schema.at("type");
        own_type.invalid_if(own_type.is_set() && own_type.text() != "object", "must be object at the root");
        schema
            .present("nullable additionalProperties")
            .iter()
            .for_each(|field| field.forbidden_if(true, "not allowed at the root"));
        let metadata = schema.at("properties").entry("metadata");
        let is_plain = metadata.keys().iter().all(|key| matches!(*key, "type" | "properties"))
            && metadata.at("properties").keys().iter().all(|key| matches!(*key, "name" | "generateName"));
        metadata.forbidden_if(!is_plain, "may restrict only name and generateName");
        for name in ["name", "generateName"] {
            metadata.at("properties").entry(name).at("default").only_if(false, "metadata cannot have defaults");
        }
        self.node(schema, true);
    }

    fn node(&mut self, schema: &Field, is_root: bool) {
        let (value, is_resource) = (schema.value, is_root || schema.value[EMBEDDED] == true);
        self.keywords(schema);
        match value["type"].as_str() {
            None if value[INT_OR_STRING] != true && value[PRESERVES] != true => {
                schema.at("type").missing_if(true, "a field needs a type")
            }
            Some("array") => schema.at("items").missing_if(value["items"].is_null(), "an array needs a schema for its items"),
            None | Some("boolean" | "integer" | "number" | "object" | "string") => {}
            Some(_) => schema.at("type").one_of("array boolean integer number object string"),
        }
        let (properties, was_in_metadata) = (schema.at("properties"), self.is_in_metadata);
        for name in properties.keys() {
            let own = properties.entry(name);
            if is_resource && matches!(name, "apiVersion" | "kind" | "metadata") {
                let wanted = if name == "metadata" { "object" } else { "string" };
                own.at("type").invalid_if(own.value["type"] != wanted, &format!("must be {wanted}"));
                self.is_in_metadata = true;
            }
            self.node(&own, false);
            self.is_in_metadata = was_in_metadata;
        }
        for key in ["items", "additionalProperties"].into_iter().filter(|key| value[*key].is_object()) {
            self.node(&schema.at(key), false);
        }
        if let Some(default) = value.get("default") {
            let field = schema.at("default");
            field.invalid_if(!self.is_in_metadata && has_unknown_fields(value, default), "must not have unknown fields");
            self.values.value(value, &field, None);
        }
    }

    /// Checks what holds for a schema wherever it is.
    fn keywords(&mut self, schema: &Field) {
        for key in schema.keys().into_iter().filter(|key| !matches!(*key, "type" | "description" | "properties")) {
            let field = schema.child(key);
            match key {
                "$ref" | "$schema" | "id" | "definitions" | "dependencies" | "patternProperties" | "additionalItems"
                | "uniqueItems" => {
                    field.forbidden_if(true, "definitions do not support this keyword");
                }
                "items" => field.forbidden_if(field.value.is_array(), "must be one schema"),
                "additionalProperties" => {
                    field.forbidden_if(
                        *field.value != true && schema.value["properties"].is_object(),
                        "cannot be combined with properties",
                    );
                }
                "pattern" => field.invalid_if(self.values.pattern(field.text()).is_none(), "must be a valid regular expression"),
                "format" => self.has_unchecked_formats |= field.is_among(UNCHECKED_FORMATS),
                "anyOf" if *field.value == json!([{"type": "integer"}, {"type": "string"}]) => {}
                "allOf" | "anyOf" | "oneOf" => schema.list(key).for_each(|part| self.condition(&part)),
                "not" => self.condition(&field),
                "x-kubernetes-validations" => self.has_cel_rules = true,
                PRESERVES => field.invalid_if(*field.value == false, "must be true or absent"),
                EMBEDDED => {
                    needs(schema, "type", "object", key);
                    let has_fields = schema.value[PRESERVES] == true || schema.value["properties"].is_object();
                    schema.at("properties").missing_if(!has_fields, "an embedded resource must declare or preserve its fields");
                }
                MAP_TYPE => {
                    needs(schema, "type", "object", key);
                    field.one_of("atomic granular");
                }
                LIST_TYPE => list_type(schema, &field),
                LIST_KEYS => needs(schema, LIST_TYPE, "map", key),
                _ => {}
            }
        }
    }

    /// Checks a schema within a combination, which may only restrict values.
    fn condition(&mut self, schema: &Field) {
        self.keywords(schema);
        for key in schema.keys() {
            let field = schema.child(key);
            let is_structural = matches!(key, "type" | "title" | "description" | "default" | "nullable" | "additionalProperties");
            field
                .forbidden_if(is_structural || key.starts_with("x-kubernetes-"), "not allowed within allOf, anyOf, oneOf or not");
            match key {
                "items" => self.condition(&field),
                "properties" => field.keys().into_iter().for_each(|name| self.condition(&field.entry(name))),
                _ => {}
            }
        }
    }
}

/// Checks that a keyword has the value which an extension needs.
fn needs(schema: &Field, key: &str, wanted: &str, extension: &str) {
    let (field, rule) = (schema.at(key), format!("must be {wanted} because of {extension}"));
    field.missing_if(!field.is_set(), &rule);
    field.invalid_if(field.is_set() && field.text() != wanted, &rule);
}

fn list_type(schema: &Field, list_type: &Field) {
    needs(schema, "type", "array", LIST_TYPE);
    list_type.one_of("atomic map set");
    let (item, keys) = (schema.at("items"), schema.at(LIST_KEYS));
    item.at("nullable").only_if(!list_type.is_among("map set"), "the items of a map or a set cannot be null");
    if list_type.text() == "set" && item.value["type"] == "object" {
        item.at(MAP_TYPE).invalid_if(item.value[MAP_TYPE] != "atomic", "must be atomic in a set");
    }
    if list_type.text() == "map" {
        needs(&item, "type", "object", LIST_TYPE);
        for name in items(keys.required().value).filter_map(Value::as_str) {
            let key = item.at("properties").entry(name);
            keys.invalid_if(!key.is_set(), "must name fields of the items");
            key.at("type").invalid_if(key.at("type").is_among("array object"), "a key must be a scalar");
            let is_optional = key.value["default"].is_null() && !items(&item.value["required"]).any(|own| own == name);
            key.at("default").missing_if(key.is_set() && is_optional, "a key must be required or have a default");
        }
    }
}
