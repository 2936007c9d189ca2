//! Prints a model as JSON or YAML, in the layout of `docker compose config`.

mod json;
mod yaml;

use crate::yaml::{Node, Value};

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Yaml,
    Json,
}

/// A value to print. Unlike the maps of `serde_json`, its mappings keep their order.
#[derive(PartialEq)]
pub(crate) enum Output {
    Null,
    /// A number or boolean, as it is printed.
    Literal(String),
    Text(String),
    List(Vec<Output>),
    Map(Vec<(String, Output)>),
}

impl Output {
    pub fn render(&self, format: Format) -> String {
        match format {
            Format::Json => json::render(self),
            Format::Yaml => yaml::render(self),
        }
    }
}

impl From<&Node> for Output {
    fn from(node: &Node) -> Self {
        match &node.value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Literal(value.to_string()),
            Value::Int(value) => Self::Literal(value.to_string()),
            Value::Float(value) => Self::Literal(value.to_string()),
            Value::Text(text) => Self::Text(text.clone()),
            Value::List(items) => Self::List(items.iter().map(Self::from).collect()),
            Value::Map(map) => Self::Map(map.iter().map(|(key, value)| (key.clone(), value.into())).collect()),
        }
    }
}

fn new_line(text: &mut String, level: usize) {
    text.push('\n');
    text.extend(std::iter::repeat_n("  ", level));
}
