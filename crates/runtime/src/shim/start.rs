//! Starting the containers of a pod, one after the other, and taking all back when one cannot be started.

use super::{container_stdin::Input, log::Log, now, start_order};
use crate::{
    Error, Result,
    cgroup::{CgroupLayout, block_io},
    container::create::{ContainerSetup, Streams, open_null},
    error::StartFailure,
    lxc,
    paths::create_private_dir,
    record::{Running, RunningContainer, ShimTask},
    sys::{self, fd_passing, procfs},
};
use api::{
    Name, Timestamp,
    spec::{Condition, ContainerKind, StartDependency},
};
use driver::runtime::{ContainerRun, StartState, is_init};
use serde::{Deserialize, Serialize};
use std::{
    io::Write as _,
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

/// Who is awaited has so long to come.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the making of one container may take before it is given up, in milliseconds.
const CREATE_TIMEOUT_MS: i32 = 60_000;
/// Longest message of the process that makes a container.
const MESSAGE_MAX: usize = 16 << 10;

/// The containers of a pod, running.
pub struct Pod {
    /// When the first began.
    pub started: Timestamp,
    /// As they were started.
    pub containers: Vec<Container>,
}

/// One container.
pub struct Container {
    /// Its name in the pod.
    pub name: Name,
    /// When it was started.
    pub started: Timestamp,
    /// It has been healthy, as far as anybody has said so.
    pub healthy: bool,
    /// Our child, whose end is the container's.
    pub child: i32,
    /// Main process: the child itself, or the first process of a system container.
    pub main: i32,
    /// How it ended.
    pub exit_code: Option<i32>,
    /// The signal it was killed by, or in place of, since the kernel kept that from it.
    pub fatal_signal: Option<i32>,
    /// It was killed, and not by us: by the kernel, as a rule.
    pub killed_externally: bool,
    /// Asks it to stop.
    pub stop_signal: i32,
    /// It was asked to stop and did not hear it: a system that is just booting.
    pub stop_undelivered: bool,
    /// Path of its cgroup.
    pub cgroup: String,
    /// Where its output is kept.
    pub log: Log,
    /// Where its output comes from: descriptor, and whether it is standard error.
    pub outputs: Vec<(OwnedFd, bool)>,
    /// Where its input goes.
    pub input: Input,
    /// It has a terminal: input and output are two directions of it.
    pub terminal: bool,
    /// Until when its output is kept for who is awaited.
    pub attach_deadline: Option<Instant>,
    /// Application or system.
    pub kind: ContainerKind,
    /// The container's end of its console, held open while a system that reboots has it closed.
    pub console: Option<OwnedFd>,
    /// Where it says that it is up, while that is waited for.
    pub ready: Option<OwnedFd>,
}

impl Container {
    /// Its main process now, if there is one: a system that reboots has another each time.
    pub fn main(&self) -> Option<i32> {
        match self.kind {
            ContainerKind::System if self.main != self.child => lxc::init::find_init(self.child),
            _ => Some(self.main),
        }
    }

    /// Sends its program a signal, which does to it what it would do to any program, although it is the first of a container.
    pub fn send_signal(&mut self, signal: i32) {
        let Some(main) = self.main().filter(|_| self.exit_code.is_none()) else { return };
        let spared = self.kind == ContainerKind::App && procfs::is_immune_as_init(main, signal);
        if spared || signal == libc::SIGKILL {
            self.fatal_signal = Some(signal);
        }
        // SAFETY: plain numbers; the process is our child, or watched by it, so the number is still its own.
        unsafe { libc::kill(main, if spared { libc::SIGKILL } else { signal }) };
    }

    /// Its exit code: our child's, or that of the signal it was killed in place of.
    pub fn record_exit(&mut self, status: i32) -> i32 {
        self.killed_externally =
            libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == libc::SIGKILL && self.fatal_signal.is_none();
        let code = match (sys::exit_code(status), self.fatal_signal) {
            (KILLED, Some(signal)) => 128 + signal,
            (code, _) => code,
        };
        self.exit_code = Some(code);
        code
    }
}

/// Exit code of what was killed.
pub const KILLED: i32 = 128 + libc::SIGKILL;

impl Pod {
    /// As others are told.
    pub fn running(&self, task: &ShimTask) -> Running {
        let report = |one: &ContainerRun| {
            let begun = self.find(&one.name);
            RunningContainer {
                name: one.name.clone(),
                pid: begun.filter(|c| c.exit_code.is_none()).and_then(Container::main),
                exit_code: begun.and_then(|c| c.exit_code),
                turn: Some(begun.map_or_else(|| self.turn(task, one), |c| StartState::Begun(c.started))),
            }
        };
        Running { started: self.started, containers: task.pod.containers.iter().map(report).collect() }
    }

    /// Where a container stands that has not begun.
    fn turn(&self, task: &ShimTask, one: &ContainerRun) -> StartState {
        self.unmet_dependency(task, one).map_or(StartState::Next, StartState::After)
    }

    /// What a container still waits for.
    pub fn unmet_dependency(&self, task: &ShimTask, one: &ContainerRun) -> Option<StartDependency> {
        start_order::unmet_dependency(&task.pod.containers, one, |after| {
            self.find(&after.name).is_some_and(|other| match after.is {
                Condition::Started => true,
                Condition::Healthy => other.healthy,
                Condition::Completed => other.exit_code == Some(0),
            })
        })
    }

    /// The container of that name, if it has begun.
    pub fn find(&self, name: &Name) -> Option<&Container> {
        self.containers.iter().find(|container| container.name == *name)
    }

    /// Starts whoever need not wait any more.
    pub fn start_pending(&mut self, task: &ShimTask, listener: BorrowedFd<'_>) -> Result<(), StartFailure> {
        while let Some(index) = self.next_to_start(task) {
            // Whose namespaces it shares: those of who has ended are gone, unless others are in them.
            let leader = self.containers.iter().find(|container| container.exit_code.is_none()).map(|container| container.main);
            let container = start_container(&ContainerSetup { task, index, leader }, listener).map_err(|refusal| {
                let name = &task.pod.containers[index].name;
                StartFailure { message: format!("container {name} could not be started: {}", refusal.message), ..refusal }
            })?;
            self.containers.push(container);
        }
        Ok(())
    }

    /// The first whose turn has come, by place in the pod.
    fn next_to_start(&self, task: &ShimTask) -> Option<usize> {
        let mut all = task.pod.containers.iter();
        all.position(|one| self.find(&one.name).is_none() && self.unmet_dependency(task, one).is_none())
    }
}

/// What the process that makes a container says. Nothing, if it became the container's keeper.
#[derive(Serialize, Deserialize)]
enum CreateResult {
    Process(i32),
    Refused(StartFailure),
}

/// Starts all containers that wait for nothing, or none. `listener` is the shim's socket, which is nobody else's.
pub fn start_pod(task: &ShimTask, listener: BorrowedFd<'_>) -> Result<Pod, StartFailure> {
    let mut pod = Pod { started: now(), containers: Vec::new() };
    create_private_dir(&task.paths.log)?;
    CgroupLayout::detect()?.create_parent(&task.cgroup_parent)?;
    pod.start_pending(task, listener).inspect_err(|_| roll_back(task))?;
    if pod.containers.is_empty() { Err(StartFailure::setup("a pod needs at least one container")) } else { Ok(pod) }
}

/// Kills and removes what was started of the pod.
fn roll_back(task: &ShimTask) {
    let path = format!("{}/{}", task.cgroup_parent, task.pod.id);
    if let Ok(layout) = CgroupLayout::detect() {
        let _ = layout.kill(&path);
        // SAFETY: only our own children are waited for.
        while unsafe { libc::waitpid(-1, std::ptr::null_mut(), libc::WNOHANG) } > 0 {}
        let _ = layout.remove(&path);
    }
}

fn start_container(setup: &ContainerSetup<'_>, listener: BorrowedFd<'_>) -> Result<Container, StartFailure> {
    let container = setup.container();
    let log = Log::open(setup.task.paths.log_file(&container.name), &container.logging)?.with_journal(&container.journal)?;
    let (streams, ends) = create_streams(container)?;
    let (child, main) = fork_and_create(setup, streams, listener)?;
    if container.kind == ContainerKind::System {
        // LXC makes its cgroups itself, and fails where a disk is not there without saying so.
        block_io::apply(&CgroupLayout::detect()?, &setup.cgroup(), &container.limits.disks)?;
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
        fatal_signal: None,
        killed_externally: false,
        stop_signal: container.stop_signal,
        stop_undelivered: false,
        cgroup: setup.cgroup(),
        log,
        outputs,
        input,
        terminal,
        attach_deadline: container.awaited.then(|| base::env::instant() + ATTACH_TIMEOUT),
        kind: container.kind,
        console,
        ready: ready.filter(|_| lxc::init::notifies_readiness(main)),
    })
}

