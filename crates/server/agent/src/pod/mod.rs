//! The agent's state for one pod: its persistent record, its observed status and its recent history. This module has only state
//! transitions and queries, no side effects.

pub mod action;
mod beside;
pub mod boot_order;
pub mod containers;
pub mod desired;
pub mod exec;
pub mod hold;
pub mod lifecycle;
mod readiness;
pub mod run_spec;
mod shorter_stop;
pub mod shutdown;
pub mod steps;
pub mod stop_signal;
pub mod worker;

use crate::identity::credentials::{Credentials, PodAccount};
use crate::{
    engine::ledger::{Failure, PodRecord},
    health::{self, Tracker},
    pod::steps::{DrainProgress, LinkState, Step},
};
use base::backoff::Backoff;
use driver::runtime::{PodState, PodStatus};
use model::{network::dataplane::ExtraLink, primitives::quantity::Timestamp, report::Crash, spec::ContainerKind};
use std::{
    mem::{Discriminant, discriminant},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

/// The exit code of a run that SIGKILL ended.
const KILLED: i32 = 137;
/// The restart backoff is reset after a run that lasted at least this long.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// The initial and maximum delay before an exited program is restarted.
const RESTART_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// The initial and maximum delay before a failed step is retried.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The agent's in-memory state for one pod.
pub struct Pod {
    /// The tokens of the pod's service account, once this agent has asked for them.
    pub account: Option<Box<PodAccount>>,
    /// The part of the pod's state that is saved on disk.
    pub record: PodRecord,
    /// The status that the runtime last reported.
    pub status: Option<PodStatus>,
    /// Whether the pod has a network namespace or link on this server.
    pub linked: bool,
    /// The pod's network namespace, once it has been created or verified.
    pub netns: Option<PathBuf>,
    /// The address that the pod's links were created with.
    pub address: Option<std::net::Ipv4Addr>,
    /// The network mode that the pod's links were created for.
    pub network: Option<model::spec::NetworkMode>,
    /// The pod's links to additional networks, as they were created.
    pub further: Vec<ExtraLink>,
    /// The health checks of the current run.
    pub checks: Vec<Tracker>,
    /// The indices of the checks that need a new task, because their container has been restarted.
    pub renewed_checks: Vec<usize>,
    /// The back-off of the containers that restart by themselves.
    pub restarts: containers::Restarts,
    /// Why the last step failed.
    pub message: Option<String>,
    /// The last lines of output, if the program exited with an error.
    pub exit_lines: Vec<String>,
    /// Whether a worker task is running for the pod.
    pub has_worker: bool,
    /// Wakes the pod's worker.
    pub wake: Arc<Notify>,
    /// Whether the worker is currently changing the pod in the runtime.
    pub acting: bool,
    /// Counts the worker's changes to the pod in the runtime, so that a status that was read before a change can be discarded.
    pub epoch: u64,
    /// Set while a [`crate::pod::hold::Hold`] guard keeps the worker from acting on the pod. The value is true if that guard has
    /// frozen the pod.
    pub held: Option<bool>,
    /// Counts the times that the agent has frozen the pod to read its files, for example for a snapshot.
    pub freezes: u64,
    /// Whether the pod has acquired a permit under the concurrency limit, so that its start is no longer queued.
    pub work_started: bool,
    /// The number of times this agent has started the pod or found it already running.
    pub run: u64,
    /// The number of the pod's processes that were OOM-killed.
    pub oom_kills: u64,
    /// The pid of the pod's main process, if it still uses a mount of a share or pool that has since been replaced.
    pub stale_mount_pid: Option<u32>,
    saved: Option<PodRecord>,
    /// Whether the last attempt to write the pod's record to disk failed.
    unwritten: bool,
    /// The number of consecutive failed starts.
    pub failures: u32,
    began: Option<Instant>,
    /// Since when the pod has been ready without a break.
    pub ready_since: Option<Instant>,
    passed: bool,
    /// The probe failure for which the pod is being restarted.
    restart_reason: Option<String>,
    restart: Backoff,
    restart_at: Option<Instant>,
    retry: Option<Retry>,
    attempt: Attempt,
    drain: Option<DrainWatch>,
    exit: watch::Sender<Option<i32>>,
}

/// The inputs with which the pod's latest reconcile step started. If the step fails, changes that arrived while it ran are still
/// tried without delay.
#[derive(Default)]
struct Attempt {
    /// The number of restarts that had been requested when the step started.
    requested_restarts: Option<u32>,
    /// Whether the step's inputs have changed since it started.
    is_outdated: bool,
}

struct Retry {
    step: Discriminant<Step>,
    /// When to retry. `None` means immediately.
    at: Option<Instant>,
    backoff: Backoff,
    is_waiting: bool,
}

#[derive(Clone, Copy)]
struct DrainWatch {
    began: Instant,
    idle_since: Option<Instant>,
    last_count: Instant,
}

impl Pod {
    /// Creates the state for a pod from its record, with nothing observed yet.
    pub fn new(record: PodRecord) -> Self {
        Self {
            record,
            account: None,
            status: None,
            linked: false,
            netns: None,
            address: None,
            network: None,
            further: Vec::new(),
            checks: Vec::new(),
            renewed_checks: Vec::new(),
            restarts: containers::Restarts::default(),
            message: None,
            exit_lines: Vec::new(),
            has_worker: false,
            wake: Arc::default(),
            acting: false,
            epoch: 0,
            held: None,
            freezes: 0,
            work_started: false,
            run: 0,
            oom_kills: 0,
            stale_mount_pid: None,
            saved: None,
            unwritten: false,
            failures: 0,
            began: None,
            ready_since: None,
            passed: false,
            restart_reason: None,
            restart: Backoff::new(RESTART_BACKOFF.0, RESTART_BACKOFF.1),
            restart_at: None,
            retry: None,
            attempt: Attempt::default(),
            drain: None,
            exit: watch::Sender::new(None),
        }
    }

    /// Subscribes to the pod's exit code: `None` until the program exits, and -1 if the code is unknown. The receiver stays
    /// usable after the pod is removed.
    pub fn subscribe_exit(&self) -> watch::Receiver<Option<i32>> {
        self.exit.subscribe()
    }

    /// Creates the state for a pod whose record was loaded from the ledger.
    pub fn from_saved(record: PodRecord) -> Self {
        Self { saved: Some(record.clone()), ..Self::new(record) }
    }

    /// Returns whether the record has changed since it was last written.
    pub fn needs_save(&self) -> bool {
        self.saved.as_ref() != Some(&self.record)
    }

    /// Notes an attempt to write `record` to disk. If `written` is false, the write is retried later.
    pub fn mark_saved(&mut self, record: PodRecord, written: bool) {
        (self.saved, self.unwritten) = (Some(record), !written);
    }

    /// Notes that a step is starting, with the number of restarts requested so far.
    pub const fn start_attempt(&mut self, requested_restarts: Option<u32>) {
        self.attempt = Attempt { requested_restarts, is_outdated: false };
    }

    /// Makes a failed step retry without backoff. This also applies to a step that is in progress and fails later.
    pub fn retry_now(&mut self) {
        self.attempt.is_outdated = true;
        if let Some(retry) = &mut self.retry {
            (retry.at, retry.backoff) = (None, Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1));
        }
    }

    /// Takes over a running pod that a previous agent started, by marking it as successfully started in its record.
    pub fn adopt(&mut self) {
        let record = &mut self.record;
        record.starts = if record.starting { record.starts.saturating_add(1) } else { record.starts.max(1) };
        (record.starting, record.halted, record.failed) = (false, false, None);
    }

    /// Returns whether the previous agent last recorded the pod as healthy.
    pub fn was_healthy_before_adoption(&self) -> bool {
        self.run == 0 && self.saved.as_ref().is_some_and(|record| record.healthy)
    }

    /// Notes that the pod is about to be started. The caller writes `record` to disk.
    pub fn on_starting(&mut self, record: &PodRecord) {
        self.record = record.clone();
        self.saved = Some(record.clone());
    }

    /// Notes that the pod has been started.
    pub fn on_started(&mut self, checks: Vec<Tracker>, status: PodStatus, now: Instant) {
        self.record.starting = false;
        self.record.starts = self.record.starts.saturating_add(1);
        self.oom_kills = 0;
        self.status = Some(status.clone());
        self.start_run(checks, now, Duration::ZERO);
        self.update_status(Some(status), now);
    }

    /// Notes that the pod is being stopped for a restart, for example after a failed probe. The caller writes `record` to disk.
    pub fn on_restarting(&mut self, record: &PodRecord) {
        self.on_starting(record);
        self.restart_reason = health::restart_reason(&self.checks);
    }

    /// Notes that the pod has been frozen or thawed.
    pub fn set_frozen(&mut self, frozen: bool) {
        if let Some(status) = &mut self.status {
            status.state = if frozen { PodState::Frozen } else { PodState::Running };
        }
    }

    /// Marks the pod as permanently failed. Only a restart request that arrived after the failed step began makes the agent try
    /// again.
    pub fn fail_permanently(&mut self, failure: Failure) {
        let (record, code) = (&mut self.record, failure.exit_code.unwrap_or(-1));
        (record.asked, record.halted, record.starting) = (self.attempt.requested_restarts, false, false);
        self.message = None;
        record.failed = Some(failure);
        self.exit.send_replace(Some(code));
    }

    /// Returns whether the pod is running or frozen.
    pub fn is_up(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state != PodState::Stopped)
    }

    /// Returns whether the pod is a system container, and the last of its runs that ended was killed before it had shut down.
    pub fn was_killed(&self) -> bool {
        match self.status.as_ref().filter(|status| status.exit_code.is_some()) {
            Some(ended) => self.record.kind == ContainerKind::System && ended.exit_code == Some(KILLED) && !ended.oom_killed,
            None => self.record.was_killed,
        }
    }

    /// Returns the time since the current run started.
    pub fn age(&self, now: Instant) -> Duration {
        self.began.map_or(Duration::ZERO, |began| now.saturating_duration_since(began))
    }

    /// Starts tracking the health checks and uptime of a pod that was started `age` ago.
    pub fn start_run(&mut self, checks: Vec<Tracker>, now: Instant, age: Duration) {
        self.run += 1;
        self.exit.send_replace(None);
        self.began = Some(now.checked_sub(age).unwrap_or(now));
        self.passed = health::all_passing(&checks);
        (self.checks, self.renewed_checks, self.restarts) = (checks, Vec::new(), containers::Restarts::default());
        self.refresh_health();
        self.message = None;
        self.drain = None;
    }

    /// Notes that the agent ended the run, so that the exit does not count as a failure.
    pub const fn mark_stopped_deliberately(&mut self) {
        self.began = None;
    }

    /// Applies a status from the runtime. If the program exited by itself, this also schedules the restart backoff.
    pub fn update_status(&mut self, status: Option<PodStatus>, now: Instant) {
        self.status = self.record.mask_exit(status);
        if let Some(status) = &self.status {
            self.restarts.observe(status, &mut self.record, now);
        }
        if self.is_up() {
            self.refresh_health();
            return;
        }
        if let Some(status) = &self.status {
            self.exit.send_replace(Some(status.exit_code.unwrap_or(-1)));
        }
        self.record_health();
        if let Some(began) = self.began.take() {
            self.on_exit(now.saturating_duration_since(began), now);
        }
    }

    fn on_exit(&mut self, lasted: Duration, now: Instant) {
        // A run that ended because of a failed probe does not reset the restart backoff, however long it lasted.
        let steady = lasted >= STABLE_RUN_TIME && self.restart_reason.is_none();
        if steady {
            self.restart.reset();
        }
        self.failures = if steady || self.passed { 0 } else { self.failures.saturating_add(1) };
        let pause = containers::own_pause(&self.record, self.record.restarts());
        self.restart_at = Some(now + pause.unwrap_or_else(|| self.restart.next_delay()));
        self.message = self.restart_reason.take();
        if let Some(status) = self.status.as_ref().filter(|_| !self.record.revived)
            && let Some(exit_code) = status.exit_code.filter(|code| *code != 0)
        {
            let at = Timestamp(base::env::now_millis());
            self.record.last_crash = Some(Crash { at, exit_code, message: status.message.clone() });
        }
    }

    /// Updates the pod after the result of one of its checks has changed.
    pub fn on_health_change(&mut self) {
        self.record_health();
        if self.is_up() && health::all_passing(&self.checks) {
            (self.passed, self.failures) = (true, 0);
        }
    }

    /// Records a failed step and schedules its retry.
    pub fn on_step_failed(&mut self, step: &Step, error: driver::DriverError, now: Instant) {
        let kind = discriminant(step);
        let mut backoff = match self.retry.take() {
            Some(retry) if retry.step == kind => retry.backoff,
            _ => Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1),
        };
        let at = (!self.attempt.is_outdated).then(|| now + backoff.next_delay());
        self.retry = Some(Retry { step: kind, at, backoff, is_waiting: error.is_waiting });
        self.message = Some(error.message);
        if *step == Step::Run && !error.is_waiting {
            self.failures = self.failures.saturating_add(1);
        }
    }

    pub fn credentials(&self) -> Option<Arc<Credentials>> {
        self.account.as_ref().map(|account| Arc::clone(&account.credentials))
    }

    /// Clears the retry state and the error message if they belong to this step.
    pub fn on_step_succeeded(&mut self, step: &Step) {
        if self.has_failed(step) {
            (self.retry, self.message) = (None, None);
        }
    }

    /// Records the connection count of a draining pod. `None` means that it must not count as idle.
    pub fn record_connections(&mut self, connections: Option<u32>, now: Instant) {
        let before = self.drain.unwrap_or(DrainWatch { began: now, idle_since: None, last_count: now });
        let idle_since = (connections == Some(0)).then(|| before.idle_since.unwrap_or(now));
        self.drain = Some(DrainWatch { idle_since, last_count: now, ..before });
    }

    /// Whether the last write of the record failed.
    pub const fn is_unwritten(&self) -> bool {
        self.unwritten
    }

    /// If the last write of the record failed, marks the record to be written again and returns true.
    pub fn requeue_failed_write(&mut self) -> bool {
        let owed = std::mem::take(&mut self.unwritten);
        if owed {
            self.saved = None;
        }
        owed
    }

    /// Returns the remaining backoff before the program is restarted.
    pub fn restart_delay(&self, now: Instant) -> Option<Duration> {
        self.restart_at.filter(|at| *at > now).map(|at| at - now)
    }

    /// Returns whether a step has failed and will be retried.
    pub const fn is_retrying(&self) -> bool {
        self.retry.is_some()
    }

    pub fn awaits_bundle(&self) -> bool {
        self.retry.as_ref().is_some_and(|retry| retry.is_waiting)
    }

    /// Returns whether this step has failed and has not succeeded since.
    pub fn has_failed(&self, step: &Step) -> bool {
        self.retry.as_ref().is_some_and(|retry| retry.step == discriminant(step))
    }

    /// Returns the remaining backoff before this step may be retried, if it has failed.
    pub fn retries_in(&self, step: &Step, now: Instant) -> Option<Duration> {
        let retry = self.retry.as_ref().filter(|retry| retry.step == discriminant(step));
        retry?.at.filter(|at| *at > now).map(|at| at - now)
    }

    /// Returns the state of the pod's network namespace and link.
    pub fn link(&self) -> LinkState {
        match (&self.netns, self.linked) {
            (Some(_), _) => LinkState::Ready,
            (None, true) => LinkState::Unverified,
            (None, false) => LinkState::Absent,
        }
    }

    /// Returns the progress of the pod's drain, if one has started.
    pub fn drain_progress(&self, now: Instant) -> Option<DrainProgress> {
        let since = |at: Instant| now.saturating_duration_since(at);
        self.drain.map(|watch| DrainProgress {
            elapsed: since(watch.began),
            quiet: watch.idle_since.map_or(Duration::ZERO, |idle| watch.last_count.saturating_duration_since(idle)),
            since_count: since(watch.last_count),
        })
    }
}
