//! What the agent knows of one pod: remembered, seen, and how it went so far. No effects here: transitions and questions only.

pub mod action;
pub mod boot_order;
pub mod desired;
pub mod exec;
pub mod hold;
pub mod run_spec;
pub mod steps;
pub mod stop_signal;
pub mod worker;

use crate::{
    engine::ledger::{Failure, PodRecord},
    health::{self, Tracker},
    pod::steps::{DrainProgress, LinkState, Step},
};
use api::{
    network::dataplane::ExtraLink,
    primitives::name::Name,
    report::Health,
    spec::{Condition, StartDependency},
};
use base::backoff::Backoff;
use driver::runtime::{PodState, PodStatus, StartState};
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

/// A program that ran this long was not in trouble: its next pause is short again.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// First and longest pause before a program that ended is started again.
const RESTART_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// First and longest pause before a step that failed is tried again.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// One pod.
pub struct Pod {
    /// Remembered on disk.
    pub record: PodRecord,
    /// As the runtime last said.
    pub status: Option<PodStatus>,
    /// A namespace or link is here.
    pub linked: bool,
    /// Its namespace, once made or verified.
    pub netns: Option<PathBuf>,
    /// The address that its links were made with.
    pub address: Option<std::net::Ipv4Addr>,
    /// Its links to further networks, as they were made.
    pub further: Vec<ExtraLink>,
    /// Its checks in the current run.
    pub checks: Vec<Tracker>,
    /// Why the last step failed.
    pub message: Option<String>,
    /// The last lines of a program that ended badly.
    pub exit_lines: Vec<String>,
    /// A worker looks after it.
    pub has_worker: bool,
    /// Wakes that worker.
    pub wake: Arc<Notify>,
    /// Its worker is changing what the runtime has of it.
    pub acting: bool,
    /// Counts such changes, so that an observation from before one is not believed after it.
    pub epoch: u64,
    /// Somebody reads its files: nothing is done to it meanwhile. Whether it is held still for that.
    pub held: Option<bool>,
    /// Heavy work about it has begun.
    pub work_started: bool,
    /// Counts its runs under this agent.
    pub run: u64,
    /// Processes of it that were killed for want of memory.
    pub oom_kills: u64,
    /// This main process has a mount of a share or pool that has since been replaced.
    pub stale_mount_pid: Option<u32>,
    saved: Option<PodRecord>,
    /// The disk did not take its record.
    unwritten: bool,
    /// Starts lost in a row.
    pub failures: u32,
    began: Option<Instant>,
    passed: bool,
    /// Why a probe has it started again.
    restart_reason: Option<String>,
    restart: Backoff,
    restart_at: Option<Instant>,
    retry: Option<Retry>,
    attempt: Attempt,
    drain: Option<DrainWatch>,
    exit: watch::Sender<Option<i32>>,
}

/// What the newest step began with. A failure says nothing about orders that arrived while the step ran.
#[derive(Default)]
struct Attempt {
    /// The count of restarts that had been asked for.
    requested_restarts: Option<u32>,
    /// The step's inputs have changed since it began.
    is_outdated: bool,
}

struct Retry {
    step: Discriminant<Step>,
    /// None: at once.
    at: Option<Instant>,
    backoff: Backoff,
}

#[derive(Clone, Copy)]
struct DrainWatch {
    began: Instant,
    idle_since: Option<Instant>,
    last_count: Instant,
}

