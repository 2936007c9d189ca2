//! The DNS names that the pods of one stack have for each other.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A pod's place in a stack. Its names resolve only for pods of the same stack, so that two stacks can each have a `db`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackScope {
    /// The stack.
    pub name: Name,
    /// The pod's host names within the stack, in lower case. Unlike other names, they may contain `_` and `.`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

/// The label in which a template stores the name of its first service. Docker's tools read it too.
pub const SERVICE_LABEL: &str = "com.docker.compose.service";

/// The service of a stack that a pod runs.
///
/// The replicas of a service have the names `<stack>-<service>-<number>`, and join the network `<stack>-default` if it exists
/// without an owner. The anonymous volumes of a stack's services stay on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackService<'a> {
    pub stack: &'a Name,
    /// The service's name in the stack's files.
    pub name: &'a str,
}

/// The isolation group of a pod in the default network. Pods of different groups reach each other there only at published ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// The pods of the stack that have this setting.
    Stack,
    /// The instances of the job, or the container alone.
    Workload,
}
