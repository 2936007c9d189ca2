//! The stored record of an operation. The `operation` crate runs it.

use admit::Actor;
use api::{cluster::audit::AuditRecord, operation::OperationView};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An operation, with everything that a new manager needs to finish or undo it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOperation {
    /// The part that users see, without progress and metadata.
    pub view: OperationView,
    /// The actor whose identity and permissions the steps use.
    pub actor: Actor,
    /// The index of the step that is being run or undone.
    pub cursor: usize,
    /// The epoch of the leader under which that step started.
    pub epoch: u64,
    /// Whether a user cancelled the operation.
    #[serde(default)]
    pub cancelled: bool,
    /// The operation's input and what its steps have recorded. It is dropped when the operation ends.
    pub data: serde_json::Value,
    /// Encrypted input, such as a registry's password. It is dropped when the operation ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Arc<str>>,
    /// What counts against a quota until the operation ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<api::project::Reservation>,
    /// The request that started the operation. The audit log attributes the changes of the steps to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<AuditRecord>,
}
