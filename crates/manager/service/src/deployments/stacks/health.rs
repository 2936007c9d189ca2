//! Waits for the objects that a change to a stack has touched. `api::readiness` judges each workload, and this module keeps
//! the time.

use super::{Stacks, documents::MANIFEST};
use crate::{
    kubernetes::manifests::declared,
    managed::databases::{self, SYNCHRONOUS_GRACE},
    state::{
        updates::{Interest, Updates},
        view,
    },
};
use api::{
    ClusterState, Error, Kind, Name, Result, Span,
    object::{ObjectKind, ObjectRef},
    operation::{OperationKind, OperationView},
    readiness::{self, BLOCKED_GRACE, Goal, KEPT, Progress, Verdict},
    resource::{Record, Spec, manifest::ManifestWaitCause},
    spec::ContainerSpec,
    stack::{StackMember, StackStartRules},
    view::JobChange,
};
use cluster::CachedState;
use plan::diagnosis::listed;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a change may go without progress, beyond the waits that its workloads are configured with.
const STALL_MARGIN: Duration = Duration::from_secs(5 * 60);
/// The shortest and the longest pause between two evaluations. The pause grows with the age of the change.
const PAUSE: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));
/// How long the planner gets to replace a plan that it made before the servers had reported.
const PLANNING_GRACE: Duration = Duration::from_secs(1);
/// How long a new job must stay ready. This catches a program that exits at once, and hardly delays an apply.
const NEW_JOB_MONITOR: Span = Span::millis(200);
/// How long the new job of a manifest may fail. Manifests have no start order, so a program may exit until another one is ready.
const MANIFEST_START_GRACE: Duration = Duration::from_secs(2 * 60);
/// The number of pending objects that the progress names.
const NAMED_MAX: usize = 3;

/// An object, or an operation on one, that a change waits for.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Awaited {
    pub object: ObjectRef,
    /// Whether a job got another revision, as opposed to another count.
    pub has_new_revision: bool,
    /// Whether a job's instances restart for a changed config or secret. The planner does not monitor such a restart.
    #[serde(default)]
    pub restarts_in_place: bool,
    /// Whether the change has created the object. The planner does not monitor a job's first revision.
    #[serde(default)]
    pub is_new: bool,
    /// The rules for a persistent job whose instances start without replacing any that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<StackStartRules>,
    /// Since when an object that the planner does not monitor has been ready without interruption.
    #[serde(skip)]
    pub ready_since: Option<tokio::time::Instant>,
    /// When a new job was first seen failing or unready, or since when the server of a container with a time limit is silent.
    #[serde(skip)]
    pub first_failure: Option<tokio::time::Instant>,
    /// When the wait for a container began, and the time that a user allows for it. That replaces the limit on stalling.
    #[serde(skip)]
    pub time_limit: Option<(tokio::time::Instant, Span)>,
}

impl Awaited {
    pub fn new(object: ObjectRef) -> Self {
        let (ready_since, first_failure, time_limit) = (None, None, None);
        Self {
            object,
            has_new_revision: false,
            restarts_in_place: false,
            is_new: false,
            first_start: None,
            ready_since,
            first_failure,
            time_limit,
        }
    }

    /// Returns what to wait for after a manifest has been staged: its job, or the manifest itself if that has begun to wait.
    pub fn for_manifest(before: &ClusterState, after: &ClusterState, object: &ObjectRef) -> Option<Self> {
        let (manifest, old) = (declared::find(after, object)?, declared::job_of(before, object));
        if manifest.waiting.is_some() {
            let awaited = Self { has_new_revision: true, is_new: old.is_none(), ..Self::new(object.clone()) };
            return (declared::find(before, object) != Some(manifest)).then_some(awaited);
        }
        let job = declared::job_of(after, object).filter(|job| old != Some(*job) && !job.paused)?;
        let has_new_revision = old.is_none_or(|old| old.revision != job.revision);
        Some(Self { has_new_revision, is_new: old.is_none(), ..Self::new(ObjectRef::new(ObjectKind::Job, &job.name)) })
    }

