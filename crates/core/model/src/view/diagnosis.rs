//! The manager's diagnosis of a container or instance. Clients show it, and derive none of their own.

use super::{ContainerView, InstanceState};
use crate::problem::ProblemCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is wrong with a job or container, most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "WorkloadProblemKind")]
pub enum ProblemKind {
    /// An instance crashes or fails its checks, or a task has failed.
    Failing,
    /// An instance has no working server.
    Unplaced,
    /// The last upgrade failed.
    RolledBack,
    /// An instance or an upgrade waits for another object, or a standalone container for its lost server.
    Blocked,
}

/// A workload's code has the same name in JSON as the kind that lists show.
impl From<ProblemKind> for ProblemCode {
    fn from(kind: ProblemKind) -> Self {
        match kind {
            ProblemKind::Failing => Self::Failing,
            ProblemKind::Unplaced => Self::Unplaced,
            ProblemKind::RolledBack => Self::RolledBack,
            ProblemKind::Blocked => Self::Blocked,
        }
    }
}

/// The diagnosis of a container or of a job's instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceDiagnosis {
    /// The state that lists show. It is `running` only if the instance is healthy.
    pub state: InstanceState,
    /// What is wrong, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<ProblemKind>,
}

impl InstanceDiagnosis {
    pub fn is_healthy(self) -> bool {
        self.state == InstanceState::Running
    }

    /// Whether the instance is not healthy yet, although nothing is wrong.
    pub const fn is_starting(self) -> bool {
        use InstanceState::{Pending, Placed, Pulling, Starting, Waiting};
        self.problem.is_none() && matches!(self.state, Waiting | Placed | Pending | Pulling | Starting)
    }
}

impl From<InstanceState> for InstanceDiagnosis {
    fn from(state: InstanceState) -> Self {
        Self { state, problem: None }
    }
}

impl ContainerView {
    /// Returns the diagnosis, or the reported state if the view comes from an agent or an older manager.
    pub fn diagnosed(&self) -> InstanceDiagnosis {
        self.diagnosis.unwrap_or(self.state.into())
    }
}
