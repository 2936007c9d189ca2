//! `roost daemon`: supervises the manager and the agent; and what their processes have in common.

use crate::{
    config,
    processes::{
        logging::LogWriter,
        supervisor::{self, Child},
    },
};
use api::{Error, Result, path};
use base::supervise::Scope;
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    sys::resource::{Resource, getrlimit, setrlimit},
};
use std::{ffi::OsString, fs, future::Future, os::unix::fs::OpenOptionsExt as _, path::Path, time::Duration};
use tokio::signal::unix::{SignalKind, signal};

/// Threads that run a part's tasks. Enough for one machine's work, few for the sake of memory.
const WORKER_THREADS: usize = 2;
/// Stack of each thread: deep enough for the deepest tree that is copied. It is smaller than a huge page, so only what is used takes memory.
const STACK_SIZE: usize = 1536 * 1024;
/// Threads for blocking work at the most: more than all that may wait on one at a time (pods that are stopped, archives, uploads, images),
/// so that none of these holds up the others. Each is there only while it is needed.
const MAX_BLOCKING_THREADS: usize = 512;
/// Blocking work that is under way when a part ends has so long; a part that has failed must not live on because of it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a part until it ends or is asked to by SIGTERM or SIGINT.
pub fn serve<F, Fut>(name: &'static str, part: F) -> Result<()>
where
    F: FnOnce(Scope) -> Fut,
    Fut: Future<Output = Result<()>> + Send + 'static,
{
    start_logging();
    raise_open_file_limit();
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

/// As many files at once as we may: each stream of a person is several, and what is usual (1024) is meant for programs that call select.
fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "the number of files that may be open cannot be raised");
    }
}

fn describe(error: &Error) -> String {
    if error.details.is_empty() { error.message.clone() } else { format!("{} ({})", error.message, error.details.join("; ")) }
}

/// The file whose lock says that a daemon runs, and which; in the state directory. It is empty, so that a full disk is not in the way, and
/// not in `/run`, where others tidy up: without it a second daemon would start beside the first, and `roost down` would not find that.
pub const LOCK_FILE: &str = "daemon.lock";

/// Runs the parts this machine needs, and starts again what dies.
pub fn run() -> Result<()> {
    let config = config::require()?;
    config::create_private_dir(Path::new(path::RUN_DIR))?;
    let _lock = lock()?;
    start_logging();
    let own =
        std::env::current_exe().map_err(|error| Error::failed(format!("this program's own path cannot be found: {error}")))?;
    let child = |name: &'static str| Child { name, argv: vec![own.clone().into_os_string(), OsString::from(name)] };
    let mut children = Vec::new();
    if config.manager {
        children.push(child("manager"));
    }
    children.push(child("agent"));
    let logs = config::state_path("log");
    config::create_private_dir(&logs)?;
    crate::processes::systemd_notify::start(config.manager)
        .map_err(|error| Error::failed(format!("cannot report to systemd: {error}")))?;
    supervisor::supervise(children, &logs).map_err(|error| Error::from_chain(api::Kind::Failed, "the daemon ended", &error))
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

/// A lock of one process for all of a file (`fcntl_locking(2)`): children do not inherit it, and the kernel tells whose it is.
fn whole_file_lock() -> libc::flock {
    libc::flock { l_type: libc::F_WRLCK as i16, l_whence: libc::SEEK_SET as i16, l_start: 0, l_len: 0, l_pid: 0 }
}

/// The process id of the daemon that runs here, if one does.
pub fn running_pid() -> Option<i32> {
    lock_owner(&config::state_path(LOCK_FILE))
}

/// The process id of the daemon that holds this lock, if one does.
pub fn lock_owner(lock: &Path) -> Option<i32> {
    let file = fs::File::open(lock).ok()?;
    let mut found = whole_file_lock();
    fcntl(&file, FcntlArg::F_GETLK(&mut found)).ok()?;
    (i32::from(found.l_type) != libc::F_UNLCK).then_some(found.l_pid)
}
