//! Automatic fail-over of a database instance to its replica.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What happens when the primary or the replica is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbFailover")]
pub enum Failover {
    /// Replication is asynchronous, and only a command promotes the replica.
    #[default]
    Manual,
    /// Commits wait for the replica, which takes over if the primary is lost. Without a replica, the primary commits alone.
    Auto,
    /// Like `auto`, but writes wait while there is no replica.
    Strict,
}

impl Failover {
    /// Returns the mode's name, as used on the command line and in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Auto => "auto",
            Self::Strict => "strict",
        }
    }

    /// Returns whether the replica takes over without a command.
    pub const fn is_automatic(self) -> bool {
        !matches!(self, Self::Manual)
    }
}
