//! The `attach` handler: relays frames between the client's stream and a container's console, which use the same frame format. If
//! there is no console (the process has exited, or its shim has another version), the client gets the log instead.

use super::{
    AppState, Caller, Instance,
    exec_session::{LINGER, Writer, send_last_frame, wait_for_disconnect},
    logs_and_stats,
};
use crate::{
    engine::context::AgentContext,
    http_api::stream_limits::StreamKind,
    logs,
    pod::{Pod, exec},
};
use axum::{
    extract::{FromRequest, Request, State},
    response::{IntoResponse, Response},
};
use base::supervise::Scope;
use driver::runtime::Console;
use model::{
    error::{Error, Result},
    primitives::name::InstanceId,
    stream::{AttachRequest, FRAME_MAX, FrameKind, LogLine, LogQuery, OPENED_INPUT, OPENED_TERMINAL},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, ReadHalf, split},
    net::{UnixStream, unix::OwnedWriteHalf},
    sync::{mpsc, watch},
};
use wire::{
    Upgraded,
    framing::frames::{FrameReader, write_frame},
    server::{self, ApiError},
};

/// How often the log is polled when it is shown in place of a console.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for a pod's exit code after its shim has disconnected without sending one.
const EXIT_CODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The console, log and exit code subscription that supply the output for one attached client.
struct AttachSession {
    exit_watch: ExitWatch,
    console: Option<Console>,
    /// The log to send before the console's output, or instead of it if there is no console.
    log: Option<logs::Reader>,
}

/// A subscription to a container's exit code. It delivers the code even if the instance is removed on exit.
struct ExitWatch {
    ctx: Arc<AgentContext>,
    id: InstanceId,
    exit: watch::Receiver<Option<i32>>,
}

impl ExitWatch {
    /// Sends the exit code to the client, together with the runtime's status message for the pod.
    async fn send_exit(&self, code: Result<i32>, to: &Writer) {
        let why = self.ctx.lock().pods.get(&self.id).and_then(|pod| pod.status.as_ref()?.message.clone());
        send_last_frame(to, code.map(|code| (code, why.unwrap_or_default()))).await;
    }
}

/// Handles `POST …/attach`: upgrades the connection and attaches it to the container's console.
pub async fn attach(State(ctx): AppState, Instance(id): Instance, Caller(caller): Caller, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let asked = match server::Body::<Option<AttachRequest>>::from_request(Request::new(body), &()).await {
        Ok(server::Body(asked)) => asked.unwrap_or_default(),
        Err(refused) => return refused.into_response(),
    };
    let found = async {
        Ok::<_, Error>((ctx.stream_limits.try_acquire(StreamKind::Consoles, &caller)?, open_session(&ctx, id, asked).await?))
    };
    let (turn, way) = match found.await {
        Ok(found) => found,
        Err(error) => return ApiError(error).into_response(),
    };
    let (response, upgraded) = server::upgrade(&mut parts);
    let scope = ctx.scope.clone();
    scope.job(async move {
        let _turn = turn;
        match upgraded.await {
            Ok(stream) => run_session(stream, way).await,
            Err(error) => tracing::debug!(%error, "the attach request was not upgraded to a stream"),
        }
    });
    response
}

async fn open_session(ctx: &Arc<AgentContext>, id: InstanceId, asked: AttachRequest) -> Result<AttachSession> {
    let container = super::select_container(ctx, id, asked.container)?;
    let (inspect, name, whole) = (Arc::clone(&ctx.drivers.inspect), container.clone(), asked.whole);
    let opened = Scope::blocking(move || inspect.attach(id, Some(&name), whole)).await.map_err(Error::failed)?;
    let exit_watch = {
        let state = ctx.lock();
        let pod = state.pods.get(&id).ok_or_else(|| exec::instance_not_found(id))?;
        if opened.is_err() && !whole && !pod.is_up() {
            return Err(not_running_error(pod));
        }
        ExitWatch { ctx: Arc::clone(ctx), id, exit: pod.subscribe_exit() }
    };
    match opened {
        Ok(console) if whole => {
            let log = logs_and_stats::open_log(ctx, id, container, LogQuery::default()).await?.until(console.logged);
            Ok(AttachSession { exit_watch, console: Some(console), log: Some(log) })
        }
        Ok(console) => Ok(AttachSession { exit_watch, console: Some(console), log: None }),
        // The shim is running, but has rejected the request.
        Err(error) if !error.retryable => Err(Error::conflict(error.message)),
        Err(error) => {
            tracing::debug!(%id, %error, "no console");
            let query = LogQuery { tail: (!whole).then_some(0), ..LogQuery::default() };
            Ok(AttachSession { exit_watch, console: None, log: Some(logs_and_stats::open_log(ctx, id, container, query).await?) })
        }
    }
}

