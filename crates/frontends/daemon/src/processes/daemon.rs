//! The `roost daemon` process, which supervises the agent, the manager and the store. This module also has the start-up code that
//! the manager and the agent share.

use crate::{
    binaries::{launch::Launcher, selection::Directory},
    config::{self, Config},
    processes::{
        logging::LogWriter,
        memory,
        supervisor::{self, Child},
    },
};
use api::{Error, Result, path};
use base::supervise::Scope;
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    sys::{
        resource::{Resource, getrlimit, setrlimit},
        signal::{SigSet, kill},
    },
    unistd::Pid,
};
use std::{ffi::OsString, fs, future::Future, os::unix::fs::OpenOptionsExt as _, path::Path, time::Duration};
use tokio::signal::unix::{SignalKind, signal};

/// The number of Tokio worker threads in each process. It is enough for one machine's work, and low to save memory.
const WORKER_THREADS: usize = 2;
/// The stack size of each thread, enough to copy the deepest directory tree. It is smaller than a huge page, so only the part in
/// use takes memory.
const STACK_SIZE: usize = 1984 * 1024;
/// The maximum number of blocking threads. It exceeds the sum of all limits on blocking work (pod stops, archives, uploads,
/// images), so that one kind cannot starve another. Threads exist only while they are needed.
const MAX_BLOCKING_THREADS: usize = 512;
/// How long a process waits at shutdown for blocking work to finish. Such work must not keep a failed process alive.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Sets up logging and a Tokio runtime, then runs `part` until it returns or the process receives SIGTERM or SIGINT.
pub fn serve<F, Fut>(name: &'static str, part: F) -> Result<()>
where
    F: FnOnce(Scope) -> Fut,
    Fut: Future<Output = Result<()>> + Send + 'static,
{
    start_logging();
    raise_open_file_limit();
    memory::start_trimming();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_stack_size(STACK_SIZE)
        .thread_name(name)
        .enable_all()
        .build()
        .map_err(|error| Error::failed(format!("the {name} cannot start: {error}")))?;
    let ended = runtime.block_on(async {
        let scope = Scope::new();
        let running = part(scope.clone());
        let (inner, ending) = (scope.clone(), scope.clone());
        inner.component(name, async move { running.await.map_err(|error| describe(&error)) });
        let mut terminate = signal(SignalKind::terminate()).map_err(|error| Error::failed(error.to_string()))?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| Error::failed(error.to_string()))?;
        tokio::select! {
            _ = terminate.recv() => ending.stop(),
            _ = interrupt.recv() => ending.stop(),
            () = ending.stopping() => {}
        }
        scope.join().await.map_err(|why| Error::failed(format!("the {name} ended: {why}")))
    });
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    ended
}

/// Sends this process's log to standard error.
fn start_logging() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("ROOST_LOG").unwrap_or_else(|_| "info".into());
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .with_writer(|| LogWriter)
        .log_internal_errors(false)
        .try_init();
}

/// Raises the limit on open files to the hard limit. Each client stream uses several descriptors, and the usual 1024 exists only
/// for programs that call `select`.
pub fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "the number of files that may be open cannot be raised");
    }
}

/// Returns an error with its details on one line.
pub fn describe(error: &Error) -> String {
    if error.details.is_empty() { error.message.clone() } else { format!("{} ({})", error.message, error.details.join("; ")) }
}

/// The daemon's lock file in the state directory. Its lock shows whether a daemon is running, and with which pid.
///
/// The file is empty, so that it works on a full disk. It is not in `/run`, which other programs clean: if it were deleted, a
/// second daemon could start, and `roost down` would miss the first.
pub const LOCK_FILE: &str = "daemon.lock";

/// Runs the child processes that this server's role needs, and restarts them when they exit.
pub fn run() -> Result<()> {
    let config = config::require()?;
    config::create_private_dir(Path::new(path::RUN_DIR))?;
    // Other processes may send the signal as soon as the lock is taken.
    let blocked = SigSet::from_iter([supervisor::RELOAD]).thread_block();
    blocked.map_err(|error| Error::failed(format!("cannot block a signal: {error}")))?;
    let _lock = lock()?;
    start_logging();
    if let Err(error) = runtime::reserve_for_daemon() {
        tracing::warn!(%error, "Roost has no reserved share of CPU and memory, so busy containers can slow it down");
    }
    let own =
        std::env::current_exe().map_err(|error| Error::failed(format!("this program's own path cannot be found: {error}")))?;
    let logs = config::state_path("log");
    config::create_private_dir(&logs)?;
    crate::processes::systemd_notify::start().map_err(|error| Error::failed(format!("cannot report to systemd: {error}")))?;
    let mut launcher = Launcher::new(Directory::default(), &own)?;
    let wanted = |exits| {
        let program = launcher.program(exits, base::env::instant());
        config::load_any_format().map(|config| children(&program, &config))
    };
    supervisor::supervise(children(&own, &config), &logs, wanted, crate::processes::shutdown::stop_containers_if_due)
        .map_err(|error| Error::from_chain(api::Kind::Failed, "the daemon ended", &error))
}

fn children(program: &Path, config: &Config) -> Vec<Child> {
    let child = |name: &'static str, settings: String| Child { name, argv: vec![program.into(), OsString::from(name)], settings };
    let member = config.member.as_ref();
    let copy = member.map(|member| format!("{} {}", member.directory, member.trusted)).unwrap_or_default();
    let store =
        member.filter(|member| member.rejected.is_none()).map(|member| child("store", format!("{copy} {}", member.address)));
    let manager = config.manager.then(|| child("manager", copy));
    [store, manager, Some(child("agent", String::new()))].into_iter().flatten().collect()
}

/// Tells the daemon, if one is running, that the configuration has changed.
pub fn reload() {
    // A daemon in another pid namespace has the pid 0 here.
    if let Some(pid) = running_pid().filter(|pid| *pid > 0) {
        let _ = kill(Pid::from_raw(pid), supervisor::RELOAD);
    }
}

fn lock() -> Result<fs::File> {
    let path = config::state_path(LOCK_FILE);
    let failed = |error: std::io::Error| Error::failed(format!("cannot lock {}: {error}", path.display()));
    let file = fs::OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path).map_err(failed)?;
    match fcntl(&file, FcntlArg::F_SETLK(&whole_file_lock())) {
        Ok(_) => Ok(file),
        Err(Errno::EACCES | Errno::EAGAIN) => Err(Error::conflict("Roost runs on this machine already")),
        Err(error) => Err(failed(error.into())),
    }
}

/// Returns a write lock on a whole file (`fcntl_locking(2)`). Child processes do not inherit this kind of lock, and the kernel
/// reports its owner's pid.
fn whole_file_lock() -> libc::flock {
    libc::flock { l_type: libc::F_WRLCK as i16, l_whence: libc::SEEK_SET as i16, l_start: 0, l_len: 0, l_pid: 0 }
}

/// Returns the pid of the daemon on this machine, if one is running.
pub fn running_pid() -> Option<i32> {
    lock_owner(&config::state_path(LOCK_FILE))
}

/// Returns the pid of the daemon that holds this lock file, if any.
pub fn lock_owner(lock: &Path) -> Option<i32> {
    let file = fs::File::open(lock).ok()?;
    let mut found = whole_file_lock();
    fcntl(&file, FcntlArg::F_GETLK(&mut found)).ok()?;
    (i32::from(found.l_type) != libc::F_UNLCK).then_some(found.l_pid)
}
