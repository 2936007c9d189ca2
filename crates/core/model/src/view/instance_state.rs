//! The one-word state of an instance.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The state of a container or a job's instance, as lists show it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum InstanceState {
    /// No server has been chosen.
    #[default]
    Waiting,
    /// A server has been chosen, but has not reported the instance yet.
    Placed,
    /// The server has received the instance, but has not started it yet.
    Pending,
    /// The image is being fetched.
    Pulling,
    /// The instance's files, network and processes are being created.
    Starting,
    /// The program is running.
    Running,
    /// The program is running, but cannot accept requests at the moment.
    #[serde(rename = "not ready")]
    NotReady,
    /// The program is running, and its checks fail.
    Unhealthy,
    /// The instance's processes are paused.
    Frozen,
    /// The instance has been replaced, and runs until its last connections close.
    Draining,
    /// The program exited, and will be restarted after a delay.
    BackOff,
    /// The instance was started again after a failure, and has not run for long enough. Only a diagnosis has this state.
    Recovering,
    /// The instance is being stopped.
    Stopping,
    /// The instance was stopped, or never started.
    Stopped,
    /// The program has exited.
    Exited,
    /// The instance could not be started, or kept exiting.
    Failed,
    /// The instance is being removed.
    Removing,
    /// The instance's server does not respond.
    Unknown,
}

impl InstanceState {
    pub const ALL: [Self; 18] = [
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
        Self::Recovering,
        Self::Stopping,
        Self::Stopped,
        Self::Exited,
        Self::Failed,
        Self::Removing,
        Self::Unknown,
    ];

    /// Returns the state's name, as users read and type it.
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
            Self::Recovering => "recovering",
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
        assert_eq!(variants.len(), 18);
        for variant in variants {
            let word = variant["const"].as_str().unwrap();
            let state: InstanceState = crate::json::from_value(serde_json::Value::from(word)).unwrap();
            assert_eq!(state.as_str(), word);
            assert!(InstanceState::ALL.contains(&state));
        }
    }
}
