//! The requests and responses of the routes that work on objects of any kind.

use super::{ObjectKind, ObjectMeta, Uid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The path of the list of objects. One object is at `{PATH}/{kind}/{name}`.
pub const PATH: &str = "/v1/objects";
/// The path of the change feed.
pub const CHANGES_PATH: &str = "/v1/changes";
/// The path that creates or updates several objects together.
pub const APPLY_PATH: &str = "/v1/apply";

/// The metadata of stored objects at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectList {
    /// The store revision of the list. A watch of the change feed that starts from it misses no later change.
    pub revision: u64,
    /// The objects, ordered by kind and name.
    pub objects: Vec<ObjectMeta>,
}

/// A change to an object's labels and annotations. Keys that it does not mention stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MetadataPatch {
    /// The labels to set. A label with the value `null` is removed.
    #[serde(default)]
    pub labels: BTreeMap<String, Option<String>>,
    /// The annotations to set. An annotation with the value `null` is removed.
    #[serde(default)]
    pub annotations: BTreeMap<String, Option<String>>,
    /// Change the object only if it has this UID, so that a newer object of the same name is left alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<Uid>,
}

/// A request to create or update several objects in one transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// The objects, in any order. There may be at most 100.
    pub objects: Vec<ApplyObject>,
}

/// One object to create or update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyObject {
    /// The object's kind: `job`, `container`, `site` or a kind of resource.
    pub kind: ObjectKind,
    /// The object's name. A site is named after its host name.
    pub name: String,
    /// The object without its name. For a resource or site this is the body of its `PUT` route, for a job a `JobRequest`, and for a
    /// container a `ContainerSpec`.
    pub spec: serde_json::Value,
    /// The labels to set. Other labels of an existing object stay.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The annotations to set. Other annotations of an existing object stay.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}