    const fn change(&self) -> JobChange {
        if self.has_new_revision { JobChange::Revision } else { JobChange::Count }
    }

    /// Returns the time since the object was first seen failing, which is now if it has not been before.
    fn record_failure(&mut self) -> Duration {
        self.first_failure.get_or_insert_with(base::env::timer).elapsed()
    }
}

/// Returns the state of one object of a stack.
pub(super) fn member(cached: &CachedState, object: ObjectRef) -> StackMember {
    let awaited = Awaited::new(object);
    let (ready, status) = match status(cached, &awaited) {
        Verdict::Ready(text) => (true, text),
        Verdict::Pending(progress) => (false, progress.text),
        // The message may quote a log, which not every caller may read.
        _ => (false, "failed".to_owned()),
    };
    StackMember { object: awaited.object, ready, status }
}

/// Like [`member`], but an object that passes its checks and does not do its work is not ready. No wait may depend on this.
pub(super) fn listed_member(cached: &CachedState, object: ObjectRef) -> StackMember {
    let (state, own) = (&cached.state, member(cached, object));
    let fails = match (own.object.kind, own.object.parsed_name()) {
        (ObjectKind::Site, _) => state.site_health.get(&own.object.name).is_some_and(|health| health.fault().is_some()),
        (ObjectKind::Job, Some(name)) => {
            state.jobs.get(&name).is_some_and(|spec| listed::job_fails(state, spec, cluster::clock::now()))
        }
        (ObjectKind::Container | ObjectKind::Other(api::resource::Kind::Db), Some(name)) => listed::container_fails(state, &name),
        _ => false,
    };
    if own.ready && fails { StackMember { ready: false, status: "failing".to_owned(), ..own } } else { own }
}

/// Removes the promise that a change is kept from the error of an operation that the stack has started. The stack decides that.
fn without_outcome(mut error: Error, operation: &OperationView) -> Error {
    error.details.retain(|line| line != KEPT);
    if operation.kind == OperationKind::DbChange && error.kind == Kind::Unreachable {
        error.message = format!("a server of {} does not answer", operation.target);
    }
    error
}

fn status(cached: &CachedState, awaited: &Awaited) -> Verdict {
    let (state, object, change) = (&cached.state, &awaited.object, awaited.change());
    let found = match (object.kind, object.parsed_name()) {
        (ObjectKind::Operation, _) => Some(match cached.operations.get(&object.name).map(|one| (one.view.outcome(), one)) {
            Some((Some(Err(error)), one)) => Verdict::Failed(without_outcome(error, &one.view)),
            Some((None, one)) => Verdict::pending(one.view.description.clone(), None),
            _ => Verdict::Ready(String::new()),
        }),
        (ObjectKind::Job, Some(name)) => of_job(state, &name, change),
        (ObjectKind::Container, Some(name)) => state.containers.get(&name).map(|spec| of_container(state, spec)),
        (MANIFEST, _) => of_manifest(state, object, change),
        (ObjectKind::Other(kind), Some(name)) => state.records.get(kind, &name).map(|record| of_resource(state, record)),
        _ => Some(Verdict::Ready(String::new())),
    };
    found.unwrap_or_else(|| Verdict::Failed(Error::conflict(format!("{object} was deleted meanwhile"))))
}

/// Whether a job has running instances, and is ready.
pub(super) fn is_serving(state: &ClusterState, name: &Name) -> bool {
    view::brief_job(state, name).is_some_and(|job| {
        !job.spec.is_task() && job.running > 0 && readiness::verdict(Goal::StackJob(&job, JobChange::Count)).is_ready()
    })
}

