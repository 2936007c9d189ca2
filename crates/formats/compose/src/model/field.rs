//! Converts between the tree and the model's types, and declares the macros that define those types.

use crate::{
    Format,
    output::Output,
    yaml::{Node, Value, scalar},
};
use api::{Result, collections::CollectMap as _};
use std::collections::BTreeMap;

/// The keys that start with `x-`, with their values.
pub type Extensions = BTreeMap<String, serde_json::Value>;

/// A type of the model.
pub(crate) trait Field: Default + PartialEq + Sized {
    /// Reads a node, which errors call `subject`.
    fn decode(node: &Node, subject: &str) -> Result<Self>;

    fn encode(&self, format: Format) -> Output;

    /// Whether the output leaves the value out.
    fn is_omitted(&self, _: Format) -> bool {
        *self == Self::default()
    }

    /// Checks only the keys below a node, for a tree whose values still contain variables.
    fn check_keys(_: &Node) -> Result<()> {
        Ok(())
    }

    /// Lists the paths of the keys below a value of this type. `*` stands for any entry or item.
    #[cfg(test)]
    fn key_paths(_prefix: &str) -> Vec<String> {
        Vec::new()
    }
}

/// The key must be given.
pub(super) const REQUIRED: u8 = 1;
/// The key may have an empty value, which means the same as leaving it out.
pub(super) const NULLABLE: u8 = 2;
/// The output has the key even if it has its default value.
pub(super) const PRINTED: u8 = 4;
/// The output never has the key.
pub(super) const HIDDEN: u8 = 8;
/// The key starts with a capital letter in JSON.
pub(super) const CAPITALISED: u8 = 16;

/// Defines structs whose fields are the keys of a mapping, in the order of the output. A field may give its key with `as`, and
/// the flags above after `=`.
macro_rules! records {
    (@key $field:ident) => { stringify!($field) };
    (@key $field:ident $key:literal) => { $key };
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$field_doc:meta])* $field:ident $(as $key:literal)?: $type:ty $(= $($flag:ident)|+)?,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
            pub extensions: field::Extensions,
        }

        impl $name {
            /// The keys of the mapping, apart from extensions.
            pub const KEYS: &[&str] = &[$(records!(@key $field $($key)?)),*];
        }

        impl field::Field for $name {
            fn decode(node: &crate::yaml::Node, subject: &str) -> api::Result<Self> {
                let extensions = field::extensions(node, subject, Self::KEYS)?;
                Ok(Self {
                    $($field: field::decode(node, records!(@key $field $($key)?), 0 $($(| field::$flag)+)?)?,)*
                    extensions,
                })
            }

            fn encode(&self, format: crate::Format) -> crate::output::Output {
                let entries = [$(field::encode(&self.$field, records!(@key $field $($key)?), 0 $($(| field::$flag)+)?, format)),*];
                field::mapping(entries.into_iter().flatten().collect(), &self.extensions, format)
            }

            fn is_omitted(&self, format: crate::Format) -> bool {
                format == crate::Format::Yaml && *self == Self::default()
            }

            fn check_keys(node: &crate::yaml::Node) -> api::Result<()> {
                field::check_keys(node, Self::KEYS)?;
                $(node.get(records!(@key $field $($key)?)).map_or(Ok(()), <$type as field::Field>::check_keys)?;)*
                Ok(())
            }

            #[cfg(test)]
            fn key_paths(prefix: &str) -> Vec<String> {
                let mut paths = Vec::new();
                $(
                    let path = format!("{prefix}{}", records!(@key $field $($key)?));
                    let below = <$type as field::Field>::key_paths(&format!("{path}."));
                    paths.extend(std::iter::once(path).chain(below));
                )*
                paths
            }
        }
    )*};
}

/// Defines enums whose variants are the words that a key accepts.
macro_rules! choices {
    ($($(#[$doc:meta])* $name:ident { $($(#[$default:meta])? $variant:ident = $word:literal),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name { $($(#[$default])? $variant),* }

        impl $name {
            /// The word in a Compose file.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word),* }
            }
        }

        impl field::Field for $name {
            fn decode(node: &crate::yaml::Node, subject: &str) -> api::Result<Self> {
                match node.text() {
                    $(Some($word) => Ok(Self::$variant),)*
                    _ => Err(node.at.error(format!("{subject} must be one of {}", [$($word),*].join(", ")))),
                }
            }

            fn encode(&self, _: crate::Format) -> crate::output::Output {
                crate::output::Output::Text(self.as_str().to_owned())
            }

            fn is_omitted(&self, _: crate::Format) -> bool {
                false
            }
        }
    )*};
}

pub(super) use {choices, records};

pub(crate) fn check_keys(node: &Node, known: &[&str]) -> Result<()> {
    let Some((key, child)) = node.entries().find(|(key, _)| !known.contains(&key.as_str()) && !key.starts_with("x-")) else {
        return Ok(());
    };
    // A key is never interpolated, so it can be shown even if its value cannot.
    let at = crate::Position { from_variable: false, ..child.at.clone() };
    Err(at.unknown(format!("the key {} is not allowed here", at.quote(key)), key, known.iter().copied()))
}

/// Checks that a node is a mapping of the `known` keys, and returns its extensions.
pub(super) fn extensions(node: &Node, subject: &str, known: &[&str]) -> Result<Extensions> {
    let map = node.map().ok_or_else(|| node.wrong_type(subject, "a mapping"))?;
    check_keys(node, known)?;
    Ok(map.iter().filter(|(key, _)| key.starts_with("x-")).map(|(key, value)| (key.clone(), to_json(value))).collect_map())
}

