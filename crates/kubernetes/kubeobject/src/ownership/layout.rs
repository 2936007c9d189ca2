//! Tells how a value is divided among its owners, for built-in and custom kinds alike.

use serde_json::{Map, Value};

use crate::custom::{EMBEDDED, PRESERVES, field_schema};
use crate::resource::Resource;
use crate::schema::{self, Node};

/// The schema of one place in an object.
#[derive(Clone, Copy)]
pub(super) enum Layout<'a> {
    BuiltIn(Node),
    Custom {
        schema: &'a Value,
        /// Whether the value has `apiVersion`, `kind` and `metadata`.
        is_resource: bool,
        keeps_unknown: bool,
    },
}

impl<'a> Layout<'a> {
    /// Returns the layout of a whole object. A built-in kind ignores `schema`.
    pub fn of(resource: &Resource, schema: &'a Value) -> Self {
        schema::of(resource)
            .map_or(Self::Custom { schema, is_resource: true, keeps_unknown: schema[PRESERVES] == true }, Self::BuiltIn)
    }

    fn custom(schema: &'a Value, keeps_unknown: bool) -> Self {
        Self::Custom { schema, is_resource: schema[EMBEDDED] == true, keeps_unknown: keeps_unknown || schema[PRESERVES] == true }
    }

    /// Whether each field of an object has owners of its own.
    pub fn divides_fields(self) -> bool {
        match self {
            Self::BuiltIn(node) => !node.is_atomic() && (node.values().is_some() || node.fields().next().is_some()),
            Self::Custom { schema, .. } => schema["x-kubernetes-map-type"] != "atomic",
        }
    }

    /// Whether each item of a list has owners of its own.
    pub fn divides_items(self) -> bool {
        match self {
            Self::BuiltIn(node) => !node.is_atomic() && (node.is_set() || node.merges_list() || !node.list_map_keys().is_empty()),
            Self::Custom { schema, .. } => matches!(schema["x-kubernetes-list-type"].as_str(), Some("map" | "set")),
        }
    }

    /// Whether the schema names a field, which is then not the key of a map.
    pub fn declares(self, name: &str) -> bool {
        match self {
            Self::BuiltIn(node) => node.values().is_none(),
            Self::Custom { schema, is_resource, .. } => {
                schema["properties"].get(name).is_some() || (is_resource && name == "metadata")
            }
        }
    }

    /// Returns the layout of a field, unless the field is pruned.
    pub fn field(self, name: &str) -> Option<Self> {
        match (self, name) {
            (Self::BuiltIn(node), _) => node.field(name).or_else(|| node.values()).map(Self::BuiltIn),
            (Self::Custom { is_resource: true, .. }, "metadata") => Some(Self::BuiltIn(Node::metadata())),
            (Self::Custom { is_resource: true, .. }, "apiVersion" | "kind") => Some(Self::custom(&Value::Null, false)),
            (Self::Custom { schema, keeps_unknown, .. }, _) => match field_schema(schema, name) {
                Some(schema) => Some(Self::custom(schema, false)),
                None => keeps_unknown.then(|| Self::custom(&Value::Null, true)),
            },
        }
    }

    pub fn items(self) -> Option<Self> {
        match self {
            Self::BuiltIn(node) => node.items().map(Self::BuiltIn),
            Self::Custom { schema, keeps_unknown, .. } => Some(Self::custom(&schema["items"], keeps_unknown)),
        }
    }

    pub fn is_quantity(self) -> bool {
        matches!(self, Self::BuiltIn(node) if node.is_quantity())
    }

    /// Returns the step that identifies an item of this list. A missing key counts as its default.
    pub fn item_step(self, item: &Value) -> String {
        let names: Vec<&str> = match self {
            Self::BuiltIn(list) if list.list_map_keys().is_empty() => list.merge_key().into_iter().collect(),
            Self::BuiltIn(list) => list.list_map_keys().iter().map(String::as_str).collect(),
            Self::Custom { schema, .. } => {
                schema["x-kubernetes-list-map-keys"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
            }
        };
        if names.is_empty() {
            return format!("v:{item}");
        }
        let key = |name: &str| match (self, &item[name]) {
            (Self::BuiltIn(_), value) if name == "protocol" && value.as_str().is_none_or(str::is_empty) => Value::from("TCP"),
            (Self::Custom { schema, .. }, Value::Null) => schema["items"]["properties"][name]["default"].clone(),
            (_, value) => value.clone(),
        };
        let keys: Map<_, _> =
            names.into_iter().map(|name| (name.to_owned(), key(name))).filter(|(_, key)| !key.is_null()).collect();
        format!("k:{}", Value::Object(keys))
    }
}
