//! What a change of a stack does to each of its objects.

use crate::{Name, object::ObjectRef, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to a change of a stack, or to its dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackPlan {
    /// The stack's name.
    pub stack: Name,
    /// The stack's revision before the change. It is 0 for a new stack.
    pub from_revision: u32,
    /// Whether the stack already equals the request, so that nothing is done.
    pub unchanged: bool,
    /// The objects that are affected. Unchanged ones are left out.
    pub changes: Vec<ObjectChange>,
    /// The images that are fetched first.
    pub fetching: Vec<String>,
    /// One line for each thing that the user should check.
    pub warnings: Vec<String>,
    /// The id of the operation that carries the change out. It is absent for a dry run, and if nothing changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// The change of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StackObjectChange")]
pub struct ObjectChange {
    /// The object.
    pub object: ObjectRef,
    /// What happens to the object.
    pub action: Action,
    /// The fields that differ, for an object that is changed or adopted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldChange>,
    /// Whether the object's instances are replaced or restarted. The fields with `restarts` are the reason.
    #[serde(default)]
    pub restarts: bool,
}

/// What a change of a stack does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "StackAction")]
pub enum Action {
    /// The object is created.
    Create,
    /// The object exists without an owner, and becomes part of the stack.
    Adopt,
    /// The object is changed.
    Change,
    /// The object is removed.
    Remove,
    /// The object has left the stack, but stays because it holds data.
    Keep,
}

/// The change of one field of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    /// The field's path in the object's spec, such as `template.containers.main.env.MODE`.
    pub path: String,
    /// The earlier value, shortened for display, or `null` if the field is added. A secret is shown as `(hidden)`.
    #[serde(serialize_with = "content::sensitive")]
    pub before: Option<String>,
    /// The later value, or `null` if the field is removed.
    #[serde(serialize_with = "content::sensitive")]
    pub after: Option<String>,
    /// Whether this change replaces or restarts the object's instances.
    #[serde(default)]
    pub restarts: bool,
}
