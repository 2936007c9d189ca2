//! The manager's diagnosis of a job, and the explanations of `roost why`.

use super::{JobView, ProblemKind};
use crate::{
    problem::Problem,
    reader::{Reader, content},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The diagnosis of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobDiagnosis {
    /// The state that lists show.
    pub state: JobState,
    /// The most serious problem, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<ProblemKind>,
    /// The number of slots with an instance of any revision that is ready, and has recovered from its failures.
    pub healthy: u32,
}

/// The state of a job, as lists show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The task has failed, and is not retried.
    Failed,
    /// The job was stopped.
    Stopped,
    /// The job has no instances until a request arrives.
    Asleep,
    /// The job runs on a schedule.
    Scheduled,
    /// The job runs on a schedule, and its latest finished run failed.
    RunFailed,
    /// Instances or an upgrade wait for a server or for another object.
    Waiting,
    /// An upgrade is paused.
    Paused,
    /// An upgrade is in progress.
    Upgrading,
    /// An upgrade failed, and the previous revision is being restored.
    RollingBack,
    /// An upgrade failed, and the previous revision was restored.
    RolledBack,
    /// An instance crashes or fails its checks, the job's site fails, its data cannot be written, or its schedule is behind.
    Failing,
    /// Every instance has exited with 0.
    Completed,
    /// Some instances are not ready.
    Starting,
    /// The instances run.
    Running,
    /// A state added by a later version.
    #[serde(other)]
    Unknown,
}

impl JobState {
    /// Returns the state's name, as users read it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Asleep => "asleep",
            Self::Scheduled => "scheduled",
            Self::RunFailed => "scheduled, run failed",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
            Self::Upgrading => "upgrading",
            Self::RollingBack => "rolling back",
            Self::RolledBack => "rolled back",
            Self::Failing => "failing",
            Self::Completed => "completed",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Unknown => "unknown",
        }
    }
}

impl JobView {
    /// Returns the diagnosis. Its state is unknown if the view comes from an older manager.
    pub fn diagnosed(&self) -> JobDiagnosis {
        self.diagnosis.unwrap_or(JobDiagnosis { state: JobState::Unknown, problem: None, healthy: self.running })
    }
}

/// An explanation of an object's current state, as `roost why` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Why")]
pub struct Explanation {
    /// The explanation in one sentence.
    pub answer: String,
    /// The supporting facts, one per line. They end with `last_lines`.
    pub facts: Vec<String>,
    /// The last lines of output of an instance that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::log_lines")]
    pub last_lines: Vec<String>,
    /// A suggested remedy.
    pub fix: Option<String>,
    /// The object's most serious problem as a value, with its causes. It is absent if nothing is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

impl Explanation {
    pub const fn new(answer: String, facts: Vec<String>, fix: Option<String>) -> Self {
        Self { answer, facts, last_lines: Vec::new(), fix, problem: None }
    }

    /// Repeats the log lines in the facts, where released clients read them.
    pub fn with_logs_in_facts(mut self, reader: Reader) -> Self {
        self.last_lines =
            self.last_lines.iter().filter(|_| reader.logs).map(|line| reader.translate(line).into_owned()).collect();
        self.facts.extend(self.last_lines.iter().cloned());
        self
    }

    /// Returns the facts without the log lines.
    pub fn own_facts(&self) -> &[String] {
        self.facts.strip_suffix(self.last_lines.as_slice()).unwrap_or(&self.facts)
    }

    /// Returns the lines that a terminal shows.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.answer.clone()];
        lines.extend(self.own_facts().iter().map(|fact| format!("  {fact}")));
        lines.extend((!self.last_lines.is_empty()).then(|| "  last lines:".to_owned()));
        lines.extend(self.last_lines.iter().map(|line| format!("    {line}")));
        lines.extend(self.fix.iter().map(|fix| format!("  fix: {fix}")));
        lines
    }
}
