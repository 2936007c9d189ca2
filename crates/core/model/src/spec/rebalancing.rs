//! The stored part of rebalancing: whether it runs by itself, and the moves that the planner is asked to make.

use crate::primitives::{
    name::{InstanceId, Name},
    quantity::Span,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster's setting for rebalancing, and the moves in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rebalancing {
    /// If set, the manager rebalances by itself, onto servers that have been in service for this long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
    /// The moves that the planner is asked to make. Only the `rebalance` operation writes them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<InstanceMove>,
}

/// The move of a job's instance to another server. A replacement starts there, and the instance drains once that is healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceMove {
    /// The job.
    pub job: Name,
    /// The instance's slot (its replica number in the job), counted from 1.
    pub slot: u32,
    /// The id of the instance that is replaced.
    pub instance: InstanceId,
    /// The server that the instance leaves.
    pub from: Name,
    /// The server of the replacement.
    pub to: Name,
}

impl std::fmt::Display for InstanceMove {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{} from {} to {}", self.job, self.slot, self.from, self.to)
    }
}