/// Returns the error for attaching to a pod that has exited or has not started yet.
fn not_running_error(pod: &Pod) -> Error {
    let name = &pod.record.display;
    let code = *pod.subscribe_exit().borrow();
    match code {
        Some(code) => Error::conflict(format!("{name} has ended with exit code {code}")).hint(format!("see: roost logs {name}")),
        None => Error::conflict(format!("{name} does not run yet")).hint(format!("see: roost why {name}")),
    }
}

async fn run_session(stream: Upgraded, session: AttachSession) {
    let AttachSession { mut exit_watch, console, log } = session;
    let (ctx, id) = (Arc::clone(&exit_watch.ctx), exit_watch.id);
    let (from, writer) = split(stream);
    let (writer, mut from) = (Writer::new(writer), FrameReader::new(from));
    let Some(console) = console else {
        let output = async {
            let opened = write_frame(&mut *writer.lock().await, FrameKind::Opened, &[0]).await;
            if let (Ok(()), Some(log)) = (opened, log) {
                let code = follow_log(log, &mut exit_watch.exit, &writer).await;
                exit_watch.send_exit(code, &writer).await;
                tokio::time::sleep(LINGER).await;
            }
        };
        tokio::select! {
            () = output => {}
            () = forward_signals(&ctx, id, &mut from) => {}
        }
        return;
    };
    let (shown, ready) = (ConsoleMode::from_console(&console), console.stream.set_nonblocking(true));
    let (shim_reader, shim_writer) = match ready.and_then(|()| UnixStream::from_std(console.stream)) {
        Ok(shim) => shim.into_split(),
        Err(error) => {
            return exit_watch.send_exit(Err(Error::failed(format!("console of instance {id}: {error}"))), &writer).await;
        }
    };
    let held = AtomicBool::new(false);
    let relayed = async {
        shown.open(log, &writer).await?;
        relay(FrameReader::new(shim_reader), &writer).await
    };
    tokio::select! {
        () = send_output(relayed, exit_watch, &writer) => {}
        () = forward_input(&mut from, shim_writer, &held) => {}
        () = wait_for_disconnect(&writer, &held) => {}
    }
}

/// Whether a console has a terminal and accepts input, as sent to the client in the `Opened` frame.
#[derive(Clone, Copy)]
struct ConsoleMode {
    terminal: bool,
    flags: u8,
}

impl ConsoleMode {
    const fn from_console(console: &Console) -> Self {
        let terminal = if console.terminal { OPENED_TERMINAL } else { 0 };
        Self { terminal: console.terminal, flags: terminal | if console.input { OPENED_INPUT } else { 0 } }
    }

    /// Sends the `Opened` frame, followed by the earlier output from `log`.
    async fn open(self, log: Option<logs::Reader>, to: &Writer) -> Result<()> {
        write_frame(&mut *to.lock().await, FrameKind::Opened, &[self.flags]).await?;
        if let Some(log) = log {
            send_lines(log, self.line_end(), to).await?;
        }
        Ok(())
    }

    /// Returns the line ending for log lines: CRLF on a terminal, otherwise LF.
    const fn line_end(self) -> &'static str {
        if self.terminal { "\r\n" } else { "\n" }
    }
}

/// Runs until the client has received the exit code or has disconnected. `relayed` is a future that forwards the process's output
/// and resolves to the result of [`relay`].
async fn send_output(relayed: impl Future<Output = Result<bool>>, mut end: ExitWatch, to: &Writer) {
    match relayed.await {
        Ok(true) => drop(tokio::io::AsyncWriteExt::shutdown(&mut *to.lock().await).await),
        Ok(false) => {
            let known = tokio::time::timeout(EXIT_CODE_TIMEOUT, end.exit.wait_for(Option::is_some)).await;
            let code = known.ok().and_then(|known| known.ok().and_then(|code| *code));
            end.send_exit(code.ok_or_else(|| Error::failed("the container's shim is gone")), to).await;
        }
        Err(error) => return tracing::debug!(%error, "attach"),
    }
    // Closing a socket with unread input resets the connection, which can lose the last frames on a slow network.
    tokio::time::sleep(LINGER).await;
}

