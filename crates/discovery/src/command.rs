//! What can be asked of the one true state, and what it says.

use crate::entry::{Check, Node, Pair, Service, Session, Stamp, Status, UserEvent};
use api::Error;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A wish that changes something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryCommand")]
pub enum Command {
    /// Make something known.
    Register(Registration),
    /// Make it known no more.
    Deregister(Deregistration),
    /// Say how something is.
    Report(Report),
    /// Do something to a key.
    Key(KeyCommand),
    /// Do several things to keys: all or none.
    Transaction(Vec<KeyCommand>),
    /// Begin a session.
    CreateSession(Session),
    /// End the session with this id.
    DestroySession(String),
    /// Keep the session with this id for another while.
    RenewSession(String),
    /// Call something out.
    Fire(UserEvent),
}

/// A node, with a service and checks, all or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryRegistration")]
pub struct Registration {
    /// What they are on, if it is to be another than is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Node>,
    /// The service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    /// Checks of the service or of the node.
    #[serde(default)]
    pub checks: Vec<Check>,
    /// Other checks of the service go.
    #[serde(default)]
    pub replace_checks: bool,
}

/// What goes: a check, else a service with its checks, else the whole node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryWithdrawal")]
pub struct Deregistration {
    /// The node.
    pub node: String,
    /// Only this service of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Only this check of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
}

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryReport")]
pub struct Report {
    /// The check's node.
    pub node: String,
    /// The check.
    pub check: String,
    /// How it is.
    pub status: Status,
    /// Why.
    #[serde(default)]
    pub output: String,
}

/// What can be done to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "DiscoveryVerb")]
pub enum Verb {
    /// It has this value.
    #[default]
    Set,
    /// The same, if it was last changed with this index; 0: if it is not there.
    Cas,
    /// The same, and this session holds it, unless another does.
    Lock,
    /// The same, and this session holds it no more, if it did.
    Unlock,
    /// Read it; it must be there.
    Get,
    /// Read it, if it is there.
    GetOrEmpty,
    /// Read all keys that begin so.
    GetTree,
    /// Fail unless it was last changed with this index.
    CheckIndex,
    /// Fail unless this session holds it.
    CheckSession,
    /// Fail if it is there.
    CheckNotExists,
    /// Delete it.
    Delete,
    /// Delete all keys that begin so.
    DeleteTree,
    /// Delete it, if it was last changed with this index.
    DeleteCas,
}

/// Something to do to a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryKeyCommand")]
pub struct KeyCommand {
    /// What.
    pub verb: Verb,
    /// To which.
    pub key: String,
    /// The value in base64.
    #[serde(default)]
    pub value: String,
    /// A number that means something to its owner; absent: as before.
    #[serde(default)]
    pub flags: u64,
    /// The index that is expected.
    #[serde(default)]
    pub index: u64,
    /// The session that locks or unlocks.
    #[serde(default)]
    pub session: String,
}

/// What a command came to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryAnswer")]
pub enum Answer {
    /// It is so.
    Done,
    /// Whether it was done: another was quicker, or holds the key.
    Written(bool),
    /// The keys that a transaction read or wrote.
    Pairs(Vec<KeyResult>),
    /// Why a transaction was not done.
    Errors(Vec<TransactionError>),
}

/// A key as a transaction found or left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryFoundPair")]
pub struct KeyResult {
    /// The key.
    pub key: String,
    /// Its value, and who holds it.
    pub pair: Pair,
    /// When it came and changed.
    pub stamp: Stamp,
}

/// What kept a transaction from being done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryTransactionError")]
pub struct TransactionError {
    /// Which of its parts, from 0.
    pub part: usize,
    /// Why.
    pub why: String,
}

/// An answer, and the index at which it is true.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DiscoveryAnswered")]
pub struct IndexedAnswer {
    /// Whoever has seen this index sees what was done.
    pub index: u64,
    /// What came of it.
    pub answer: Answer,
}

/// An answer, or why there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DiscoveryOutcome")]
pub enum Outcome {
    /// It was decided, and is on the disk.
    Answered(IndexedAnswer),
    /// Nothing has changed.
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
