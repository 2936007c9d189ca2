//! The exec helper's side of `exec` in system containers: runs `lxc-attach` and finds the process that it starts in the
//! container.

mod icmp;

use super::init::same_program;
use crate::{
    Error, Result,
    container::{launch, tuning::Rlimits},
    exec::{
        command_cgroup::ExecCgroup,
        monitor::{self, StartedCommand},
        protocol::Attach,
    },
    security::{apparmor, protected_binary::Sealed},
    sys::{self, procfs},
};
use icmp::Broker;
use nix::{
    fcntl::{FcntlArg, FdFlag, fcntl},
    pty::openpty,
    sys::wait::{Id, WaitPidFlag, WaitStatus, waitid},
    unistd::Pid,
};
use std::{
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    process::{Command, Stdio},
    time::Duration,
};

/// The interval and maximum number of polls while waiting for `lxc-attach` to start the command.
const POLL: (Duration, u32) = (Duration::from_millis(1), 20_000);

/// The environment variable that holds a unique id for each command.
const INVOCATION_ID_VAR: &str = "INVOCATION_ID";

/// Starts `lxc-attach` with these streams or a terminal, and waits until the command runs in the container. A non-root command
/// also gets a [`Broker`], which opens raw ICMP sockets for it. The caller keeps the broker until it is done with the command.
pub fn start(
    attach: &Attach,
    streams: Vec<OwnedFd>,
    terminal: Option<(u16, u16)>,
    group: &mut ExecCgroup,
) -> Result<(StartedCommand, Option<Broker>)> {
    let program = Sealed::new(&attach.program);
    let mut command = program.command();
    command.args(&attach.arguments).current_dir("/").env_clear();
    command.envs(attach.env.iter().filter_map(|entry| entry.split_once('=')));
    // A random id in the environment identifies the command's descendants, even if they are reparented before we see them.
    // systemd marks each start of a service in the same way (systemd.exec(5)).
    let mark: String = base::env::random_bytes::<16>().iter().map(|byte| format!("{byte:02x}")).collect();
    command.env(INVOCATION_ID_VAR, &mark);
    let mut streams = streams.into_iter().map(Stdio::from);
    let mut next = || streams.next().unwrap_or_else(Stdio::null);
    command.stdin(next()).stdout(next()).stderr(next());
    let ours = terminal.map(|(columns, rows)| with_terminal(&mut command, columns, rows)).transpose()?;
    inherit_rlimits(&mut command, attach);
    apparmor::follow(attach.first);
    group.start_inside(&mut command)?;
    let spawned =
        if attach.uid == 0 { command.spawn().map(|child| (child, None)) } else { icmp::spawn(&mut command, attach.first) };
    let (child, broker) = spawned.map_err(|e| Error::io("run", &attach.program, e))?;
    // Close our copies of the command's streams.
    drop(command);
    let child = i32::try_from(child.id()).map_err(|_| Error::text("lxc-attach has no pid"))?;
    let main = find_command(child);
    group.track_attached(child, main, format!("{INVOCATION_ID_VAR}={mark}"));
    let main_pidfd = main.and_then(|main| sys::pidfd(main).ok());
    let (end, signal_target) = (sys::pidfd(child)?, main_pidfd.map_or_else(|| sys::pidfd(child), Ok)?);
    Ok(((monitor::Command { child, signal_target, end: monitor::ExitSource::Child(end) }, ours), broker))
}

/// Makes the command inherit the rlimits of the container's init, if the container has custom ulimits.
fn inherit_rlimits(command: &mut Command, attach: &Attach) {
    if attach.tuning.ulimits.is_empty() {
        return;
    }
    let limits = Rlimits::from_process(attach.first, &attach.tuning);
    // SAFETY: the closure only makes system calls between fork and exec.
    unsafe {
        command.pre_exec(move || {
            limits.apply();
            Ok(())
        });
    }
}

/// Waits for the process that `lxc-attach` starts in the container and returns its pid. Returns `None` if it has already exited.
fn find_command(child: i32) -> Option<i32> {
    for _ in 0..POLL.1 {
        // Wait until the new process has called `execve`. Before that, LXC is still moving it between cgroups.
        if let Some(main) = procfs::nested_children(child).into_iter().find(|main| !same_program(child, *main)) {
            return Some(main);
        }
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        if !matches!(waitid(Id::Pid(Pid::from_raw(child)), flags), Ok(WaitStatus::StillAlive)) {
            return None;
        }
        std::thread::sleep(POLL.0);
    }
    None
}

/// Connects the command to a new pty and returns the master.
fn with_terminal(command: &mut Command, columns: u16, rows: u16) -> Result<OwnedFd> {
    let pair = openpty(None, None).map_err(|e| Error::call("open a terminal", e))?;
    // If another process inherited the master, the terminal would never hang up.
    fcntl(&pair.master, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).map_err(|e| Error::call("keep the terminal", e))?;
    launch::resize(pair.master.as_raw_fd(), columns, rows)?;
    let copy = || pair.slave.try_clone().map_err(|e| Error::call("open a terminal", e));
    command.stdin(copy()?).stdout(copy()?).stderr(copy()?);
    // SAFETY: two system calls between fork and exec; standard input is the terminal by then.
    unsafe {
        command.pre_exec(|| {
            libc::setsid();
            libc::ioctl(0, libc::TIOCSCTTY, 0);
            Ok(())
        });
    }
    Ok(pair.master)
}
