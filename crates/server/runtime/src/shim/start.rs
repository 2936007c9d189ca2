//! Starts the containers of a pod one after the other, and rolls back if one of them fails to start.

use super::{container_stdin::Input, log::Log, now, start_order};
use crate::{
    Error, Result,
    cgroup::{CgroupLayout, block_io},
    container::create::{ContainerSetup, Streams, open_null},
    error::StartFailure,
    fencing, lxc,
    paths::create_private_dir,
    record::{Running, RunningContainer, ShimTask},
    sys::{self, fd_passing, procfs},
};
use driver::runtime::{ContainerRun, StartState, is_init};
use model::{
    Name, Timestamp,
    spec::{Condition, ContainerKind, Restart, StartDependency},
};
use serde::{Deserialize, Serialize};
use std::{
    io::Write as _,
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

/// How long output is held back until the client that started the program in the foreground attaches.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for creating one container, in milliseconds.
const CREATE_TIMEOUT_MS: i32 = 60_000;
/// Maximum size of the result message from the process that creates a container.
const MESSAGE_MAX: usize = 16 << 10;

/// The started containers of a pod.
pub struct Pod {
    /// The time at which the pod started.
    pub started: Timestamp,
    /// The containers, in the order in which they were started.
    pub containers: Vec<Container>,
}

/// The shim's state for one started container.
pub struct Container {
    pub name: Name,
    pub started: Timestamp,
    /// Whether the agent has reported the container as healthy.
    pub healthy: bool,
    /// The pid of the shim's child. The container has exited when this process exits.
    pub child: i32,
    /// The pid of the main process: the child itself, or the init of a system container.
    pub main: i32,
    /// The exit code, once the container has exited.
    pub exit_code: Option<i32>,
    /// When the container exited.
    pub ended: Option<Timestamp>,
    /// Whether the container is stopped only after the others have exited.
    pub sidecar: bool,
    /// The container's own restart policy, in a pod of independent containers.
    pub restart: Option<Restart>,
    /// Whether the container has exited, and the pod waits for the request to start it again.
    pub awaits_restart: bool,
    /// Whether only this container was asked to stop.
    pub was_stopped: bool,
    /// When this container is killed, if it has not followed that request.
    pub kill_at: Option<Instant>,
    /// Whether the container was killed for lack of memory.
    pub oom_killed: bool,
    /// The requested signal, if the shim killed the container because of it. It is either SIGKILL, or a fatal signal that the
    /// kernel would not deliver to pid 1 and that the shim replaced with SIGKILL.
    pub fatal_signal: Option<i32>,
    /// Whether SIGKILL came from outside the shim, usually from the OOM killer.
    pub killed_externally: bool,
    /// The signal that asks the container to stop.
    pub stop_signal: i32,
    /// The init process of a system container that has received the stop request.
    pub stop_receiver: Option<i32>,
    /// The path of the container's cgroup.
    pub cgroup: String,
    pub log: Log,
    /// The output descriptors, each with a flag for whether it is standard error.
    pub outputs: Vec<(OwnedFd, bool)>,
    pub input: Input,
    /// Whether the container has a terminal, which carries both input and output.
    pub terminal: bool,
    /// The deadline until which output is held back for the foreground client to attach.
    pub attach_deadline: Option<Instant>,
    pub kind: ContainerKind,
    /// The pty slave of a system container's console. The shim holds it open, because the container closes its own copy while it
    /// reboots.
    pub console: Option<OwnedFd>,
    /// The socket on which a system container's init reports readiness, or `None` if the shim is not waiting for that report.
    pub ready: Option<OwnedFd>,
    /// The descriptor that reports the exit of a system container's lxcfs.
    pub lxcfs: Option<OwnedFd>,
}

impl Container {
    /// Returns the pid of the current main process, if any. A system container gets a new one at each reboot.
    pub fn main(&self) -> Option<i32> {
        match self.kind {
            ContainerKind::System if self.main != self.child => lxc::init::find_init(self.child),
            _ => Some(self.main),
        }
    }

    /// Makes the files that lxcfs has served readable again, unless the container has ended too.
    pub fn on_exit_of_lxcfs(&mut self) {
        self.lxcfs = None;
        if let Some(init) = self.main().filter(|_| self.exit_code.is_none()) {
            lxc::lxcfs::uncover(init);
        }
    }

    /// Asks a system container to shut down, unless its current init has the request already. An init that is still booting cannot
    /// receive it, and one that is rebooting does not pass it on to the next, so the caller repeats this until the exit.
    pub fn request_shutdown(&mut self) {
        let is_new = |main: &i32| self.stop_receiver != Some(*main) && !lxc::init::same_program(self.child, *main);
        let Some(main) = self.main().filter(is_new) else { return };
        if lxc::init::request_stop(self.stop_signal, main) {
            self.stop_receiver = Some(main);
        }
    }

    /// Sends a signal to the container's program. If the kernel would discard a fatal signal because the program is pid 1, sends
    /// SIGKILL instead, so that the effect is the same as for any other process.
    pub fn send_signal(&mut self, signal: i32) {
        let Some(main) = self.main().filter(|_| self.exit_code.is_none()) else { return };
        let spared = self.kind == ContainerKind::App && procfs::is_immune_as_init(main, signal);
        if spared || signal == libc::SIGKILL {
            self.fatal_signal = Some(signal);
        }
        // SAFETY: the call takes only integers. The process is our child or is supervised by it, so its pid has not been reused.
        unsafe { libc::kill(main, if spared { libc::SIGKILL } else { signal }) };
    }

    /// Records and returns the exit code for a wait status. If the shim sent SIGKILL in place of another signal, the code is that
    /// of the other signal.
    pub fn record_exit(&mut self, status: i32) -> i32 {
        self.killed_externally =
            libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == libc::SIGKILL && self.fatal_signal.is_none();
        let code = match (sys::exit_code(status), self.fatal_signal) {
            (KILLED, Some(signal)) => 128 + signal,
            (code, _) => code,
        };
        self.exit_code = Some(code);
        (self.ended, self.kill_at) = (Some(now()), None);
        // A shell also exits with this code if the kernel kills its child.
        let was_killed = code == KILLED && self.fatal_signal.is_none();
        self.oom_killed = was_killed && CgroupLayout::cached().is_ok_and(|layout| layout.oom_kills(&self.cgroup) > 0);
        code
    }
}

/// The exit code of a process that was killed by SIGKILL.
pub const KILLED: i32 = 128 + libc::SIGKILL;

impl Pod {
    /// Returns the pod's state in the form that is reported to the agent.
    pub fn running(&self, task: &ShimTask) -> Running {
        let report = |one: &ContainerRun| {
            let begun = self.find(&one.name);
            RunningContainer {
                name: one.name.clone(),
                pid: begun.filter(|c| c.exit_code.is_none()).and_then(Container::main),
                exit_code: begun.and_then(|c| c.exit_code),
                ended: begun.and_then(|c| c.ended),
                oom_killed: begun.is_some_and(|c| c.oom_killed),
                awaits_restart: begun.is_some_and(|c| c.awaits_restart),
                turn: Some(begun.map_or_else(|| self.start_state(task, one), |c| StartState::Begun(c.started))),
            }
        };
        Running { started: self.started, containers: task.pod.containers.iter().map(report).collect() }
    }

    /// Returns whether a container that has not started is waiting for a dependency or is about to start.
    fn start_state(&self, task: &ShimTask, one: &ContainerRun) -> StartState {
        self.unmet_dependency(task, one).map_or(StartState::Next, StartState::After)
    }

    /// Returns the first unmet dependency of a container.
    pub fn unmet_dependency(&self, task: &ShimTask, one: &ContainerRun) -> Option<StartDependency> {
        start_order::unmet_dependency(&task.pod.containers, one, |after| {
            self.find(&after.name).is_some_and(|other| match after.is {
                Condition::Started => true,
                Condition::Healthy => other.healthy,
                Condition::Completed => other.exit_code == Some(0),
            })
        })
    }

    /// Whether every started container but the sidecars has exited.
    pub fn has_only_sidecars_left(&self) -> bool {
        self.containers.iter().all(|container| container.sidecar || container.exit_code.is_some())
    }

    /// Returns the container with this name, if it has started.
    pub fn find(&self, name: &Name) -> Option<&Container> {
        self.containers.iter().find(|container| container.name == *name)
    }

    /// Starts all containers whose dependencies are met.
    pub fn start_pending(&mut self, task: &ShimTask, listener: BorrowedFd<'_>) -> Result<(), StartFailure> {
        while let Some(index) = self.next_to_start(task) {
            self.containers.push(self.start_one(task, index, listener)?);
        }
        Ok(())
    }

    /// Starts the container at this index of the pod's spec.
    pub fn start_one(&self, task: &ShimTask, index: usize, listener: BorrowedFd<'_>) -> Result<Container, StartFailure> {
        loop {
            // Join the namespaces of a running container, because they cannot be reached through one that has exited.
            let running = self.containers.iter().filter(|container| container.exit_code.is_none());
            let leader = running.map(|container| container.main).find(|pid| !has_left_namespaces(*pid));
            let seen = if fencing::has_guard(task) { leader.and_then(fencing::guard_pid) } else { leader };
            let started = start_container(&ContainerSetup { task, index, leader: seen }, listener);
            if started.is_err() && leader.is_some_and(has_left_namespaces) {
                // That container exited during the start, so the next attempt chooses another one or none.
                continue;
            }
            return started.map_err(|refusal| {
                let name = &task.pod.containers[index].name;
                StartFailure { message: format!("container {name} could not be started: {}", refusal.message), ..refusal }
            });
        }
    }

    /// Returns the index of the first container that has not started and whose dependencies are met.
    fn next_to_start(&self, task: &ShimTask) -> Option<usize> {
        let mut all = task.pod.containers.iter();
        all.position(|one| self.find(&one.name).is_none() && self.unmet_dependency(task, one).is_none())
    }
}

/// Whether a process has exited, even if it has not been reaped yet.
fn has_left_namespaces(pid: i32) -> bool {
    std::fs::read_link(format!("/proc/{pid}/ns/ipc")).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// The result from the process that creates a container. That process sends nothing if it has executed `lxc-start`.
#[derive(Serialize, Deserialize)]
enum CreateResult {
    Process(i32),
    Refused(StartFailure),
}

/// Starts all containers that have no unmet dependencies, and rolls back if one fails. `listener` is the shim's socket, which
/// child processes must close.
pub fn start_pod(task: &ShimTask, listener: BorrowedFd<'_>) -> Result<Pod, StartFailure> {
    let mut pod = Pod { started: now(), containers: Vec::new() };
    create_private_dir(&task.paths.log)?;
    CgroupLayout::cached()?.create_parent(&task.cgroup_parent)?;
    pod.start_pending(task, listener).inspect_err(|_| roll_back(task))?;
    if pod.containers.is_empty() { Err(StartFailure::setup("a pod needs at least one container")) } else { Ok(pod) }
}

/// Kills the containers that were already started, and removes the pod's cgroups.
fn roll_back(task: &ShimTask) {
    let path = format!("{}/{}", task.cgroup_parent, task.pod.id);
    if let Ok(layout) = CgroupLayout::cached() {
        let _ = layout.kill(&path);
        // SAFETY: only our own children are waited for.
        while unsafe { libc::waitpid(-1, std::ptr::null_mut(), libc::WNOHANG) } > 0 {}
        let _ = layout.remove_pod(&path);
    }
}

fn start_container(setup: &ContainerSetup<'_>, listener: BorrowedFd<'_>) -> Result<Container, StartFailure> {
    let container = setup.container();
    let log = Log::open(setup.task.paths.log_file(&container.name), &container.logging)?.with_journal(&container.journal)?;
    let (streams, ends) = create_streams(container)?;
    let (child, main) = fork_and_create(setup, streams, listener)?;
    if container.kind == ContainerKind::System {
        // Apply the I/O limits here. LXC creates the cgroups, but would give no reason if a limit failed because of a missing
        // disk.
        let layout = CgroupLayout::cached()?;
        block_io::apply(&layout, &setup.cgroup(), &container.limits.disks)?;
        setup.apply_pod_share(&layout)?;
    }
    let terminal = ends.terminal_socket.is_some();
    let (outputs, input, console, ready) = match ends.terminal_socket {
        Some(socket) => {
            let (master, theirs, ready) = receive_terminal(&socket)?;
            let input = master.try_clone().map_err(|e| Error::call("keep the terminal", e))?;
            (vec![(master, false)], Input::new(input, true), theirs, ready)
        }
        None => (ends.outputs, ends.input, None, None),
    };
    Ok(Container {
        name: container.name.clone(),
        started: now(),
        healthy: false,
        child,
        main,
        exit_code: None,
        ended: None,
        sidecar: container.lifecycle.sidecar,
        restart: container.lifecycle.restart,
        awaits_restart: false,
        was_stopped: false,
        kill_at: None,
        oom_killed: false,
        fatal_signal: None,
        killed_externally: false,
        stop_signal: container.stop_signal,
        stop_receiver: None,
        cgroup: setup.cgroup(),
        log,
        outputs,
        input,
        terminal,
        attach_deadline: container.awaited.then(|| base::env::instant() + ATTACH_TIMEOUT),
        kind: container.kind,
        console,
        ready: ready.filter(|_| lxc::init::notifies_readiness(main)),
        lxcfs: (container.kind == ContainerKind::System).then(|| lxc::lxcfs::watch(child)).flatten(),
    })
}

/// The shim's ends of a container's streams: pipes, or a socket on which the pty master will arrive.
struct ShimStreams {
    outputs: Vec<(OwnedFd, bool)>,
    input: Input,
    terminal_socket: Option<UnixStream>,
}

/// Creates both ends of a container's streams. A system container that runs an init gets a console, which is a terminal.
fn create_streams(container: &ContainerRun) -> Result<(Streams, ShimStreams)> {
    let app = container.kind == ContainerKind::App;
    let terminal = if app { container.terminal } else { is_init(&container.argv) };
    if terminal {
        let (ours, theirs) = UnixStream::pair().map_err(|e| Error::call("make a socket", e))?;
        let streams = Streams { input: open_null()?, output: open_null()?, error: open_null()?, terminal: Some(theirs.into()) };
        return Ok((streams, ShimStreams { outputs: Vec::new(), input: Input::default(), terminal_socket: Some(ours) }));
    }
    let (output, output_in) = sys::stream_pipe()?;
    let (error, error_in) = sys::stream_pipe()?;
    let (input, from) = if container.stdin && app {
        let (from, to) = sys::stream_pipe()?;
        (Input::new(to, false), from)
    } else {
        (Input::default(), open_null()?)
    };
    let streams = Streams { input: from, output: output_in, error: error_in, terminal: None };
    Ok((streams, ShimStreams { outputs: vec![(output, false), (error, true)], input, terminal_socket: None }))
}

/// Receives the pty master. For a system container's console it also receives the slave, which must be held open, and the
/// readiness socket.
fn receive_terminal(socket: &UnixStream) -> Result<(OwnedFd, Option<OwnedFd>, Option<OwnedFd>)> {
    if !sys::wait_readable(socket.as_fd(), CREATE_TIMEOUT_MS)? {
        return Err(Error::text("the container's terminal was not received in time"));
    }
    let mut all = fd_passing::receive(socket.as_fd(), &mut [0; 8])?.1.into_iter();
    let ours = all.next().ok_or_else(|| Error::text("the container's terminal was not received"))?;
    Ok((ours, all.next(), all.next()))
}

/// Creates the container in a forked process. Returns the pids of the shim's child and of the container's main process.
fn fork_and_create(setup: &ContainerSetup<'_>, streams: Streams, listener: BorrowedFd<'_>) -> Result<(i32, i32), StartFailure> {
    let (result_reader, result_writer) = sys::pipe()?;
    let shim = nix::unistd::getpid();
    // SAFETY: the process has only one thread, so forking is safe.
    match unsafe { libc::fork() } {
        -1 => Err(Error::errno("fork").into()),
        0 => {
            drop(result_reader);
            tie_to_shim(shim, listener);
            let made = match setup.container().kind {
                ContainerKind::App => setup.create_app(streams).map_or_else(CreateResult::Refused, CreateResult::Process),
                ContainerKind::System => CreateResult::Refused(lxc::launcher::exec_lxc_start(setup, &streams)),
            };
            let text = serde_json::to_vec(&made).unwrap_or_default();
            let _ = std::fs::File::from(result_writer).write_all(&text);
            // SAFETY: `_exit` avoids running the shim's destructors a second time.
            unsafe { libc::_exit(0) }
        }
        maker => {
            drop((result_writer, streams));
            let made = read_result(&result_reader, maker);
            match made? {
                Some(CreateResult::Process(pid)) => {
                    reap(maker)?;
                    let pid = if fencing::has_guard(setup.task) { fencing::host_pid(pid)? } else { pid };
                    Ok((pid, pid))
                }
                Some(CreateResult::Refused(refusal)) => {
                    reap(maker)?;
                    Err(refusal)
                }
                None if setup.container().kind == ContainerKind::System => {
                    lxc::init::wait_for_init(&setup.paths(), maker).map(|main| (maker, main))
                }
                None => Err(StartFailure::setup("the process that creates the container died; see the kernel log")),
            }
        }
    }
}

/// Makes a forked child die with the shim, and closes its copies of the shim's socket and standard output. An inherited socket
/// would make a dead shim look alive to the agent. An inherited standard output would keep the agent waiting for the shim's start
/// report.
fn tie_to_shim(shim: nix::unistd::Pid, listener: BorrowedFd<'_>) {
    // SAFETY: the calls take only integers. The descriptor is this process's own copy, and is not used again.
    unsafe {
        libc::close(listener.as_raw_fd());
        if let Ok(null) = open_null() {
            libc::dup2(null.as_raw_fd(), libc::STDOUT_FILENO);
        }
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
    }
    // In a guard's namespace the parent has the pid 0, and the guard's death ends this process.
    if ![shim.as_raw(), 0].contains(&nix::unistd::getppid().as_raw()) {
        // The shim has already died.
        // SAFETY: `_exit` avoids running the shim's destructors a second time.
        unsafe { libc::_exit(1) }
    }
}

/// Reads the result from the process that creates the container. Returns `None` if the pipe closes without data, or if that
/// process has died and only the new container holds the pipe open.
fn read_result(answer: &OwnedFd, maker: i32) -> Result<Option<CreateResult>, StartFailure> {
    let ended = sys::pidfd(maker)?;
    let [readable, died] = sys::wait_for_any_within([answer.as_fd(), ended.as_fd()], CREATE_TIMEOUT_MS)?;
    if died && !sys::wait_readable(answer.as_fd(), 0)? {
        return Ok(None);
    }
    if !readable && !died {
        return Err(StartFailure::setup(format!("the container was not made within {} seconds", CREATE_TIMEOUT_MS / 1000)));
    }
    let mut text = vec![0; MESSAGE_MAX];
    let length = sys::read_some(answer, &mut text).map_err(|e| Error::call("read the container's start result", e))?;
    if length == 0 {
        return Ok(None);
    }
    serde_json::from_slice(&text[..length])
        .map(Some)
        .map_err(|e| StartFailure::setup(format!("unreadable start result of the container: {e}")))
}

fn reap(child: i32) -> Result<()> {
    // SAFETY: the pid is our own child's, and the status pointer may be null.
    if unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) } < 0 { Err(Error::errno("wait")) } else { Ok(()) }
}
