//! The manager's answer when an agent starts a session.

use super::ChangeSummary;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What an agent's hello has changed, and which parts of the protocol the manager supports.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HelloResponse {
    /// The change to the server's stored facts.
    #[serde(flatten)]
    pub change: ChangeSummary,
    /// Whether the manager exchanges assignments and reports as deltas. An older manager omits the field.
    #[serde(default)]
    pub deltas: bool,
}
