//! An interactive session with a process in a container: forwards input, prints output, and returns the exit status.

use crate::{
    output::{self, message},
    terminal::{self, DetachKeys, DetachScanner, ModeGuard},
};
use api::{
    Error, Result,
    stream::{FrameKind, OPENED_INPUT, OPENED_TERMINAL},
};
use std::io::ErrorKind;
use tokio::{
    io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf, split},
    signal::unix::{SignalKind, signal},
    sync::Notify,
};
use wire::{client::Upgraded, framing::frames};

/// The number of bytes read from standard input at a time.
const READ_BUFFER_BYTES: usize = 16 * 1024;
/// The signal for a process whose output has no reader. `PIPE` is the same number as a byte, the form in which it is sent on the
/// session's stream.
const SIGPIPE: i32 = nix::libc::SIGPIPE;
const PIPE: u8 = SIGPIPE as u8;

/// The way in which a session ended.
pub enum Outcome {
    /// The process exited, with this code and an optional reason.
    Exited(i32, Option<String>),
    /// The user typed the detach keys. The process keeps running.
    Detached,
    /// This signal ended the local side of the session. The process has not reported an exit.
    Interrupted(i32),
}

/// The options of a session: which local streams take part, and how it can end.
#[derive(Clone, Copy, Default)]
pub struct SessionOptions {
    /// Whether standard input is sent to the process.
    pub input: bool,
    /// Whether the end of local standard input closes the process's input.
    pub closes_stdin: bool,
    /// Whether the local terminal is handed to the process: its size, and its raw keys if `input` is set.
    pub terminal: bool,
    /// Whether to resize the remote terminal briefly at the start, so that a full-screen program redraws itself.
    pub redraw: bool,
    /// Whether the user can leave an attached container without affecting its process: with the detach keys, or with Ctrl-C if
    /// that is not sent to the process.
    pub can_leave: bool,
    /// Whether the detach keys make an `exec` process keep running. Otherwise the process ends together with this session.
    pub can_release: bool,
    /// The key sequence for detaching.
    pub detach: DetachKeys,
    /// Whether to hide the process's standard output and standard error, in that order.
    pub muted: [bool; 2],
    /// Whether this command runs the process in the foreground. If so, the caller forwards signals to the process, which also
    /// gets SIGPIPE when its output has no reader.
    pub owns_process: bool,
}

/// The properties of the process that an `attach` has connected to.
#[derive(Clone, Copy)]
pub struct AttachInfo {
    /// Whether the process has a terminal.
    pub terminal: bool,
    /// Whether the process's standard input is open.
    pub input: bool,
}

/// An open `exec` or `attach` stream to a process in a container.
pub struct Session {
    reader: ReadHalf<Upgraded>,
    writer: WriteHalf<Upgraded>,
}

impl Session {
    /// Wraps the stream of an `exec`.
    pub fn new(stream: Upgraded) -> Self {
        let (reader, writer) = split(stream);
        Self { reader, writer }
    }

    /// Wraps the stream of an `attach`, and reads its first frame, which describes the process.
    pub async fn from_attach(stream: Upgraded) -> Result<(Self, AttachInfo)> {
        let mut own = Self::new(stream);
        match frames::read_frame(&mut own.reader).await? {
            Some((FrameKind::Opened, bytes)) => {
                let has = |flag: u8| bytes.first().is_some_and(|flags| flags & flag != 0);
                Ok((own, AttachInfo { terminal: has(OPENED_TERMINAL), input: has(OPENED_INPUT) }))
            }
            Some((FrameKind::Error, bytes)) => Err(decode_error(&bytes)),
            _ => Err(connection_lost_error()),
        }
    }

