//! The write leases of databases with automatic fail-over. They follow the rules of [`super::lease`], but the engine copies the
//! data, so the agent leaves the volume's files alone.

use super::AssignedVolume;
use crate::Span;
use serde::{Deserialize, Serialize};

/// The section of an assignment that has a [`DatabaseLease`] for each such database on the server, by the name of its volume.
pub const SECTION: &str = "database_leases";

/// One server's part in a database's lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseLease {
    /// The version of the database's record.
    pub round: u64,
    /// The primary's server is the holder. The replica's server has a copy, or is pending while it takes over.
    pub volume: AssignedVolume,
}

/// The response to `POST /v1/volumes:settle`. The agent has flushed an assignment that is at least as new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettledLease {
    /// The version of the database's record in the assignment.
    pub round: u64,
    /// How long the server is still bound by its promise not to take over.
    pub promised: Span,
    /// Whether a pod that mounts the volume may be running.
    pub has_writer: bool,
    /// How long the lease still runs, if the server has the primary.
    #[serde(default)]
    pub lease_left: Span,
}

/// The request for `POST /v1/volumes:retire`, which moves a directory at the top of a database's volume to the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireData {
    pub volume: String,
    pub directory: String,
}
