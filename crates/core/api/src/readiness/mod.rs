//! Decides whether a workload has reached the state that a command or an operation waits for.
//!
//! The manager and the command line both call [`verdict`], so it reads only the API's views. `plan::diagnosis` has already
//! decided the state of each instance in them, and whether it is recovering from a crash. A waiting loop fetches the views,
//! keeps the time and shows the progress. [`Goal`] lists every way in which the callers differ.

mod container;
mod database;
mod job;
mod service;
#[cfg(test)]
mod tests;

pub use container::server_unreachable;
pub use database::{DbContainer, Needed};
pub use job::RestartCounts;

use crate::{
    Error, Name, Span,
    resource::ResourceContainer,
    spec::{ContainerSpec, PodTemplate},
    stack::{PowerAction, StackStartRules},
    view::{ContainerView, JobChange, JobView},
};
use std::{collections::BTreeMap, time::Duration};

/// How long a [`Verdict::Blocked`] may last. A busy server can stop reporting briefly, and an agent retries a failed delivery.
pub const BLOCKED_GRACE: Duration = Duration::from_secs(5);
/// What a user must know about a change that is stored but not in effect.
pub const KEPT: &str = "the change is kept, and takes effect as soon as it can";

/// What a caller waits for, with the views that show whether it has happened.
#[derive(Clone, Copy)]
pub enum Goal<'a> {
    /// A container is healthy, or has exited with 0.
    Healthy(&'a ContainerView),
    /// A container runs, regardless of its health check.
    Running(&'a ContainerView),
    /// A container has started, even if it has exited since.
    Started(&'a ContainerView),
    /// A container of a stack or an app has the run state of its spec. An outdated view describes an earlier run or container.
    StackContainer { view: &'a ContainerView, spec: &'a ContainerSpec, is_outdated: bool },
    /// A job has completed a change. The job stays if that fails, so unhealthy instances are left to the planner.
    Job(&'a JobView, JobChange),
    /// A job of a stack has completed a change. A failure rolls the whole stack back, so it is reported as early as possible.
    StackJob(&'a JobView, JobChange),
    /// Like `StackJob`, for persistent instances that replace none that ran. They may crash or be unhealthy for a while.
    FirstStart(&'a JobView, JobChange, StackStartRules),
    /// A job has followed an action. `failures` holds the jobs for which the same action ended in [`Verdict::Warning`].
    Power { job: &'a JobView, action: PowerAction, failures: &'a BTreeMap<Name, Error> },
    /// A job is healthy or has completed. An instance that has just crashed must recover without crashing again.
    Recovered(&'a JobView, &'a RestartCounts),
    /// All containers of a managed service serve. The first one that does not gives the verdict.
    Service(&'a [ResourceContainer]),
    /// Like `Service`, for a web server or load balancer. Containers on lost servers are ignored, unless there are no others.
    Proxy(&'a [ResourceContainer]),
    /// Like `Proxy`, on the new servers of a move. The old servers still serve, so any failure or silence ends the wait at once.
    MovedProxy(&'a [ResourceContainer]),
    /// All containers of a stack's managed service serve. They may crash or be unhealthy on the way.
    StackService(&'a [ResourceContainer]),
    /// The needed containers of a database instance have applied the spec that their live servers have acknowledged.
    Database { primary: &'a Name, containers: &'a [DbContainer], needed: Needed },
}

/// Whether a [`Goal`] has been reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The goal is reached. The text describes the workload's state.
    Ready(String),
    /// The goal is reached, but the program has failed since.
    Warning(Error),
    /// The workload is on its way.
    Pending(Progress),
    /// A first start is not healthy yet. It is late, with this error, once `grace` has passed since the first such verdict.
    Tolerated { progress: Progress, grace: Duration, error: Error },
    /// The goal cannot be reached now, but that may pass. The wait fails with this error after [`BLOCKED_GRACE`].
    Blocked(Error),
    /// The goal can no longer be reached.
    Failed(Error),
}

/// How far a workload has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of instances that are done.
    pub done: u32,
    /// The number of instances that are awaited.
    pub total: u32,
    /// The status that users see.
    pub text: String,
    /// The time that the workload's settings allow for its next step. With `None`, only the caller's own time limit applies.
    pub allowance: Option<Span>,
}

impl Verdict {
    /// Returns the verdict for a single object that is on its way.
    pub fn pending(text: impl Into<String>, allowance: Option<Span>) -> Self {
        Self::Pending(Progress { done: 0, total: 1, text: text.into(), allowance })
    }

    pub const fn is_ready(&self) -> bool {
        matches!(self, Self::Ready(_))
    }
}

/// Judges whether a goal has been reached.
pub fn verdict(goal: Goal<'_>) -> Verdict {
    match goal {
        Goal::Healthy(view) => container::healthy(view),
        Goal::Running(view) => container::running(view),
        Goal::Started(view) => container::started(view),
        Goal::StackContainer { view, spec, is_outdated } => container::in_stack(view, spec, is_outdated),
        Goal::Job(view, change) => job::changed(view, change),
        Goal::StackJob(view, change) => job::in_stack(view, change),
        Goal::FirstStart(view, change, rules) => job::first_start(view, rules).unwrap_or_else(|| job::in_stack(view, change)),
        Goal::Power { job: view, action, failures } => job::followed(view, action, failures),
        Goal::Recovered(view, restarts) => job::recovered(view, restarts),
        Goal::Service(containers) => first_unready(containers.iter().map(service::serving)),
        Goal::Proxy(containers) => service::proxy(containers),
        Goal::MovedProxy(containers) => service::moved_proxy(containers),
        Goal::StackService(containers) => service::in_stack(containers),
        Goal::Database { primary, containers, needed } => database::applied(primary, containers, needed),
    }
}

/// Returns how long one instance may take to replace another.
pub fn allowance(template: &PodTemplate) -> Span {
    sum(&[template.healthy_deadline, template.start_allowance(), template.drain_timeout, template.grace()])
}

fn sum(waits: &[Span]) -> Span {
    Span(waits.iter().map(|wait| wait.0).fold(0, u64::saturating_add))
}

/// Combines the verdicts on several containers: the first one that is not ready decides.
fn first_unready(mut verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    verdicts.find(|one| !one.is_ready()).unwrap_or(Verdict::Ready(String::new()))
}
