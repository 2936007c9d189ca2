//! Monitors one exec command from outside the container. It forwards signals and reports the exit code. If the client disconnects
//! or the agent dies, it kills the command and all its descendants.

use crate::{
    Error, Result,
    exec::{command_cgroup::ExecCgroup, reaper::Reaper},
    sys,
};
use driver::runtime::{DETACH, KILL_LEFTOVERS};
use std::{
    io::{Read as _, Write as _},
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
};

/// A running exec command.
pub struct Command {
    /// The pid of the helper's child process.
    pub child: i32,
    /// The pidfd to which signals are sent. It refers to the helper's child, or to the command that this child runs in the
    /// container.
    pub signal_target: OwnedFd,
    pub end: ExitSource,
}

/// The source of a command's exit code.
pub enum ExitSource {
    /// The command exits together with the helper's child, whose pidfd this is.
    Child(OwnedFd),
    /// The helper's child is a subreaper that runs the command and reports its exit code.
    Reaper(Reaper),
}

/// A running command and the master of its pty, if it has one.
pub type StartedCommand = (Command, Option<OwnedFd>);

impl Command {
    /// Creates the handle for a command whose parent is the reaper process `child`.
    pub fn with_reaper(child: i32, reaper: Reaper) -> Result<Self> {
        Ok(Self { child, signal_target: reaper.receive_pidfd()?, end: ExitSource::Reaper(reaper) })
    }

    /// Returns a descriptor that becomes readable when the command exits.
    fn exit_fd(&self) -> BorrowedFd<'_> {
        match &self.end {
            ExitSource::Child(process) => process.as_fd(),
            ExitSource::Reaper(reaper) => reaper.exit_fd(),
        }
    }

    /// Waits for the command to exit and returns its exit code.
    fn wait_for_exit(&self) -> Result<i32> {
        match &self.end {
            ExitSource::Child(_) => wait(self.child),
            // If the reaper has died, reap it: the container cannot exit until all its processes have been reaped.
            ExitSource::Reaper(reaper) => reaper.receive_exit_code().map_or_else(|| wait(self.child).map(|_| KILLED), Ok),
        }
    }

    /// Waits for the command's reaper, if there is one. The reaper lives for as long as it has children. A container cannot exit
    /// until all its processes have been reaped, and not every host's init reaps promptly.
    fn wait_for_reaper(&self) {
        if let ExitSource::Reaper(_) = &self.end {
            // The reaper may already have been reaped if it died before its command.
            let _ = wait(self.child);
        }
    }

    /// Kills the command and waits for it. The reaper is not killed, because it must reap the other dead processes.
    fn kill(&self) -> Result<()> {
        let target = match &self.end {
            ExitSource::Child(process) => process,
            ExitSource::Reaper(_) => &self.signal_target,
        };
        // The process may already have exited.
        let _ = sys::pidfd_signal(target.as_fd(), libc::SIGKILL);
        self.wait_for_exit().map(drop)
    }
}

/// The exit code of a process that was killed by SIGKILL.
const KILLED: i32 = 128 + libc::SIGKILL;

/// Monitors the command until it exits or `control` is closed.
pub fn monitor(mut control: &UnixStream, command: &Command, group: ExecCgroup) -> Result<()> {
    let (mut alone, mut let_go) = (false, false);
    loop {
        let [ended, has_input] = sys::wait_for_any([command.exit_fd(), control.as_fd()])?;
        // Read the control socket before handling the exit, because the client may have asked to kill the command's leftover
        // processes.
        if has_input {
            let mut buffer = [0; 64];
            match control.read(&mut buffer) {
                Ok(length @ 1..) => buffer[..length].iter().for_each(|byte| match *byte {
                    KILL_LEFTOVERS => alone = true,
                    DETACH => let_go = true,
                    signal => drop(sys::pidfd_signal(command.signal_target.as_fd(), signal.into())),
                }),
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                _ if let_go => {
                    command.wait_for_exit()?;
                    group.remove();
                    command.wait_for_reaper();
                    return Ok(());
                }
                _ => {
                    // `KILL_LEFTOVERS` marks a health check. This one has timed out, so it is killed without a grace period.
                    group.terminate(!alone);
                    command.kill()?;
                    group.remove();
                    command.wait_for_reaper();
                    return Ok(());
                }
            }
        }
        if ended {
            let code = command.wait_for_exit()?;
            if alone {
                group.terminate(false);
            }
            let _ = control.write_all(&code.to_be_bytes()).and_then(|()| control.shutdown(std::net::Shutdown::Write));
            group.remove();
            command.wait_for_reaper();
            return Ok(());
        }
    }
}

/// Waits for a child process and returns its exit code.
pub fn wait(child: i32) -> Result<i32> {
    let mut status = 0;
    loop {
        // SAFETY: the pid is our own child's, and the status lives through the call.
        if unsafe { libc::waitpid(child, &raw mut status, 0) } == child {
            return Ok(sys::exit_code(status));
        }
        let error = std::io::Error::last_os_error();
        if error.kind() != std::io::ErrorKind::Interrupted {
            return Err(Error::call("wait for the command", error));
        }
    }
}
