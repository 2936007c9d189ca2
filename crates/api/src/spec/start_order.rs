//! What has to come first.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who has to be there first: another container or job, before instances of this one are placed; of one container of a pod, another one of the
/// same pod, before it begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "After")]
pub struct StartDependency {
    /// Which.
    pub name: Name,
    /// How far it has to be.
    #[serde(default)]
    pub is: Condition,
}

impl StartDependency {
    /// Whether it is that container's end that is waited for.
    pub fn awaits_completion_of(&self, name: &Name) -> bool {
        self.is == Condition::Completed && self.name == *name
    }

    /// Why somebody waits, for people: `it comes after db, which is not healthy yet`.
    pub fn reason(&self, subject: &str) -> String {
        let missing = match self.is {
            Condition::Started => "has not started yet",
            Condition::Healthy => "is not healthy yet",
            Condition::Completed => "has not done its work yet",
        };
        format!("{subject} comes after {}, which {missing}", self.name)
    }
}

/// How far something has to be that others wait for; of a job, all its instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// Its program has been started.
    Started,
    /// It runs, and its checks pass.
    #[default]
    Healthy,
    /// Its program has ended with exit code 0.
    Completed,
}
