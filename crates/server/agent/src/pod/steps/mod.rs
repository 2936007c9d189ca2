//! Decides the next step for one pod. This is a pure function of the desired and the observed state, and is evaluated again after
//! every step.
//!
//! The steps that start a pod are `Pull`, `Link` and `Run`. Those that remove it are `Stop`, `Remove`, `Unlink` and `Forget`. The
//! next step is never stored, so a changed assignment, a failed step and an agent restart need no special handling.

use crate::{
    engine::ledger::PodRecord,
    files::projected,
    pod::{
        desired::{Desired, is_job},
        run_spec::{self, LocalImages},
    },
};
use driver::runtime::PodState;
use model::{
    plan::Wanted,
    primitives::{name::Name, quantity::Span},
    report::Phase,
    spec::{OnChange, PodTemplate, Power, Restart},
};
use std::time::Duration;

/// The minimum drain time if the manager is of an older version, which does not report when an instance has been withdrawn from
/// DNS and routes. Resolvers may cache an answer for its one-second TTL, and the new DNS records take a moment to propagate.
pub const DRAIN_MIN: Duration = Duration::from_millis(1_500);
/// How long a draining pod must have no connections before it is stopped.
pub const DRAIN_QUIET: Duration = Duration::from_millis(300);
/// The time within which an instance is withdrawn from DNS and routes, unless the cluster is busy.
const USUAL_WITHDRAWAL: Duration = Duration::from_secs(3);
/// How often a draining pod's connections are counted.
pub const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum grace period for a job's instance that was replaced while its server was lost. Its clients already use the
/// replacement. A server that reconnects must stop such instances within ten seconds, and this value leaves it five seconds to
/// detect them.
pub const REPLACED_GRACE: Span = Span::seconds(5);
/// The maximum grace period for a pod that has failed permanently but still runs. It is short because the pod uses resources that
/// others need.
pub const FAILED_GRACE: Span = Span::seconds(1);
/// The number of consecutive failed starts after which a job's instance is marked as failed, so that the planner replaces it.
pub const MAX_JOB_START_FAILURES: u32 = 3;

/// The observed state of a pod on this server.
pub struct Observed<'a> {
    /// The pod's state in the runtime, or `None` if the runtime has no such pod.
    pub run: Option<PodState>,
    /// The exit code of the pod's last run.
    pub exit_code: Option<i32>,
    /// The state of the pod's network namespace and interfaces.
    pub link: LinkState,
    /// Whether the bridges of the pod's networks exist.
    pub bridge: bool,
    /// The images that are present on this server.
    pub images: &'a LocalImages,
    /// The pod's record, which the agent saves on disk.
    pub record: &'a PodRecord,
    /// The remaining back-off time before the pod may be restarted.
    pub restart_delay: Option<Duration>,
    /// The number of consecutive failed starts.
    pub failures: u32,
    /// Whether a failed probe requires the pod to be restarted.
    pub needs_restart: bool,
    /// What one of the pod's independent containers needs: a stop, a restart, or the wait for a restart.
    pub container_step: Option<Step>,
    /// A container that has become healthy and that other containers of the pod are still waiting for.
    pub healthy_dependency: Option<Name>,
    /// The progress of the pod's drain, once it has started.
    pub drain: Option<DrainProgress>,
    /// Whether this server was considered lost, so that the instances missing from its assignment have been replaced elsewhere.
    pub replaced: bool,
}

/// The state of a pod's network namespace and interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The pod has no network namespace.
    Absent,
    /// The network namespace exists, but has not been checked against the assignment yet.
    Unverified,
    /// The network namespace and interfaces match the assignment.
    Ready,
}

/// The progress of a pod's drain.
#[derive(Clone, Copy, Debug)]
pub struct DrainProgress {
    /// The time since the drain started.
    pub elapsed: Duration,
    /// How long the pod had been without connections at the last count. It is zero while there are any.
    pub quiet: Duration,
    /// The time since the connections were last counted.
    pub since_count: Duration,
}