/// Like [`status`], but a new job must stay ready for a moment. A job that restarts in place must have restarted, and then stay
/// ready for its monitor time. A database's replica gets time to become synchronous.
fn monitored_status(cached: &CachedState, awaited: &mut Awaited) -> Verdict {
    let (current, since) = (status(cached, awaited), awaited.ready_since.take());
    if current.is_ready() && standby_warning(&cached.state, awaited).is_some() {
        let is_due = awaited.ready_since.insert(since.unwrap_or_else(base::env::timer)).elapsed() >= SYNCHRONOUS_GRACE.duration();
        return if is_due { current } else { Verdict::pending("its replica is not synchronous yet", Some(SYNCHRONOUS_GRACE)) };
    }
    let is_ready_job = awaited.object.kind == ObjectKind::Job && current.is_ready();
    let Some(spec) = cached.state.jobs.get(awaited.object.name.as_str()).filter(|_| is_ready_job) else { return current };
    let (event, monitor) = if awaited.restarts_in_place {
        if plan::awaits_restart(&cached.state, spec) {
            return Verdict::pending("restarting", Some(readiness::allowance(&spec.template)));
        }
        ("restarted", spec.update.monitor_time(&spec.template))
    } else if (awaited.is_new || awaited.first_start.is_some()) && !spec.is_task() && !spec.is_idle() {
        ("started", NEW_JOB_MONITOR)
    } else {
        return current;
    };
    let since = since.unwrap_or_else(base::env::timer);
    awaited.ready_since = Some(since);
    if since.elapsed() >= monitor.duration() {
        current
    } else {
        Verdict::pending(format!("{event}, and being monitored"), Some(monitor))
    }
}

/// Returns a warning if the object is a database whose replica should take over by itself, and could not yet.
pub(super) fn standby_warning(state: &ClusterState, Awaited { object, .. }: &Awaited) -> Option<String> {
    let name = object.parsed_name().filter(|_| object.kind == ObjectKind::Other(api::resource::Kind::Db))?;
    databases::standby_warning(state, &name)
}

/// Whether a change starts instances of a persistent job without replacing any that run.
pub(super) fn is_first_start(before: &ClusterState, after: &ClusterState, object: &ObjectRef) -> bool {
    let job =
        after.jobs.get(object.name.as_str()).filter(|job| object.kind == ObjectKind::Job && job.is_persistent() && !job.stopped);
    job.is_some_and(|job| {
        before
            .jobs
            .get(&job.name)
            .is_none_or(|old| old.revision == job.revision || !plan::workload::power::is_active(before, &job.name))
    })
}

/// Whether a change has replaced nothing that ran, and has started a persistent job that has not failed. A rollback would repair
/// nothing, and stop that job.
pub(super) fn has_only_started(state: &ClusterState, awaited: &[Awaited]) -> bool {
    let job = |one: &Awaited| state.jobs.get(one.object.name.as_str()).filter(|_| one.object.kind == ObjectKind::Job);
    let is_up = |name: &Name| {
        plan::workload::power::is_active(state, name) && state.job_plans.get(name).is_some_and(|plan| plan.failures.is_empty())
    };
    awaited.iter().all(|one| one.first_start.is_some() || one.is_new || job(one).is_some_and(|job| job.is_task()))
        && awaited.iter().any(|one| one.first_start.is_some() && job(one).is_some_and(|job| is_up(&job.name)))
}

/// Like [`monitored_status`], but a persistent job and the new job of a manifest may fail at first.
fn tolerant_status(cached: &CachedState, awaited: &mut Awaited) -> Verdict {
    let (current, state) = (monitored_status(cached, awaited), &cached.state);
    if let Some(rules) = awaited.first_start.filter(|_| awaited.ready_since.is_none()) {
        let job = awaited.object.parsed_name().and_then(|name| view::brief_job(state, &name));
        return job.map_or(current, |job| readiness::verdict(Goal::FirstStart(&job, awaited.change(), rules)));
    }
    if !awaited.is_new || !matches!(&current, Verdict::Failed(error) if error.kind != Kind::NotPlaced) {
        return current;
    }
    let owned = admit::manifests::owner_of(state, &awaited.object).and_then(|_| state.jobs.get(awaited.object.name.as_str()));
    let job = declared::job_of(state, &awaited.object).or(owned.map(|job| &**job));
    if job.is_some_and(|job| !job.is_task()) && awaited.record_failure() < MANIFEST_START_GRACE {
        return Verdict::pending("failing, and being restarted", Some(Span(0)));
    }
    current
}

