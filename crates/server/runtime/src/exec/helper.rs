//! The exec helper: a process of the Roost binary that starts a command in a container and monitors it.
//!
//! libcontainer's own exec omits the seccomp filter and the user namespace, so the helper does the work itself. It applies the
//! same cgroup, namespaces, bounding set, user, `no_new_privs` flag, filter and AppArmor profile as the first process has.

use crate::{
    Error, Result,
    cgroup::reserve,
    container::{
        launch::{Program, TERMINAL_SIZE},
        oci_spec,
        tuning::Rlimits,
    },
    error::StartFailure,
    exec::{
        command_cgroup::ExecCgroup,
        monitor::{self, Command, StartedCommand},
        protocol::{Enter, EntryMethod, ExecTask, Response},
        reaper::{self, Reaper},
    },
    lxc::attach_helper,
    security::{apparmor, capabilities, confinement::Confinement, protected_binary, user},
    sys::{self, fd_passing},
};
use model::spec::Privileges;
use nix::fcntl::OFlag;
use std::{
    io::Write as _,
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
};

/// The nice value of an urgent command, which then has the weight of 87 ordinary processes. It counts only within the container's
/// cgroup (sched(7)), so the command takes nothing from other containers.
const URGENT_NICENESS: i32 = -20;

/// Runs `roost shim exec` and returns its exit code. Standard input is a socket on which the agent sends the command. A forked
/// child that outlives this process runs and monitors the command, so that the agent does not have to wait for it.
pub(crate) fn run() -> u8 {
    // SAFETY: the process has only one thread, so forking is safe.
    match unsafe { libc::fork() } {
        -1 => 1,
        0 => {
            let Ok(socket) = std::io::stdin().as_fd().try_clone_to_owned().map(UnixStream::from) else { return 2 };
            // Leave the agent's session: the helper must exit when its socket closes, not when that session ends.
            let _ = nix::unistd::setsid();
            u8::from(
                start_and_monitor(&socket)
                    .is_err_and(|error| send_response(&socket, &Response::Refused(error.to_string()), None).is_err()),
            )
        }
        _ => 0,
    }
}

fn send_response(socket: &UnixStream, response: &Response, terminal: Option<&OwnedFd>) -> Result<()> {
    let raw: Vec<i32> = terminal.iter().map(|fd| fd.as_raw_fd()).collect();
    fd_passing::send_value(socket.as_fd(), response, &raw)
}

fn start_and_monitor(socket: &UnixStream) -> Result<()> {
    protected_binary::set_own_mount_noexec()?;
    let task = fd_passing::receive_value::<ExecTask>(socket)?;
    let (task, streams) = task.ok_or_else(|| Error::text("the exec helper is started by the agent, not by hand"))?;
    reserve::reset_oom_score();
    let mut group = ExecCgroup::create(&task.cgroup)?;
    let begun = match &task.way {
        EntryMethod::Enter(order) => enter(order, streams, &mut group).map(|begun| (begun, None)),
        EntryMethod::Attach(attach) => attach_helper::start(attach, streams, task.terminal, &mut group),
    };
    let ((command, terminal), _broker) = match begun {
        Ok(begun) => begun,
        Err(error) => {
            group.remove();
            return Err(error);
        }
    };
    // Ignore a failed send. If the agent has gone, the monitor sees the closed socket next.
    let _ = send_response(socket, &Response::Entered, terminal.as_ref());
    drop(terminal);
    if let Err(error) = monitor::monitor(socket, &command, group) {
        // The error cannot be reported. The agent only sees the socket close.
        tracing::debug!(%error, "could not monitor a command");
    }
    Ok(())
}

/// The data needed to enter a container. It is collected while the host's file system is still visible.
struct Entry {
    process: OwnedFd,
    cgroup_files: Vec<std::fs::File>,
    program: Program,
    workdir: PathBuf,
    user_namespace: bool,
    limits: Rlimits,
    oom_score: String,
    is_urgent: bool,
}

fn enter(task: &Enter, streams: Vec<OwnedFd>, group: &mut ExecCgroup) -> Result<StartedCommand> {
    let entry = prepare(task, group)?;
    apparmor::prepare_exec(task.pid, &task.container.rights, task.request.privileged)?;
    // Processes in the container must not be able to inspect the helper while it is entering (CVE-2016-9962).
    // SAFETY: the call takes only integers.
    unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0) };
    sys::join_namespaces(entry.process.as_fd(), libc::CLONE_NEWPID)?;
    let (error_reader, error_writer) = sys::pipe()?;
    let (reaper, link) = Reaper::pair()?;
    let pair = task.request.terminal.map(|_| UnixStream::pair()).transpose().map_err(|e| Error::call("make a socket", e))?;
    // SAFETY: the process has only one thread, so forking is safe.
    match unsafe { libc::fork() } {
        -1 => Err(Error::errno("fork")),
        0 => {
            drop((error_reader, reaper));
            let terminal = pair.as_ref().map(|(_, theirs)| theirs.as_raw_fd());
            reaper::run(&link, || exec_command(entry, streams, terminal, error_writer))
        }
        child => {
            drop((error_writer, streams, entry, link));
            group.track_reaper(child);
            let ours = pair.map(|(ours, _)| ours);
            let terminal = wait_until_entered(child, &error_reader, ours.as_ref())?;
            Ok((Command::with_reaper(child, reaper)?, terminal))
        }
    }
}

