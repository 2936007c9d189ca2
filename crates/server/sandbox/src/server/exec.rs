//! Runs a command inside a sandbox server. The command enters the server's namespaces and cgroups, while its parent stays outside
//! and forwards signals and the exit code.

use crate::{cgroup, error::SandboxError, process::Process};
use nix::{
    fcntl::OFlag,
    sched::{CloneFlags, setns},
    sys::{
        signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, kill, killpg, sigaction},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{ForkResult, Pid, fork, getpgrp, pipe2, setpgid, tcgetpgrp, tcsetpgrp},
};
use std::{
    ffi::OsString,
    fs, io,
    os::{fd::OwnedFd, unix::process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

/// The exit code for a program that exists but cannot be run (POSIX shell, 2.8.2).
const CANNOT_RUN: u8 = 126;
/// The exit code for a program that does not exist.
const NOT_FOUND: u8 = 127;
/// The offset that is added to a signal's number to form the exit code of a killed program.
const SIGNAL_EXIT_BASE: i32 = 128;
/// The signals that are forwarded to the program.
const FORWARDED: [Signal; 7] =
    [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT, Signal::SIGUSR1, Signal::SIGUSR2, Signal::SIGWINCH];

/// The parsed arguments of `sandbox-exec`: the program, and the process whose namespaces it enters.
struct ExecArgs {
    target: Process,
    all: bool,
    argv: Vec<OsString>,
}

/// The entry point of `sandbox-exec all|net PID START -- PROGRAM ARGUMENTS…`. Runs a program in the cgroups of the process with
/// this pid and start time, and in all its namespaces or only its network namespace. The terminal, signals and exit code are
/// forwarded, and 126 and 127 mean the same as in a shell. `args` are the arguments after the subcommand. Must be called before
/// any thread is started.
pub fn exec_main(args: Vec<OsString>) -> ExitCode {
    let Some(order) = parse(args) else {
        return report_failure("usage: sandbox-exec all|net PID START -- PROGRAM ARGUMENTS…", CANNOT_RUN);
    };
    match run(&order) {
        Ok(code) => code,
        Err(why) => report_failure(&why, CANNOT_RUN),
    }
}

fn report_failure(why: &str, code: u8) -> ExitCode {
    eprintln!("roost sandbox: {why}");
    ExitCode::from(code)
}

fn parse(args: Vec<OsString>) -> Option<ExecArgs> {
    let mut args = args.into_iter();
    let mut word = || args.next()?.into_string().ok();
    let all = match word()?.as_str() {
        "all" => true,
        "net" => false,
        _ => return None,
    };
    let target = Process { pid: word()?.parse().ok()?, start: word()?.parse().ok()? };
    let argv: Vec<OsString> = (word()? == "--").then(|| args.collect())?;
    (!argv.is_empty()).then_some(ExecArgs { target, all, argv })
}

fn run(order: &ExecArgs) -> Result<ExitCode, String> {
    let handle = order.target.handle().ok_or("the server has ended")?;
    let groups = groups_of(order.target.pid).map_err(|e| e.to_string())?;
    if !order.all {
        enter(&handle, &groups, CloneFlags::CLONE_NEWNET)?;
        return Ok(exec_program(&order.argv));
    }
    // Joining a PID namespace affects only children. So fork, and let this process forward signals and the exit code.
    setns(&handle, CloneFlags::CLONE_NEWPID).map_err(|e| format!("enter the server's process numbers: {e}"))?;
    let terminal = Terminal::find();
    let original_mask = block_signals().map_err(|e| format!("block signals: {e}"))?;
    let (alive, hold) = pipe2(OFlag::O_CLOEXEC).map_err(|e| format!("make a pipe: {e}"))?;
    // SAFETY: this program has one thread.
    match unsafe { fork() }.map_err(|e| format!("fork: {e}"))? {
        ForkResult::Child => {
            drop(hold);
            Ok(run_child(&ChildContext { order, handle: &handle, groups: &groups, terminal, original_mask, alive }))
        }
        ForkResult::Parent { child } => {
            drop(alive);
            // Both parent and child set the process group, because either may run first.
            let _ = setpgid(child, child);
            let code = supervise_child(child, terminal);
            drop(hold);
            code
        }
    }
}

/// The inputs of the child process that enters the server.
struct ChildContext<'a> {
    order: &'a ExecArgs,
    handle: &'a OwnedFd,
    groups: &'a [PathBuf],
    terminal: Option<Terminal>,
    original_mask: SigSet,
    alive: OwnedFd,
}

fn run_child(context: &ChildContext) -> ExitCode {
    match prepare(context) {
        Ok(()) => exec_program(&context.order.argv),
        Err(why) => report_failure(&why, CANNOT_RUN),
    }
}

fn prepare(context: &ChildContext) -> Result<(), String> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL).map_err(|e| format!("tie to the caller: {e}"))?;
    check_parent_alive(&context.alive)?;
    let here = Pid::from_raw(0);
    setpgid(here, here).map_err(|e| format!("make a process group: {e}"))?;
    let directory = std::env::current_dir().ok();
    let spaces = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWCGROUP;
    enter(context.handle, context.groups, spaces)?;
    // Entering the mount namespace reset the working directory to `/`. Restore the caller's if it exists in the server too.
    directory.filter(|dir| dir.is_dir()).and_then(|dir| std::env::set_current_dir(dir).ok());
    if let Some(terminal) = &context.terminal {
        terminal.set_foreground(getpgrp());
    }
    context.original_mask.thread_set_mask().map_err(|e| format!("unblock signals: {e}"))
}

