//! Decides whether the workloads of a stack are ready, and waits for those that a change has touched.

use super::{Stacks, documents::MANIFEST};
use crate::{
    kubernetes::manifests::declared,
    state::{
        updates::{Interest, Updates},
        view,
    },
};
use api::{
    ClusterState, Error, Kind, Name, Result, Span,
    object::{ObjectKind, ObjectRef},
    plan::{RolloutState, Wanted},
    report::Health,
    resource::{Record, Spec, manifest::ManifestWaitCause},
    spec::{ContainerSpec, PodTemplate, Power},
    stack::{StackMember, StackStartRules},
    view::{InstanceState, JobChange, JobView},
};
use cluster::CachedState;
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
/// How long a persistent instance may keep crashing in its first start. Many programs exit until their database answers.
const CRASH_GRACE: Duration = Duration::from_secs(60);
/// How long the server of a container with a time limit may be silent. A busy server can be silent for a moment too.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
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
    /// Since when a job that the planner does not monitor has been ready without interruption.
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
}

enum Status {
    Ready(String),
    /// The object is on its way. It may take this much longer than [`STALL_MARGIN`] for its next step, or any time if `None`.
    Pending(String, Option<Span>),
    Failed(Error),
    /// A first start has not finished in time. Undoing it could interrupt a program that is preparing its data.
    Late(Error),
}

/// Returns the state of one object of a stack.
pub(super) fn member(cached: &CachedState, object: ObjectRef) -> StackMember {
    let awaited = Awaited::new(object);
    let (ready, status) = match status(cached, &awaited) {
        Status::Ready(text) => (true, text),
        Status::Pending(text, _) => (false, text),
        // The message may quote a log, which not every caller may read.
        Status::Failed(_) | Status::Late(_) => (false, "failed".to_owned()),
    };
    StackMember { object: awaited.object, ready, status }
}

fn status(cached: &CachedState, Awaited { object, has_new_revision, .. }: &Awaited) -> Status {
    let state = &cached.state;
    let found = match (object.kind, object.parsed_name()) {
        (ObjectKind::Operation, _) => Some(match cached.operations.get(&object.name).map(|one| (one.view.outcome(), one)) {
            Some((Some(Err(error)), _)) => Status::Failed(error),
            Some((None, one)) => Status::Pending(one.view.description.clone(), None),
            _ => Status::Ready(String::new()),
        }),
        (ObjectKind::Job, Some(name)) => view::brief_job(state, &name).map(|job| of_job(&job, *has_new_revision)),
        (ObjectKind::Container, Some(name)) => state.containers.get(&name).map(|spec| of_container(state, spec)),
        (MANIFEST, _) => of_manifest(state, object, *has_new_revision),
        (ObjectKind::Other(kind), Some(name)) => state.records.get(kind, &name).map(|record| of_resource(state, record)),
        _ => Some(Status::Ready(String::new())),
    };
    found.unwrap_or_else(|| Status::Failed(Error::conflict(format!("{object} was deleted meanwhile"))))
}

/// Whether a job has running instances, and is ready.
pub(super) fn is_serving(state: &ClusterState, name: &Name) -> bool {
    view::brief_job(state, name)
        .is_some_and(|job| !job.spec.is_task() && job.running > 0 && matches!(of_job(&job, false), Status::Ready(_)))
}