/// Like [`tolerant_status`], but a container with a time limit fails at that limit, or once its server is lost.
fn limited_status(cached: &CachedState, awaited: &mut Awaited) -> Verdict {
    let (current, name) = (tolerant_status(cached, awaited), awaited.object.name.as_str());
    let limited = awaited.time_limit.zip(cached.state.containers.get(name));
    let (Verdict::Pending(Progress { text, .. }), Some(((began, limit), spec))) = (&current, limited) else { return current };
    let seen = view::container(&cached.state, spec);
    awaited.first_failure = seen.is_server_lost().then(|| awaited.first_failure.unwrap_or_else(base::env::timer));
    if awaited.first_failure.is_some_and(|since| since.elapsed() >= BLOCKED_GRACE) {
        let server = seen.server.as_ref().map_or("its server", Name::as_str);
        Verdict::Failed(Error::unreachable(format!("{server} does not answer: it is unknown whether {name} runs")))
    } else if began.elapsed() >= limit.duration() {
        let error = Error::not_placed(format!("{name} is not healthy after {} s", limit.duration().as_secs()));
        Verdict::Failed(error.detail(format!("so far: {}", seen.message.as_ref().unwrap_or(text))))
    } else {
        Verdict::pending(text.clone(), None)
    }
}

fn of_manifest(state: &ClusterState, object: &ObjectRef, change: JobChange) -> Option<Verdict> {
    Some(match (&declared::find(state, object)?.waiting, declared::job_of(state, object)) {
        (Some(wait), _) if matches!(wait.cause, ManifestWaitCause::PullFailed | ManifestWaitCause::Refused) => {
            Verdict::Failed(Error::failed(format!("{object} failed: {}", wait.message)))
        }
        (Some(wait), _) => Verdict::pending(format!("waiting: {}", wait.message), Some(Span(0))),
        (None, Some(job)) if job.paused => Verdict::Ready("paused".to_owned()),
        (None, Some(job)) => of_job(state, &job.name, change)?,
        (None, None) => Verdict::Ready(String::new()),
    })
}

fn of_job(state: &ClusterState, name: &Name, change: JobChange) -> Option<Verdict> {
    view::brief_job(state, name).map(|job| readiness::verdict(Goal::StackJob(&job, change)))
}

fn of_container(state: &ClusterState, spec: &ContainerSpec) -> Verdict {
    let (seen, is_outdated) = (view::container(state, spec), view::is_outdated(state, spec));
    readiness::verdict(Goal::StackContainer { view: &seen, spec, is_outdated })
}

fn of_resource(state: &ClusterState, record: &Record) -> Verdict {
    if matches!(&record.spec, Spec::Db(db) if db.stopped) {
        return Verdict::Ready("stopped".to_owned());
    }
    readiness::verdict(Goal::StackService(&view::record_containers(state, record)))
}

/// The objects that are not ready yet.
#[derive(Default)]
struct Remaining {
    awaited: Vec<Awaited>,
    /// One line for each of them.
    lines: Vec<String>,
    /// The longest of their allowances, or `None` if one has no limit.
    allowance: Option<Span>,
    /// The first of the starts that have not finished in time. Undoing it could interrupt a program that is preparing its data.
    late: Option<Error>,
}

