//! The shim: the parent process of one pod's containers. It has one thread and no async runtime, and uses a few hundred kilobytes
//! of private memory.
//!
//! `<program> shim <run directory of the pod>` reads the pod's configuration from that directory, starts a new session and starts
//! the containers. It prints one line on standard output that reports whether they are running. Its event loop then handles
//! container output, exits and requests on the pod's socket. `<program> shim exec` runs [`crate::exec::helper`].

mod client;
mod container_stdin;
pub(crate) mod control;
mod event_loop;
mod journal;
mod log;
mod mounted_sockets;
mod start;
mod start_order;

use crate::{
    Error, Result,
    error::StartFailure,
    fencing::Fence,
    paths::{SOCKET, socket_in},
    record::{ExitRecord, ShimTask, Started, read_json},
    security::protected_binary,
    sys,
};
use model::Timestamp;
use nix::sys::{
    signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction},
    signalfd::{SfdFlags, SignalFd},
};
use std::{
    ffi::OsString,
    io::Write as _,
    os::{
        fd::AsFd as _,
        unix::{fs::PermissionsExt as _, net::UnixListener},
    },
    path::Path,
    process::ExitCode,
};

/// The entry point of `roost shim …`. `args` are the arguments after `shim`.
pub fn main(args: Vec<OsString>) -> ExitCode {
    ExitCode::from(exit_code(&args))
}

/// Like [`main`], but returns the exit code as a number.
pub fn exit_code(args: &[OsString]) -> u8 {
    // Change directory here and not in the parent. With `current_dir` set, the standard library would fork a copy of the whole
    // agent to start the shim.
    let _ = nix::unistd::chdir("/");
    match args {
        [first, ..] if first == "exec" => crate::exec::helper::run(),
        [directory] => run(Path::new(directory)),
        _ => {
            eprintln!("usage: roost shim <run directory of a pod> (started by the agent, not by hand)");
            2
        }
    }
}

fn run(directory: &Path) -> u8 {
    if let Err(error) = protected_binary::set_own_mount_noexec() {
        return report_failure(&error.into());
    }
    // The fork comes early, because the child must map again every page of code that both processes use.
    // SAFETY: the process has only one thread, so forking is safe.
    match unsafe { libc::fork() } {
        -1 => report_failure(&Error::errno("fork").into()),
        0 => match read_json::<ShimTask>(&directory.join("shim.json")) {
            Ok(Some(task)) => u8::from(run_pod(&task).is_err()),
            Ok(None) => report_failure(&StartFailure::setup(format!("{} holds no task for a shim", directory.display()))),
            Err(error) => report_failure(&error.into()),
        },
        _ => 0,
    }
}

/// Runs the shim, from starting the pod until its exit record is written.
fn run_pod(task: &ShimTask) -> Result<()> {
    let begun =
        detach().and_then(|signals| Ok((signals, Fence::start(task)?, mounted_sockets::bind_all(&task.pod)?, listen(task)?)));
    let (signals, fence, mounted_sockets, listener) = match begun {
        Ok(all) => all,
        Err(error) => {
            report_failure(&error.into());
            return Ok(());
        }
    };
    let exit = task.paths.exit_file();
    let _ = ExitRecord::reserve_space(&exit);
    match start::start_pod(task, listener.as_fd()) {
        Ok(pod) => {
            let mut event_loop = event_loop::EventLoop::new(task, pod, listener, signals);
            event_loop.fence = fence;
            event_loop.mounted_sockets = mounted_sockets;
            report_start(&Started::Running(event_loop.run_until_ready()?));
            close_stdio()?;
            event_loop.run_until_exit()
        }
        Err(refusal) => {
            let record = ExitRecord::failure(refusal.code, &refusal.message);
            let written = record.write(&exit);
            let _ = std::fs::remove_file(task.paths.run.join(SOCKET));
            report_failure(&refusal);
            written
        }
    }
}

fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

fn report_failure(failure: &StartFailure) -> u8 {
    report_start(&Started::Failed(failure.clone()));
    1
}

/// Prints the line that tells the waiting agent whether the pod started.
fn report_start(started: &Started) {
    let mut text = serde_json::to_vec(started).unwrap_or_default();
    text.push(b'\n');
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(&text).and_then(|()| out.flush());
}

/// Detaches the shim from the agent: starts a new session and ignores the terminal's signals. Also makes the shim the subreaper
/// for the pod's orphans. Returns a signalfd for SIGCHLD and SIGTERM.
fn detach() -> Result<SignalFd> {
    nix::unistd::setsid().map_err(|e| Error::call("start a session", e))?;
    // SAFETY: the call takes only integers.
    if unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) } < 0 {
        return Err(Error::errno("become the reaper of the pod's processes"));
    }
    let ignore = SigAction::new(SigHandler::SigIgn, SaFlags::empty(), SigSet::empty());
    for signal in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGPIPE] {
        // SAFETY: the signal is ignored, so no handler runs.
        unsafe { sigaction(signal, &ignore) }.map_err(|e| Error::call("ignore a signal", e))?;
    }
    let mask = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM]);
    mask.thread_block().map_err(|e| Error::call("block a signal", e))?;
    SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK).map_err(|e| Error::call("watch for signals", e))
}

/// Listens on the pod's socket.
fn listen(task: &ShimTask) -> Result<UnixListener> {
    let directory = sys::open_directory(&task.paths.run)?;
    let socket = task.paths.run.join(SOCKET);
    let _ = std::fs::remove_file(&socket);
    let listener = UnixListener::bind(socket_in(&directory)).map_err(|e| Error::io("listen on", &socket, e))?;
    let closed = std::fs::set_permissions(socket_in(&directory), std::fs::Permissions::from_mode(0o600));
    closed.and_then(|()| listener.set_nonblocking(true)).map_err(|e| Error::io("listen on", &socket, e))?;
    Ok(listener)
}

/// Redirects the standard streams to `/dev/null`, so that a process that reads them sees end of file.
fn close_stdio() -> Result<()> {
    let null = crate::container::create::open_null()?;
    let set = nix::unistd::dup2_stdin(&null).and_then(|()| nix::unistd::dup2_stdout(&null));
    set.and_then(|()| nix::unistd::dup2_stderr(&null)).map_err(|e| Error::call("redirect the standard streams", e))
}
