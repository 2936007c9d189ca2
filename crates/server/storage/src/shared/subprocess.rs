//! Runs short-lived programs with a timeout.

use model::{Error, error::sanitise_message};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    io,
    process::{Command, Stdio},
    sync::mpsc,
    time::Duration,
};

/// The default timeout for a program. It is longer than the time for which a GlusterFS client stalls when a brick disappears.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs a program with the default timeout, and returns its standard output.
pub fn run(command: &mut Command) -> io::Result<String> {
    run_with_timeout(command, DEFAULT_TIMEOUT, ())
}

/// Runs a program and kills it after `timeout`. A process that is blocked on FUSE survives even SIGKILL, so a separate thread
/// waits for it and holds `token` until it has exited.
pub fn run_with_timeout(command: &mut Command, timeout: Duration, token: impl Send + 'static) -> io::Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let child = child.map_err(|error| io::Error::other(format!("cannot run {program}: {error}")))?;
    let (pid, (sender, ended)) = (Pid::from_raw(child.id().cast_signed()), mpsc::channel());
    std::thread::Builder::new().spawn(move || {
        let output = child.wait_with_output();
        drop(token);
        let _ = sender.send(output);
    })?;
    let output = ended.recv_timeout(timeout).map_err(|_| {
        let _ = kill(pid, Signal::SIGKILL);
        timeout_error()
    })??;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let words = [output.stderr, output.stdout, output.status.to_string().into_bytes()].concat();
    Err(io::Error::other(format!("{program}: {}", String::from_utf8_lossy(&words).lines().next().unwrap_or_default())))
}

pub fn timeout_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, Error::not_placed("the file system does not answer"))
}

pub fn is_installed(program: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|directory| directory.join(program).is_file())
}

pub fn error_message(error: &io::Error) -> String {
    sanitise_message(error.to_string())
}

/// Converts an I/O error into an API error. A wrapped API error is returned unchanged, so it keeps its kind.
pub fn to_api_error(error: io::Error) -> Error {
    error.downcast().unwrap_or_else(|error| Error::failed(error_message(&error)))
}
