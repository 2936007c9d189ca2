//! The commands that change the discovery state, and their results.

use crate::entry::{Check, Node, Pair, Service, Session, Stamp, Status, UserEvent};
use model::Error;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to change the discovery state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryCommand")]
pub enum Command {
    /// Register a node, a service or checks.
    Register(Registration),
    /// Deregister a node, a service or a check.
    Deregister(Deregistration),
    /// Report the result of a check.
    Report(Report),
    /// Run one operation on the key-value store.
    Key(KeyCommand),
    /// Run several key-value operations atomically.
    Transaction(Vec<KeyCommand>),
    /// Create a session.
    CreateSession(Session),
    /// Destroy the session with this id.
    DestroySession(String),
    /// Renew the session with this id, which restarts its TTL.
    RenewSession(String),
    /// Fire a user event.
    Fire(UserEvent),
}

/// An atomic registration of a node, a service and checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryRegistration")]
pub struct Registration {
    /// The node that the service and checks are on. Needed only if the node is new or has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Node>,
    /// The service to register.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    /// The checks to register, for the service or for the node.
    #[serde(default)]
    pub checks: Vec<Check>,
    /// Whether to remove the service's existing checks that are not listed in `checks`.
    #[serde(default)]
    pub replace_checks: bool,
}

/// A deregistration. It removes the check if one is given, or else the service with its checks, or else the whole node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryWithdrawal")]
pub struct Deregistration {
    /// The name of the node.
    pub node: String,
    /// The id of the service to remove from the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The id of the check to remove from the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
}

/// The result of running a health check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryReport")]
pub struct Report {
    /// The name of the node that the check is on.
    pub node: String,
    /// The id of the check.
    pub check: String,
    /// The check's new status.
    pub status: Status,
    /// The check's output, which explains the status.
    #[serde(default)]
    pub output: String,
}

/// The kind of an operation on the key-value store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "DiscoveryVerb")]
pub enum Verb {
    /// Set the key's value.
    #[default]
    Set,
    /// Set the key's value if the key was last modified at the given index. With index 0, set it only if the key does not exist.
    Cas,
    /// Set the key's value and lock the key for the given session, unless another session holds the lock.
    Lock,
    /// Set the key's value and release its lock, if the given session holds the lock.
    Unlock,
    /// Read the key, and fail if it does not exist.
    Get,
    /// Read the key, without failing if it does not exist.
    GetOrEmpty,
    /// Read all keys with this prefix.
    GetTree,
    /// Fail unless the key was last modified at the given index.
    CheckIndex,
    /// Fail unless the given session holds the key's lock.
    CheckSession,
    /// Fail if the key exists.
    CheckNotExists,
    /// Delete the key.
    Delete,
    /// Delete all keys with this prefix.
    DeleteTree,
    /// Delete the key if it was last modified at the given index.
    DeleteCas,
}

/// One operation on the key-value store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryKeyCommand")]
pub struct KeyCommand {
    /// The kind of operation.
    pub verb: Verb,
    /// The key, or the key prefix for an operation on a tree.
    pub key: String,
    /// The value to write, encoded in base64.
    #[serde(default)]
    pub value: String,
    /// An opaque number that the client stores with the value.
    #[serde(default)]
    pub flags: u64,
    /// The modification index that the key must have, for the operations that compare it.
    #[serde(default)]
    pub index: u64,
    /// The id of the session that locks or unlocks the key.
    #[serde(default)]
    pub session: String,
}

/// The result of a discovery command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryAnswer")]
pub enum Answer {
    /// The command succeeded.
    Done,
    /// Whether the key was written. A write is skipped if the key was modified in the meantime, or another session holds its
    /// lock.
    Written(bool),
    /// The keys that a transaction read or wrote.
    Pairs(Vec<KeyResult>),
    /// The errors that made a transaction fail.
    Errors(Vec<TransactionError>),
}

/// A key-value entry that a transaction read or wrote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryFoundPair")]
pub struct KeyResult {
    /// The name of the key.
    pub key: String,
    /// The key's value, and the session that holds its lock.
    pub pair: Pair,
    /// The indexes at which the key was created and last modified.
    pub stamp: Stamp,
}

/// The failure of one operation, which made its transaction fail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryTransactionError")]
pub struct TransactionError {
    /// The position of the failed operation in the transaction, counted from 0.
    pub part: usize,
    /// The error message.
    pub why: String,
}

/// The result of a command, with the index of the discovery state that includes its changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryAnswered")]
pub struct IndexedAnswer {
    /// The state index after the command. A replica that has reached this index includes the command's changes.
    pub index: u64,
    /// The result of the command.
    pub answer: Answer,
}

/// The response to a discovery command: its result, or the error with which it was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryOutcome")]
pub enum Outcome {
    /// The command was accepted, and its changes are stored on disk.
    Answered(IndexedAnswer),
    /// The command was rejected, and nothing has changed.
    Refused(Error),
}

impl From<Outcome> for Result<IndexedAnswer, Error> {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Answered(answered) => Ok(answered),
            Outcome::Refused(error) => Err(error),
        }
    }
}