/// One step towards a pod's desired state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing, because the pod is in its desired state.
    Idle,
    /// Delete the pod's record, because nothing else is left of the pod.
    Forget,
    /// Decide again after this delay.
    Wait(Duration),
    /// Decide again once the pod's bridges exist.
    AwaitNetwork,
    /// Fetch the images with these digests.
    Pull(Vec<String>),
    /// Create or verify the pod's network namespace and interfaces.
    Link,
    /// Start the pod's containers.
    Run,
    /// Stop the pod, and kill it after this grace period.
    Stop(Span),
    /// Stop the pod with this grace period, and record that it must be started again.
    StopForRestart(Span),
    /// Stop the pod with this grace period, and record that its program has not ended by itself.
    Interrupt(Span),
    /// Freeze the pod if true, or thaw it if false.
    Freeze(bool),
    /// Mark this container as healthy, which starts the pod's containers that depend on it.
    MarkHealthy(Name),
    /// Stop this container because of a failed probe, while the others keep running.
    StopContainer(Name),
    /// Start this container again, while the others keep running.
    RestartContainer(Name),
    /// Apply changed resource limits to the running pod.
    SetLimits,
    /// Update the projected files of the running pod.
    Deliver,
    /// Record that the pod was stopped deliberately.
    Halt,
    /// Record that the pod has failed permanently, with this reason.
    Fail(String),
    /// Count the connections of the draining pod.
    CountConnections,
    /// Remove the pod from the runtime.
    Remove,
    /// Remove the pod's network namespace and interfaces.
    Unlink,
}

impl Step {
    /// Whether the step stops the pod.
    pub const fn is_stop(&self) -> bool {
        matches!(self, Self::Stop(_) | Self::StopForRestart(_) | Self::Interrupt(_))
    }

    /// Whether the step stops or starts one container.
    pub const fn is_for_one_container(&self) -> bool {
        matches!(self, Self::StopContainer(_) | Self::RestartContainer(_))
    }
}

/// Returns the next step for a pod. `desired` is `None` if the pod is not in the assignment.
pub fn next_step(desired: Option<Desired<'_>>, observed: &Observed<'_>) -> Step {
    match desired {
        None if observed.replaced && is_job(&observed.record.display) => {
            removal_step(observed, observed.record.grace.min(REPLACED_GRACE))
        }
        None => removal_step(observed, observed.record.grace),
        Some(told) => match told.pod.wanted {
            Wanted::Stop => removal_step(observed, told.grace()),
            Wanted::Drain => drain_step(told, observed),
            Wanted::Run if told.pod.power == Power::Off => power_off_step(told, observed),
            Wanted::Run => power_on_step(told, observed),
        },
    }
}

/// Returns the next step for a pod that must be removed.
fn removal_step(observed: &Observed<'_>, grace: Span) -> Step {
    match observed.run {
        Some(PodState::Running | PodState::Frozen) => stop_step(observed, grace),
        Some(PodState::Stopped) => Step::Remove,
        // A start was attempted, and may have left partial state that the runtime does not list.
        None if observed.record.asked.is_some() => Step::Remove,
        None if observed.link == LinkState::Absent => Step::Forget,
        None => Step::Unlink,
    }
}

/// Returns the step that stops a pod. A frozen pod is thawed first, because it could not handle the stop signal.
fn stop_step(observed: &Observed<'_>, grace: Span) -> Step {
    if observed.run == Some(PodState::Frozen) { Step::Freeze(false) } else { Step::Stop(grace) }
}

/// Whether a pod still gets new requests so long into its drain that its connections are not counted until that ends.
pub fn is_withdrawal_late(told: Desired<'_>, elapsed: Duration) -> bool {
    told.pod.withdrawn == Some(false) && elapsed >= USUAL_WITHDRAWAL
}

