//! What to do next about one pod: a pure function of what was told and what is seen, asked again after every step.
//!
//! The lifecycle is ordered: images, link, run; and backwards stop, remove, unlink, forget. One step at a time, and the
//! next is never remembered but found anew, so a change of mind, a failure and a restart of the agent need no code of
//! their own.

use crate::{
    engine::ledger::PodRecord,
    files::projected,
    pod::{
        desired::{Desired, is_job},
        run_spec::{self, LocalImages},
    },
};
use api::{
    plan::Wanted,
    primitives::{name::Name, quantity::Span},
    report::Phase,
    spec::{OnChange, PodTemplate, Power, Restart},
};
use driver::runtime::PodState;
use std::time::Duration;

/// Shortest drain under an older manager, which does not say when an instance is withdrawn. A resolver may hold an answer for a second
/// (the TTL that the DNS server gives), and the new names need a moment to get there.
pub const DRAIN_MIN: Duration = Duration::from_millis(1_500);
/// A drained pod must have had no connection for so long.
pub const DRAIN_QUIET: Duration = Duration::from_millis(300);
/// Time between two looks at a drained pod's connections.
pub const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest grace of a job's instance that was replaced while its server was lost. Its clients went to the replacement, and within
/// ten seconds of coming back a server shall run nothing that runs elsewhere: this leaves five to notice it.
pub const REPLACED_GRACE: Span = Span::seconds(5);
/// Longest grace of what has failed for good and still runs: it takes what others need.
pub const FAILED_GRACE: Span = Span::seconds(1);
/// Starts in a row that a job's instance may lose before it counts as failed, and the planner replaces it.
pub const MAX_JOB_START_FAILURES: u32 = 3;

/// What is known of a pod here.
pub struct Observed<'a> {
    /// Where the runtime says it stands; None when the runtime has nothing of it.
    pub run: Option<PodState>,
    /// Exit code of its last run.
    pub exit_code: Option<i32>,
    /// Its namespace and link.
    pub link: LinkState,
    /// The bridge is there.
    pub bridge: bool,
    /// Images on this server.
    pub images: &'a LocalImages,
    /// What is remembered on disk.
    pub record: &'a PodRecord,
    /// Left of the pause before its program is started again.
    pub restart_delay: Option<Duration>,
    /// Starts lost in a row.
    pub failures: u32,
    /// A probe says that only a new start helps it.
    pub needs_restart: bool,
    /// A container that is healthy, which others of the pod wait for.
    pub healthy_dependency: Option<Name>,
    /// Its drain, once begun.
    pub drain: Option<DrainProgress>,
    /// This server was lost, and what it is not told of any more was replaced meanwhile.
    pub replaced: bool,
}

/// Namespace and link of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// There is none.
    Absent,
    /// Found here; not yet looked at closely.
    Unverified,
    /// As it should be.
    Ready,
}

/// How a drain goes. All measured from now, backwards.
#[derive(Clone, Copy, Debug)]
pub struct DrainProgress {
    /// Since it began.
    pub elapsed: Duration,
    /// Without connections since; zero while there are some.
    pub quiet: Duration,
    /// Since connections were last counted.
    pub since_count: Duration,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// All is as told.
    Idle,
    /// Nothing of it is left: forget it.
    Forget,
    /// Ask again after this time.
    Wait(Duration),
    /// Ask again when the bridge is there.
    AwaitNetwork,
    /// Get these images.
    Pull(Vec<String>),
    /// Make or find namespace and link.
    Link,
    /// Make it run.
    Run,
    /// Stop it, with so much time before the kill.
    Stop(Span),
    /// Stop it in the same way, to start it again.
    StopForRestart(Span),
    /// Hold it still, or let it go on.
    Freeze(bool),
    /// Let those of its containers begin that wait until this one is healthy.
    MarkHealthy(Name),
    /// Hold it to the limits told, as it runs.
    SetLimits,
    /// Give it files that have changed, as it runs.
    Deliver,
    /// Remember that it was stopped on purpose.
    Halt,
    /// Remember that it failed for good, and why.
    Fail(String),
    /// Count its connections.
    CountConnections,
    /// Remove what the runtime has of it.
    Remove,
    /// Remove namespace and link.
    Unlink,
}

/// The next step.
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

/// It shall be gone.
fn removal_step(observed: &Observed<'_>, grace: Span) -> Step {
    match observed.run {
        Some(PodState::Running | PodState::Frozen) => stop_step(observed, grace),
        Some(PodState::Stopped) => Step::Remove,
        // A start was tried, and may have left something half made that is not seen.
        None if observed.record.asked.is_some() => Step::Remove,
        None if observed.link == LinkState::Absent => Step::Forget,
        None => Step::Unlink,
    }
}

