//! Determines whether a container started successfully, so that every caller that waits for one reports the same result.

use super::{ContainerView, InstanceState};
use crate::{
    error::{Error, Kind},
    plan::Wanted,
    report::{Health, InstanceReport, Phase},
};

impl InstanceState {
    /// Derives an instance's state from its desired state and its agent's report.
    pub fn from_report(wanted: Wanted, report: &InstanceReport) -> Self {
        match (wanted, report.phase) {
            (Wanted::Drain, Phase::Running) => Self::Draining,
            (_, Phase::Pending) => Self::Pending,
            (_, Phase::Pulling) => Self::Pulling,
            (_, Phase::Starting) => Self::Starting,
            (_, Phase::Running) if report.health == Health::Unhealthy => Self::Unhealthy,
            (_, Phase::Running) if report.health == Health::Unready => Self::NotReady,
            (_, Phase::Running) => Self::Running,
            (_, Phase::Frozen) => Self::Frozen,
            (_, Phase::BackOff) => Self::BackOff,
            (_, Phase::Stopping) => Self::Stopping,
            (_, Phase::Exited) => Self::Exited,
            (_, Phase::Failed) => Self::Failed,
        }
    }
}

impl ContainerView {
    /// Returns `Ok` if the container is healthy or exited with 0, and an error if it failed or cannot be placed without the
    /// user's intervention. Returns `None` while it is still starting or its server is lost.
    pub fn outcome(&self) -> Option<Result<(), Error>> {
        match (self.phase, self.health) {
            _ if self.is_server_lost() => None,
            _ if self.stuck => Some(Err(self.placement_error())),
            (Some(Phase::Running), Some(Health::Healthy)) => Some(Ok(())),
            (Some(Phase::Exited), _) if self.exit_code == Some(0) => Some(Ok(())),
            (Some(Phase::Failed), _) | (Some(Phase::Running), Some(Health::Unhealthy)) => Some(Err(self.failure())),
            (Some(Phase::Exited | Phase::BackOff), _) => {
                let code = self.exit_code.map(|code| format!(" with exit code {code}")).unwrap_or_default();
                Some(Err(Error { kind: Kind::Failed, message: format!("{} ended{code}", self.name), ..self.failure() }))
            }
            _ => None,
        }
    }

    /// Returns the error for a container that is stuck waiting for placement.
    fn placement_error(&self) -> Error {
        let why = self.message.clone().unwrap_or_default();
        Error::not_placed(format!("{} waits: {why}", self.name)).hint(format!("see: roost why {}", self.name))
    }

    /// Whether the container's server is lost. Its state is then unknown, and changes take effect only when the server returns.
    pub fn is_server_lost(&self) -> bool {
        self.state == InstanceState::Unknown
    }

    /// Returns the error for a failed container, with its last output lines.
    pub fn failure(&self) -> Error {
        let why = self.message.clone().unwrap_or_else(|| "it could not be started".to_owned());
        let mut error = Error::not_placed(format!("{} failed: {why}", self.name));
        if !self.last_lines.is_empty() {
            error.details.push(format!("{} last lines:", self.name));
            error.details.extend(self.last_lines.iter().map(|line| format!("  {line}")));
        }
        error.hint(format!("see: roost why {}", self.name))
    }
}
