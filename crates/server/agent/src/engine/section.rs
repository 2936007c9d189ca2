//! The trait for sections. A section reconciles one part of the assignment and fills in one part of the report.
//!
//! *Invariant:* a section learns of a change under the same lock that replaces the assignment. No report can therefore show a new
//! assignment as applied before each section has seen it.

use crate::engine::{context::AgentContext, state::State};
use futures_util::{FutureExt as _, future::BoxFuture};
use model::{
    assignment::Assignment,
    report::{Report, SectionReport},
};
use serde_json::Value;
use std::{future::ready, sync::Arc};
use tokio::time::Instant;

/// One part of a server's state, other than its pods, that the agent reconciles with the assignment.
pub trait Section: Send + Sync {
    /// Returns the section's key in `Assignment::sections` and `Report::sections`.
    fn name(&self) -> &'static str;

    /// Reads or cleans up what an earlier agent left on the server, before the pods are observed. The engine calls it again after
    /// an error, and does not start until it succeeds.
    fn recover<'a>(&'a self, _ctx: &'a AgentContext) -> BoxFuture<'a, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Returns the section's background tasks. It is called once, after the pods have been observed and before any pod's worker
    /// runs.
    fn start(&self, _ctx: &Arc<AgentContext>) -> Vec<Task> {
        Vec::new()
    }

    /// Runs after the engine has tried to write a new assignment to the ledger and before it applies the assignment, whether or
    /// not the section's part has changed. It is for work that must wait until an assignment is on disk.
    fn stored<'a>(&'a self, _ctx: &'a AgentContext, _assignment: &'a Assignment) -> BoxFuture<'a, ()> {
        ready(()).boxed()
    }

    /// Reacts to the agent's first assignment, and to each later one in which the section's part differs. The state is locked
    /// during the call, so slow work belongs in a task that this method wakes.
    fn changed(&self, _ctx: &AgentContext, _state: &mut State, _change: Change<'_>) {}

    /// Whether [`Section::changed`] must be called for this assignment even if the section's own part is unchanged, because the
    /// section currently depends on the pods too.
    fn depends_on_pods(&self, _state: &State, _assignment: &Assignment) -> bool {
        false
    }

    /// Removes from `assignment` whatever must not remain on a server that has left the cluster. The engine itself removes the
    /// pods and the desired values in `Assignment::sections`.
    fn clear(&self, _assignment: &mut Assignment) {}

    /// Fills in the section's own fields of `report`, if it has any, and returns its status. The state is locked during the call.
    /// An unchanged server must give an unchanged result, because every difference sends a report to the manager.
    fn report(&self, state: &State, now: Instant, report: &mut Report) -> Status;
}

/// The replacement of one assignment by another.
#[derive(Clone, Copy)]
pub struct Change<'a> {
    /// The assignment that was replaced, or `None` if `current` is the first one since the agent started.
    pub previous: Option<&'a Assignment>,
    /// The assignment that is now in force.
    pub current: &'a Assignment,
}

/// A background task of a section. It runs until shutdown, and the agent stops if it ends.
pub struct Task {
    /// The name that identifies the task in the error when it ends.
    pub name: &'static str,
    pub future: BoxFuture<'static, Result<(), String>>,
}

impl Task {
    pub fn new(name: &'static str, future: impl Future<Output = Result<(), String>> + Send + 'static) -> Self {
        Self { name, future: future.boxed() }
    }
}

/// How far a section has come in applying its part of the assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The server matches the section's part.
    Applied,
    /// The server does not match yet, and only the pods that depend on the section wait for it.
    Pending,
    /// The server does not match yet, and `Report::applied` is held at this generation, so that clients wait too.
    HeldAt(u64),
}

/// A section's contribution to `Report::sections`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub progress: Progress,
    /// The observed value of a section that has no field of its own in the report, and otherwise null.
    pub observed: Value,
}

impl From<Progress> for Status {
    fn from(progress: Progress) -> Self {
        Self { progress, observed: Value::Null }
    }
}

/// Calls [`Section::changed`] on each section whose part of the assignment has changed.
pub fn notify(sections: &[Box<dyn Section>], ctx: &AgentContext, state: &mut State, change: Change<'_>) {
    for section in sections {
        let differs = change.previous.is_none_or(|previous| change.current.section_differs(section.name(), previous));
        if differs || section.depends_on_pods(state, change.current) {
            section.changed(ctx, state, change);
        }
    }
}

/// Adds each section's part to `report`, and lowers `Report::applied` to the oldest generation at which a section holds it.
pub fn complete_report(sections: &[Box<dyn Section>], state: &State, now: Instant, report: &mut Report) {
    for section in sections {
        let Status { progress, observed } = section.report(state, now, report);
        if let Progress::HeldAt(generation) = progress {
            report.applied = report.applied.min(generation);
        }
        let assignment = state.assignment.as_ref().filter(|_| progress == Progress::Applied);
        let applied = assignment.map_or(0, |assignment| assignment.section_generation(section.name()));
        report.sections.insert(section.name().to_owned(), SectionReport { applied, observed });
    }
}
