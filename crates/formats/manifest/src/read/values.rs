//! Checks YAML nodes against their shapes, and converts them to the API's JSON.
//!
//! Messages name the key and the position of a wrong value, but never repeat the value, which may be a secret.

use super::content::Sources;
use crate::shape::{Field, Form, Record, Shape};
use api::{Error, Name, Result, error::suggest};
use compose::{
    limits::KEY_BYTES_MAX,
    yaml::{self, Node, scalar},
};
use serde_json::{Map, Value, json};

/// Keys of Compose files and of Kubernetes, each with the key that has its meaning here.
const SYNONYMS: [(&str, &str); 9] = [
    ("cmd", "command"),
    ("cron", "schedule"),
    ("depends_on", "after"),
    ("environment", "env"),
    ("healthcheck", "health"),
    ("networks", "attachments"),
    ("ports", "publish"),
    ("replicas", "count"),
    ("working_dir", "workdir"),
];

/// Reads a node. `subject` names it in messages.
pub fn read(node: &Node, shape: &Shape, subject: &str, sources: &mut Sources) -> Result<Value> {
    match shape {
        Shape::Any => Ok(untyped(node)),
        Shape::Bool => {
            node.text().and_then(scalar::boolean).map(Value::from).ok_or_else(|| wrong(node, subject, "true or false"))
        }
        Shape::Integer { min, max } => integer(node, *min, *max, subject),
        Shape::Text => text(node, subject).map(Value::from),
        // An empty `task:` could mean a task with default settings, or none.
        Shape::Optional(inner) if node.is_null() && matches!(inner.unnamed(), Shape::Record(_)) => {
            Err(node.at.error(format!("{subject} is empty: write {{}} for the default settings, or leave the key out")))
        }
        Shape::Optional(_) if node.is_null() => Ok(Value::Null),
        Shape::Optional(inner) | Shape::Named(_, inner) => read(node, inner, subject, sources),
        Shape::List(item) => {
            let (items, subject) = (list(node, subject)?, format!("an item of {subject}"));
            items.iter().map(|node| read(node, item, &subject, sources)).collect()
        }
        Shape::Tuple(shapes) if node.items().len() == shapes.len() => {
            node.items().iter().zip(shapes).map(|(node, shape)| read(node, shape, subject, sources)).collect()
        }
        Shape::Tuple(shapes) => Err(wrong(node, subject, &format!("a list of {} items", shapes.len()))),
        Shape::Map { value, .. } if matches!(**value, Shape::Text) && matches!(node.value, yaml::Value::List(_)) => {
            pairs(node, subject)
        }
        Shape::Map { has_names, value } => {
            let entry = |(key, child): (&String, &Node)| {
                if *has_names {
                    name(key, child)?;
                }
                Ok((key.clone(), read(child, value, &format!("a value of {subject}"), sources)?))
            };
            mapping(node, subject)?.entries().map(entry).collect::<Result<Map<_, _>>>().map(Value::Object)
        }
        Shape::Record(fields) => record(node, fields, subject, sources),
        Shape::Choice { variants, .. } if node.map().is_some() && !variants.fields.is_empty() => {
            record(node, variants, subject, sources)
        }
        Shape::Choice { words, variants } => word(node, words, variants, subject),
        Shape::Short { long: Some(long), .. } if node.text().is_none() && !node.is_null() => read(node, long, subject, sources),
        Shape::Short { form, long } => short(node, form, long.as_deref(), subject),
        Shape::Load(origin, encoding) => sources.load(text(node, subject)?, *origin, *encoding, &node.at).map(Value::from),
    }
}

/// Reads a mapping with fixed keys. An empty node counts as an empty mapping.
pub fn record(node: &Node, record: &Record, subject: &str, sources: &mut Sources) -> Result<Value> {
    check_keys(node, record, subject)?;
    let mut value = json!({});
    for field in &record.fields {
        if let Some(child) = node.get(&field.key) {
            field.set(&mut value, read(child, &field.shape, &field.key, sources)?);
        }
    }
    for field in record.fields.iter().filter(|field| node.get(&field.key).is_none()) {
        match field.implied.and_then(|implied| implied(&value)) {
            Some(implied) => field.set(&mut value, implied),
            None if field.required => return Err(node.at.error(format!("{subject} needs the key {}", field.key))),
            None => {}
        }
    }
    Ok(value)
}

fn check_keys(node: &Node, record: &Record, subject: &str) -> Result<()> {
    let unknown = node.entries().filter(|(key, _)| record.fields.iter().all(|field| field.key != **key));
    let unknown = unknown.min_by_key(|(_, child)| (child.at.line, child.at.column));
    if record.is_secret && (unknown.is_some() || (node.map().is_none() && !node.is_null())) {
        let at = unknown.map_or(&node.at, |(_, child)| &child.at);
        let error = at.error(format!("{subject} takes its value from the key file or env, and never from the stack file itself"));
        return Err(error.hint("write {file: PATH}, {env: VARIABLE}, or {} to keep the value that the cluster has"));
    }
    mapping(node, subject)?;
    if let Some((key, child)) = unknown {
        return Err(unknown_key(key, child, &record.fields, subject));
    }
    let given: Vec<_> = record.alternatives.iter().filter_map(|key| Some((key, node.get(key)?))).collect();
    match given[..] {
        [] if record.needs_one => Err(node.at.error(format!("{subject} needs the key {}", record.alternatives.join(" or ")))),
        [(first, _), (second, child), ..] => Err(child.at.error(format!("{subject} cannot have both {first} and {second}"))),
        _ => Ok(()),
    }
}