impl Pod {
    /// A pod nothing is known of but its record.
    pub fn new(record: PodRecord) -> Self {
        Self {
            record,
            status: None,
            linked: false,
            netns: None,
            address: None,
            further: Vec::new(),
            checks: Vec::new(),
            message: None,
            exit_lines: Vec::new(),
            has_worker: false,
            wake: Arc::default(),
            acting: false,
            epoch: 0,
            held: None,
            work_started: false,
            run: 0,
            oom_kills: 0,
            stale_mount_pid: None,
            saved: None,
            unwritten: false,
            failures: 0,
            began: None,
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

    /// Follows how its program ended: None while it has not, -1 when nobody knows. Outlives the pod.
    pub fn subscribe_exit(&self) -> watch::Receiver<Option<i32>> {
        self.exit.subscribe()
    }

    /// A pod whose record is on disk.
    pub fn from_saved(record: PodRecord) -> Self {
        Self { saved: Some(record.clone()), ..Self::new(record) }
    }

    /// Its record has to be written.
    pub fn needs_save(&self) -> bool {
        self.saved.as_ref() != Some(&self.record)
    }

    /// This record has been written; or not, and then it is owed.
    pub fn mark_saved(&mut self, record: PodRecord, written: bool) {
        (self.saved, self.unwritten) = (Some(record), !written);
    }

    /// A step begins, when `asked` restarts have been asked for.
    pub const fn start_attempt(&mut self, requested_restarts: Option<u32>) {
        self.attempt = Attempt { requested_restarts, is_outdated: false };
    }

    /// Has a failed step tried again without a pause. This also holds for a step that is under way and fails later.
    pub fn retry_now(&mut self) {
        self.attempt.is_outdated = true;
        if let Some(retry) = &mut self.retry {
            (retry.at, retry.backoff) = (None, Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1));
        }
    }

    /// A former agent has started it.
    pub fn adopt(&mut self) {
        let record = &mut self.record;
        record.starts = if record.starting { record.starts.saturating_add(1) } else { record.starts.max(1) };
        (record.starting, record.halted, record.failed) = (false, false, None);
    }

    /// Its checks passed when a former agent looked last.
    pub fn was_healthy_before_adoption(&self) -> bool {
        self.run == 0 && self.saved.as_ref().is_some_and(|record| record.healthy)
    }

    /// It is about to be started, and this is on its way to the disk.
    pub fn on_starting(&mut self, record: &PodRecord) {
        self.record = record.clone();
        self.saved = Some(record.clone());
    }

    /// It has been started.
    pub fn on_started(&mut self, checks: Vec<Tracker>, status: PodStatus, now: Instant) {
        self.record.starting = false;
        self.record.starts = self.record.starts.saturating_add(1);
        self.oom_kills = 0;
        self.status = Some(status.clone());
        self.start_run(checks, now, Duration::ZERO);
        self.update_status(Some(status), now);
    }

    /// A probe has it stopped, to be started again, and this is on its way to the disk.
    pub fn on_restarting(&mut self, record: &PodRecord) {
        self.on_starting(record);
        self.restart_reason = health::restart_reason(&self.checks);
    }

    /// It is held still, or goes on.
    pub fn set_frozen(&mut self, frozen: bool) {
        if let Some(status) = &mut self.status {
            status.state = if frozen { PodState::Frozen } else { PodState::Running };
        }
    }

    /// It cannot be started, whatever happens: only a restart that is asked for after the step began is another try.
    pub fn fail_permanently(&mut self, failure: Failure) {
        let (record, code) = (&mut self.record, failure.exit_code.unwrap_or(-1));
        (record.asked, record.halted, record.starting) = (self.attempt.requested_restarts, false, false);
        self.message = None;
        record.failed = Some(failure);
        self.exit.send_replace(Some(code));
    }

    /// Its programs are there, moving or held still.
    pub fn is_up(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state != PodState::Stopped)
    }

    /// Whether its checks pass. While some of its containers wait for others, it is starting, unless it fails already.
    pub fn health(&self) -> Health {
        let complete = self.status.as_ref().is_some_and(PodStatus::all_started);
        match health::pod_health(&self.checks) {
            _ if !self.is_up() => Health::Starting,
            Health::Healthy | Health::Unready if !complete => Health::Starting,
            verdict => verdict,
        }
    }

    /// Who waits for whom in it, as long as somebody does.
    pub fn waiting_containers(&self) -> impl Iterator<Item = (&Name, &StartDependency)> {
        let turns = self.status.iter().flat_map(|status| &status.turns);
        turns.filter_map(|(name, turn)| if let StartState::After(after) = turn { Some((name, after)) } else { None })
    }

    /// A container that is healthy, which others wait for. One without checks is so as soon as it has begun.
    pub fn healthy_dependency(&self) -> Option<Name> {
        let status = self.status.as_ref()?;
        let awaited = self.waiting_containers().map(|(_, after)| after).filter(|after| after.is == Condition::Healthy);
        let mut begun = awaited.map(|after| &after.name).filter(|name| status.has_started(name));
        begun.find(|name| health::is_healthy(&self.checks, name)).cloned()
    }

    /// The checks of containers that began after the first count from then on.
    fn refresh_health(&mut self) {
        if let Some(status) = &self.status {
            health::update_start_offsets(&mut self.checks, status);
        }
        self.record.healthy = self.health() == Health::Healthy;
    }

    /// Time since the current run began.
    pub fn age(&self, now: Instant) -> Duration {
        self.began.map_or(Duration::ZERO, |began| now.saturating_duration_since(began))
    }