/// Like [`status`], but a new job must stay ready for a moment. A job that restarts in place must have restarted, and then stay
/// ready for its monitor time.
fn monitored_status(cached: &CachedState, awaited: &mut Awaited) -> Status {
    let (current, since) = (status(cached, awaited), awaited.ready_since.take());
    let is_ready_job = awaited.object.kind == ObjectKind::Job && matches!(current, Status::Ready(_));
    let Some(spec) = cached.state.jobs.get(awaited.object.name.as_str()).filter(|_| is_ready_job) else { return current };
    let (event, monitor) = if awaited.restarts_in_place {
        if plan::awaits_restart(&cached.state, spec) {
            return Status::Pending("restarting".to_owned(), Some(allowance(&spec.template)));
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
        Status::Pending(format!("{event}, and being monitored"), Some(monitor))
    }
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

/// Returns the status of a first start that is not ready, if its instances get more time or may exit.
fn of_first_start(state: &ClusterState, awaited: &mut Awaited) -> Option<Status> {
    let (rules, job) = (awaited.first_start?, view::brief_job(state, &awaited.object.parsed_name()?)?);
    let own = || job.instances.iter().filter(|one| one.wanted == Some(Wanted::Run) && one.revision == job.active_revision());
    let find = |state: InstanceState| own().find(|one| one.state == state);
    if find(InstanceState::Exited).or(find(InstanceState::BackOff)).is_some() && rules.allow_exits {
        return Some(Status::Ready("exited".to_owned()));
    }
    let starting = || own().find(|one| one.state == InstanceState::Running && one.health != Some(Health::Healthy));
    let one = find(InstanceState::BackOff).or(find(InstanceState::Unhealthy)).or_else(starting)?;
    let (template, waited) = (&job.spec.template, awaited.first_failure.get_or_insert_with(base::env::timer).elapsed());
    let deadline = template.healthy_deadline.duration().saturating_add(template.start_allowance().duration());
    let (text, limit) = match one.state {
        InstanceState::BackOff => ("exited, and being restarted".to_owned(), CRASH_GRACE.min(deadline)),
        InstanceState::Unhealthy if rules.fail_fast => return Some(Status::Late(one.failure())),
        InstanceState::Unhealthy => ("its health check has not passed yet".to_owned(), deadline),
        _ => (job.progress().1, deadline),
    };
    if waited < limit {
        return Some(Status::Pending(text, Some(allowance(template))));
    }
    let slow = || Error {
        message: format!("{} has not passed its health check after {} s", one.name, limit.as_secs()),
        ..one.failure()
    };
    Some(Status::Late(one.outcome().and_then(Result::err).unwrap_or_else(slow)))
}

/// Like [`monitored_status`], but a persistent job and the new job of a manifest may fail at first.
fn tolerant_status(cached: &CachedState, awaited: &mut Awaited) -> Status {
    let (current, state) = (monitored_status(cached, awaited), &cached.state);
    if awaited.first_start.is_some() && awaited.ready_since.is_none() {
        return of_first_start(state, awaited).unwrap_or(current);
    }
    if !awaited.is_new || !matches!(&current, Status::Failed(error) if error.kind != Kind::NotPlaced) {
        return current;
    }
    let owned = admit::manifests::owner_of(state, &awaited.object).and_then(|_| state.jobs.get(awaited.object.name.as_str()));
    let job = declared::job_of(state, &awaited.object).or(owned.map(|job| &**job));
    if job.is_some_and(|job| !job.is_task())
        && awaited.first_failure.get_or_insert_with(base::env::timer).elapsed() < MANIFEST_START_GRACE
    {
        return Status::Pending("failing, and being restarted".to_owned(), Some(Span(0)));
    }
    current
}

/// Like [`tolerant_status`], but a container with a time limit fails at that limit, or once its server is lost.
fn limited_status(cached: &CachedState, awaited: &mut Awaited) -> Status {
    let (current, name) = (tolerant_status(cached, awaited), awaited.object.name.as_str());
    let limited = awaited.time_limit.zip(cached.state.containers.get(name));
    let (Status::Pending(text, _), Some(((began, limit), spec))) = (&current, limited) else { return current };
    let seen = view::container(&cached.state, spec);
    awaited.first_failure = seen.is_server_lost().then(|| awaited.first_failure.unwrap_or_else(base::env::timer));
    if awaited.first_failure.is_some_and(|since| since.elapsed() >= SILENCE_TIMEOUT) {
        let server = seen.server.as_ref().map_or("its server", Name::as_str);
        Status::Failed(Error::unreachable(format!("{server} does not answer: it is unknown whether {name} runs")))
    } else if began.elapsed() >= limit.duration() {
        let error = Error::not_placed(format!("{name} is not healthy after {} s", limit.duration().as_secs()));
        Status::Failed(error.detail(format!("so far: {}", seen.message.as_ref().unwrap_or(text))))
    } else {
        Status::Pending(text.clone(), None)
    }
}

fn of_manifest(state: &ClusterState, object: &ObjectRef, has_new_revision: bool) -> Option<Status> {
    Some(match (&declared::find(state, object)?.waiting, declared::job_of(state, object)) {
        (Some(wait), _) if matches!(wait.cause, ManifestWaitCause::PullFailed | ManifestWaitCause::Refused) => {
            Status::Failed(Error::failed(format!("{object} failed: {}", wait.message)))
        }
        (Some(wait), _) => Status::Pending(format!("waiting: {}", wait.message), Some(Span(0))),
        (None, Some(job)) if job.paused => Status::Ready("paused".to_owned()),
        (None, Some(job)) => of_job(&view::brief_job(state, &job.name)?, has_new_revision),
        (None, None) => Status::Ready(String::new()),
    })
}

/// Returns how long one instance may take to replace another.
fn allowance(template: &PodTemplate) -> Span {
    let waits = [template.healthy_deadline, template.start_allowance(), template.drain_timeout, template.stop_grace];
    Span(waits.into_iter().map(|wait| wait.0).fold(0, u64::saturating_add))
}

fn of_job(job: &JobView, has_new_revision: bool) -> Status {
    let spec = &job.spec;
    let rollout = job.rollout.as_ref().filter(|rollout| rollout.to == spec.revision);
    // The whole stack goes back, so there is no point in waiting for this job's own rollback.
    if let Some(failed) =
        rollout.filter(|one| has_new_revision && matches!(one.state, RolloutState::RollingBack | RolloutState::RolledBack))
    {
        let mut lines = failed.message.as_deref().unwrap_or("its new instances were not healthy").lines().map(str::to_owned);
        let error = Error::failed(format!("job {} failed: {}", spec.name, lines.next().unwrap_or_default()));
        return Status::Failed(Error { details: lines.collect(), ..error });
    }
    let text = job.progress().1;
    match job.verdict(if has_new_revision { JobChange::Revision } else { JobChange::Count }) {
        Some(Ok(())) if spec.is_idle() => Status::Ready(if spec.stopped { "stopped" } else { "scheduled" }.to_owned()),
        Some(Ok(())) => Status::Ready(text),
        Some(Err(error)) => Status::Failed(error),
        None if spec.task.is_some() => Status::Pending(text, None),
        None => {
            // The planner judges the instances of an upgrade. Outside one, it replaces an unhealthy instance for ever.
            let is_upgrading = rollout.map_or(spec.revision > 1, |one| one.state != RolloutState::Done);
            let mut wanted = job.instances.iter().filter(|one| one.wanted == Some(Wanted::Run) && one.revision == spec.revision);
            if spec.is_persistent() && !is_upgrading {
                // A restart for a changed secret also has a back-off, but follows no crash.
                let failure = wanted
                    .filter(|one| one.state != InstanceState::BackOff || one.recovering)
                    .find_map(|one| one.outcome()?.err());
                return failure.map_or(Status::Pending(text, Some(allowance(&spec.template))), Status::Failed);
            }
            if let Some(unhealthy) = wanted.find(|one| !is_upgrading && one.health == Some(Health::Unhealthy)) {
                return Status::Failed(unhealthy.failure());
            }
            // Such an instance fails the upgrade only at its deadline.
            let is_crashing = spec.template.restart_in_place
                && job.instances.iter().any(|one| one.revision == spec.revision && one.state == InstanceState::BackOff);
            let text = if is_crashing { format!("{text}, and crashing (see: roost logs {})", spec.name) } else { text };
            let waits = [allowance(&spec.template), spec.update.monitor_time(&spec.template), spec.update.interval];
            Status::Pending(text, Some(Span(waits.into_iter().map(|wait| wait.0).fold(0, u64::saturating_add))))
        }
    }
}

fn of_container(state: &ClusterState, spec: &ContainerSpec) -> Status {
    let view = view::container(state, spec);
    let outcome = match spec.power {
        _ if view::is_outdated(state, spec) => None,
        Power::On => view.outcome(),
        Power::Off => (view.state == InstanceState::Stopped).then_some(Ok(())),
        Power::Frozen => Some(Ok(())),
    };
    match outcome {
        Some(Ok(())) => Status::Ready(view.state.to_string()),
        Some(Err(error)) => Status::Failed(error),
        None => Status::Pending(view.state.to_string(), Some(allowance(&spec.template))),
    }
}

fn of_resource(state: &ClusterState, record: &Record) -> Status {
    let all = view::record_containers(state, record);
    if matches!(&record.spec, Spec::Db(db) if db.stopped) {
        return Status::Ready("stopped".to_owned());
    }
    if let Some(failed) = all.iter().find(|one| one.state == InstanceState::Failed) {
        let error = Error::failed(format!("{} failed: {}", failed.name, failed.message.as_deref().unwrap_or("it did not start")));
        return Status::Failed(error);
    }
    let serving = all.iter().filter(|one| one.serves).count();
    let text = if all.is_empty() { String::new() } else { format!("{serving}/{} healthy", all.len()) };
    if serving == all.len() { Status::Ready(text) } else { Status::Pending(text, Some(Span(0))) }
}

/// The objects that are not ready yet.
#[derive(Default)]
struct Remaining {
    awaited: Vec<Awaited>,
    /// One line for each of them.
    lines: Vec<String>,
    /// The longest of their allowances, or `None` if one has no limit.
    allowance: Option<Span>,
    /// The first of the starts that have not finished in time.
    late: Option<Error>,
}

fn evaluate(cached: &CachedState, awaited: Vec<Awaited>) -> Result<Remaining> {
    let mut remaining = Remaining { allowance: Some(Span(0)), ..Remaining::default() };
    let mut failures = Vec::new();
    for mut one in awaited {
        match limited_status(cached, &mut one) {
            Status::Ready(_) => {}
            Status::Failed(error) => failures.push(error),
            Status::Late(error) => remaining.late = remaining.late.or(Some(error)),
            Status::Pending(text, allowance) => {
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
