//! Requests that create and change jobs.

use super::ChangeSummary;
use crate::{
    primitives::{
        name::Name,
        quantity::{Span, Timestamp},
    },
    spec::{JobDefinition, PodTemplate, Schedule, TaskRules},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to create a job. `base` is an image, or a container whose template is copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobRequest {
    /// The image to run, or the container whose template is copied.
    pub base: String,
    /// The job's name. Default: the last path component of `base`.
    #[serde(default)]
    pub name: Option<Name>,
    /// The number of instances. It is signed so that `-1` produces a helpful error.
    pub count: i64,
    /// Changes to the template that comes from `base`. The image in this field is ignored.
    pub template: Option<PodTemplate>,
    /// The constraints and strategy for placing instances.
    #[serde(default)]
    pub placement: crate::spec::PlacementRules,
    /// The settings for rolling upgrades.
    #[serde(default)]
    pub update: crate::spec::UpdateRules,
    /// A virtual address that balances connections across all instances.
    #[serde(default)]
    pub vip: Option<crate::spec::Vip>,
    /// If set, each instance runs to completion instead of being kept running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<TaskRules>,
    /// If set, the job runs as a task at these times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Only reports what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to change a job's number of instances or its placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleRequest {
    /// The new number of instances, or the change in number if `relative` is set.
    pub count: i64,
    /// Whether `count` is added to the current number.
    #[serde(default)]
    pub relative: bool,
    /// The new placement group.
    #[serde(default)]
    pub group: Option<Name>,
    /// New limit of instances on one server.
    #[serde(default)]
    pub per_server: Option<u32>,
    /// Only reports what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to upgrade a job, or to roll it back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeRequest {
    /// The new image. If absent, the name of the job's current image is resolved again.
    #[serde(default)]
    pub image: Option<String>,
    /// The delay between replacing one batch of instances and the next.
    #[serde(default)]
    pub interval: Option<Span>,
    /// The number of instances to replace at a time.
    #[serde(default)]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy in this upgrade. Default: at least ten seconds. A rollback to a revision that ran
    /// before is not monitored.
    #[serde(default)]
    pub monitor: Option<Span>,
    /// Environment variables to add or replace.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Replaces the command.
    #[serde(default)]
    pub command: Option<Vec<String>>,
    /// The limits to replace. Limits that are not set here stay unchanged.
    #[serde(default)]
    pub limits: Option<crate::spec::Limits>,
    /// The configs and secrets to add. Each replaces any projected file at its path.
    #[serde(default)]
    pub files: Vec<crate::spec::ProjectedFile>,
    /// The configs and secrets to remove, before `files` are added.
    #[serde(default)]
    pub remove_files: Vec<crate::spec::Source>,
    /// Changes any of the job's settings. The other fields of the request are applied afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edit: Option<Box<JobEdit>>,
    /// Rolls back to this revision instead of upgrading. The value 0 means the previous one.
    #[serde(default)]
    pub rollback: Option<u32>,
    /// Only reports what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

impl UpgradeRequest {
    /// Whether the upgrade adds or removes configs or secrets.
    pub const fn changes_files(&self) -> bool {
        !self.files.is_empty() || !self.remove_files.is_empty()
    }
}

/// A change of a job's template and of the settings that belong to a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobEdit {
    /// The definition that the client read. If the job has other settings now, the request fails with a conflict, so that
    /// concurrent edits do not undo each other.
    pub from: JobDefinition,
    /// The new definition. It must have the same `count`, `offers`, `follow` and `stopped`, which have their own routes.
    pub to: JobDefinition,
}

/// A request to run one task with a job's image, settings and secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RunRequest {
    /// Replaces the job's command.
    pub command: Option<Vec<String>>,
    /// Replaces the job's entrypoint.
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables to add or replace.
    pub env: BTreeMap<String, String>,
    /// Replaces the job's user.
    pub user: Option<String>,
    /// Replaces the job's working directory.
    pub workdir: Option<String>,
    /// The time after which the run is stopped and fails. Default: the job's deadline, if it has one.
    pub deadline: Option<Span>,
    /// Only reports what would be done.
    pub dry_run: bool,
}

/// One run of a job, or a scheduled time that has no run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    /// The run's name, under which its logs are read. It is absent if the run was skipped or is queued.
    pub name: Option<Name>,
    /// The scheduled time, or the time of the request.
    pub at: Timestamp,
    /// Whether the run belongs to the schedule.
    pub scheduled: bool,
    /// The run's state.
    pub state: RunState,
    /// The job's revision that the run was made of.
    pub revision: Option<u32>,
    /// The exit code of the program that ended the run.
    pub exit_code: Option<i32>,
    /// How long the run took, once it has ended.
    pub duration: Option<Span>,
    /// The server of the run's latest instance, or of the one that made it fail.
    pub server: Option<Name>,
    /// Why the run failed, waits or was skipped.
    pub message: Option<String>,
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    /// The run waits for the previous one.
    Queued,
    /// The run has no instance at the moment.
    Waiting,
    /// The run has an instance.
    Running,
    /// Every instance exited with 0.
    Completed,
    /// The run failed or was stopped.
    Failed,
    /// No run was started at this time.
    Skipped,
}

/// The `value` in the result of a `rollout` operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutResult {
    /// The revision that the operation rolled out.
    pub revision: u32,
    /// The id of the operation that took over, if the job was upgraded again before this rollout had ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded_by: Option<String>,
}

/// The response to creating a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "JobMade")]
pub struct JobCreated {
    /// The job's name. If the request had none, it is derived from the request's `base`.
    pub name: Name,
    /// The summary of the change.
    #[serde(flatten)]
    pub changed: ChangeSummary,
}
