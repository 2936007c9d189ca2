//! Checks a custom resource against its OpenAPI schema.
//!
//! A value that an update leaves as it is passes, so that an object stays writable after its schema has become stricter.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use serde_json::Value;

use super::{INT_OR_STRING, LIST_KEYS, LIST_TYPE, strings};
use crate::custom::{EMBEDDED, field_schema};
use crate::table::format::{items, text};
use crate::validate::field::Field;
use crate::validate::metadata;
use crate::validate::syntax::{API_VERSION, KIND, PATH_SEGMENT};

/// The most checks of a value against a schema in one request. Alternatives such as `anyOf` check a value many times.
const MAX_STEPS: usize = 1_000_000;
/// The steps that compiling a pattern counts as.
const PATTERN_STEPS: usize = 1_000;
/// The most compiled patterns that are kept. One can take megabytes.
const MAX_PATTERNS: usize = 64;

/// Checks an object, given its version's entry in the definition.
pub(in crate::validate) fn check(version: &Value, object: &Field, old: Option<&Value>, is_status: bool) {
    let (schema, mut checker) = (&version["schema"]["openAPIV3Schema"], Checker::default());
    if !is_status {
        checker.value(schema, object, old);
    } else if !object.value["status"].is_null() {
        checker.value(&schema["properties"]["status"], &object.at("status"), old.and_then(|old| old.get("status")));
    }
    checker.finish(object);
    for key in ["specReplicasPath", "statusReplicasPath"].into_iter().skip(usize::from(is_status)) {
        if let Some(count) = version["subresources"]["scale"][key].as_str().and_then(|path| object.get(path.strip_prefix('.')?)) {
            count.invalid_if(!count.value.is_i64(), "must be an integer");
            count.between(0, i32::MAX.into());
        }
    }
}

#[derive(Default)]
pub(super) struct Checker {
    patterns: BTreeMap<String, Option<Regex>>,
    steps: usize,
}

impl Checker {
    /// Refuses the object if the checks were cut short.
    pub fn finish(self, object: &Field) {
        object.at("spec").forbidden_if(self.steps > MAX_STEPS, "the object and its schema need too many checks");
    }

    /// Returns a compiled pattern, unless it is invalid.
    pub fn pattern(&mut self, pattern: &str) -> Option<&Regex> {
        if !self.patterns.contains_key(pattern) && self.steps <= MAX_STEPS {
            if self.patterns.len() == MAX_PATTERNS {
                self.patterns.pop_first();
            }
            self.steps += PATTERN_STEPS;
            self.patterns.insert(pattern.to_owned(), strings::compile(pattern));
        }
        self.patterns.get(pattern)?.as_ref()
    }

    pub fn value(&mut self, schema: &Value, field: &Field, old: Option<&Value>) {
        self.steps += 1;
        if self.steps > MAX_STEPS || old == Some(field.value) || (field.value.is_null() && schema["nullable"] == true) {
            return;
        }
        let wanted =
            if schema[INT_OR_STRING] == true { "integer or string" } else { schema["type"].as_str().unwrap_or_default() };
        if !(wanted.is_empty() || wanted.contains(type_name(field.value)) || (wanted == "number" && field.value.is_number())) {
            return wrong_type(field, wanted);
        }
        match field.value {
            Value::Object(_) => self.object(schema, field, old),
            Value::Array(list) => self.list(schema, field, list.len(), old),
            Value::String(_) => self.string(schema, field),
            Value::Number(value) => number(schema, field, value.as_f64().unwrap_or_default()),
            _ => {}
        }
        if let Some(allowed) = schema["enum"].as_array().filter(|allowed| !allowed.contains(field.value)) {
            self.steps += allowed.len();
            let words = allowed.iter().map(Value::to_string).collect::<Vec<_>>().join(", ");
            field.report("FieldValueNotSupported", format!("Unsupported value: supported values: {words:.1000}"));
        }
        self.combinations(schema, field);
    }

    fn combinations(&mut self, schema: &Value, field: &Field) {
        items(&schema["allOf"]).for_each(|part| self.value(part, field, None));
        let mut passes = |part: &Value| {
            let causes = RefCell::default();
            self.value(part, &Field::root(field.value, &causes), None);
            causes.take().is_empty()
        };
        field.invalid_if(schema.get("anyOf").is_some_and(|all| !items(all).any(&mut passes)), "must match a schema in anyOf");
        let matches = schema.get("oneOf").map(|all| items(all).filter(|part| passes(part)).count());
        field.invalid_if(matches.is_some_and(|count| count != 1), "must match exactly one schema in oneOf");
        field.invalid_if(schema.get("not").is_some_and(passes), "must not match the schema in not");
    }