/// Our ends of the container's streams: pipes, or a socket through which its terminal will come.
struct ShimStreams {
    outputs: Vec<(OwnedFd, bool)>,
    input: Input,
    terminal_socket: Option<UnixStream>,
}

/// Both ends of the container's streams. An init has a console, which is a terminal.
fn create_streams(container: &ContainerRun) -> Result<(Streams, ShimStreams)> {
    let app = container.kind == ContainerKind::App;
    let terminal = if app { container.terminal } else { is_init(&container.argv) };
    if terminal {
        let (ours, theirs) = UnixStream::pair().map_err(|e| Error::call("make a socket", e))?;
        let streams = Streams { input: open_null()?, output: open_null()?, error: open_null()?, terminal: Some(theirs.into()) };
        return Ok((streams, ShimStreams { outputs: Vec::new(), input: Input::default(), terminal_socket: Some(ours) }));
    }
    let (output, output_in) = sys::pipe()?;
    let (error, error_in) = sys::pipe()?;
    let (input, from) = if container.stdin && app {
        let (from, to) = sys::pipe()?;
        (Input::new(to, false), from)
    } else {
        (Input::default(), open_null()?)
    };
    let streams = Streams { input: from, output: output_in, error: error_in, terminal: None };
    Ok((streams, ShimStreams { outputs: vec![(output, false), (error, true)], input, terminal_socket: None }))
}