    /// Forwards data in both directions until either side ends the session. Restores the terminal's settings afterwards.
    pub async fn run(self, manner: SessionOptions) -> Result<Outcome> {
        let Self { mut reader, mut writer } = self;
        let raw = (manner.terminal && manner.input).then(ModeGuard::raw).flatten();
        let (is_raw, unread) = (raw.is_some(), Notify::new());
        let heard = OutputOptions { raw: is_raw, muted: manner.muted, reader_closed: manner.owns_process.then_some(&unread) };
        let outcome = tokio::select! {
            outcome = print_output(&mut reader, heard) => outcome,
            outcome = send_input(&mut writer, manner, &unread, is_raw) => outcome,
            signal = wait_for_signal(is_raw, manner.can_leave), if !manner.owns_process => Ok(Outcome::Interrupted(signal)),
            () = output::wait_for_closed_pipe(), if manner.can_leave && !manner.owns_process => Ok(Outcome::Interrupted(SIGPIPE)),
        };
        drop(raw);
        outcome
    }
}

fn connection_lost_error() -> Error {
    Error::unreachable("the connection to the container's server was lost")
}

fn decode_error(bytes: &[u8]) -> Error {
    serde_json::from_slice(bytes).unwrap_or_else(|_| Error::failed("the command could not be run"))
}

/// The settings for printing the process's output.
#[derive(Clone, Copy)]
struct OutputOptions<'a> {
    raw: bool,
    muted: [bool; 2],
    /// Notified when local standard output has no reader. If `None`, that ends the session instead.
    reader_closed: Option<&'a Notify>,
}

/// Prints the process's output until it exits.
async fn print_output(reader: &mut ReadHalf<Upgraded>, options: OutputOptions<'_>) -> Result<Outcome> {
    // Tokio writes standard output and standard error on separate threads, so a slow reader cannot delay the handling of signals.
    let (mut out, mut err, mut read) = (tokio::io::stdout(), tokio::io::stderr(), true);
    while let Some((kind, bytes)) = frames::read_frame(reader).await? {
        match kind {
            FrameKind::Stdout if !read || options.muted[0] => {}
            FrameKind::Stderr if options.muted[1] => {}
            FrameKind::Stdout => {
                read = write_output(&mut out, &bytes).await?;
                match options.reader_closed {
                    Some(unread) if !read => unread.notify_one(),
                    None if !read => return Ok(Outcome::Interrupted(SIGPIPE)),
                    _ => {}
                }
            }
            FrameKind::Stderr => drop(write_output(&mut err, &bytes).await?),
            FrameKind::Missed => drop(write_output(&mut err, missed_output_notice(&bytes, options.raw).as_bytes()).await?),
            FrameKind::Exit => return Ok(decode_exit(&bytes)),
            FrameKind::Error => return Err(decode_error(&bytes)),
            FrameKind::Stdin | FrameKind::Resize | FrameKind::Signal | FrameKind::Opened | FrameKind::Detach => {}
        }
    }
    Err(connection_lost_error())
}

fn decode_exit(bytes: &[u8]) -> Outcome {
    let code = bytes.first_chunk().map_or(1, |code| i32::from_be_bytes(*code));
    let why = String::from_utf8_lossy(bytes.get(4..).unwrap_or_default()).into_owned();
    Outcome::Exited(code, Some(why).filter(|why| !why.is_empty()))
}

fn missed_output_notice(bytes: &[u8], raw: bool) -> String {
    let count = bytes.try_into().map_or(0, u64::from_be_bytes);
    let end = if raw { "\r\n" } else { "\n" };
    format!(
        "{end}roost: {count} bytes of output are left out here, which came faster than they were read (all of it: roost logs){end}"
    )
}

/// Writes and flushes `bytes`. Returns false if the reader has closed the pipe.
async fn write_output(out: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<bool> {
    let written = async {
        out.write_all(bytes).await?;
        out.flush().await
    };
    match written.await {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Error::failed(format!("cannot write output: {error}"))),
    }
}

