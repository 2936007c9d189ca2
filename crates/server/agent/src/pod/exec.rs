//! Runs commands in containers. Their streams are handled asynchronously, and a command is killed when its handle is dropped.

use crate::{engine::context::AgentContext, overload::time_limit::TimeLimit, pod::desired::is_job};
use base::supervise::Scope;
use driver::runtime::{DETACH, EXEC_MONITOR_GONE, ExecHandle, KILL_LEFTOVERS, Runtime};
use model::{
    error::{Error, Result},
    primitives::name::InstanceId,
    stream::ExecRequest,
};
use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    pty::Winsize,
};
use std::{
    convert::Infallible,
    fs::File,
    io::{self, Read, Write},
    os::fd::{AsFd, AsRawFd},
    sync::Arc,
    time::Duration,
};
use tokio::{io::unix::AsyncFd, net::UnixStream};

nix::ioctl_write_ptr_bad!(set_window_size, nix::libc::TIOCSWINSZ, Winsize);

/// Bytes read from a stream at a time.
pub const CHUNK_SIZE: usize = 16 * 1024;
/// How long a command waits for a pod that is frozen for a snapshot, a copy or a backup.
const THAW_TIMEOUT: Duration = Duration::from_secs(20);
/// How often to check whether the pod is still frozen.
const THAW_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The host's end of a pipe or terminal.
pub struct Pipe(AsyncFd<File>);

impl Pipe {
    /// Makes the file non-blocking and registers it with Tokio. The flags of the other end are not affected.
    pub fn new(file: File) -> io::Result<Self> {
        let flags = OFlag::from_bits_truncate(fcntl(file.as_fd(), FcntlArg::F_GETFL)?);
        fcntl(file.as_fd(), FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        // SAFETY: a `File` owns one descriptor, which stays open until the file is dropped and is never replaced here.
        let registered = unsafe { AsyncFd::register(file) };
        registered.map(Self).map_err(io::Error::from)
    }

    /// Reads some bytes, returning 0 at end of file. A terminal returns `EIO` once its other side is closed, which is treated as
    /// end of file.
    pub async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut ready = self.0.readable().await?;
            match ready.try_io(|fd| fd.get_ref().read(buffer)) {
                Ok(Err(error)) if error.raw_os_error() == Some(nix::libc::EIO) => return Ok(0),
                Ok(result) => return result,
                Err(_) => {}
            }
        }
    }

    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let mut ready = self.0.writable().await?;
            match ready.try_io(|fd| fd.get_ref().write(bytes)) {
                Ok(Ok(written)) => bytes = &bytes[written..],
                Ok(Err(error)) => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Sets the window size of the terminal.
    pub fn resize(&self, columns: u16, rows: u16) {
        let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: the descriptor is open for as long as `self` is, and `size` is what TIOCSWINSZ reads (ioctl_tty(2)).
        let done = unsafe { set_window_size(self.0.get_ref().as_raw_fd(), &raw const size) };
        if let Err(error) = done {
            tracing::debug!(%error, "terminal cannot be resized");
        }
    }

    /// Reads and discards all data until end of file.
    pub async fn drain(&self) {
        let mut buffer = [0; 1024];
        while matches!(self.read(&mut buffer).await, Ok(1..)) {}
    }
}

/// The socket to the exec monitor, the process that supervises a command. Dropping it before the command has exited kills the
/// command and its descendants.
pub struct ExecControl(UnixStream);

impl ExecControl {
    /// Sends the command a signal.
    pub fn signal(&self, signal: u8) {
        if signal != KILL_LEFTOVERS && signal != DETACH {
            self.send_byte(signal);
        }
    }

    /// Makes the exec monitor kill any processes that the command leaves running. If the command is aborted, it is then killed
    /// without a grace period.
    pub fn kill_leftovers(&self) {
        self.send_byte(KILL_LEFTOVERS);
    }

    /// Lets the command keep running after this value is dropped.
    pub fn detach(&self) {
        self.send_byte(DETACH);
    }

    fn send_byte(&self, byte: u8) {
        // Bypass Tokio, which does not yet consider a new socket writable. The buffer always has space, because the monitor reads
        // immediately.
        let _ = nix::unistd::write(&self.0, &[byte]);
    }

    /// Waits until the command exits, and returns its exit code.
    pub async fn wait(&self) -> Result<i32> {
        let gone = || Error::failed(EXEC_MONITOR_GONE);
        let (mut code, mut here) = ([0; 4], 0);
        while here < code.len() {
            self.0.readable().await.map_err(|_| gone())?;
            match self.0.try_read(&mut code[here..]) {
                Ok(length @ 1..) => here += length,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                _ => return Err(gone()),
            }
        }
        Ok(i32::from_be_bytes(code))
    }
}

/// A running command and its streams.
pub struct RunningCommand {
    /// Standard input, or the terminal.
    pub stdin: Option<Pipe>,
    pub stdout: Option<Pipe>,
    pub stderr: Option<Pipe>,
    /// The socket to the exec monitor. Dropping it kills the command.
    pub control: ExecControl,
}

impl RunningCommand {
    /// Lets the command run to completion without a client. Its output is discarded. Its terminal is kept open, because closing
    /// it would terminate the program.
    pub async fn run_detached(self) {
        self.control.detach();
        let drain = |pipe: Option<Pipe>| async move {
            if let Some(pipe) = pipe {
                pipe.drain().await;
            }
        };
        let _ = tokio::join!(self.control.wait(), drain(self.stdin), drain(self.stdout), drain(self.stderr));
    }
}

