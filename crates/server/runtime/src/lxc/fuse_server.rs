//! Starts the FUSE servers that belong to one system container.
//!
//! They are children of the process that becomes `lxc-start`, and the kernel kills them when it exits. They therefore outlive the
//! agent and a reboot of the container, and need no clean-up. Their mounts exist only in that process's mount namespace.

use crate::{
    Error, Result,
    sys::{self, procfs},
};
use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

/// The interval and maximum number of polls while waiting for a server's mount.
const POLL: (Duration, u32) = (Duration::from_millis(2), 10_000);

/// Starts a server that stays in the foreground, and waits until it serves the path `served`. Its output is discarded, because the
/// container's requests could make it grow without limit.
pub fn start(command: &mut Command, served: &Path) -> Result<()> {
    let (program, parent) = (PathBuf::from(command.get_program()), nix::unistd::getpid());
    command.current_dir("/").env_clear().stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // SAFETY: the closure only makes system calls between fork and exec.
    unsafe {
        command.pre_exec(move || {
            sys::reset_signals();
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            if nix::unistd::getppid() == parent { Ok(()) } else { Err(std::io::Error::from_raw_os_error(libc::ESRCH)) }
        });
    }
    let mut server = command.spawn().map_err(|e| Error::io("run", &program, e))?;
    for _ in 0..POLL.1 {
        if served.exists() {
            return Ok(());
        }
        if let Ok(Some(status)) = server.try_wait() {
            return Err(Error::Retryable(format!("{} failed ({status}): check that /dev/fuse exists", program.display())));
        }
        std::thread::sleep(POLL.0);
    }
    let _ = server.kill().and_then(|()| server.wait());
    Err(Error::Retryable(format!("{} did not mount its file system in time", program.display())))
}

/// Kills the servers of the `lxc-start` process `monitor`. A process whose request a FUSE server has taken waits for the answer even
/// after SIGKILL, so a container cannot end while its bindfs waits for an unreachable share.
pub fn kill_all(monitor: i32) {
    let inside = procfs::nested_children(monitor);
    for server in procfs::children(monitor).into_iter().filter(|child| !inside.contains(child)) {
        // SAFETY: the call takes only integers.
        unsafe { libc::kill(server, libc::SIGKILL) };
    }
}