/// Fails if the parent has exited, which may have happened before the parent-death signal was set.
fn check_parent_alive(alive: &OwnedFd) -> Result<(), String> {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    use std::os::fd::AsFd;
    match poll(&mut [PollFd::new(alive.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) {
        Ok(0) => Ok(()),
        _ => Err("the caller has ended".to_owned()),
    }
}

fn enter(handle: &OwnedFd, groups: &[PathBuf], spaces: CloneFlags) -> Result<(), String> {
    for group in groups {
        let file = group.join("cgroup.procs");
        fs::write(&file, "0").map_err(|e| format!("join {}: {e}", file.display()))?;
    }
    setns(handle, spaces).map_err(|e| format!("enter the server's namespaces: {e}"))
}

fn exec_program(argv: &[OsString]) -> ExitCode {
    let Some((program, rest)) = argv.split_first() else { return ExitCode::from(CANNOT_RUN) };
    let error = Command::new(program).args(rest).exec();
    let code = if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN };
    report_failure(&format!("run {}: {error}", Path::new(program).display()), code)
}

/// Returns the directories of a process's cgroups, in the hierarchies that are mounted here.
fn groups_of(pid: i32) -> Result<Vec<PathBuf>, SandboxError> {
    let path = format!("/proc/{pid}/cgroup");
    let text = fs::read_to_string(&path).map_err(SandboxError::io(format!("read {path}")))?;
    Ok(join_paths(&cgroup::hierarchies()?, &text))
}

/// Resolves the lines `number:controllers:path` (cgroups(7)) to directories in the matching hierarchies.
fn join_paths(hierarchies: &[cgroup::Hierarchy], groups: &str) -> Vec<PathBuf> {
    let line = |line: &str| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, path) = (parts.next()?, parts.next()?);
        let found = hierarchies.iter().find(|h| h.options.as_deref().unwrap_or_default() == controllers)?;
        Some(found.mount.join(path.trim_start_matches('/')))
    };
    groups.lines().filter_map(line).collect()
}

/// The controlling terminal. It is used only if this process is in the terminal's foreground process group.
#[derive(Clone, Copy)]
struct Terminal {
    own: Pid,
}

impl Terminal {
    fn find() -> Option<Self> {
        let own = getpgrp();
        (tcgetpgrp(io::stdin()).ok()? == own).then_some(Self { own })
    }