/// Waits until the child has entered the container. Returns the pty master if the command has a terminal.
fn wait_until_entered(child: i32, error_pipe: &OwnedFd, terminal: Option<&UnixStream>) -> Result<Option<OwnedFd>> {
    let mut text = [0; 4096];
    let length = sys::read_some(error_pipe, &mut text).map_err(|e| Error::call("read the command's status", e))?;
    if length > 0 {
        monitor::wait(child)?;
        return Err(Error::text(String::from_utf8_lossy(&text[..length]).into_owned()));
    }
    match terminal {
        Some(terminal) => Ok(fd_passing::receive(terminal.as_fd(), &mut [0; 8])?.1.pop()),
        None => Ok(None),
    }
}

fn prepare(task: &Enter, group: &ExecCgroup) -> Result<Entry> {
    let (container, request) = (&task.container, &task.request);
    let process = sys::pidfd(task.pid)?;
    let root = sys::open_directory(&PathBuf::from(format!("/proc/{}/root", task.pid)))?;
    let user = user::lookup(root.as_fd(), request.user.as_deref().unwrap_or(&container.user), &container.rights.groups)?;
    let workdir = request.workdir.clone().unwrap_or_else(|| container.workdir.clone());
    let workdir = if workdir.is_empty() { "/".to_owned() } else { workdir };
    check_workdir(root.as_fd(), &workdir)?;
    let rights = Privileges { privileged: container.rights.privileged || request.privileged, ..container.rights.clone() };
    let env = oci_spec::merge_env(&container.env, &request.env);
    let env = oci_spec::environment(&env, &user, &task.hostname, request.terminal.is_some());
    Ok(Entry {
        process,
        cgroup_files: group.open_join_files()?,
        program: Program {
            argv: request.command.clone(),
            env,
            terminal: None,
            size: request.terminal.unwrap_or(TERMINAL_SIZE),
            confinement: Confinement::from_rights(&rights, capabilities::effective()?)?,
            user: Some(user),
            init: false,
        },
        workdir: workdir.into(),
        user_namespace: container.user_namespace,
        limits: Rlimits::from_process(task.pid, &container.tuning),
        oom_score: std::fs::read_to_string(format!("/proc/{}/oom_score_adj", task.pid)).unwrap_or_default(),
        is_urgent: request.urgent,
    })
}

fn check_workdir(root: BorrowedFd<'_>, workdir: &str) -> Result<()> {
    sys::open_in_root(root, Path::new(workdir), OFlag::O_PATH | OFlag::O_DIRECTORY)
        .map(drop)
        .map_err(|_| Error::text(format!("there is no directory {workdir:?} in the container")))
}

/// Enters the container and executes the command. This runs in the child. A failure to enter is written to `error_pipe`, and
/// later errors go to the command's standard error.
fn exec_command(entry: Entry, streams: Vec<OwnedFd>, terminal: Option<i32>, error_pipe: OwnedFd) -> StartFailure {
    if let Err(error) = enter_container(&entry, &streams) {
        let _ = std::fs::File::from(error_pipe).write_all(error.to_string().as_bytes());
        return error.into();
    }
    drop(error_pipe);
    let failure = Program { terminal, ..entry.program }.launch();
    eprintln!("roost: {}", failure.message);
    failure
}

fn enter_container(entry: &Entry, streams: &[OwnedFd]) -> Result<()> {
    if entry.is_urgent {
        // SAFETY: the call takes only integers. Without `CAP_SYS_NICE` it fails, and the command runs like any other.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, URGENT_NICENESS) };
    }
    for mut entrance in &entry.cgroup_files {
        // Writing 0 moves the writing process.
        entrance.write_all(b"0").map_err(|e| Error::call("enter the container's cgroup", e))?;
    }
    if !entry.oom_score.is_empty() {
        // Take the container's OOM score. This can only raise the score, because the agent may be better protected from the OOM
        // killer than a container.
        let _ = std::fs::write("/proc/self/oom_score_adj", &entry.oom_score);
    }
    // Set the rlimits while we are still the host's root, which may raise them.
    entry.limits.apply();
    let mut kinds = libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP;
    if entry.user_namespace {
        kinds |= libc::CLONE_NEWUSER;
    }
    sys::join_namespaces(entry.process.as_fd(), kinds)?;
    nix::unistd::setsid().map_err(|e| Error::call("start a session", e))?;
    nix::unistd::chdir(&entry.workdir).map_err(|e| Error::io("enter", &entry.workdir, e))?;
    install_streams(streams)
}

fn install_streams(streams: &[OwnedFd]) -> Result<()> {
    for (number, stream) in (0..3).zip(streams) {
        // SAFETY: this process owns its standard streams and may replace them.
        if unsafe { libc::dup2(stream.as_raw_fd(), number) } < 0 {
            return Err(Error::errno("take the command's streams"));
        }
    }
    // SAFETY: the call takes only integers. It marks all other descriptors close-on-exec.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    Ok(())
}
