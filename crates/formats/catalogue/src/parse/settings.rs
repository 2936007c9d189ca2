//! Parses the `[settings.<NAME>]` tables: an app's environment variables and the sources of their values.

use super::database::parse_engine;
use crate::{
    app::{Setting, Source},
    instance::secret::Form,
    parse::table_reader::{ErrorCollector, TableReader},
    template::Template,
    word_list::{join_and, join_or},
};
use api::spec::limits;
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The minimum length of a generated secret. Shorter secrets can be guessed.
const MIN_SECRET_LENGTH: i64 = 8;
/// The maximum length of a generated secret. No app needs more.
const MAX_SECRET_LENGTH: i64 = 256;

/// Parses all `[settings.<NAME>]` tables of an app.
pub fn parse_settings(fields: &mut TableReader, out: &mut ErrorCollector) -> BTreeMap<String, Setting> {
    let tables = fields.table("settings", out).unwrap_or_default();
    if tables.len() > limits::ENV_ENTRIES {
        out.add("settings", format!("there are {} settings: at most {}", tables.len(), limits::ENV_ENTRIES));
    }
    let mut settings = BTreeMap::new();
    for (name, value) in tables {
        if !is_variable_name(&name) {
            out.add(
                "settings",
                format!("setting {name:?} is not the name of an environment variable: letters, digits and _ . -"),
            );
        }
        match value {
            Value::Table(table) => {
                settings.insert(name.clone(), parse_setting(&name, table, out));
            }
            _ => {
                out.add(format!("settings.{name}"), format!("settings.{name} must be a table: [settings.{name}], value = \"…\""))
            }
        }
    }
    settings
}

fn is_variable_name(name: &str) -> bool {
    let letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    name.starts_with(letter) && name.chars().all(|c| letter(c) || c.is_ascii_digit() || c == '.' || c == '-')
}

fn parse_setting(name: &str, table: Table, out: &mut ErrorCollector) -> Setting {
    let mut fields = TableReader::new(format!("settings.{name}."), table);
    let source = parse_source(name, &mut fields, out);
    let only = fields.text("engine", out);
    let setting = Setting {
        source,
        engine: only.and_then(|word| parse_engine(&fields.path("engine"), &word, out)),
        sensitive: fields.flag("sensitive", out),
        about: fields.optional_line("about", out),
    };
    fields.finish(out);
    setting
}

/// Parses the source of a setting's value, which must be exactly one of `value`, `secret`, `required` and `optional`.
fn parse_source(name: &str, fields: &mut TableReader, out: &mut ErrorCollector) -> Source {
    let mut sources = Vec::new();
    if let Some(text) = parse_value(name, fields, out) {
        sources.push(("value", Source::Value(text)));
    }
    if let Some(secret) = parse_secret(name, fields, out) {
        sources.push(("secret", secret));
    }
    if fields.flag("required", out) {
        sources.push(("required", Source::Required));
    }
    if fields.flag("optional", out) {
        sources.push(("optional", Source::Optional));
    }
    let keys = ["value", "secret", "required", "optional"];
    let words: Vec<&str> = sources.iter().map(|(word, _)| *word).collect();
    let path = format!("settings.{name}");
    match words.as_slice() {
        [_] => {}
        [] => out.add(&path, format!("{path} has no value: give one of {}", join_or(&keys))),
        many => out.add(&path, format!("{path} has {}: give exactly one of {}", join_and(many), join_or(&keys))),
    }
    sources.into_iter().next().map_or(Source::Optional, |(_, source)| source)
}

fn parse_value(name: &str, fields: &mut TableReader, out: &mut ErrorCollector) -> Option<Template> {
    let path = format!("settings.{name}.value");
    let text = fields.text("value", out)?;
    if text.contains('\0') || text.len() > limits::ENV_VALUE {
        out.add(&path, format!("{path} cannot be a value: at most {} bytes, without NUL bytes", limits::ENV_VALUE));
    }
    let parsed = Template::parse(&text).map_err(|why| out.add(&path, format!("settings.{name}: {why}")));
    // Return an empty template for an invalid value, so that the setting is not also reported as having no value.
    Some(parsed.unwrap_or(Template(Vec::new())))
}

fn parse_secret(name: &str, fields: &mut TableReader, out: &mut ErrorCollector) -> Option<Source> {
    let path = format!("settings.{name}");
    let length = fields.number("secret", out);
    let (word, prefix) = (fields.text("form", out), fields.text("prefix", out));
    for (field, given) in [("form", &word), ("prefix", &prefix)] {
        if given.is_some() && length.is_none() {
            out.add(format!("{path}.{field}"), format!("{path}.{field} belongs to a secret, and there is none"));
        }
    }
    let form = parse_form(&path, word.as_deref(), out);
    let prefix = prefix.unwrap_or_default();
    if prefix.contains(char::is_control) || prefix.contains("${") {
        out.add(format!("{path}.prefix"), format!("{path}.prefix is not plain text"));
    }
    let length = length?;
    if !(MIN_SECRET_LENGTH..=MAX_SECRET_LENGTH).contains(&length) {
        out.add(format!("{path}.secret"), format!("{path}.secret is {length}: use {MIN_SECRET_LENGTH} to {MAX_SECRET_LENGTH}"));
    }
    Some(Source::Secret { length: usize::try_from(length).unwrap_or_default(), form, prefix })
}

fn parse_form(path: &str, word: Option<&str>, out: &mut ErrorCollector) -> Form {
    match word {
        None => Form::Characters,
        Some("hex") => Form::Hex,
        Some("base64") => Form::Base64,
        Some(other) => {
            out.add(format!("{path}.form"), format!("{path}.form {other:?} is not known: use hex or base64"));
            Form::Characters
        }
    }
}
