//! The supervisor of the daemon's child processes. It starts them, restarts any that exits, and stops them all at shutdown.
//! The set of children can change while it runs.
//!
//! *Invariant:* no child outlives the supervisor, however the supervisor exits. Processes that the children detach, such as
//! container shims, are adopted by init and are not supervised.
//!
//! It uses no async runtime, so that it stays small and has few ways to fail.

use base::backoff::Backoff;
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        prctl,
        signal::{SigSet, Signal, kill},
        signalfd::{SfdFlags, SignalFd},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, getppid},
};
use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    os::{
        fd::{AsFd, FromRawFd, OwnedFd},
        unix::{
            fs::OpenOptionsExt as _,
            process::{CommandExt, ExitStatusExt as _},
        },
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// The initial delay before a child that has exited is restarted.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(20);
/// The maximum delay before a child is restarted.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(2);
/// A child that has run this long has its restart delay reset to the initial value.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// Like [`STABLE_RUN_TIME`], for a child that exits with 0 in order to be restarted, or that is killed from outside.
const CLEAN_RUN_TIME: Duration = Duration::from_millis(500);
/// The signal that makes the supervisor check which children are wanted. It is not SIGHUP, which must end a daemon in the
/// foreground when its terminal closes.
pub const RELOAD: Signal = Signal::SIGUSR1;
/// The signal with which an init system other than systemd ends the daemon at a shutdown of the machine.
pub const SHUT_DOWN: Signal = Signal::SIGPWR;
/// How long a child that is no longer wanted may take to exit. It is short, because its replacement waits.
const REPLACE_GRACE: Duration = Duration::from_secs(2);
/// How long children may take to exit after SIGTERM before they are killed.
const GRACE: Duration = Duration::from_secs(10);
/// How long to wait for children to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// The size in bytes above which a log is rotated. One previous log is kept.
const MAX_LOG_BYTES: u64 = 10 * 1024 * 1024;
/// The environment variable that limits how much freed memory glibc retains in a child. By default each thread has its own arena,
/// and a cache for blocks of up to 1 KiB. An agent has about twenty threads whose work varies, so those arenas and caches would
/// keep growing for days.
const MALLOC_TUNABLES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.arena_max=2:glibc.malloc.tcache_max=256");
/// How often the size of each log is checked.
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A child process that the supervisor keeps running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Child {
    /// The child's name, which is also the name of its log file.
    pub name: &'static str,
    /// The program and its arguments.
    pub argv: Vec<OsString>,
    /// Identifies the settings that the child reads when it starts. The child is restarted when this changes.
    pub settings: String,
}

/// An error that prevents the supervisor from working at all.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    /// The named child has an empty command line.
    #[error("the command line of {0} is empty")]
    Empty(&'static str),
    /// The log directory cannot be created.
    #[error("cannot create the log directory {path}: {source}")]
    LogDir { path: PathBuf, source: io::Error },
    /// Waiting for signals or for a child's exit failed.
    #[error("cannot wait for signals: {0}")]
    Wait(#[from] nix::Error),
    /// The named child did not exit even after SIGKILL.
    #[error("{0} does not end")]
    Unkillable(&'static str),
}

/// Runs the children and restarts each one that exits or cannot be started. On SIGTERM, SIGINT or [`SHUT_DOWN`], it calls
/// `before_stop` with that signal. It then sends the children SIGTERM, and SIGKILL after ten seconds. Their output is appended to `<log_dir>/<name>.log`.
///
/// `reload` returns the children that are wanted now, or `None` to keep them. It is called on [`RELOAD`] and after every exit, so
/// a change takes effect even if the child that made it died before sending the signal. It is also called once a minute. Its
/// argument is the most exits of any child since that child last changed.
///
/// Call this on the main thread before any other thread is started. A child is killed when the thread that started it exits, and
/// the signals must be blocked on all threads.
///
/// # Errors
/// Fails if a command line is empty, the log directory cannot be created, waiting fails, or a child cannot be killed.
pub fn supervise(
    children: Vec<Child>,
    log_dir: &Path,
    reload: impl FnMut(u32) -> Option<Vec<Child>>,
    before_stop: impl FnOnce(Signal),
) -> Result<(), SupervisorError> {
    if let Some(empty) = children.iter().find(|child| child.argv.is_empty()) {
        return Err(SupervisorError::Empty(empty.name));
    }
    fs::create_dir_all(log_dir).map_err(|source| SupervisorError::LogDir { path: log_dir.to_owned(), source })?;
    let handled = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, SHUT_DOWN, RELOAD]);
    handled.thread_block()?;
    let signals = SignalFd::with_flags(&handled, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let mut slots: Vec<Slot> = children.into_iter().map(|child| Slot::new(child, log_dir)).collect();
    let ran = run(&mut slots, &signals, log_dir, reload).map(before_stop);
    ran.and(stop_all(&mut slots))
}

/// Runs the supervision loop until a signal ends it, and returns that signal.
fn run(
    slots: &mut Vec<Slot>,
    signals: &SignalFd,
    log_dir: &Path,
    mut reload: impl FnMut(u32) -> Option<Vec<Child>>,
) -> Result<Signal, SupervisorError> {
    let mut measured = base::env::instant();
    loop {
        let now = base::env::instant();
        if let Some(wanted) = reload(slots.iter().filter(|slot| slot.is_wanted).map(|slot| slot.exits).max().unwrap_or(0)) {
            set_children(slots, wanted, log_dir, now);
        }
        slots.iter_mut().for_each(|slot| slot.poll(now));
        if now.duration_since(measured) >= LOG_CHECK_INTERVAL {
            slots.iter().for_each(|slot| rotate_log(&slot.log));
            measured = now;
        }
        // Without systemd, this file is the supervisor's own standard error.
        rotate_log(&log_dir.join("daemon.log"));
        reap_orphans(slots)?;
        if wait(slots, Some(signals), next_wakeup(slots, now))?
            && let Some(signal) = signals.read_signal()?.filter(|signal| signal.ssi_signo != RELOAD as u32)
        {
            return Ok(Signal::try_from(signal.ssi_signo.cast_signed())?);
        }
    }
}

/// Adds the new children, and starts to stop those that have changed or are no longer wanted.
fn set_children(slots: &mut Vec<Slot>, wanted: Vec<Child>, log_dir: &Path, now: Instant) {
    for slot in slots.iter_mut() {
        slot.replace(wanted.iter().find(|child| child.name == slot.child.name), now);
    }
    for child in wanted {
        if !slots.iter().any(|slot| slot.child.name == child.name) {
            slots.push(Slot::new(child, log_dir));
        }
    }
}

/// Returns how long the loop may sleep until the next restart, kill or log check is due.
fn next_wakeup(slots: &[Slot], now: Instant) -> Duration {
    let next = slots.iter().filter_map(|slot| match &slot.state {
        State::Waiting(until) => slot.is_wanted.then_some(*until),
        State::Running(running) => running.kill_at,
    });
    let next = next.map(|due| due.saturating_duration_since(now));
    // `poll` counts whole milliseconds. Round up, so that the loop does not repeatedly wake too early.
    next.min().map_or(LOG_CHECK_INTERVAL, |next| next.min(LOG_CHECK_INTERVAL) + Duration::from_millis(1))
}

/// Waits up to `limit` for a child to exit or a signal to arrive. Returns whether a signal arrived.
fn wait(slots: &[Slot], signals: Option<&SignalFd>, limit: Duration) -> Result<bool, SupervisorError> {
    let ends = slots.iter().filter_map(|slot| match &slot.state {
        State::Running(running) => Some(running.handle.as_fd()),
        State::Waiting(_) => None,
    });
    let sources = signals.iter().map(|signals| signals.as_fd()).chain(ends);
    let mut sources: Vec<PollFd> = sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    match poll(&mut sources, PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX)) {
        Ok(_) | Err(nix::Error::EINTR) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(signals.is_some() && sources.first().and_then(PollFd::any).unwrap_or(false))
}

/// Reaps orphaned processes if the supervisor is PID 1, as in a container, where it inherits all of them.
fn reap_orphans(slots: &mut [Slot]) -> Result<(), SupervisorError> {
    if std::process::id() != 1 {
        return Ok(());
    }
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(nix::Error::ECHILD) => return Ok(()),
            Ok(status) => {
                let own = slots.iter_mut().find(|slot| slot.pid().is_some() && slot.pid() == status.pid());
                own.into_iter().for_each(|slot| slot.on_exit(&describe_wait_status(status), base::env::instant()));
            }
            Err(nix::Error::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Stops all running children with SIGTERM, and with SIGKILL after the grace period.
fn stop_all(slots: &mut [Slot]) -> Result<(), SupervisorError> {
    for (signal, limit) in [(Signal::SIGTERM, GRACE), (Signal::SIGKILL, KILL_TIMEOUT)] {
        for pid in slots.iter().filter_map(Slot::pid) {
            // A child that has exited meanwhile is not reaped yet, so its pid cannot have been reused.
            let _ = kill(pid, signal);
        }
        let deadline = base::env::instant() + limit;
        while slots.iter_mut().any(Slot::still_runs) && base::env::instant() < deadline {
            wait(slots, None, deadline.saturating_duration_since(base::env::instant()) + Duration::from_millis(1))?;
        }
    }
    let stays = slots.iter_mut().find_map(|slot| slot.still_runs().then_some(slot.child.name));
    stays.map_or(Ok(()), |name| Err(SupervisorError::Unkillable(name)))
}

/// A supervised child, with its state and restart backoff.
struct Slot {
    child: Child,
    is_wanted: bool,
    log: PathBuf,
    backoff: Backoff,
    exits: u32,
    state: State,
}

enum State {
    Running(Running),
    /// The child is not running, and will be started at this time if it is wanted.
    Waiting(Instant),
}

struct Running {
    process: std::process::Child,
    /// A pidfd (pidfd_open(2)), which becomes readable when the process exits.
    handle: OwnedFd,
    since: Instant,
    /// When the process is killed, if it has been asked to exit.
    kill_at: Option<Instant>,
}

impl Slot {
    fn new(child: Child, log_dir: &Path) -> Self {
        let log = log_dir.join(format!("{}.log", child.name));
        let backoff = Backoff::new(MIN_RESTART_DELAY, MAX_RESTART_DELAY);
        Self { child, is_wanted: true, log, backoff, exits: 0, state: State::Waiting(base::env::instant()) }
    }

    fn pid(&self) -> Option<Pid> {
        match &self.state {
            State::Running(running) => Some(Pid::from_raw(running.process.id().cast_signed())),
            State::Waiting(_) => None,
        }
    }

    /// Asks the process to exit, unless it is the `wanted` child. That child starts after the exit.
    fn replace(&mut self, wanted: Option<&Child>, now: Instant) {
        if wanted == self.is_wanted.then_some(&self.child) {
            return;
        }
        self.is_wanted = wanted.is_some();
        if let Some(child) = wanted {
            self.child = child.clone();
        }
        self.backoff.reset();
        self.exits = 0;
        if let Some(pid) = self.pid() {
            let _ = kill(pid, Signal::SIGTERM);
        }
        match &mut self.state {
            State::Running(running) => running.kill_at = running.kill_at.or(Some(now + REPLACE_GRACE)),
            State::Waiting(until) => *until = now,
        }
    }

    /// Checks whether the child has exited, and kills or starts it if that is due.
    fn poll(&mut self, now: Instant) {
        if let State::Running(running) = &mut self.state
            && running.kill_at.take_if(|due| *due <= now).is_some()
        {
            let _ = running.process.kill();
        }
        if let State::Running(running) = &mut self.state
            && let Some(how) = exit_description(&mut running.process)
        {
            self.on_exit(&how, now);
        }
        if let State::Waiting(until) = self.state
            && until <= now
            && self.is_wanted
        {
            match self.start(now) {
                Ok(running) => self.state = State::Running(running),
                Err(error) => self.on_start_error(&error, now),
            }
        }
    }

    fn on_exit(&mut self, how: &str, now: Instant) {
        if !self.is_wanted {
            tracing::info!(child = self.child.name, how, "child stopped");
            self.state = State::Waiting(now);
            return;
        }
        if let State::Running(running) = &mut self.state {
            let status = running.process.try_wait().ok().flatten();
            let is_clean = status.is_some_and(|status| status.success() || status.signal() == Some(libc::SIGKILL));
            let needed = if is_clean { CLEAN_RUN_TIME } else { STABLE_RUN_TIME };
            if now.duration_since(running.since) >= needed {
                self.backoff.reset();
            }
        }
        self.schedule_restart(how, now);
    }

    fn on_start_error(&mut self, error: &io::Error, now: Instant) {
        self.schedule_restart(&format!("cannot be started: {error}"), now);
    }

    fn schedule_restart(&mut self, why: &str, now: Instant) {
        self.exits = self.exits.saturating_add(1);
        let pause = self.backoff.next_delay();
        tracing::warn!(child = self.child.name, why, pause_ms = pause.as_millis(), "child ended: starting it again");
        self.state = State::Waiting(now + pause);
    }

    /// Whether the child is still running. It is used during shutdown, so it never restarts the child.
    fn still_runs(&mut self) -> bool {
        let now = base::env::instant();
        if let State::Running(running) = &mut self.state
            && let Some(how) = exit_description(&mut running.process)
        {
            tracing::info!(child = self.child.name, how, "child ended");
            self.state = State::Waiting(now);
        }
        matches!(self.state, State::Running(_))
    }

    fn start(&self, now: Instant) -> io::Result<Running> {
        rotate_log(&self.log);
        // If the disk is too full even to create the log, run the child anyway and discard its output.
        let log = File::options().create(true).append(true).mode(0o600).open(&self.log);
        let log = log.or_else(|_| File::options().write(true).open("/dev/null"))?;
        let (program, args) = self.child.argv.split_first().ok_or_else(|| io::Error::other("empty command line"))?;
        let mut command = Command::new(program);
        // Use a separate process group, so that Ctrl-C reaches only the supervisor, which then stops the children in an orderly
        // way.
        command.args(args).process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.env(MALLOC_TUNABLES.0, MALLOC_TUNABLES.1);
        for variable in crate::processes::systemd_notify::VARIABLES {
            command.env_remove(variable);
        }
        let parent = Pid::this();
        // SAFETY: the closure makes only system calls that are allowed between `fork` and `exec`.
        unsafe { command.pre_exec(move || die_with_parent(parent)) };
        let mut process = command.spawn()?;
        match open_pidfd(process.id()) {
            Ok(handle) => Ok(Running { process, handle, since: now, kill_at: None }),
            Err(error) => {
                process.kill().and_then(|()| process.wait())?;
                Err(error)
            }
        }
    }
}

/// Describes how the process exited, or returns `None` while it runs. A process that was reaped elsewhere counts as exited.
fn exit_description(process: &mut std::process::Child) -> Option<String> {
    match process.try_wait() {
        Ok(status) => status.map(|status| status.to_string()),
        Err(error) => Some(error.to_string()),
    }
}

/// Describes an exit that `waitpid` reported, in the same format as [`exit_description`].
fn describe_wait_status(status: WaitStatus) -> String {
    match status {
        WaitStatus::Signaled(_, signal, _) => format!("signal: {} ({signal})", signal as i32),
        WaitStatus::Exited(_, code) => format!("exit status: {code}"),
        other => format!("{other:?}"),
    }
}

/// Runs in the child after `fork`. Arranges for the child to be killed when its parent exits, fails if the parent has already
/// exited, and unblocks all signals.
pub fn die_with_parent(parent: Pid) -> io::Result<()> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    if getppid() != parent {
        return Err(nix::Error::ESRCH.into());
    }
    SigSet::empty().thread_set_mask().map_err(Into::into)
}

fn open_pidfd(pid: u32) -> io::Result<OwnedFd> {
    // SAFETY: pidfd_open(2) takes only integers, and returns a new descriptor or -1.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    match i32::try_from(fd) {
        // SAFETY: the kernel has just returned this descriptor, so nothing else owns it.
        Ok(fd) if fd >= 0 => Ok(unsafe { OwnedFd::from_raw_fd(fd) }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Rotates a log that is too large by copying it to `<log>.1` and truncating it. A writer in append mode continues at the start.
/// The log is truncated even if there is no space for the copy.
fn rotate_log(log: &Path) {
    if !fs::metadata(log).is_ok_and(|meta| meta.len() > MAX_LOG_BYTES) {
        return;
    }
    let old = log.with_extension("log.1");
    if fs::copy(log, &old).is_err() {
        let _ = fs::remove_file(&old);
    }
    if let Err(error) = File::options().write(true).open(log).and_then(|file| file.set_len(0)) {
        tracing::warn!(log = %log.display(), %error, "a long log cannot be emptied");
    }
}

#[cfg(test)]
mod tests;