    /// Makes `group` the terminal's foreground process group. A caller in the background is stopped by `SIGTTOU` unless it
    /// ignores or blocks that signal.
    fn set_foreground(self, group: Pid) {
        let _ = tcsetpgrp(io::stdin(), group);
    }
}

/// Blocks the signals that this process waits for, and `SIGTTOU`. Returns the previous mask.
fn block_signals() -> nix::Result<SigSet> {
    let mut set = SigSet::from_iter(FORWARDED);
    set.add(Signal::SIGCHLD);
    set.add(Signal::SIGTTOU);
    // Reset `SIGCHLD`. The parent may have left it ignored, and the child's exit would then not be reported.
    let default = SigAction::new(SigHandler::SigDfl, SaFlags::empty(), SigSet::empty());
    // SAFETY: the default action runs no code of ours.
    unsafe { sigaction(Signal::SIGCHLD, &default)? };
    let before = SigSet::thread_get_mask()?;
    set.thread_block()?;
    Ok(before)
}

/// Forwards signals to the child until it exits, and returns its exit code.
fn supervise_child(child: Pid, terminal: Option<Terminal>) -> Result<ExitCode, String> {
    let mut awaited = SigSet::from_iter(FORWARDED);
    awaited.add(Signal::SIGCHLD);
    loop {
        match awaited.wait().map_err(|e| format!("wait: {e}"))? {
            Signal::SIGCHLD => {
                if let Some(code) = poll_child(child, terminal)? {
                    return Ok(code);
                }
            }
            signal => drop(killpg(child, signal)),
        }
    }
}

/// Handles a change in the child's state. Returns its exit code if it has exited. If it was suspended, suspends this process too,
/// so that the caller's shell notices.
fn poll_child(child: Pid, terminal: Option<Terminal>) -> Result<Option<ExitCode>, String> {
    let status = waitpid(child, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)).map_err(|e| format!("wait: {e}"))?;
    let code = match status {
        WaitStatus::Exited(_, code) => code,
        WaitStatus::Signaled(_, signal, _) => SIGNAL_EXIT_BASE + signal as i32,
        WaitStatus::Stopped(..) => {
            if let Some(terminal) = terminal {
                suspend_with_child(child, terminal);
            }
            return Ok(None);
        }
        _ => return Ok(None),
    };
    if let Some(terminal) = terminal {
        terminal.set_foreground(terminal.own);
    }
    Ok(Some(ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))))
}

/// Handles Ctrl-Z: takes back the terminal and stops this process group. When the group is continued, resumes the child in the
/// foreground.
fn suspend_with_child(child: Pid, terminal: Terminal) {
    terminal.set_foreground(terminal.own);
    let _ = kill(Pid::from_raw(0), Signal::SIGSTOP);
    terminal.set_foreground(child);
    let _ = killpg(child, Signal::SIGCONT);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_arguments_are_rejected() {
        let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let order = parse(words("all 7 99 -- ls -l")).unwrap();
        assert!(order.all && order.target == Process { pid: 7, start: 99 } && order.argv == words("ls -l"));
        assert!(!parse(words("net 7 99 -- ls")).unwrap().all);
        for bad in ["all 7 99 ls", "all 7 99 --", "some 7 99 -- ls", "all x 99 -- ls"] {
            assert!(parse(words(bad)).is_none(), "{bad}");
        }
    }

    #[test]
    fn groups_become_directories() {
        let hierarchies = [
            cgroup::Hierarchy { mount: "/c/cpu,cpuacct".into(), options: Some("cpu,cpuacct".into()) },
            cgroup::Hierarchy { mount: "/c/unified".into(), options: None },
        ];
        let found = join_paths(&hierarchies, "4:cpu,cpuacct:/x/s1\n3:pids:/x/s1\n0::/x/s1/init\n");
        assert_eq!(found, [PathBuf::from("/c/cpu,cpuacct/x/s1"), PathBuf::from("/c/unified/x/s1/init")]);
    }
}
