//! The parent of the daemon's processes: starts them, starts again what dies, and ends with all of them.
//!
//! *Invariant:* no child outlives the supervisor, however it ends. What the children themselves let go (shims of containers)
//! belongs to the machine's first process and is none of our business.
//!
//! Without an async runtime, so that it stays small and has little to die of.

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
        unix::{fs::OpenOptionsExt as _, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// The first pause before a dead child is started again.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(20);
/// The longest such pause.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(2);
/// A child that lived this long begins again with the first pause.
const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// How long children may take to end before they are killed.
const GRACE: Duration = Duration::from_secs(10);
/// How long killed children may take to be gone.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// A log longer than this, in bytes, is put aside. One old one is kept.
const MAX_LOG_BYTES: u64 = 10 * 1024 * 1024;
/// What the C library may keep of memory that a child has given back. By default each thread has a heap and a store of its own, for
/// blocks of up to 1 KiB; an agent has some twenty threads that do this today and that tomorrow, and would fill all of these for days.
const MALLOC_TUNABLES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.arena_max=2:glibc.malloc.tcache_max=256");
/// How often logs are measured.
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A process to keep alive.
#[derive(Clone, Debug)]
pub struct Child {
    /// What it is called; also the name of its log.
    pub name: &'static str,
    /// Program and arguments.
    pub argv: Vec<OsString>,
}

/// Why children cannot be supervised at all.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    /// Nothing to run.
    #[error("the command line of {0} is empty")]
    Empty(&'static str),
    /// Logs have no place.
    #[error("cannot make the log directory {path}: {source}")]
    LogDir {
        /// Where.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Signals or descriptors cannot be waited for.
    #[error("cannot wait for signals: {0}")]
    Wait(#[from] nix::Error),
    /// Even SIGKILL did not end it.
    #[error("{0} does not end")]
    Unkillable(&'static str),
}

/// Runs the children until SIGTERM or SIGINT, starting again each that ends; then ends them all: SIGTERM, ten seconds, SIGKILL.
/// Their output is appended to `<log_dir>/<name>.log`.
///
/// Must be called on the main thread, before any other is started: children are tied to the thread that starts them, and
/// signals must be blocked on all. A child that cannot be started is tried again like one that died.
///
/// # Errors
/// An empty command line, no log directory, no means to wait; or a child that cannot even be killed.
pub fn supervise(children: Vec<Child>, log_dir: &Path) -> Result<(), SupervisorError> {
    if let Some(empty) = children.iter().find(|child| child.argv.is_empty()) {
        return Err(SupervisorError::Empty(empty.name));
    }
    fs::create_dir_all(log_dir).map_err(|source| SupervisorError::LogDir { path: log_dir.to_owned(), source })?;
    let stop = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]);
    stop.thread_block()?;
    let signals = SignalFd::with_flags(&stop, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let mut slots: Vec<Slot> = children.into_iter().map(|child| Slot::new(child, log_dir)).collect();
    let ran = run(&mut slots, &signals);
    ran.and(stop_all(&mut slots))
}

/// Until told to stop.
fn run(slots: &mut [Slot], signals: &SignalFd) -> Result<(), SupervisorError> {
    let mut measured = base::env::instant();
    loop {
        let now = base::env::instant();
        slots.iter_mut().for_each(|slot| slot.poll(now));
        if now.duration_since(measured) >= LOG_CHECK_INTERVAL {
            slots.iter().for_each(|slot| rotate_log(&slot.log));
            measured = now;
        }
        reap_orphans(slots)?;
        if wait(slots, Some(signals), next_wakeup(slots, now))? && signals.read_signal()?.is_some() {
            return Ok(());
        }
    }
}

/// How long nothing has to be done.
fn next_wakeup(slots: &[Slot], now: Instant) -> Duration {
    let next = slots.iter().filter_map(|slot| match slot.state {
        State::Waiting(until) => Some(until.saturating_duration_since(now)),
        State::Running(_) => None,
    });
    // Poll counts whole milliseconds: rounded up, so as not to look too early again and again.
    next.min().map_or(LOG_CHECK_INTERVAL, |next| next.min(LOG_CHECK_INTERVAL) + Duration::from_millis(1))
}

/// Waits for the end of a child, or a signal; whether it was a signal.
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

/// As the first process of a container everybody's orphans are ours, to be reaped only.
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

/// Ends all that run: asks, waits, kills.
fn stop_all(slots: &mut [Slot]) -> Result<(), SupervisorError> {
    for (signal, limit) in [(Signal::SIGTERM, GRACE), (Signal::SIGKILL, KILL_TIMEOUT)] {
        for pid in slots.iter().filter_map(Slot::pid) {
            // One that ended meanwhile is not yet reaped, so the number still means it.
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

/// A child and what it has come to.
struct Slot {
    child: Child,
    log: PathBuf,
    backoff: Backoff,
    state: State,
}

enum State {
    Running(Running),
    /// To be started at this time.
    Waiting(Instant),
}

struct Running {
    process: std::process::Child,
    /// Becomes readable when the process ends (pidfd_open(2)).
    handle: OwnedFd,
    since: Instant,
}

impl Slot {
    fn new(child: Child, log_dir: &Path) -> Self {
        let log = log_dir.join(format!("{}.log", child.name));
        let backoff = Backoff::new(MIN_RESTART_DELAY, MAX_RESTART_DELAY);
        Self { child, log, backoff, state: State::Waiting(base::env::instant()) }
    }

    fn pid(&self) -> Option<Pid> {
        match &self.state {
            State::Running(running) => Some(Pid::from_raw(running.process.id().cast_signed())),
            State::Waiting(_) => None,
        }
    }

    /// Notices its end, and starts it when it is time.
    fn poll(&mut self, now: Instant) {
        if let State::Running(running) = &mut self.state
            && let Some(how) = exit_description(&mut running.process)
        {
            self.on_exit(&how, now);
        }
        if let State::Waiting(until) = self.state
            && until <= now
        {
            match self.start(now) {
                Ok(running) => self.state = State::Running(running),
                Err(error) => self.on_start_error(&error, now),
            }
        }
    }

    fn on_exit(&mut self, how: &str, now: Instant) {
        if let State::Running(running) = &self.state
            && now.duration_since(running.since) >= STABLE_RUN_TIME
        {
            self.backoff.reset();
        }
        self.schedule_restart(how, now);
    }

    fn on_start_error(&mut self, error: &io::Error, now: Instant) {
        self.schedule_restart(&format!("cannot be started: {error}"), now);
    }

    fn schedule_restart(&mut self, why: &str, now: Instant) {
        let pause = self.backoff.next_delay();
        tracing::warn!(child = self.child.name, why, pause_ms = pause.as_millis(), "child ended: starting it again");
        self.state = State::Waiting(now + pause);
    }

    /// While ending: no more starting again.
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
        // On a disk that has not even room for a name it runs all the same, and says nothing.
        let log = File::options().create(true).append(true).mode(0o600).open(&self.log);
        let log = log.or_else(|_| File::options().write(true).open("/dev/null"))?;
        let (program, args) = self.child.argv.split_first().ok_or_else(|| io::Error::other("empty command line"))?;
        let mut command = Command::new(program);
        // A group of its own, so that Ctrl-C reaches only the supervisor, which then ends everybody in order.
        command.args(args).process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.env(MALLOC_TUNABLES.0, MALLOC_TUNABLES.1);
        for variable in crate::processes::systemd_notify::VARIABLES {
            command.env_remove(variable);
        }
        let parent = Pid::this();
        // SAFETY: only system calls that are allowed between fork and exec.
        unsafe { command.pre_exec(move || die_with_parent(parent)) };
        let mut process = command.spawn()?;
        match open_pidfd(process.id()) {
            Ok(handle) => Ok(Running { process, handle, since: now }),
            Err(error) => {
                process.kill().and_then(|()| process.wait())?;
                Err(error)
            }
        }
    }
}

/// How it ended, if it has. That somebody else has reaped it means so, too.
fn exit_description(process: &mut std::process::Child) -> Option<String> {
    match process.try_wait() {
        Ok(status) => status.map(|status| status.to_string()),
        Err(error) => Some(error.to_string()),
    }
}

/// Describes the end of a child that `waitpid` reported, in the words of [`ended`].
fn describe_wait_status(status: WaitStatus) -> String {
    match status {
        WaitStatus::Signaled(_, signal, _) => format!("signal: {} ({signal})", signal as i32),
        WaitStatus::Exited(_, code) => format!("exit status: {code}"),
        other => format!("{other:?}"),
    }
}

/// In the child: die with the parent, which may have died before this was said; and take signals again.
fn die_with_parent(parent: Pid) -> io::Result<()> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    if getppid() != parent {
        return Err(nix::Error::ESRCH.into());
    }
    SigSet::empty().thread_set_mask().map_err(Into::into)
}

fn open_pidfd(pid: u32) -> io::Result<OwnedFd> {
    // SAFETY: pidfd_open(2) takes two numbers and gives a new descriptor or -1.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    match i32::try_from(fd) {
        // SAFETY: the kernel just gave us this descriptor.
        Ok(fd) if fd >= 0 => Ok(unsafe { OwnedFd::from_raw_fd(fd) }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Copies a log that has grown too long to `<log>.1` and empties it: whoever writes to its end goes on at the beginning. Without room
/// for the copy it is emptied all the same.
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
