//! The entries of the audit log, and the requests that read and verify it.

use crate::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;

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

/// What is recorded about a request. It has nothing of the body or the query.
// Its JSON is hashed, so the fields must keep their order, and a new one must be omitted when it is empty.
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
    /// The first objects that the commit wrote or deleted, such as `job web`.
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
#[derive(Debug, PartialEq, Eq)]
pub struct OpenRequest {
    /// The record with the connection's identity.
    pub received: AuditRecord,
    /// The record with the identity that authentication has found.
    pub identified: OnceLock<AuditRecord>,
    /// Set once the request has been authorised.
    pub admitted: OnceLock<()>,
    /// Set once an entry shows that the request proceeded.
    pub recorded: OnceLock<()>,
}

impl OpenRequest {
    pub const fn new(received: AuditRecord) -> Self {
        Self { received, identified: OnceLock::new(), admitted: OnceLock::new(), recorded: OnceLock::new() }
    }

    pub fn record(&self) -> &AuditRecord {
        self.identified.get().unwrap_or(&self.received)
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