fn drain_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    match observed.run {
        Some(PodState::Running) => {}
        Some(PodState::Frozen) => return stop_step(observed, told.grace()),
        Some(PodState::Stopped) | None => return Step::Idle,
    }
    let most = told.template.drain_timeout.duration();
    let is_withdrawn = |drain: DrainProgress| told.pod.withdrawn.unwrap_or(drain.elapsed >= DRAIN_MIN);
    match observed.drain {
        None => Step::CountConnections,
        Some(drain) if drain.elapsed >= most => Step::Stop(told.grace()),
        Some(drain) if is_withdrawal_late(told, drain.elapsed.saturating_sub(drain.since_count)) => {
            Step::Wait(most - drain.elapsed)
        }
        // On a busy server the last count can be seconds old, and a request may have arrived since.
        Some(drain) if drain.since_count >= DRAIN_POLL_INTERVAL => Step::CountConnections,
        Some(drain) if is_withdrawn(drain) && drain.quiet >= DRAIN_QUIET => Step::Stop(told.grace()),
        Some(drain) => Step::Wait((DRAIN_POLL_INTERVAL - drain.since_count).min(most - drain.elapsed)),
    }
}

/// Returns the next step for a pod that a shutdown of the server stops now. It is drained like an instance of an older manager,
/// because the manager may be down too. A task and a pod that is meant to be frozen have no clients to wait for.
pub fn shutdown_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    let has_clients = !told.pod.once && told.pod.power == Power::On;
    let step = if has_clients { drain_step(told, observed) } else { stop_step(observed, told.grace()) };
    if matches!(step, Step::Stop(_)) { Step::Interrupt(told.standing_grace()) } else { step }
}

fn power_off_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    match observed.run {
        Some(PodState::Running | PodState::Frozen) => stop_step(observed, told.grace()),
        _ if observed.record.halted => Step::Idle,
        _ => Step::Halt,
    }
}

fn power_on_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    let restart = observed.record.asked.is_some_and(|asked| told.pod.restarts > asked);
    let container_step = || observed.container_step.clone().unwrap_or(Step::Idle);
    match (observed.run, told.pod.power) {
        (Some(PodState::Running | PodState::Frozen), _) if restart || observed.record.interrupted => {
            stop_step(observed, told.grace())
        }
        (Some(PodState::Running | PodState::Frozen), _) if observed.record.failed.is_some() => {
            stop_step(observed, told.grace().min(FAILED_GRACE))
        }
        (Some(PodState::Running), Power::On)
            if observed.needs_restart
                || needs_restart_for_files(told, observed.record) && !told.pod.keeps_files && !told.pod.once =>
        {
            Step::StopForRestart(told.template.grace())
        }
        (Some(PodState::Running), _) if observed.link != LinkState::Ready && observed.bridge => Step::Link,
        // This case comes first, because a container that has not started can receive neither new limits nor file notifications.
        (Some(PodState::Running), Power::On) if observed.healthy_dependency.is_some() => {
            observed.healthy_dependency.clone().map_or(Step::Idle, Step::MarkHealthy)
        }
        (Some(PodState::Running), Power::On) if !matches!(observed.container_step, None | Some(Step::Wait(_))) => {
            container_step()
        }
        (Some(PodState::Running | PodState::Frozen), _) if has_stale_limits(told.template, observed.record) => Step::SetLimits,
        (Some(PodState::Running), Power::Frozen) => Step::Freeze(true),
        (Some(PodState::Running), Power::On) if has_stale_files(told, observed.record) && !told.pod.keeps_files => Step::Deliver,
        (Some(PodState::Frozen), Power::On) => Step::Freeze(false),
        (Some(PodState::Running), Power::On) => container_step(),
        (Some(PodState::Running | PodState::Frozen), _) => Step::Idle,
        // The planner decides whether a task is tried again, and does so with a new instance.
        (Some(PodState::Stopped) | None, _) if told.pod.once && (observed.record.starts > 0 || observed.exit_code.is_some()) => {
            Step::Idle
        }
        (Some(PodState::Stopped), _) if !restart && !must_start(observed.record) => exit_step(told, observed),
        (Some(PodState::Stopped) | None, _) => restart_step(told, observed, restart),
    }
}

/// Whether the pod must be started regardless of its restart policy, because the agent stopped it or its start was interrupted.
const fn must_start(record: &PodRecord) -> bool {
    record.halted || record.starting || record.revived
}

/// Whether the pod has been restarted as often as its restart policy allows.
pub fn is_restart_limit_reached(template: &PodTemplate, record: &PodRecord) -> bool {
    let first = template.containers.first();
    first.is_some_and(|first| first.restarts_max.is_some_and(|most| record.restarts() >= most))
}

