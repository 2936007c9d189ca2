//! The agent's side of `exec`. It starts a helper process and sends it the request and the streams over a socket. That socket
//! then serves as the control channel: see [`ExecHandle::control`].

pub mod command_cgroup;
pub mod helper;
pub mod monitor;
pub mod protocol;
pub mod reaper;

use crate::{
    Error, Result,
    engine::Engine,
    exec::protocol::{Enter, EntryMethod, ExecTask, Response},
    security::protected_binary::SpawnedShim,
    sys::{self, fd_passing},
};
use driver::runtime::{ContainerRun, ExecHandle};
use model::{InstanceId, stream::ExecRequest};
use std::{
    fs::File,
    os::{
        fd::{AsFd as _, AsRawFd, OwnedFd, RawFd},
        unix::net::UnixStream,
    },
    process::Stdio,
};

/// The timeout for the helper to enter the container, in milliseconds.
const ENTER_TIMEOUT_MS: i32 = 30_000;

/// The running container in which a command is executed.
pub struct Target {
    /// The id of the container's pod.
    pub id: InstanceId,
    /// The host name in the container.
    pub hostname: String,
    pub container: ContainerRun,
    /// The pid of the container's main process.
    pub pid: i32,
}

impl Target {
    /// Finds the container that the request names, or the pod's first container.
    pub fn find(engine: &Engine, id: InstanceId, request: &ExecRequest) -> Result<Self> {
        let (pod, running) = engine.running_pod(id)?;
        let wanted = |container: &ContainerRun| request.container.as_ref().is_none_or(|name| *name == container.name);
        let container = pod.containers.into_iter().find(wanted).ok_or_else(|| {
            let name = request.container.as_ref().map(ToString::to_string).unwrap_or_default();
            Error::text(format!("the pod has no container {name:?}"))
        })?;
        let pid = running.containers.iter().find(|running| running.name == container.name).and_then(|running| running.pid);
        let pid = pid.ok_or_else(|| Error::text(format!("container {} has ended", container.name)))?;
        Ok(Self { id, hostname: pod.hostname, container, pid })
    }
}

/// Runs a command in an application container.
pub fn run_in_app(engine: &Engine, id: InstanceId, request: &ExecRequest) -> Result<ExecHandle> {
    let target = Target::find(engine, id, request)?;
    let (hostname, container) = (target.hostname.clone(), target.container.clone());
    let enter = Enter { pid: target.pid, hostname, container, request: request.clone() };
    start(engine, &target, request, EntryMethod::Enter(Box::new(enter)))
}

/// Starts a command in a container through the exec helper.
pub fn start(engine: &Engine, target: &Target, request: &ExecRequest, method: EntryMethod) -> Result<ExecHandle> {
    let Target { id, container, .. } = target;
    let path = format!("{}/{id}", engine.options().cgroup_parent);
    if engine.shape().is_frozen(&path) {
        return Err(Error::text(format!("instance {id} is frozen: unfreeze it first")));
    }
    let task =
        ExecTask { cgroup: format!("{path}/{}", container.name), terminal: request.terminal, stdin: request.stdin, way: method };
    let (control, theirs) = UnixStream::pair().map_err(|e| Error::call("make a socket", e))?;
    let mut helper = spawn(engine, theirs)?;
    let streams = send_task(&control, &task, request.detached);
    // The helper forks and exits at once, so no agent thread has to wait for the command to finish.
    let _ = helper.child.wait();
    let Streams { stdin, stdout, stderr } = streams?;
    Ok(ExecHandle { stdin, stdout, stderr, control })
}

/// The agent's ends of the command's standard streams.
struct Streams {
    stdin: Option<File>,
    stdout: Option<File>,
    stderr: Option<File>,
}

fn spawn(engine: &Engine, socket: UnixStream) -> Result<SpawnedShim> {
    engine.shim().spawn(|helper| {
        let socket = Stdio::from(OwnedFd::from(socket));
        helper.arg("exec").stdin(socket).stdout(Stdio::null()).stderr(Stdio::null());
    })
}

/// Sends the exec helper the command to run and the command's ends of its standard streams. Returns the agent's ends.
fn send_task(socket: &UnixStream, task: &ExecTask, detached: bool) -> Result<Streams> {
    let terminal = task.terminal.is_some();
    let (theirs, mut ours) = match (terminal, detached) {
        (true, _) => (Vec::new(), no_streams()),
        (false, true) => (null_streams()?, no_streams()),
        (false, false) => pipes(task.stdin)?,
    };
    let raw: Vec<RawFd> = theirs.iter().map(AsRawFd::as_raw_fd).collect();
    fd_passing::send_value(socket.as_fd(), task, &raw)?;
    drop(theirs);
    if !sys::wait_readable(socket.as_fd(), ENTER_TIMEOUT_MS)? {
        return Err(Error::Retryable("the command could not enter the container in time".to_owned()));
    }
    match fd_passing::receive_value(socket)? {
        Some((Response::Entered, mut received)) => {
            if terminal {
                ours.stdin = received.pop().map(File::from);
            }
            Ok(ours)
        }
        Some((Response::Refused(why), _)) => Err(Error::text(why)),
        None => Err(Error::Retryable("the exec helper died before it had entered the container".to_owned())),
    }
}

const fn no_streams() -> Streams {
    Streams { stdin: None, stdout: None, stderr: None }
}

/// Opens `/dev/null` three times, as the standard streams of a detached command.
fn null_streams() -> Result<Vec<OwnedFd>> {
    let open = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
    [open(), open(), open()].into_iter().collect::<std::io::Result<_>>().map_err(|error| Error::call("open /dev/null", error))
}

/// Creates pipes for the standard streams. Returns the command's ends (stdin, stdout, stderr) and the agent's ends.
fn pipes(stdin: bool) -> Result<(Vec<OwnedFd>, Streams)> {
    let (input, mut typed) = sys::stream_pipe().map(|(r, w)| (r, Some(w)))?;
    let (out, out_in) = sys::stream_pipe()?;
    let (err, err_in) = sys::stream_pipe()?;
    if !stdin {
        typed = None;
    }
    let ours = Streams { stdin: typed.map(File::from), stdout: Some(out.into()), stderr: Some(err.into()) };
    Ok((vec![input, out_in, err_in], ours))
}
