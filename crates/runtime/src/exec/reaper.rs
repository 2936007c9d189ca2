//! Processes that a command in a container leaves behind. They fall to the nearest parent that takes them (`PR_SET_CHILD_SUBREAPER`). Without
//! one they would fall to the container's first program, which mostly waits for its own children only. Each health check would then leave
//! dead processes, until the container may have no more of them and nothing in it can start another.
//!
//! So each command has a reaper as its parent. It is in the container's process namespace, but not in its cgroup, so it takes nothing of
//! the container's limits. Nobody inside may look into it.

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

/// What goes on after the command has ended is waited for so many seconds. Then it is the container's.
const ORPHAN_TIMEOUT_SECS: u32 = 60;

/// Our end of it.
pub struct Reaper(UnixStream);

impl Reaper {
    /// A reaper to be, and the end that [`run`] gets.
    pub fn pair() -> Result<(Self, UnixStream)> {
        let (ours, theirs) = UnixStream::pair().map_err(|e| Error::call("make a socket", e))?;
        Ok((Self(ours), theirs))
    }

    /// Its command, as soon as that has begun: the first that the reaper tells.
    pub fn receive_pidfd(&self) -> Result<OwnedFd> {
        let command = fd_passing::receive(self.0.as_fd(), &mut [0; 1])?.1.pop();
        command.ok_or_else(|| Error::text("the container has no room for another process"))
    }

    /// Readable when the command has ended.
    pub fn exit_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.0.as_fd()
    }

    /// The command's exit code. None: the reaper has died itself, as it does with the container.
    pub fn receive_exit_code(&self) -> Option<i32> {
        let mut code = [0; 4];
        (&self.0).read_exact(&mut code).ok().map(|()| i32::from_be_bytes(code))
    }
}

/// In a child in the container's process namespace: becomes the reaper of `command`, which is run in another.
pub fn run(link: &UnixStream, command: impl FnOnce() -> StartFailure) -> ! {
    // SAFETY: plain numbers, and there is one thread.
    let child = unsafe {
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
        libc::fork()
    };
    let code = match child {
        -1 => 1,
        0 => command().code,
        child => u8::from(reap(link, child).is_err()).into(),
    };
    // SAFETY: ends without running destructors twice.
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
            // SAFETY: a plain number. Nobody handles the signal, so that it ends us.
            unsafe { libc::alarm(ORPHAN_TIMEOUT_SECS) };
        } else if ended < 0 && std::io::Error::last_os_error().kind() != std::io::ErrorKind::Interrupted {
            return Ok(());
        }
    }
}

/// Closes all else: the ends of the command's streams would never hang up.
fn close_all_except(link: &UnixStream) -> Result<UnixStream> {
    // SAFETY: the standard streams are ours to replace, and whatever else is open ends here, with nobody who would still use it.
    unsafe {
        if libc::dup2(link.as_raw_fd(), 0) < 0 || libc::syscall(libc::SYS_close_range, 1, u32::MAX, 0) < 0 {
            return Err(Error::errno("close what is the command's"));
        }
        Ok(UnixStream::from(<OwnedFd as std::os::fd::FromRawFd>::from_raw_fd(0)))
    }
}