/// Our end of a terminal; of a system's console also the container's, which is to be held, and the socket on which it says that it is up.
fn receive_terminal(socket: &UnixStream) -> Result<(OwnedFd, Option<OwnedFd>, Option<OwnedFd>)> {
    if !sys::wait_readable(socket.as_fd(), CREATE_TIMEOUT_MS)? {
        return Err(Error::text("the container's terminal did not come in time"));
    }
    let mut all = fd_passing::receive(socket.as_fd(), &mut [0; 8])?.1.into_iter();
    let ours = all.next().ok_or_else(|| Error::text("the container's terminal did not come"))?;
    Ok((ours, all.next(), all.next()))
}

/// Makes the container in a process of its own. Gives our child and the container's main process.
fn fork_and_create(setup: &ContainerSetup<'_>, streams: Streams, listener: BorrowedFd<'_>) -> Result<(i32, i32), StartFailure> {
    let (result_reader, result_writer) = sys::pipe()?;
    let shim = nix::unistd::getpid();
    // SAFETY: there is one thread.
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
            // SAFETY: ends without running the shim's destructors twice.
            unsafe { libc::_exit(0) }
        }
        maker => {
            drop((result_writer, streams));
            let made = read_result(&result_reader, maker);
            match made? {
                Some(CreateResult::Process(pid)) => reap(maker).map(|()| (pid, pid)).map_err(StartFailure::from),
                Some(CreateResult::Refused(refusal)) => {
                    reap(maker)?;
                    Err(refusal)
                }
                None if setup.container().kind == ContainerKind::System => {
                    lxc::init::wait_for_init(&setup.paths(), maker).map(|main| (maker, main))
                }
                None => Err(StartFailure::setup("the process that makes containers died; the kernel's log may say why")),
            }
        }
    }
}

/// In the shim's child: ends with the shim, however that ends, and keeps neither its socket nor its standard output, nor does what it
/// starts. Whoever is answered there takes the pod for one that is looked after, and who waits for its first word waits until all have
/// let go of it.
fn tie_to_shim(shim: nix::unistd::Pid, listener: BorrowedFd<'_>) {
    // SAFETY: plain numbers; the descriptor is this process's own copy, which nobody uses here.
    unsafe {
        libc::close(listener.as_raw_fd());
        if let Ok(null) = open_null() {
            libc::dup2(null.as_raw_fd(), libc::STDOUT_FILENO);
        }
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
    }
    if nix::unistd::getppid() != shim {
        // It has ended already.
        // SAFETY: ends without running the shim's destructors twice.
        unsafe { libc::_exit(1) }
    }
}

/// What the maker says; nothing when the pipe just closes, or when the maker is dead and only a container it has begun keeps it open.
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
    let length = sys::read_some(answer, &mut text).map_err(|e| Error::call("hear of the container", e))?;
    if length == 0 {
        return Ok(None);
    }
    serde_json::from_slice(&text[..length])
        .map(Some)
        .map_err(|e| StartFailure::setup(format!("unreadable word of the container: {e}")))
}

fn reap(child: i32) -> Result<()> {
    // SAFETY: our own child.
    if unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) } < 0 { Err(Error::errno("wait")) } else { Ok(()) }
}
