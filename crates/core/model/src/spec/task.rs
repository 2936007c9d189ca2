//! The settings of jobs that run to completion, at once or on a schedule.

use super::is_default;
use crate::primitives::{
    name::Name,
    quantity::{Span, Timestamp},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of a task: a job whose instances each run until their program exits with 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TaskRules {
    /// How often an instance that failed is run again before the task fails. 4294967295 means without limit. Default: 0.
    #[serde(skip_serializing_if = "is_default")]
    pub retries: u32,
    /// The time after which the task is stopped and fails. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Span>,
    /// The maximum number of instances that run at once. Default: all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parallelism: Option<u32>,
    /// How many failed attempts of all instances together are run again before the task fails. If set, `retries` has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_retries: Option<u32>,
    /// Keeps the ended instances of a failed task or of a run, with their logs, until it is deleted. Default: for one minute.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_instances: bool,
    /// The pause before an instance's first retry. It doubles with each further one, up to ten minutes. Default: from 250 ms up to
    /// 30 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_pause: Option<Span>,
}

impl TaskRules {
    /// The number of retries that stands for no limit.
    pub const UNLIMITED: u32 = u32::MAX;
}

/// The times at which a job runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "JobSchedule")]
pub struct Schedule {
    /// A cron expression of five fields, such as `0 3 * * *`, or a word such as `@daily`.
    pub cron: String,
    /// The IANA time zone of the expression, such as `Europe/Berlin`. Default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tz: Option<String>,
    /// What happens if the previous run has not ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub overlap: Overlap,
    /// Which runs are made up for after their time has passed, for example while no manager ran.
    #[serde(default, skip_serializing_if = "is_default")]
    pub catch_up: CatchUp,
    /// How long after its time a missed or queued run may still start. Default: no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start_deadline: Option<Span>,
    /// The number of completed runs that are kept, at most 1000. Default: 10.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep_completed: Option<u32>,
    /// The number of failed runs that are kept, at most 1000. Default: 10.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep_failed: Option<u32>,
}

impl Schedule {
    /// The maximum length of a scheduled job's name. It leaves space for the time in the names of its runs.
    pub const NAME_MAX: usize = super::JobSpec::NAME_MAX - "-20261130-0200".len();

    /// Returns the name of the schedule's time zone.
    pub fn zone(&self) -> &str {
        self.tz.as_deref().unwrap_or("UTC")
    }
}

/// What a schedule does if a run is due while the previous one has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// The new run is skipped.
    #[default]
    Skip,
    /// Both runs proceed.
    Allow,
    /// The previous run is stopped.
    Replace,
    /// The new run waits for the previous one.
    Queue,
}

/// Which missed runs a schedule makes up for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CatchUp {
    /// No missed run is started.
    None,
    /// The latest missed run is started.
    #[default]
    Latest,
    /// The latest ten missed runs are started.
    All,
}

/// The manager's record of a schedule. It is stored in the commit that creates a run, so no time is dealt with twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Timetable {
    /// The expression and the zone that `next` was computed from. It is absent while the job starts no runs.
    pub times: Option<String>,
    /// Every scheduled time up to this one has been started, queued or skipped.
    pub handled: Timestamp,
    /// The next scheduled time.
    pub next: Option<Timestamp>,
    /// The scheduled times whose runs wait for the previous run, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queue: Vec<Timestamp>,
    /// The latest scheduled times at which no run started, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<SkippedRun>,
}

/// A scheduled time at which no run started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SkippedRun {
    /// The scheduled time.
    pub at: Timestamp,
    /// Why no run started.
    pub reason: String,
}

/// The origin of a run: a task that the manager creates from a job, at a scheduled time or on request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RunOrigin")]
pub struct Run {
    /// The job that this is a run of.
    pub job: Name,
    /// The job's revision that the run was made of.
    pub revision: u32,
    /// The scheduled time, or the time of the request.
    pub at: Timestamp,
    /// Whether the schedule started the run.
    pub scheduled: bool,
}

impl super::JobSpec {
    /// Whether the job is a task that keeps its ended instances until it is deleted.
    pub fn keeps_ended_instances(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.keep_instances)
    }

    /// Returns the pause after this many failures of a slot, if the job is a task that sets its own.
    pub fn retry_pause(&self, failures: u32) -> Option<Span> {
        let first = self.task.as_ref()?.retry_pause?;
        Some(Span(first.0.saturating_mul(2u64.saturating_pow(failures.saturating_sub(1)))).min(Span::seconds(600)))
    }
}