/// Whether the pod's applied resource limits differ from those in its template.
fn has_stale_limits(template: &PodTemplate, record: &PodRecord) -> bool {
    record.limits.as_ref().is_some_and(|held| !held.iter().eq(template.containers.iter().map(|c| &c.limits)))
}

/// Whether the pod's projected files differ from the versions in the assignment.
fn has_stale_files(told: Desired<'_>, record: &PodRecord) -> bool {
    record.given.as_ref().is_some_and(|had| *had != projected::versions(told.template, told.file_sources))
}

/// Whether a projected file has changed in a container that is configured to restart on changes.
fn needs_restart_for_files(told: Desired<'_>, record: &PodRecord) -> bool {
    has_stale_files(told, record)
        && record.given.as_ref().is_some_and(|had| {
            let has = projected::versions(told.template, told.file_sources);
            projected::containers_to_notify(told.template, had, &has)
                .iter()
                .any(|container| container.on_change == OnChange::Restart)
        })
}

/// Applies the restart policy to a pod whose process has exited. A missing exit code means that the server lost power or was
/// shut down, and the pod is then always restarted.
fn exit_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    let stays = match (told.restart(), observed.exit_code) {
        (_, Some(0)) if was_shut_down(told, observed) => true,
        (_, None) | (Restart::Always, _) => false,
        (Restart::No, _) => true,
        (Restart::OnFailure, Some(code)) => code == 0 || is_restart_limit_reached(told.template, observed.record),
    };
    if stays { Step::Idle } else { restart_step(told, observed, false) }
}

/// Whether a clean exit means that the container's init system was shut down from inside, as by `poweroff`, which must not cause
/// a restart. A job's instance is excluded, because the job still needs it.
fn was_shut_down(told: Desired<'_>, observed: &Observed<'_>) -> bool {
    !told.is_job() && told.template.containers.first().is_some_and(|first| run_spec::has_init(first, observed.images))
}

fn restart_step(told: Desired<'_>, observed: &Observed<'_>, restart: bool) -> Step {
    let asked = restart || observed.record.halted;
    match observed.restart_delay {
        _ if asked => start_step(told, observed),
        _ if observed.record.failed.is_some() => Step::Idle,
        _ if told.is_job() && !told.template.restart_in_place && observed.failures >= MAX_JOB_START_FAILURES => {
            Step::Fail(format!("given up after {} starts in a row that failed or exited early", observed.failures))
        }
        Some(left) if !observed.record.starting => Step::Wait(left),
        _ => start_step(told, observed),
    }
}

fn start_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    let mut missing = run_spec::digests(told.template);
    missing.retain(|digest| !observed.images.contains_key(digest));
    match (missing.is_empty(), observed.link) {
        (false, _) => Step::Pull(missing),
        (true, LinkState::Ready) => Step::Run,
        (true, _) if observed.bridge => Step::Link,
        (true, _) => Step::AwaitNetwork,
    }
}

/// Returns the pod's phase for the report. `work_started` is true once a pull or start has acquired its permit and is no longer
/// queued.
pub fn phase(told: Option<Desired<'_>>, observed: &Observed<'_>, work_started: bool) -> Phase {
    let Some(told) = told.filter(|told| told.pod.wanted != Wanted::Stop) else {
        return Phase::Stopping;
    };
    match (next_step(Some(told), observed), observed.run) {
        (Step::Stop(_) | Step::StopForRestart(_), _) => Phase::Stopping,
        (_, Some(PodState::Running)) => Phase::Running,
        (_, Some(PodState::Frozen)) => Phase::Frozen,
        (Step::Pull(_), _) if work_started => Phase::Pulling,
        (Step::Link | Step::Run, _) if work_started => Phase::Starting,
        (Step::Pull(_) | Step::Link | Step::Run | Step::AwaitNetwork, _) => Phase::Pending,
        (Step::Wait(_) | Step::Fail(_), _) => Phase::BackOff,
        _ if observed.record.failed.is_some() && told.pod.wanted == Wanted::Run => Phase::Failed,
        _ => Phase::Exited,
    }
}

#[cfg(test)]
mod tests;