fn unknown_key(key: &str, node: &Node, fields: &[Field], subject: &str) -> Error {
    let error = node.at.error(format!("{subject} has the unknown key {}", node.at.quote(key)));
    let known = || fields.iter().map(|field| field.key.as_str());
    let synonym = SYNONYMS.iter().find(|(other, own)| *other == key && known().any(|known| known == *own));
    let parent = fields.iter().find(|field| field.shape.fields().iter().any(|inner| inner.key == key));
    match (synonym, parent) {
        (Some((_, own)), _) => error.did_you_mean(&[*own]),
        (None, Some(parent)) => error.did_you_mean(&[format!("{key} under {}", parent.key)]),
        (None, None) => error.suggest(key, known()),
    }
}

/// Checks a key that must be a name.
pub fn name(key: &str, node: &Node) -> Result<Name> {
    let rule = "use 1 to 63 of a-z, 0-9 and -, beginning and ending with a letter or digit";
    key.parse().map_err(|_| node.at.error(format!("{} is not a name: {rule}", node.at.quote(key))))
}

/// Returns the error for a node that is not what `expected` describes.
fn wrong(node: &Node, subject: &str, expected: &str) -> Error {
    match node.text() {
        Some(_) => node.at.error(format!("{subject} must be {expected}")),
        None => node.wrong_type(subject, expected),
    }
}

fn text<'a>(node: &'a Node, subject: &str) -> Result<&'a str> {
    node.text().ok_or_else(|| match node.wrong_type(subject, "a string") {
        error if node.is_null() => error.hint("write \"\" for an empty string, and put null or ~ in quotes"),
        error => error.hint("if it is meant as text, put it in quotes"),
    })
}

fn list<'a>(node: &'a Node, subject: &str) -> Result<&'a [Node]> {
    match node.value {
        yaml::Value::List(_) | yaml::Value::Null => Ok(node.items()),
        _ => Err(wrong(node, subject, "a list such as [first, second]")),
    }
}

/// Returns the node if it is a mapping or empty.
pub fn mapping<'a>(node: &'a Node, subject: &str) -> Result<&'a Node> {
    if node.is_null() || node.map().is_some() { Ok(node) } else { Err(wrong(node, subject, "a mapping of keys and values")) }
}

fn integer(node: &Node, min: i128, max: i128, subject: &str) -> Result<Value> {
    let number = node.text().and_then(|text| text.parse::<i128>().ok()).filter(|number| (min..=max).contains(number));
    let value = number.and_then(|number| i64::try_from(number).map(Value::from).or(u64::try_from(number).map(Value::from)).ok());
    value.ok_or_else(|| wrong(node, subject, &format!("a whole number from {min} to {max}")))
}

/// Reads a mapping of strings that is written as a list of `KEY=VALUE`.
fn pairs(node: &Node, subject: &str) -> Result<Value> {
    let mut map = Map::new();
    for item in node.items() {
        let pair = item.text().and_then(|text| text.split_once('='));
        let pair = pair.filter(|(key, _)| (1..=KEY_BYTES_MAX).contains(&key.len()) && *key != "<<");
        let (key, value) = pair.ok_or_else(|| wrong(item, &format!("an item of {subject}"), "KEY=VALUE"))?;
        if map.insert(key.to_owned(), value.into()).is_some() {
            return Err(item.at.error(format!("{subject} has the key {} twice", item.at.quote(key))));
        }
    }
    Ok(Value::Object(map))
}

/// Reads one of some words. As on the command line, `-` may stand for `_`.
fn word(node: &Node, words: &[String], variants: &Record, subject: &str) -> Result<Value> {
    let given = node.text().unwrap_or_default().replace('-', "_");
    if words.contains(&given) {
        return Ok(given.into());
    }
    let all: Vec<_> = words.iter().cloned().chain(variants.fields.iter().map(|field| format!("{{{}: …}}", field.key))).collect();
    let error = wrong(node, subject, &format!("one of {}", all.join(", ")));
    Err(Error { hint: None, ..error }.did_you_mean(&suggest::similar(&given, words.iter().map(String::as_str))))
}

fn short(node: &Node, form: &Form, long: Option<&Shape>, subject: &str) -> Result<Value> {
    node.text().and_then(form.parse).ok_or_else(|| {
        let keys: Vec<&str> = long.iter().flat_map(|long| long.fields()).map(|field| field.key.as_str()).collect();
        let other = if keys.is_empty() { String::new() } else { format!(", or a mapping with the keys {}", keys.join(", ")) };
        wrong(node, subject, &format!("{}{other}", form.expected))
    })
}

/// Converts a node whose shape is unknown, and guesses the types of its scalars.
fn untyped(node: &Node) -> Value {
    match &node.value {
        yaml::Value::List(items) => items.iter().map(untyped).collect(),
        yaml::Value::Map(map) => Value::Object(map.iter().map(|(key, child)| (key.clone(), untyped(child))).collect()),
        yaml::Value::Text(text) => {
            let typed = serde_json::from_str::<Value>(text).ok().filter(|value| value.is_number() || value.is_boolean());
            typed.unwrap_or_else(|| text.as_str().into())
        }
        _ => Value::Null,
    }
}