    /// A run began so long ago.
    pub fn start_run(&mut self, checks: Vec<Tracker>, now: Instant, age: Duration) {
        self.run += 1;
        self.exit.send_replace(None);
        self.began = Some(now.checked_sub(age).unwrap_or(now));
        self.passed = health::all_passing(&checks);
        self.checks = checks;
        self.refresh_health();
        self.message = None;
        self.drain = None;
    }

    /// The run was ended by us: not a failure of its program.
    pub const fn mark_stopped_deliberately(&mut self) {
        self.began = None;
    }

    /// Takes what the runtime says. When a run ended by itself, decides how long to wait before the next.
    pub fn update_status(&mut self, status: Option<PodStatus>, now: Instant) {
        self.status = status;
        if self.is_up() {
            self.refresh_health();
            return;
        }
        if let Some(status) = &self.status {
            self.exit.send_replace(Some(status.exit_code.unwrap_or(-1)));
        }
        self.record.healthy = false;
        if let Some(began) = self.began.take() {
            self.on_exit(now.saturating_duration_since(began), now);
        }
    }

    fn on_exit(&mut self, lasted: Duration, now: Instant) {
        // What a probe has ended was in trouble, however long it ran.
        let steady = lasted >= STABLE_RUN_TIME && self.restart_reason.is_none();
        if steady {
            self.restart.reset();
        }
        self.failures = if steady || self.passed { 0 } else { self.failures.saturating_add(1) };
        self.restart_at = Some(now + self.restart.next_delay());
        self.message = self.restart_reason.take();
    }

    /// A check's verdict changed.
    pub fn on_health_change(&mut self) {
        self.record.healthy = self.health() == Health::Healthy;
        if self.is_up() && health::all_passing(&self.checks) {
            (self.passed, self.failures) = (true, 0);
        }
    }

    /// A step failed: when to try it again.
    pub fn on_step_failed(&mut self, step: &Step, why: String, now: Instant) {
        let kind = discriminant(step);
        let mut backoff = match self.retry.take() {
            Some(retry) if retry.step == kind => retry.backoff,
            _ => Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1),
        };
        let at = (!self.attempt.is_outdated).then(|| now + backoff.next_delay());
        self.retry = Some(Retry { step: kind, at, backoff });
        self.message = Some(why);
        if *step == Step::Run {
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// A step worked.
    pub fn on_step_succeeded(&mut self, step: &Step) {
        if self.has_failed(step) {
            (self.retry, self.message) = (None, None);
        }
    }

    /// Connections were counted; `None`: they could not be.
    pub fn record_connections(&mut self, connections: Option<u32>, now: Instant) {
        let before = self.drain.unwrap_or(DrainWatch { began: now, idle_since: None, last_count: now });
        let idle_since = (connections == Some(0)).then(|| before.idle_since.unwrap_or(now));
        self.drain = Some(DrainWatch { idle_since, last_count: now, ..before });
    }

    /// Its record, which the disk did not take, is to be written again. False: there is none.
    pub fn requeue_failed_write(&mut self) -> bool {
        let owed = std::mem::take(&mut self.unwritten);
        if owed {
            self.saved = None;
        }
        owed
    }

    /// Left of the pause before its program is started again.
    pub fn restart_delay(&self, now: Instant) -> Option<Duration> {
        self.restart_at.filter(|at| *at > now).map(|at| at - now)
    }

    /// A step of it has failed and will be tried again.
    pub const fn is_retrying(&self) -> bool {
        self.retry.is_some()
    }

    /// This step has failed, and has not worked since.
    pub fn has_failed(&self, step: &Step) -> bool {
        self.retry.as_ref().is_some_and(|retry| retry.step == discriminant(step))
    }

    /// How long this step, which has failed, is not to be tried yet.
    pub fn retries_in(&self, step: &Step, now: Instant) -> Option<Duration> {
        let retry = self.retry.as_ref().filter(|retry| retry.step == discriminant(step));
        retry?.at.filter(|at| *at > now).map(|at| at - now)
    }

    /// How far its namespace and link are.
    pub fn link(&self) -> LinkState {
        match (&self.netns, self.linked) {
            (Some(_), _) => LinkState::Ready,
            (None, true) => LinkState::Unverified,
            (None, false) => LinkState::Absent,
        }
    }

    /// How its drain goes, once begun.
    pub fn drain_progress(&self, now: Instant) -> Option<DrainProgress> {
        let since = |at: Instant| now.saturating_duration_since(at);
        self.drain.map(|watch| DrainProgress {
            elapsed: since(watch.began),
            quiet: watch.idle_since.map_or(Duration::ZERO, since),
            since_count: since(watch.last_count),
        })
    }
}