/// Sends standard input and terminal size changes to the process. Returns only when the detach keys are typed.
async fn send_input(writer: &mut WriteHalf<Upgraded>, options: SessionOptions, unread: &Notify, raw: bool) -> Result<Outcome> {
    let mut resized =
        signal(SignalKind::window_change()).map_err(|e| Error::failed(format!("cannot watch the terminal: {e}")))?;
    if options.terminal && options.redraw {
        let (columns, rows) = terminal::size();
        resize(writer, columns, rows.saturating_add(1)).await;
    }
    if options.terminal {
        sync_terminal_size(writer).await;
    }
    let mut stdin = tokio::io::stdin();
    let (mut open, mut keys, mut buffer) = (options.input, DetachScanner::new(options.detach), vec![0; READ_BUFFER_BYTES]);
    while open || options.terminal || options.owns_process {
        tokio::select! {
            () = unread.notified() => send(writer, FrameKind::Signal, &[PIPE]).await,
            read = stdin.read(&mut buffer), if open => {
                let bytes = buffer.get(..read.unwrap_or(0)).unwrap_or_default();
                open = !bytes.is_empty();
                let (bytes, detach) = if raw && (options.can_leave || options.can_release) { keys.feed(bytes) } else { (bytes.to_vec(), false) };
                // An empty frame signals the end of input, so send one only when standard input has closed.
                if !bytes.is_empty() || (!open && options.closes_stdin) {
                    send(writer, FrameKind::Stdin, &bytes).await;
                }
                if detach {
                    if options.can_release {
                        send(writer, FrameKind::Detach, &[]).await;
                    }
                    return Ok(Outcome::Detached);
                }
            }
            _ = resized.recv(), if options.terminal => sync_terminal_size(writer).await,
        }
    }
    std::future::pending().await
}

/// Resizes the process's terminal to the size of the local one.
async fn sync_terminal_size(writer: &mut WriteHalf<Upgraded>) {
    let (columns, rows) = terminal::size();
    resize(writer, columns, rows).await;
}

async fn resize(writer: &mut WriteHalf<Upgraded>, columns: u16, rows: u16) {
    let ([a, b], [c, d]) = (columns.to_be_bytes(), rows.to_be_bytes());
    send(writer, FrameKind::Resize, &[a, b, c, d]).await;
}

/// Sends a frame and ignores errors. The reading side reports a lost connection with a better message.
async fn send(writer: &mut WriteHalf<Upgraded>, kind: FrameKind, bytes: &[u8]) {
    let _ = frames::write_frame(writer, kind, bytes).await;
}

/// Waits for a signal that ends the session locally, and returns its number. In raw mode every terminating signal counts, because
/// the terminal must be restored. Otherwise only Ctrl-C counts, and only if `can_leave` is set.
async fn wait_for_signal(raw: bool, can_leave: bool) -> i32 {
    let all = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup(), SignalKind::quit()];
    let heard = all.into_iter().filter(|kind| raw || (can_leave && *kind == SignalKind::interrupt()));
    let mut waiting = Vec::new();
    for kind in heard {
        if let Ok(mut heard) = signal(kind) {
            waiting.push(Box::pin(async move {
                heard.recv().await;
                kind.as_raw_value()
            }));
        }
    }
    std::future::poll_fn(|cx| {
        let ended = waiting.iter_mut().find_map(|one| match one.as_mut().poll(cx) {
            std::task::Poll::Ready(signal) => Some(signal),
            std::task::Poll::Pending => None,
        });
        ended.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
    })
    .await
}

/// Prints how the session ended, and returns the exit code: the process's own, 0 after a detach, or 128 plus the signal number.
pub fn report_outcome(outcome: &Outcome, name: &str) -> u8 {
    match outcome {
        Outcome::Exited(code, why) => {
            if let Some(why) = why.as_ref().filter(|_| *code != 0) {
                message::note(&format!("roost: {why}"));
            }
            u8::try_from(code & 0xff).unwrap_or(1)
        }
        Outcome::Detached => {
            message::note(&format!("detached from {name}, which keeps running; to reattach: roost attach {name}"));
            0
        }
        Outcome::Interrupted(SIGPIPE) => 128 + PIPE,
        Outcome::Interrupted(signal) => {
            message::note(&format!("no longer watching {name}, which keeps running; to reattach: roost attach {name}"));
            u8::try_from(128 + signal).unwrap_or(1)
        }
    }
}