fn evaluate(cached: &CachedState, awaited: Vec<Awaited>) -> Result<Remaining> {
    let mut remaining = Remaining { allowance: Some(Span(0)), ..Remaining::default() };
    let mut failures = Vec::new();
    for mut one in awaited {
        let verdict = limited_status(cached, &mut one);
        let failing_for = if matches!(verdict, Verdict::Tolerated { .. }) { one.record_failure() } else { Duration::ZERO };
        match verdict {
            Verdict::Ready(_) | Verdict::Warning(_) => {}
            Verdict::Failed(error) | Verdict::Blocked(error) => failures.push(error),
            Verdict::Tolerated { grace, error, .. } if failing_for >= grace => remaining.late = remaining.late.or(Some(error)),
            Verdict::Pending(progress) | Verdict::Tolerated { progress, .. } => {
                let Progress { text, allowance, .. } = progress;
                remaining.lines.push(format!("{}: {text}", one.object));
                remaining.allowance = remaining.allowance.zip(allowance).map(|(a, b)| a.max(b));
                remaining.awaited.push(one);
            }
        }
    }
    // The objects are in start order, so the first failure is the cause of any others.
    failures.into_iter().next().map_or(Ok(remaining), Err)
}

fn interest_in(awaited: &[Awaited]) -> Interest {
    let job = |one: &Awaited| one.object.parsed_name().filter(|_| one.object.kind == ObjectKind::Job && !one.restarts_in_place);
    awaited.iter().map(job).collect::<Option<_>>().map_or(Interest::Everything, Interest::Jobs)
}

impl Stacks {
    /// Waits until every object has been ready once. Fails as soon as one has failed, or if none makes progress.
    pub(crate) async fn wait_until_ready(&self, awaited: Vec<Awaited>, show: impl Fn(String)) -> Result<()> {
        self.wait_for_starts(awaited, show).await?.map_or(Ok(()), Err)
    }

    /// Like [`Self::wait_until_ready`], but the error of a first start that is late is returned as a value.
    pub(super) async fn wait_for_starts(&self, mut awaited: Vec<Awaited>, show: impl Fn(String)) -> Result<Option<Error>> {
        // A manager that has just started places nothing until the servers have reported.
        self.cluster.wait_for_liveness().await;
        self.cluster.wait_for_reports().await;
        let (mut updates, began, total) = (Updates::new(&self.cluster), base::env::timer(), awaited.len());
        // A state that was seen before is no progress, because an instance may fail and start again for ever.
        let (mut seen, mut since) = (std::collections::BTreeSet::new(), began);
        loop {
            let cached = updates.read();
            let Remaining { awaited: rest, lines, allowance, late } = match evaluate(&cached, awaited.clone()) {
                Err(error) if error.kind == Kind::NotPlaced && began.elapsed() < PLANNING_GRACE => {
                    tokio::time::sleep(PAUSE.1).await;
                    continue;
                }
                evaluated => evaluated?,
            };
            if rest.is_empty() || late.is_some() {
                self.agents.wait_until_applied().await;
                return Ok(late);
            }
            let known = seen.len();
            seen.extend(lines.iter().cloned().chain([rest.len().to_string()]));
            if seen.len() > known || allowance.is_none() {
                since = base::env::timer();
            }
            let named = lines[..lines.len().min(NAMED_MAX)].join("; ");
            let limit = STALL_MARGIN.saturating_add(allowance.unwrap_or_default().duration());
            if since.elapsed() >= limit {
                let limit = Span::seconds(limit.as_secs());
                return Err(Error::not_placed(format!("the stack has made no progress for {limit}")).detail(named));
            }
            show(format!("{}/{total} ready; {named}", total - rest.len()));
            // No update announces the end of a monitor time, a grace period or a time limit.
            let longest = if rest.iter().any(|one| one.ready_since.or(one.first_failure).is_some() || one.time_limit.is_some()) {
                Duration::ZERO
            } else {
                STALL_MARGIN
            };
            let interest = interest_in(&rest);
            awaited = rest;
            updates.pause((began.elapsed() / 32).clamp(PAUSE.0, PAUSE.1)).await;
            let _ = tokio::time::timeout(limit.saturating_sub(since.elapsed()).min(longest), updates.changed(&interest)).await;
        }
    }
}
