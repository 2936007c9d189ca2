//! Which Compose project a stack stands for, and which of its keys each object stands for. Different names in Compose files can
//! have the same form as a DNS label. The record outlives the stack for as long as its data does.

pub use crate::spec::SERVICE_LABEL;

use crate::reader::content;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of the store keys of [`StackNames`], by stack.
pub const KEY_PREFIX: &str = "stack-names/";
/// The label of jobs and volumes that holds the stack's name.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";

/// The names that a stack has reserved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackNames {
    /// The name of the Compose project. It is empty if nothing is recorded.
    #[serde(serialize_with = "content::user_text")]
    pub source: String,
    /// The key in the files for each object, such as `my_db` for `job/shop-my-db`.
    #[serde(serialize_with = "content::user_text")]
    pub keys: BTreeMap<String, String>,
}

/// What a client must know to name the objects of a stack. Objects are written as `kind/name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackNamesView {
    /// The stack's record, completed by the labels of its jobs.
    pub own: StackNames,
    /// Whether the caller may reserve names.
    pub may_reserve: bool,
    /// The names of the volumes that the stack owns.
    #[serde(serialize_with = "content::user_text")]
    pub volumes: BTreeSet<String>,
    /// The objects that other stacks have reserved, with their keys.
    #[serde(serialize_with = "content::user_text")]
    pub reserved: BTreeMap<String, String>,
    /// The objects that other stacks own.
    #[serde(serialize_with = "content::user_text")]
    pub foreign: BTreeSet<String>,
}
