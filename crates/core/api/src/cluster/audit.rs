//! The entries of the audit log, and the requests that read and verify it.

use crate::{Timestamp, object::ChangeType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    sync::{Mutex, OnceLock},
};

/// The route that lists and follows entries.
pub const PATH: &str = "/v1/audit";
/// The route that verifies the log.
pub const VERIFY_PATH: &str = "/v1/audit/verify";
/// The actor of a request without valid credentials.
pub const ANONYMOUS: &str = "anonymous";

/// One of the log's hash chains. Each has its own numbers and retention, so that none can push out another's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditChain {
    /// Changes.
    Change,
    /// Access to containers and secrets.
    Access,
    /// Requests that were refused or failed, and steps of a sign-in that stored nothing.
    Attempt,
}

impl AuditChain {
    pub const ALL: [Self; 3] = [Self::Change, Self::Access, Self::Attempt];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Access => "access",
            Self::Attempt => "attempt",
        }
    }

    /// Returns the number of entries that are kept. Verification relies on it, so it is part of the stored format.
    pub const fn retention(self) -> u64 {
        match self {
            Self::Change => 10_000,
            Self::Access => 5_000,
            Self::Attempt => 2_000,
        }
    }
}

/// What became of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditResult {
    /// It changed the cluster's objects.
    Committed,
    /// It succeeded without a commit: a dry run, a repetition, an action on a server, or work that commits later.
    Accepted,
    /// It was authorised, and was about to proceed.
    #[default]
    Allowed,
    /// The caller was unknown, lacked the permission, or had reached a rate limit.
    Refused,
    /// It ended with another error.
    Failed,
    /// The connection ended before the response.
    Interrupted,
}

impl AuditResult {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Accepted => "accepted",
            Self::Allowed => "allowed",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Interrupted => "interrupted",
        }
    }
}

/// What is recorded about a request. It has no secret, no variable's value and no command line.
// Its JSON is hashed, so the fields must keep their order, and a new one belongs in `cluster::audit::chain::stored_form`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// When it was recorded.
    pub at: Timestamp,
    /// The credential, such as `root`, `server:s2`, `token:<id>` or `anonymous`.
    pub actor: String,
    /// The user that the credential belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The caller's IP address. A request on the leader's Unix socket has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The project, unless the request is about the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The permission that the route requires.
    pub verb: String,
    /// The HTTP method.
    pub method: String,
    /// The HTTP path.
    pub path: String,
    /// The first objects that the request changed or was about, such as `job web`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<String>,
    /// What became of the request.
    pub result: AuditResult,
    /// The HTTP status, if there was a response yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// The number of records before this one that were left out of the chain, because there were too many.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<u64>,
    /// What the commit did to the first objects, or what a dry run would have done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<AuditChange>,
    /// Whether the request was a dry run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The operation that made this commit for the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

impl AuditRecord {
    /// Returns the result as lists show it.
    pub const fn outcome(&self) -> &'static str {
        match (self.dry_run, self.result) {
            (true, AuditResult::Accepted) => "dry run",
            (true, _) => "failed dry run",
            (false, result) => result.as_str(),
        }
    }

    /// Returns a phrase for each object, with its change if there is one.
    pub fn details(&self) -> Vec<String> {
        let change = |object: &String| self.changes.iter().find(|change| change.object == *object);
        let objects = self.objects.iter().map(|object| change(object).map_or_else(|| object.clone(), ToString::to_string));
        objects.chain(self.operation.iter().map(|id| format!("by operation {id}"))).collect()
    }
}

/// The change of one object.
// Its JSON is hashed with its record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditChange {
    /// The object, such as `job web`.
    pub object: String,
    /// What happened to the object.
    pub action: ChangeType,
    /// The first fields that changed. Only numbers, switches, images and roles have their values, as in `count: 1 -> 3`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
}

impl fmt::Display for AuditChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            ChangeType::Created => "create",
            ChangeType::Updated => "change",
            ChangeType::Deleted => "delete",
        };
        write!(f, "{action} {}", self.object)?;
        if self.fields.is_empty() { Ok(()) } else { write!(f, " [{}]", self.fields.join(", ")) }
    }
}

/// A record at its place in a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// The chain.
    pub chain: AuditChain,
    /// The position in the chain, from 1.
    pub number: u64,
    /// The request and its result.
    pub record: AuditRecord,
    /// The hash of the entry before this one. It is empty in the first.
    pub previous: String,
    /// The SHA-256 of the other fields, in hex.
    pub hash: String,
}

/// A request that is being served. Its transactions write its record.
#[derive(Debug, Default)]
pub struct OpenRequest {
    /// The record with the connection's identity.
    pub received: AuditRecord,
    /// The record with the identity that authentication has found.
    pub identified: OnceLock<AuditRecord>,
    /// Set once the request has been authorised.
    pub admitted: OnceLock<()>,
    /// Set once an entry shows that the request proceeded.
    pub recorded: OnceLock<()>,
    /// The project that authorisation has selected.
    pub project: OnceLock<String>,
    /// Set once it is certain that the request is treated as a dry run.
    pub dry_run: OnceLock<()>,
    /// The record of the last transaction that was staged but not committed.
    pub uncommitted: Mutex<Option<AuditRecord>>,
}

impl PartialEq for OpenRequest {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for OpenRequest {}

impl OpenRequest {
    pub fn new(received: AuditRecord) -> Self {
        Self { received, ..Self::default() }
    }

    /// Returns the record with the caller and the project, as far as they are known.
    pub fn record(&self) -> AuditRecord {
        let mut record = self.identified.get().unwrap_or(&self.received).clone();
        record.project = self.project.get().cloned().or(record.project);
        record
    }
}

/// The query parameters for reading the audit log.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
pub struct AuditQuery {
    /// Stream the entries, and then new ones, as NDJSON.
    #[serde(default)]
    pub follow: bool,
    /// Return only the entries of this user or actor.
    pub user: Option<String>,
    /// Return only the entries of this project.
    pub project: Option<String>,
    /// Return only the entries since this time, in milliseconds since 1970.
    pub since: Option<u64>,
    /// Return only refusals.
    #[serde(default)]
    pub refused: bool,
    /// Return only this many of the newest entries.
    pub tail: Option<usize>,
}

impl AuditQuery {
    pub fn matches(&self, record: &AuditRecord) -> bool {
        self.user.as_ref().is_none_or(|user| record.user.as_ref() == Some(user) || record.actor == *user)
            && (self.project.is_none() || self.project == record.project)
            && self.since.is_none_or(|since| record.at.0 >= since)
            && (!self.refused || record.result == AuditResult::Refused)
    }
}

/// The result of verifying the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditVerdict {
    /// The number of entries that were checked.
    pub entries: u64,
    /// The newest entry of each chain that has any.
    pub newest: Vec<AuditEntry>,
    /// One sentence for each removed or altered entry. It is empty if the log is intact.
    pub problems: Vec<String>,
}
