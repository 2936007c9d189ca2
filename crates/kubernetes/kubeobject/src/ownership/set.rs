//! Sets of field paths, and their encoding `FieldsV1`.
//!
//! A step of a path is `f:` and a field's name, `k:` and the keys of a list's item, or `v:` and a value in a set.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

/// A tree of paths. No child is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct FieldSet {
    /// Whether the path that ends here is in the set.
    pub is_member: bool,
    children: BTreeMap<String, FieldSet>,
}

impl FieldSet {
    pub fn new(is_member: bool) -> Self {
        Self { is_member, children: BTreeMap::new() }
    }

    pub fn decode(value: &Value) -> Self {
        let mut set = Self::new(value.get(".").is_some());
        for (step, child) in value.as_object().into_iter().flatten().filter(|(step, _)| *step != ".") {
            let mut child = Self::decode(child);
            child.is_member |= child.children.is_empty();
            set.insert(step.clone(), child);
        }
        set
    }

    pub fn encode(&self) -> Value {
        let mut map: Map<String, Value> = self.children.iter().map(|(step, child)| (step.clone(), child.encode())).collect();
        if self.is_member && !map.is_empty() {
            map.insert(".".to_owned(), json!({}));
        }
        Value::Object(map)
    }

    pub fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    pub fn has_children(&self) -> bool {
        !self.children.is_empty()
    }

    pub fn child(&self, step: &str) -> Option<&Self> {
        self.children.get(step)
    }

    pub fn insert(&mut self, step: String, child: Self) {
        if !child.is_empty() {
            self.children.insert(step, child);
        }
    }

    pub fn include(&mut self, other: &Self) {
        self.is_member |= other.is_member;
        for (step, child) in &other.children {
            self.children.entry(step.clone()).or_default().include(child);
        }
    }

    pub fn exclude(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.children.retain(|step, child| {
            if let Some(other) = other.child(step) {
                child.exclude(other);
            }
            !child.is_empty()
        });
    }

    /// Removes the fields that identify an object or that the server sets, which no manager owns.
    pub fn ownable(mut self) -> Self {
        self.exclude(&Self::decode(&json!({".": {}, "f:apiVersion": {}, "f:kind": {}, "f:metadata": {
            ".": {}, "f:name": {}, "f:namespace": {}, "f:uid": {}, "f:creationTimestamp": {}, "f:selfLink": {},
            "f:generation": {}, "f:managedFields": {}, "f:resourceVersion": {},
        }})));
        self
    }

    /// Returns up to `limit` paths that are in both sets, in the form `.spec.containers[name="web"].image`.
    pub fn shared_paths(&self, other: &Self, limit: usize) -> Vec<String> {
        let mut paths = Vec::new();
        if self.is_member && other.is_member && limit > 0 {
            paths.push(String::new());
        }
        for (step, child) in &self.children {
            let Some(other) = other.child(step) else { continue };
            let below = child.shared_paths(other, limit - paths.len());
            paths.extend(below.iter().map(|rest| format!("{:.400}{rest}", describe(step))));
        }
        paths
    }
}

fn describe(step: &str) -> String {
    match step.split_once(':').unwrap_or_default() {
        ("k", keys) => {
            let keys: Map<String, Value> = serde_json::from_str(keys).unwrap_or_default();
            format!("[{}]", keys.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(","))
        }
        ("v", value) => format!("[={value}]"),
        (_, name) => format!(".{name}"),
    }
}