pub(super) fn decode<T: Field>(parent: &Node, key: &str, flags: u8) -> Result<T> {
    match parent.get(key) {
        None if flags & REQUIRED != 0 => Err(parent.at.error(format!("the key {key} is required here"))),
        None => Ok(T::default()),
        Some(node) if node.is_null() && flags & NULLABLE != 0 => Ok(T::default()),
        Some(node) if node.is_null() => Err(node.at.error(format!("{key} has no value; give it one or remove it"))),
        Some(node) => T::decode(node, key),
    }
}

pub(super) fn encode<T: Field>(value: &T, key: &str, flags: u8, format: Format) -> Option<(String, Output)> {
    if flags & HIDDEN != 0 || flags & PRINTED == 0 && value.is_omitted(format) {
        return None;
    }
    let capitalised = flags & CAPITALISED != 0 && format == Format::Json;
    let key = if capitalised { key[..1].to_uppercase() + &key[1..] } else { key.to_owned() };
    Some((key, value.encode(format))).filter(|(_, value)| format == Format::Json || *value != Output::Null)
}

/// Completes the output of a record. As in Docker Compose, only YAML shows its extensions.
pub(super) fn mapping(mut entries: Vec<(String, Output)>, extensions: &Extensions, format: Format) -> Output {
    if format == Format::Yaml {
        entries.extend(extensions.iter().map(|(key, value)| (key.clone(), from_json(value))));
    }
    Output::Map(entries)
}

fn to_json(node: &Node) -> serde_json::Value {
    match &node.value {
        Value::Null => serde_json::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => serde_json::Number::from_i128(*value).map_or_else(|| (*value as f64).into(), Into::into),
        Value::Float(value) => (*value).into(),
        Value::Text(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Map(map) => map.iter().map(|(key, value)| (key.clone(), to_json(value))).collect(),
    }
}

pub(super) fn from_json(value: &serde_json::Value) -> Output {
    match value {
        serde_json::Value::Null => Output::Null,
        serde_json::Value::String(text) => Output::Text(text.clone()),
        serde_json::Value::Array(items) => Output::List(items.iter().map(from_json).collect()),
        serde_json::Value::Object(map) => Output::Map(map.iter().map(|(key, value)| (key.clone(), from_json(value))).collect()),
        other => Output::Literal(other.as_f64().filter(|_| other.is_f64()).map_or_else(|| other.to_string(), |n| n.to_string())),
    }
}

impl Field for String {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        node.text().map(str::to_owned).ok_or_else(|| node.wrong_type(subject, "a string"))
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(self.clone())
    }
}

/// Parses a scalar, which interpolation may have left as a string.
pub(super) fn parse<T>(node: &Node, subject: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T> {
    let text = if let Value::Float(value) = node.value { Some(value.to_string()) } else { node.scalar_text() };
    let text = text.ok_or_else(|| node.wrong_type(subject, expected))?;
    parse(&text).ok_or_else(|| node.at.error(format!("{subject} must be {expected}")))
}

macro_rules! literals {
    ($($type:ty: $expected:literal, $parse:expr;)*) => {$(
        impl Field for $type {
            fn decode(node: &Node, subject: &str) -> Result<Self> {
                parse(node, subject, $expected, $parse)
            }

            fn encode(&self, _: Format) -> Output {
                Output::Literal(self.to_string())
            }
        }
    )*};
}

literals! {
    bool: "true or false", scalar::boolean;
    i64: "a whole number", |text| text.parse().ok();
    u64: "a whole number from 0", |text| text.parse().ok();
    u16: "a whole number from 0 to 65535", |text| text.parse().ok();
    f32: "a number", |text| text.parse().ok().filter(|value: &f32| value.is_finite());
}

impl<T: Field> Field for Option<T> {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        if node.is_null() { Ok(None) } else { T::decode(node, subject).map(Some) }
    }

    fn encode(&self, format: Format) -> Output {
        self.as_ref().map_or(Output::Null, |value| value.encode(format))
    }

    fn check_keys(node: &Node) -> Result<()> {
        T::check_keys(node)
    }

    #[cfg(test)]
    fn key_paths(prefix: &str) -> Vec<String> {
        T::key_paths(prefix)
    }
}

impl<T: Field> Field for Vec<T> {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        let Value::List(items) = &node.value else { return Err(node.wrong_type(subject, "a list")) };
        let subject = format!("an item of {subject}");
        items.iter().map(|item| T::decode(item, &subject)).collect()
    }

    fn encode(&self, format: Format) -> Output {
        Output::List(self.iter().map(|item| item.encode(format)).collect())
    }

    fn check_keys(node: &Node) -> Result<()> {
        node.items().iter().try_for_each(T::check_keys)
    }

    #[cfg(test)]
    fn key_paths(prefix: &str) -> Vec<String> {
        T::key_paths(&format!("{prefix}*."))
    }
}

impl<T: Field> Field for BTreeMap<String, T> {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        let map = node.map().ok_or_else(|| node.wrong_type(subject, "a mapping"))?;
        let subject = format!("an entry of {subject}");
        map.iter().map(|(key, value)| Ok((key.clone(), T::decode(value, &subject)?))).collect()
    }

    fn encode(&self, format: Format) -> Output {
        Output::Map(self.iter().map(|(key, value)| (key.clone(), value.encode(format))).collect())
    }

    fn check_keys(node: &Node) -> Result<()> {
        node.entries().try_for_each(|(_, value)| T::check_keys(value))
    }

    #[cfg(test)]
    fn key_paths(prefix: &str) -> Vec<String> {
        T::key_paths(&format!("{prefix}*."))
    }
}
