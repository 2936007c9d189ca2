//! Where an instance stands, in one word.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Where a container or an instance of a job stands, as lists show it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum InstanceState {
    /// No server has been chosen.
    #[default]
    Waiting,
    /// Its server has been chosen and has said nothing of it.
    Placed,
    /// Its server knows of it.
    Pending,
    /// Its image is being fetched.
    Pulling,
    /// Its files, network and processes are being made.
    Starting,
    /// Its program runs.
    Running,
    /// Its program runs and cannot take requests for now.
    #[serde(rename = "not ready")]
    NotReady,
    /// Its program runs and its checks fail.
    Unhealthy,
    /// Its processes are held still.
    Frozen,
    /// Another has taken over. It runs for its last connections.
    Draining,
    /// Its program ended and will be started again after a pause.
    BackOff,
    /// It is being stopped.
    Stopping,
    /// It was stopped, or never started.
    Stopped,
    /// Its program ended.
    Exited,
    /// It could not be started, or kept ending.
    Failed,
    /// It is being removed.
    Removing,
    /// Its server does not answer.
    Unknown,
}

impl InstanceState {
    /// All of them.
    pub const ALL: [Self; 17] = [
        Self::Waiting,
        Self::Placed,
        Self::Pending,
        Self::Pulling,
        Self::Starting,
        Self::Running,
        Self::NotReady,
        Self::Unhealthy,
        Self::Frozen,
        Self::Draining,
        Self::BackOff,
        Self::Stopping,
        Self::Stopped,
        Self::Exited,
        Self::Failed,
        Self::Removing,
        Self::Unknown,
    ];

    /// As people read and type it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Placed => "placed",
            Self::Pending => "pending",
            Self::Pulling => "pulling",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::NotReady => "not ready",
            Self::Unhealthy => "unhealthy",
            Self::Frozen => "frozen",
            Self::Draining => "draining",
            Self::BackOff => "back-off",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Exited => "exited",
            Self::Failed => "failed",
            Self::Removing => "removing",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for InstanceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::InstanceState;

    #[test]
    fn display_names_match_the_json_names() {
        let schema = schemars::schema_for!(InstanceState);
        let variants = schema.get("oneOf").and_then(|all| all.as_array()).unwrap();
        assert_eq!(variants.len(), 17);
        for variant in variants {
            let word = variant["const"].as_str().unwrap();
            let state: InstanceState = serde_json::from_value(word.into()).unwrap();
            assert_eq!(state.as_str(), word);
            assert!(InstanceState::ALL.contains(&state));
        }
    }
}