/// Starts a command in a running container. If the pod is temporarily frozen, this waits for it to be thawed.
pub async fn start(ctx: &Arc<AgentContext>, id: InstanceId, request: ExecRequest) -> Result<RunningCommand> {
    let runtime = runtime(ctx, id)?;
    if request.command.is_empty() {
        return Err(Error::usage("there is no command to run: give at least a program"));
    }
    let (request, began) = (Arc::new(request), base::env::timer());
    let is_held = || ctx.lock().pods.get(&id).is_some_and(|pod| pod.held == Some(true)) && began.elapsed() < THAW_TIMEOUT;
    let freezes = || ctx.lock().pods.get(&id).map(|pod| pod.freezes);
    loop {
        let before = freezes();
        while is_held() {
            tokio::time::sleep(THAW_POLL_INTERVAL).await;
        }
        let (runtime, request) = (Arc::clone(&runtime), Arc::clone(&request));
        match Scope::blocking(move || runtime.exec(id, &request)).await.map_err(Error::failed)? {
            Ok(handle) => return from_handle(handle).map_err(|error| Error::failed(format!("streams of the command: {error}"))),
            // A whole freeze may have begun and ended during the attempt.
            Err(_) if is_held() || freezes() != before && began.elapsed() < THAW_TIMEOUT => {}
            Err(error) => return Err(Error::failed(error.message)),
        }
    }
}

/// Returns the runtime of a pod that is up, or an error that explains that the pod is not running.
pub fn runtime(ctx: &AgentContext, id: InstanceId) -> Result<Arc<dyn Runtime>> {
    let display = match ctx.lock().pods.get(&id) {
        Some(pod) if pod.is_up() => None,
        Some(pod) => Some(pod.record.display.clone()),
        None => return Err(instance_not_found(id)),
    };
    match display {
        Some(name) if is_job(&name) => Err(not_running(&name).hint(format!("see: roost why {name}"))),
        Some(name) => Err(not_running(&name).hint(format!("start it: roost start {name}"))),
        None => ctx.runtime_of(id).ok_or_else(|| instance_not_found(id)),
    }
}

fn not_running(name: &str) -> Error {
    Error::conflict(format!("container {name} does not run"))
}

/// Returns the error for an instance that is not on this server.
pub fn instance_not_found(id: InstanceId) -> Error {
    Error::not_found(format!("instance {id} is not on this server"))
}

fn from_handle(handle: ExecHandle) -> io::Result<RunningCommand> {
    let pipe = |file: Option<File>| file.map(Pipe::new).transpose();
    handle.control.set_nonblocking(true)?;
    Ok(RunningCommand {
        stdin: pipe(handle.stdin)?,
        stdout: pipe(handle.stdout)?,
        stderr: pipe(handle.stderr)?,
        control: ExecControl(UnixStream::from_std(handle.control)?),
    })
}

/// Runs a command and succeeds if it exits with 0, as a health check does. The output is discarded. All its processes are killed
/// when it exits or when `limit` has passed.
pub async fn run_to_end(
    ctx: &Arc<AgentContext>,
    id: InstanceId,
    request: ExecRequest,
    limit: TimeLimit<'_>,
) -> std::result::Result<(), String> {
    let name = request.command.first().cloned().unwrap_or_default();
    let command = start(ctx, id, request).await.map_err(|error| error.message)?;
    command.control.kill_leftovers();
    wait_for_success(command, &name, limit).await
}

/// Discards the output of the command `name`, and fails unless it exits with 0 within `limit`.
pub async fn wait_for_success(command: RunningCommand, name: &str, limit: TimeLimit<'_>) -> std::result::Result<(), String> {
    let RunningCommand { stdin, stdout, stderr, control } = command;
    drop(stdin);
    let drain = async {
        let each = |pipe: Option<Pipe>| async move {
            if let Some(pipe) = pipe {
                pipe.drain().await;
            }
        };
        tokio::join!(each(stdout), each(stderr));
        std::future::pending::<Infallible>().await
    };
    let result = tokio::select! {
        result = limit.run(control.wait()) => result,
        never = drain => match never {},
    };
    match result {
        None => Err(format!("command {name} did not end within {} ms", limit.base.as_millis())),
        Some(Err(error)) => Err(error.message),
        Some(Ok(0)) => Ok(()),
        Some(Ok(code)) => Err(format!("command {name} exited with code {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (Pipe, File) {
        let (reader, writer) = std::io::pipe().unwrap();
        (Pipe::new(File::from(std::os::fd::OwnedFd::from(reader))).unwrap(), File::from(std::os::fd::OwnedFd::from(writer)))
    }

    #[tokio::test]
    async fn a_pipe_is_read_until_its_writer_is_gone() {
        let (pipe, mut writer) = pair();
        writer.write_all(b"hello").unwrap();
        let mut buffer = [0; 16];
        assert_eq!(pipe.read(&mut buffer).await.unwrap(), 5);
        drop(writer);
        assert_eq!(pipe.read(&mut buffer).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn control_sends_signals_and_receives_the_exit_code_or_a_lost_monitor() {
        let pair = || {
            let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
            ours.set_nonblocking(true).unwrap();
            (ExecControl(UnixStream::from_std(ours).unwrap()), theirs)
        };
        let (control, mut monitor) = pair();
        control.signal(15);
        control.signal(KILL_LEFTOVERS);
        control.signal(DETACH);
        control.signal(9);
        let mut received = [0; 2];
        monitor.read_exact(&mut received).unwrap();
        assert_eq!(received, [15, 9]);
        monitor.write_all(&[0, 0]).unwrap();
        let rest = async {
            tokio::task::yield_now().await;
            monitor.write_all(&[1, 44]).unwrap();
        };
        assert_eq!(tokio::join!(control.wait(), rest).0.unwrap(), 300);
        let (control, keeper) = pair();
        drop(keeper);
        assert!(control.wait().await.unwrap_err().message.contains("monitored the command"));
    }
}