/// Forwards the shim's frames to the client. Returns true after the `Exit` frame, and false if the shim disconnects before it. An
/// error means that writing to the client failed.
async fn relay(mut from: FrameReader<impl AsyncRead + Unpin>, to: &Writer) -> Result<bool> {
    while let Ok(Some((kind, bytes))) = from.next().await {
        write_frame(&mut *to.lock().await, kind, &bytes).await?;
        if kind == FrameKind::Exit {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Forwards the client's frames to the shim until the client disconnects. Write errors are ignored: the process has exited, and
/// its exit code still has to reach the client.
async fn forward_input(from: &mut FrameReader<ReadHalf<Upgraded>>, mut to: OwnedWriteHalf, input_blocked: &AtomicBool) {
    while let Ok(Some((kind, bytes))) = from.next().await {
        let fits = match kind {
            FrameKind::Stdin => true,
            FrameKind::Resize => bytes.len() == 4,
            FrameKind::Signal => bytes.len() == 1,
            _ => false,
        };
        if fits {
            input_blocked.store(true, Ordering::Relaxed);
            if let Err(error) = write_frame(&mut to, kind, &bytes).await {
                tracing::debug!(%error, "input of a program that has ended");
            }
            input_blocked.store(false, Ordering::Relaxed);
        }
    }
}

/// Sends log lines until the process has exited and all its output is sent, then returns the exit code. An exit wakes the loop
/// immediately, because an instance that is removed on exit loses its log.
async fn follow_log(mut reader: logs::Reader, exit: &mut watch::Receiver<Option<i32>>, to: &Writer) -> Result<i32> {
    loop {
        let gone = exit.has_changed().is_err();
        let ended = *exit.borrow_and_update();
        reader = send_lines(reader, "\n", to).await?;
        match (ended, gone) {
            (Some(code), _) => return Ok(code),
            (None, true) => return Err(Error::not_found("the instance is gone")),
            (None, false) => {}
        }
        // If the exit code's sender has been dropped, the next iteration detects that.
        let _ = tokio::time::timeout(LOG_POLL_INTERVAL, exit.changed()).await;
    }
}

/// Sends the lines that the log currently holds, and returns the reader.
async fn send_lines(reader: logs::Reader, end: &str, to: &Writer) -> Result<logs::Reader> {
    let (sender, mut batches) = mpsc::channel(1);
    let read = async move {
        let mut reader = logs_and_stats::drain(reader, &sender).await?;
        sender.send(reader.flush_pending()).await.ok()?;
        Some(reader)
    };
    let send = async {
        while let Some(lines) = batches.recv().await {
            for line in lines {
                write_line(line, end, to).await?;
            }
        }
        Ok::<_, Error>(())
    };
    let (back, sent) = tokio::join!(read, send);
    sent?;
    back.ok_or_else(|| Error::failed("the log cannot be read"))
}

async fn write_line(line: LogLine, end: &str, to: &Writer) -> Result<()> {
    let kind = if line.stderr { FrameKind::Stderr } else { FrameKind::Stdout };
    let mut text = line.message.into_bytes();
    if !line.partial {
        text.extend_from_slice(end.as_bytes());
    }
    for piece in text.chunks(FRAME_MAX) {
        write_frame(&mut *to.lock().await, kind, piece).await?;
    }
    Ok(())
}

async fn forward_signals(ctx: &Arc<AgentContext>, id: InstanceId, from: &mut FrameReader<ReadHalf<Upgraded>>) {
    while let Ok(Some((kind, bytes))) = from.next().await {
        if let (FrameKind::Signal, Some(signal), Some(runtime)) = (kind, bytes.first().copied(), ctx.runtime_of(id)) {
            let sent = Scope::blocking(move || runtime.signal(id, None, i32::from(signal))).await;
            if let Ok(Err(error)) = sent {
                tracing::debug!(%id, %error, "signal");
            }
        }
    }
}
