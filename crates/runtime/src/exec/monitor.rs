//! Looks after one command that runs in a container, from outside: passes signals on to it, says how it ended, and ends it with all that it
//! has started when nobody is there any more who asked for it, be it that they have left or that the agent has died.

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

/// A command that has begun.
pub struct Command {
    /// Our child.
    pub child: i32,
    /// Who gets signals: the child, or the command that it runs elsewhere.
    pub signal_target: OwnedFd,
    /// How its end is known.
    pub end: ExitSource,
}

/// How a command's end is known.
pub enum ExitSource {
    /// It is that of our child, which this is.
    Child(OwnedFd),
    /// By its parent in the container, which is our child.
    Reaper(Reaper),
}

/// A command that has begun, and the controlling end of its terminal.
pub type StartedCommand = (Command, Option<OwnedFd>);

impl Command {
    /// One that has a reaper as its parent, which is our child.
    pub fn with_reaper(child: i32, reaper: Reaper) -> Result<Self> {
        Ok(Self { child, signal_target: reaper.receive_pidfd()?, end: ExitSource::Reaper(reaper) })
    }

    /// Readable when it has ended.
    fn exit_fd(&self) -> BorrowedFd<'_> {
        match &self.end {
            ExitSource::Child(process) => process.as_fd(),
            ExitSource::Reaper(reaper) => reaper.exit_fd(),
        }
    }

    /// Waits for its end.
    fn wait_for_exit(&self) -> Result<i32> {
        match &self.end {
            ExitSource::Child(_) => wait(self.child),
            // The container ends only when all that was in it has been waited for.
            ExitSource::Reaper(reaper) => reaper.receive_exit_code().map_or_else(|| wait(self.child).map(|_| KILLED), Ok),
        }
    }

    /// Waits for its parent in the container, if it has one, which lives on as long as it has something to wait for. A container has not ended
    /// before all that was in it has been waited for, and not every server's first process does that at once.
    fn wait_for_reaper(&self) {
        if let ExitSource::Reaper(_) = &self.end {
            // It may have been waited for already, when it died before its command.
            let _ = wait(self.child);
        }
    }

    /// Ends it, and waits. A reaper has to live on, for the others that have died.
    fn kill(&self) -> Result<()> {
        let target = match &self.end {
            ExitSource::Child(process) => process,
            ExitSource::Reaper(_) => &self.signal_target,
        };
        // It may be gone already.
        let _ = sys::pidfd_signal(target.as_fd(), libc::SIGKILL);
        self.wait_for_exit().map(drop)
    }
}

/// The exit code of what was killed.
const KILLED: i32 = 128 + libc::SIGKILL;

/// Until the command has ended, or `control` is closed.
pub fn monitor(mut control: &UnixStream, command: &Command, group: ExecCgroup) -> Result<()> {
    let (mut alone, mut let_go) = (false, false);
    loop {
        let [ended, has_input] = sys::wait_for_any([command.exit_fd(), control.as_fd()])?;
        // First, since it may say what is to become of the rest.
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
                    // Who is alone is a check whose time is over.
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

/// The exit code of our own child.
pub fn wait(child: i32) -> Result<i32> {
    let mut status = 0;
    loop {
        // SAFETY: our own child; the status lives through the call.
        if unsafe { libc::waitpid(child, &raw mut status, 0) } == child {
            return Ok(sys::exit_code(status));
        }
        let error = std::io::Error::last_os_error();
        if error.kind() != std::io::ErrorKind::Interrupted {
            return Err(Error::call("wait for the command", error));
        }
    }
}
