//! The YAML tree that the stages rewrite. Aliases and merge keys are already expanded, and every node has a position.

mod parse;
pub mod scalar;

pub use parse::{parse, parse_kubernetes, parse_untyped};

use crate::{
    Position,
    limits::{MAPPING_WEIGHT, Size},
};
use api::{Error, Result, collections::CollectMap as _};
use std::collections::BTreeMap;

pub type Map = BTreeMap<String, Node>;

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

/// How a node combines with the value that an earlier file or a base service has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tag {
    #[default]
    Merge,
    /// `!reset` removes the earlier value. The node itself is null.
    Reset,
    /// `!override` replaces the earlier value.
    Override,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    pub value: Value,
    /// The position of the node's key, or of the node itself if it has no key.
    pub at: Position,
    pub tag: Tag,
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl Node {
    pub fn new(value: Value, at: &Position) -> Self {
        Self { value, at: at.clone(), tag: Tag::Merge }
    }

    /// Returns a mapping whose entries all have the position `at`.
    pub fn mapping<'a>(entries: impl IntoIterator<Item = (&'a str, Value)>, at: &Position) -> Self {
        Self::new(Value::Map(entries.into_iter().map(|(key, value)| (key.to_owned(), Self::new(value, at))).collect_map()), at)
    }

    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// The text of a string, number or boolean.
    pub fn scalar_text(&self) -> Option<String> {
        match &self.value {
            Value::Text(text) => Some(text.clone()),
            Value::Bool(value) => Some(value.to_string()),
            Value::Int(value) => Some(value.to_string()),
            Value::Float(value) => Some(scalar::float_text(*value)),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    /// The items of a list. Any other node has none.
    pub fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// The entries of a mapping. Any other node has none.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.map().into_iter().flatten()
    }

    pub fn map(&self) -> Option<&Map> {
        if let Value::Map(map) = &self.value { Some(map) } else { None }
    }

    pub fn map_mut(&mut self) -> Option<&mut Map> {
        if let Value::Map(map) = &mut self.value { Some(map) } else { None }
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        self.map()?.get(key)
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.map_mut()?.get_mut(key)
    }

    pub fn get_text(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    pub fn remove(&mut self, key: &str) -> Option<Self> {
        self.map_mut()?.remove(key)
    }

    /// Adds an entry to a mapping that lacks the key. The entry gets the mapping's position.
    pub fn set_default(&mut self, key: &str, value: Value) {
        if let Value::Map(map) = &mut self.value {
            map.entry(key.to_owned()).or_insert_with(|| Self::new(value, &self.at));
        }
    }

    /// Calls `visit` for every child of a list or mapping.
    pub fn each_child(&mut self, visit: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        match &mut self.value {
            Value::List(items) => items.iter_mut().try_for_each(visit),
            Value::Map(map) => map.values_mut().try_for_each(visit),
            _ => Ok(()),
        }
    }

    /// Calls `visit` for every node at a path such as `services.*.dns|tmpfs`, where `*` is any key or list item, and `|`
    /// separates alternative keys.
    pub fn each(&mut self, pattern: &str, visit: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        if pattern.is_empty() {
            return visit(self);
        }
        let (first, rest) = pattern.split_once('.').unwrap_or((pattern, ""));
        if first == "*" {
            return self.each_child(&mut |child| child.each(rest, visit));
        }
        first.split('|').try_for_each(|key| self.get_mut(key).map_or(Ok(()), |child| child.each(rest, visit)))
    }

    /// The position of the node at `path`, or of its nearest ancestor that exists. List items are named by their index.
    pub fn position(&self, path: &[&str]) -> &Position {
        let Some((first, rest)) = path.split_first() else { return &self.at };
        let child = self.get(first).or_else(|| self.items().get(first.parse::<usize>().ok()?));
        child.map_or(&self.at, |child| child.position(rest))
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        self.items().iter().chain(self.entries().map(|(_, child)| child))
    }

    pub fn size(&self) -> Size {
        let bytes = self.text().map_or(0, str::len) + self.entries().map(|(key, _)| key.len()).sum::<usize>();
        let add = |sum: Size, size: Size| Size { values: sum.values + size.values, bytes: sum.bytes + size.bytes };
        // Each key and item needs memory besides its value.
        let values = self.map().map_or(1, |_| MAPPING_WEIGHT) + 2 * self.children().count();
        self.children().map(Self::size).fold(Size { values, bytes }, add)
    }

    /// The number of levels below this node.
    fn depth(&self) -> usize {
        self.children().map(|child| child.depth() + 1).max().unwrap_or(0)
    }

    /// The error for a node of the wrong type. `subject` names the node.
    pub fn wrong_type(&self, subject: &str, expected: &str) -> Error {
        let found = match self.value {
            Value::Null => "empty",
            Value::Bool(_) => "a boolean",
            Value::Int(_) | Value::Float(_) => "a number",
            Value::Text(_) => "a string",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        };
        let error = self.at.error(format!("{subject} must be {expected}, but is {found}"));
        if expected == "a string" && self.scalar_text().is_some() { error.hint("put the value in quotes") } else { error }
    }
}
