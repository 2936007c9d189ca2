//! Persistent instances: a job's instances that are stopped, started and frozen in place, as containers are.

use super::{JobSpec, PodTemplate, Restart, is_default};
use crate::{InstanceId, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a user has last asked of one persistent instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceRequest {
    /// The instance.
    pub instance: InstanceId,
    /// The instance is started again if it was last started with a lower count, and its job is not stopped.
    pub restarts: u32,
    /// The grace period of the stop before that start. Default: the template's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Span>,
    /// Whether the instance's processes are paused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub frozen: bool,
}

impl JobSpec {
    /// Whether the job's instances stay when they exit or are stopped. Each attempt of a task is a new instance.
    pub fn is_persistent(&self) -> bool {
        self.template.persistent && !self.is_task()
    }

    pub fn request_for(&self, instance: InstanceId) -> Option<&InstanceRequest> {
        self.requests.binary_search_by_key(&instance, |request| request.instance).ok().map(|at| &self.requests[at])
    }
}

impl PodTemplate {
    /// Makes a persistent template an ordinary one, whose failed instances are restarted and replaced.
    pub fn clear_persistence(&mut self) {
        if std::mem::take(&mut self.persistent)
            && std::mem::take(&mut self.restart_in_place)
            && let Some(main) = self.containers.first_mut().filter(|main| main.restart != Restart::Always)
        {
            (main.restart, main.restarts_max) = (Restart::OnFailure, None);
        }
    }
}
