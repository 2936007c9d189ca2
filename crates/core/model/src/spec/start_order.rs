//! Start-up dependencies between containers and jobs.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A start-up dependency. A pod is not placed until the named container or job meets the condition. A container in a pod does not
/// start until the named container of the same pod meets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "After")]
pub struct StartDependency {
    /// The container or job to wait for.
    pub name: Name,
    /// The condition to wait for.
    #[serde(default)]
    pub is: Condition,
}

impl StartDependency {
    /// Whether this dependency waits for the named container to complete.
    pub fn awaits_completion_of(&self, name: &Name) -> bool {
        self.is == Condition::Completed && self.name == *name
    }

    /// Returns the reason for waiting that is shown to the user: `it comes after db, which is not healthy yet`.
    pub fn reason(&self, subject: &str) -> String {
        let missing = match self.is {
            Condition::Started => "has not started yet",
            Condition::Healthy => "is not healthy yet",
            Condition::Completed => "has not done its work yet",
        };
        format!("{subject} comes after {}, which {missing}", self.name)
    }
}

/// The condition that a start-up dependency must meet. For a job, all instances must meet it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The program has started.
    Started,
    /// The program is running and its checks pass.
    #[default]
    Healthy,
    /// The program has exited with code 0.
    Completed,
}
