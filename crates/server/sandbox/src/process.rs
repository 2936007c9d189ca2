//! Identifies a process by its pid and start time, so that a reused pid is never killed by mistake.

use crate::error::{Result, SandboxError};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use std::{
    fs,
    os::fd::{AsRawFd, FromRawFd, OwnedFd},
    time::Duration,
};

/// The identity of one process, which is unique until the machine reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// The pid in the machine's PID namespace.
    pub pid: i32,
    /// The start time, in clock ticks since the machine booted (proc(5), `stat` field 22).
    pub start: u64,
}

impl Process {
    /// Identifies the process that currently has this pid.
    pub fn from_pid(pid: i32) -> Result<Self> {
        let gone = || SandboxError::Start { what: format!("process {pid}"), why: "it ended at once".to_owned() };
        stat(pid).map(|(_, start)| Self { pid, start }).ok_or_else(gone)
    }

    /// Whether the process is still running. A zombie does not count.
    pub fn is_alive(self) -> bool {
        matches!(stat(self.pid), Some((state, start)) if start == self.start && !matches!(state, 'Z' | 'X'))
    }

    /// Opens a pidfd, which can never refer to another process. Returns `None` if the process has exited.
    pub fn handle(self) -> Option<OwnedFd> {
        let handle = pidfd(self.pid)?;
        self.is_alive().then_some(handle)
    }

    /// Sends a signal if the process is still running.
    pub fn signal(self, signal: Signal) {
        if let Some(handle) = self.handle() {
            send(&handle, signal);
        }
    }

    /// Kills the process and waits up to `limit` for it to exit.
    pub fn kill(self, limit: Duration) -> Result<()> {
        self.signal(Signal::SIGKILL);
        if wait_until(limit, || !self.is_alive()) {
            return Ok(());
        }
        Err(SandboxError::RemovalTimeout { what: format!("process {}", self.pid), seconds: limit.as_secs() })
    }
}

/// Opens a pidfd for whichever process has this pid.
pub fn pidfd(pid: i32) -> Option<OwnedFd> {
    // SAFETY: pidfd_open(2) takes two integers and returns a new descriptor or -1.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    let fd = i32::try_from(fd).ok().filter(|fd| *fd >= 0)?;
    // SAFETY: the kernel just gave us this descriptor.
    Some(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Sends a signal through a pidfd. Does nothing if the process has exited.
pub fn send(handle: &OwnedFd, signal: Signal) {
    let none = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: pidfd_send_signal(2) with no siginfo, which it allows.
    unsafe { libc::syscall(libc::SYS_pidfd_send_signal, handle.as_raw_fd(), signal as i32, none, 0) };
}

/// Reads the state letter and start time of a process (proc(5), `stat`).
fn stat(pid: i32) -> Option<(char, u64)> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(text: &str) -> Option<(char, u64)> {
    // The second field is the name in parentheses, which may itself contain spaces and parentheses.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    let state = fields.next()?.chars().next()?;
    Some((state, fields.nth(18)?.parse().ok()?))
}

/// Polls `done` until it returns true, for at most `limit`. Returns false on timeout.
pub fn wait_until(limit: Duration, mut done: impl FnMut() -> bool) -> bool {
    let deadline = base::env::instant() + limit;
    let mut pauses = base::backoff::Backoff::new(Duration::from_micros(500), Duration::from_millis(20));
    loop {
        if done() {
            return true;
        }
        if base::env::instant() >= deadline {
            return false;
        }
        std::thread::sleep(pauses.next_delay());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_with_a_nasty_name() {
        let text = "42 (a) b) S 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 987 0 0";
        assert_eq!(parse_stat(text), Some(('S', 987)));
        assert_eq!(parse_stat("42 (cut"), None);
    }

    #[test]
    fn a_reused_pid_is_another_process() {
        let me = Process::from_pid(std::process::id() as i32).unwrap();
        assert!(me.is_alive() && me.handle().is_some());
        let other = Process { start: me.start + 1, ..me };
        assert!(!other.is_alive() && other.handle().is_none());
        other.kill(Duration::ZERO).unwrap();
    }

    #[test]
    fn a_dead_child_that_waits_to_be_reaped_is_not_alive() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let process = Process::from_pid(child.id() as i32).unwrap();
        process.kill(Duration::from_secs(5)).unwrap();
        assert!(!process.is_alive());
        child.wait().unwrap();
    }
}
