//! The reaper for processes that an exec command leaves behind. Orphans are reparented to the nearest subreaper
//! (`PR_SET_CHILD_SUBREAPER`), or else to the container's first process, which usually reaps only its own children. Without a
//! reaper each health check could leave zombies, until the container reaches its pid limit and cannot fork.
//!
//! Each command therefore has a reaper as its parent. The reaper is in the container's PID namespace but not in its cgroup, so it
//! does not count against the container's limits. Processes in the container cannot trace it.

use crate::{
    Error, Result,
    error::StartFailure,
    sys::{self, fd_passing},
};
use std::{
    io::{Read as _, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::net::UnixStream,
    },
};

/// How long the reaper waits for orphans after the command has exited, in seconds. Any that remain are then reparented to the
/// container's first process.
const ORPHAN_TIMEOUT_SECS: u32 = 60;

/// The exec helper's connection to a reaper process.
pub struct Reaper(UnixStream);

impl Reaper {
    /// Creates the connection for a new reaper. The second value is the reaper's end, to be passed to [`run`].
    pub fn pair() -> Result<(Self, UnixStream)> {
        let (ours, theirs) = UnixStream::pair().map_err(|e| Error::call("make a socket", e))?;
        Ok((Self(ours), theirs))
    }

    /// Receives the command's pidfd, which the reaper sends as soon as it has forked the command.
    pub fn receive_pidfd(&self) -> Result<OwnedFd> {
        let command = fd_passing::receive(self.0.as_fd(), &mut [0; 1])?.1.pop();
        command.ok_or_else(|| Error::text("the container cannot start another process"))
    }

    /// Returns a descriptor that becomes readable when the command exits.
    pub fn exit_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.0.as_fd()
    }

    /// Receives the command's exit code. Returns `None` if the reaper has died, which happens when the container exits.
    pub fn receive_exit_code(&self) -> Option<i32> {
        let mut code = [0; 4];
        (&self.0).read_exact(&mut code).ok().map(|()| i32::from_be_bytes(code))
    }
}

/// Runs the reaper: forks a child that runs `command`, and reaps it and its orphans. The caller must be a forked process in the
/// container's PID namespace.
pub fn run(link: &UnixStream, command: impl FnOnce() -> StartFailure) -> ! {
    // SAFETY: the calls take only integers, and the process has one thread.
    let child = unsafe {
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
        libc::fork()
    };
    let code = match child {
        -1 => 1,
        0 => command().code,
        child => u8::from(reap(link, child).is_err()).into(),
    };
    // SAFETY: `_exit` avoids running the parent's destructors a second time.
    unsafe { libc::_exit(code) }
}

fn reap(link: &UnixStream, command: i32) -> Result<()> {
    let process = sys::pidfd(command)?;
    fd_passing::send(link.as_fd(), &[0], &[process.as_raw_fd()])?;
    drop(process);
    let mut link = close_all_except(link)?;
    loop {
        let mut status = 0;
        // SAFETY: the status lives through the call.
        let ended = unsafe { libc::waitpid(-1, &raw mut status, 0) };
        if ended == command {
            let _ = link.write_all(&sys::exit_code(status).to_be_bytes());
            // SAFETY: the call takes only an integer. SIGALRM has no handler, so it terminates the reaper.
            unsafe { libc::alarm(ORPHAN_TIMEOUT_SECS) };
        } else if ended < 0 && std::io::Error::last_os_error().kind() != std::io::ErrorKind::Interrupted {
            return Ok(());
        }
    }
}

/// Closes every descriptor except `link`. Otherwise the readers of the command's streams would never see end of file.
fn close_all_except(link: &UnixStream) -> Result<UnixStream> {
    // SAFETY: this process owns its standard streams, and no code uses the other descriptors after this point.
    unsafe {
        if libc::dup2(link.as_raw_fd(), 0) < 0 || libc::syscall(libc::SYS_close_range, 1, u32::MAX, 0) < 0 {
            return Err(Error::errno("close the command's descriptors"));
        }
        Ok(UnixStream::from(<OwnedFd as std::os::fd::FromRawFd>::from_raw_fd(0)))
    }
}
