//! A conversation with a program elsewhere: what is typed goes there, what it says is shown here, and how it ended comes last.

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

/// Bytes read from standard input at a time.
const READ_BUFFER_BYTES: usize = 16 * 1024;
/// What ends a program whose output nobody reads any more, and as a byte of a frame.
const SIGPIPE: i32 = nix::libc::SIGPIPE;
const PIPE: u8 = SIGPIPE as u8;

/// How it ended, as seen from here.
pub enum Outcome {
    /// The program ended, with this code, and perhaps a reason.
    Exited(i32, Option<String>),
    /// The keys that detach were typed: it runs on.
    Detached,
    /// A signal ended the listening, not the program.
    Interrupted(i32),
}

/// What of this side takes part.
#[derive(Clone, Copy, Default)]
pub struct SessionOptions {
    /// Standard input goes to the program.
    pub input: bool,
    /// When standard input ends, the program's ends too.
    pub closes_stdin: bool,
    /// The terminal becomes the program's: its keys if there is input, and its size.
    pub terminal: bool,
    /// Its window is made another for a moment, so that a program that fills it draws it anew.
    pub redraw: bool,
    /// Leaving does the program nothing: with keys that detach, or by Ctrl-C where that is no key of the program's.
    pub can_leave: bool,
    /// The command ends with us, unless the keys that detach are typed.
    pub can_release: bool,
    /// The keys that detach.
    pub detach: DetachKeys,
    /// Its standard output and standard error are not shown.
    pub muted: [bool; 2],
    /// The program is ours: signals are passed on to it by who runs this, and it hears when nobody reads its output any more.
    pub owns_process: bool,
}

/// What `attach` leads to.
#[derive(Clone, Copy)]
pub struct AttachInfo {
    /// The program has a terminal.
    pub terminal: bool,
    /// The program hears what is sent.
    pub input: bool,
}

/// A stream that has been opened.
pub struct Session {
    reader: ReadHalf<Upgraded>,
    writer: WriteHalf<Upgraded>,
}

impl Session {
    /// With the command of an `exec`.
    pub fn new(stream: Upgraded) -> Self {
        let (reader, writer) = split(stream);
        Self { reader, writer }
    }

    /// With the program that an `attach` leads to.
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

    /// Carries both directions until one of the sides has had enough. The terminal is as it was afterwards.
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
    Error::unreachable("the connection to the container's server broke off")
}

fn decode_error(bytes: &[u8]) -> Error {
    serde_json::from_slice(bytes).unwrap_or_else(|_| Error::failed("the command could not be run"))
}

/// How what the program says is shown.
#[derive(Clone, Copy)]
struct OutputOptions<'a> {
    raw: bool,
    muted: [bool; 2],
    /// Told when nobody reads its output any more; else that is the end of the conversation.
    reader_closed: Option<&'a Notify>,
}

/// Shows what the program says until it has ended.
async fn print_output(reader: &mut ReadHalf<Upgraded>, options: OutputOptions<'_>) -> Result<Outcome> {
    // By threads of their own: a reader of ours that does not read must not keep signals from being heard.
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

/// False: its reader has gone.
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

/// Standard input to the program, and the size of the terminal whenever it changes. Ends by the keys that detach only.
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
                // An empty frame is the end, which only the end of input is.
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

/// Has the program's terminal as large as this one.
async fn sync_terminal_size(writer: &mut WriteHalf<Upgraded>) {
    let (columns, rows) = terminal::size();
    resize(writer, columns, rows).await;
}

async fn resize(writer: &mut WriteHalf<Upgraded>, columns: u16, rows: u16) {
    let ([a, b], [c, d]) = (columns.to_be_bytes(), rows.to_be_bytes());
    send(writer, FrameKind::Resize, &[a, b, c, d]).await;
}

/// That nobody hears any more is said by the other direction, in better words.
async fn send(writer: &mut WriteHalf<Upgraded>, kind: FrameKind, bytes: &[u8]) {
    let _ = frames::write_frame(writer, kind, bytes).await;
}

/// Waits for a signal that ends this side. With a raw terminal all that would end this program, which has to tidy up; else only Ctrl-C,
/// and only where that leaves the other side alone.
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

/// Says how it was left, and gives the exit code: the program's own, none when it was left as it should be, a signal's as a shell says it.
pub fn report_outcome(outcome: &Outcome, name: &str) -> u8 {
    match outcome {
        Outcome::Exited(code, why) => {
            if let Some(why) = why.as_ref().filter(|_| *code != 0) {
                message::note(&format!("roost: {why}"));
            }
            u8::try_from(code & 0xff).unwrap_or(1)
        }
        Outcome::Detached => {
            message::note(&format!("detached from {name}, which runs on; back to it: roost attach {name}"));
            0
        }
        Outcome::Interrupted(SIGPIPE) => 128 + PIPE,
        Outcome::Interrupted(signal) => {
            message::note(&format!("no longer watching {name}, which runs on; back to it: roost attach {name}"));
            u8::try_from(128 + signal).unwrap_or(1)
        }
    }
}