/// Held still, it could not follow the request to stop.
fn stop_step(observed: &Observed<'_>, grace: Span) -> Step {
    if observed.run == Some(PodState::Frozen) { Step::Freeze(false) } else { Step::Stop(grace) }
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
        Some(drain) if is_withdrawn(drain) && drain.quiet >= DRAIN_QUIET => Step::Stop(told.grace()),
        Some(drain) if drain.since_count >= DRAIN_POLL_INTERVAL => Step::CountConnections,
        Some(drain) => Step::Wait((DRAIN_POLL_INTERVAL - drain.since_count).min(most - drain.elapsed)),
    }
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
    match (observed.run, told.pod.power) {
        (Some(PodState::Running | PodState::Frozen), _) if restart => stop_step(observed, told.grace()),
        (Some(PodState::Running | PodState::Frozen), _) if observed.record.failed.is_some() => {
            stop_step(observed, told.grace().min(FAILED_GRACE))
        }
        (Some(PodState::Running), Power::On)
            if observed.needs_restart || needs_restart_for_files(told, observed.record) && !told.pod.keeps_files =>
        {
            Step::StopForRestart(told.template.stop_grace)
        }
        (Some(PodState::Running), _) if observed.link != LinkState::Ready && observed.bridge => Step::Link,
        // First, since what has not begun can neither be held to limits nor be told of files.
        (Some(PodState::Running), Power::On) if observed.healthy_dependency.is_some() => {
            observed.healthy_dependency.clone().map_or(Step::Idle, Step::MarkHealthy)
        }
        (Some(PodState::Running | PodState::Frozen), _) if has_stale_limits(told.template, observed.record) => Step::SetLimits,
        (Some(PodState::Running), Power::Frozen) => Step::Freeze(true),
        (Some(PodState::Running), Power::On) if has_stale_files(told, observed.record) && !told.pod.keeps_files => Step::Deliver,
        (Some(PodState::Frozen), Power::On) => Step::Freeze(false),
        (Some(PodState::Running | PodState::Frozen), _) => Step::Idle,
        (Some(PodState::Stopped), _) if !restart && !must_start(observed.record) => exit_step(told, observed),
        (Some(PodState::Stopped) | None, _) => restart_step(told, observed, restart),
    }
}

/// Did it not end by itself?
const fn must_start(record: &PodRecord) -> bool {
    record.halted || record.starting || record.revived
}

/// Has it been started again as often as its restart policy allows?
pub fn is_restart_limit_reached(template: &PodTemplate, record: &PodRecord) -> bool {
    let first = template.containers.first();
    first.is_some_and(|first| first.restarts_max.is_some_and(|most| record.restarts() >= most))
}

/// Is it held to other limits than it is told to be?
fn has_stale_limits(template: &PodTemplate, record: &PodRecord) -> bool {
    record.limits.as_ref().is_some_and(|held| !held.iter().eq(template.containers.iter().map(|c| &c.limits)))
}

/// Are its files to be others than it was given?
fn has_stale_files(told: Desired<'_>, record: &PodRecord) -> bool {
    record.given.as_ref().is_some_and(|had| *had != projected::versions(told.template, told.file_sources))
}

/// Has a file changed that it is started again for?
fn needs_restart_for_files(told: Desired<'_>, record: &PodRecord) -> bool {
    has_stale_files(told, record)
        && record.given.as_ref().is_some_and(|had| {
            let has = projected::versions(told.template, told.file_sources);
            projected::containers_to_notify(told.template, had, &has)
                .iter()
                .any(|container| container.on_change == OnChange::Restart)
        })
}

/// Its program ended by itself. Without an exit code the machine went down under it, and it goes on as before.
fn exit_step(told: Desired<'_>, observed: &Observed<'_>) -> Step {
    let stays = match (told.restart(), observed.exit_code) {
        (_, Some(0)) if was_shut_down(told, observed) => true,
        (_, None) | (Restart::Always, _) => false,
        (Restart::No, _) => true,
        (Restart::OnFailure, Some(code)) => code == 0 || is_restart_limit_reached(told.template, observed.record),
    };
    if stays { Step::Idle } else { restart_step(told, observed, false) }
}

/// By its own hand: who types `poweroff` in a system does not mean `reboot`. A job's instance is missed all the same.
fn was_shut_down(told: Desired<'_>, observed: &Observed<'_>) -> bool {
    !told.is_job() && told.template.containers.first().is_some_and(|first| run_spec::has_init(first, observed.images))
}

fn restart_step(told: Desired<'_>, observed: &Observed<'_>, restart: bool) -> Step {
    let asked = restart || observed.record.halted;
    match observed.restart_delay {
        _ if asked => start_step(told, observed),
        _ if observed.record.failed.is_some() => Step::Idle,
        _ if told.is_job() && observed.failures >= MAX_JOB_START_FAILURES => {
            Step::Fail(format!("given up after {} starts in a row that did not last", observed.failures))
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

/// Where the pod stands, for the report. `turn`: heavy work about it has begun, it does not wait for its turn.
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