    fn object(&mut self, schema: &Value, object: &Field, old: Option<&Value>) {
        let keys = object.keys();
        self.steps += keys.len();
        count(object, keys.len(), [&schema["minProperties"], &schema["maxProperties"]], "fields");
        for name in items(&schema["required"]).filter_map(Value::as_str).filter(|name| object.value.get(name).is_none()) {
            self.steps += 1;
            object.child(name).required();
        }
        for key in keys {
            match field_schema(schema, key) {
                Some(Value::Bool(is_allowed)) => object.child(key).invalid_if(!is_allowed, "the schema allows no such field"),
                Some(own) => self.value(own, &object.child(key), old.and_then(|old| old.get(key))),
                None => {}
            }
        }
        if schema[EMBEDDED] == true {
            object.at("apiVersion").required().follows(API_VERSION);
            object.at("kind").required().follows(KIND);
            object.at("metadata.name").follows(PATH_SEGMENT);
            metadata::labels_and_annotations(&object.at("metadata"));
        }
    }

    /// Checks a list. Only the items of a set or a map can be matched with their earlier values.
    fn list(&mut self, schema: &Value, list: &Field, length: usize, old: Option<&Value>) {
        count(list, length, [&schema["minItems"], &schema["maxItems"]], "items");
        let identity = |item: &Value| match schema[LIST_TYPE].as_str()? {
            "set" => Some(item.to_string()),
            "map" => Some(items(&schema[LIST_KEYS]).map(|key| format!("{},", item[text(key)])).collect()),
            _ => None,
        };
        let (mut earlier, mut seen) = (BTreeMap::new(), BTreeSet::new());
        earlier.extend(old.into_iter().flat_map(items).filter_map(|item| Some((identity(item)?, item))));
        for item in (0..length).map(|index| list.item(index)) {
            let key = identity(item.value);
            self.value(&schema["items"], &item, key.as_ref().and_then(|key| earlier.get(key)).copied());
            item.duplicate_if(key.is_some_and(|key| !seen.insert(key)));
        }
    }

    fn string(&mut self, schema: &Value, field: &Field) {
        let text = field.text();
        count(field, text.chars().count(), [&schema["minLength"], &schema["maxLength"]], "characters");
        if let Some(pattern) = schema["pattern"].as_str()
            && self.pattern(pattern).is_some_and(|compiled| !compiled.is_match(text))
        {
            field.invalid_if(true, &format!("must match '{pattern:.1000}'"));
        }
        if let Some(format) = schema["format"].as_str().filter(|format| !strings::has_format(text, format)) {
            wrong_type(field, format);
        }
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn wrong_type(field: &Field, wanted: &str) {
    field.report("FieldValueTypeInvalid", format!("Invalid value: must be of type {wanted:.100}"));
}

fn count(field: &Field, actual: usize, [min, max]: [&Value; 2], unit: &str) {
    if min.as_u64().is_some_and(|min| (actual as u64) < min) {
        field.invalid_if(true, &format!("must have at least {min} {unit}"));
    }
    if max.as_u64().is_some_and(|max| actual as u64 > max) {
        let (reason, start) =
            if field.value.is_string() { ("FieldValueTooLong", "Too long") } else { ("FieldValueTooMany", "Too many") };
        field.report(reason, format!("{start}: must have at most {max} {unit}"));
    }
}

fn number(schema: &Value, field: &Field, value: f64) {
    for (key, exclusive, sign, word) in
        [("minimum", "exclusiveMinimum", -1.0, "greater"), ("maximum", "exclusiveMaximum", 1.0, "less")]
    {
        let Some(bound) = schema[key].as_f64() else { continue };
        let or_equal = if schema[exclusive] == true { "" } else { " or equal to" };
        let is_beyond = (value - bound) * sign > 0.0 || (value == bound && or_equal.is_empty());
        field.invalid_if(is_beyond, &format!("must be {word} than{or_equal} {}", schema[key]));
    }
    if let Some(quotient) = schema["multipleOf"].as_f64().map(|factor| value / factor) {
        // Decimal factors are inexact in binary.
        let is_multiple = (quotient - quotient.round()).abs() <= quotient.abs() * 4.0 * f64::EPSILON;
        field.invalid_if(!is_multiple, &format!("must be a multiple of {}", schema["multipleOf"]));
    }
}
