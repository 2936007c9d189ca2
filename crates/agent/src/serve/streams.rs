//! `exec`: frames of [`api::stream`] after an upgrade.

use super::{Caller, Instance, Shared};
use crate::{
    exec::{self, CHUNK, Pipe, Running},
    turns::Kind,
};
use api::{
    error::{Error, Result},
    stream::{ExecRequest, FrameKind},
};
use axum::{
    extract::{FromRequest, Request, State},
    response::{IntoResponse, Response},
};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::{
    io::{ReadHalf, WriteHalf, split},
    sync::watch,
};
use wire::{
    Upgraded,
    frames::{FrameReader, write_frame},
    server::{self, ApiError},
};

/// After a command has ended, others that it left behind are waited for so long altogether, if they have something to say.
const LAST_WORDS: Duration = Duration::from_millis(100);
/// And so much is read: more than a pipe holds (pipe(7), `pipe-max-size`), so that all is there that was written before the end.
const LAST_BYTES: usize = 1 << 20;
/// While a client's input waits for a program that does not read, nobody hears the client leave. Then it is sent nothing, so often, which
/// only goes well when it is there.
const PULSE: Duration = Duration::from_secs(1);
/// How long a client that has been told the end is listened to, until it goes by itself.
pub const LINGER: Duration = Duration::from_secs(10);

/// The way to a client, for several who have something to say.
pub type Writer = tokio::sync::Mutex<WriteHalf<Upgraded>>;

/// `POST …/exec`
pub async fn exec(State(inner): Shared, Instance(id): Instance, Caller(caller): Caller, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let asked = match server::Body::<ExecRequest>::from_request(Request::new(body), &()).await {
        Ok(server::Body(asked)) => asked,
        Err(refused) => return refused.into_response(),
    };
    let (response, upgraded) = server::upgrade(&mut parts);
    // A request that is refused must not have run its command.
    if response.status().is_client_error() {
        return response;
    }
    let (terminal, detached) = (asked.terminal, asked.detached);
    let begun = async {
        super::container(&inner, id, asked.container.clone())?;
        let turn = inner.turns.take(Kind::Commands, &caller)?;
        let _entry = inner.entries.acquire().await;
        Ok::<_, Error>((exec::start(&inner, id, asked).await?, turn))
    };
    let (running, turn) = match begun.await {
        Ok(begun) => begun,
        Err(error) => return ApiError(error).into_response(),
    };
    inner.scope.job(async move {
        let left = match upgraded.await {
            Ok(stream) if detached => {
                leave(stream, running).await;
                None
            }
            Ok(stream) => converse(stream, running, terminal.is_some()).await,
            Err(error) => {
                tracing::debug!(%error, "exec without a stream");
                None
            }
        };
        // Nobody's turn is taken by what nobody has to do with any more.
        drop(turn);
        if let Some(left) = left {
            left.go_on().await;
        }
    });
    response
}

/// Lets the command run on by itself, and says that it has begun.
async fn leave(stream: Upgraded, running: Running) {
    running.control.let_go();
    let (reader, writer) = split(stream);
    finish(&Writer::new(writer), Ok((0, String::new()))).await;
    // Until the client has heard it.
    let _ = tokio::time::timeout(LINGER, FrameReader::new(reader).next()).await;
}

/// Until the command has ended and all its output is sent, or its client is gone: then all of it is ended, since its control is dropped,
/// unless the client has let it go.
async fn converse(stream: Upgraded, running: Running, terminal: bool) -> Option<Running> {
    let (reader, writer) = split(stream);
    let (writer, mut reader) = (Writer::new(writer), FrameReader::new(reader));
    let Running { stdin, stdout, stderr, control } = running;
    let (own, input) = if terminal { (stdin, None) } else { (None, stdin) };
    let tty = own.as_ref();
    let (end, held) = (watch::Sender::new(false), AtomicBool::new(false));
    let work = async {
        let code = async {
            let code = control.ended().await;
            end.send_replace(true);
            Ok(code)
        };
        let (out, err) = (stdout.as_ref().or(tty), stderr.as_ref());
        let said = tokio::try_join!(
            code,
            pump(out, FrameKind::Stdout, &writer, end.subscribe()),
            pump(err, FrameKind::Stderr, &writer, end.subscribe())
        );
        if let Ok((code, (), ())) = said {
            finish(&writer, code.map(|code| (code, String::new()))).await;
            // A socket closed with something unread is reset, and then the last frames are lost on their way over a slow network.
            tokio::time::sleep(LINGER).await;
        }
    };
    let let_go = tokio::select! {
        () = work => false,
        let_go = obey(&mut reader, Ears { tty, input, control: &control, held: &held }) => let_go,
        () = until_gone(&writer, &held) => false,
    };
    let_go.then_some(Running { stdin: own, stdout, stderr, control })
}

/// Sends what a stream of the command says: to its end, or when the command has ended, all that it had written by then. However slow the
/// client reads. An error: the client is gone.
async fn pump(from: Option<&Pipe>, kind: FrameKind, to: &Writer, mut end: watch::Receiver<bool>) -> Result<()> {
    let Some(from) = from else { return Ok(()) };
    let mut buffer = vec![0; CHUNK];
    let (mut patience, mut most) = (LAST_WORDS, LAST_BYTES);
    while most > 0 {
        let read = tokio::select! {
            // First, since what is there is to be read also after the end.
            biased;
            read = from.read(&mut buffer) => read,
            () = ended(&mut end) => {
                let began = base::env::timer();
                let read = tokio::time::timeout(patience, from.read(&mut buffer)).await.unwrap_or(Ok(0));
                patience = patience.saturating_sub(began.elapsed());
                read
            }
        };
        let Ok(length @ 1..) = read else { return Ok(()) };
        if *end.borrow() {
            most = most.saturating_sub(length);
        }
        write_frame(&mut *to.lock().await, kind, &buffer[..length]).await?;
    }
    Ok(())
}

async fn ended(end: &mut watch::Receiver<bool>) {
    let _ = end.wait_for(|ended| *ended).await;
}

/// Until a client is gone that nobody hears, since what it sent is `held` up.
pub async fn until_gone(client: &Writer, held: &AtomicBool) {
    loop {
        tokio::time::sleep(PULSE).await;
        if held.load(Ordering::Relaxed) && write_frame(&mut *client.lock().await, FrameKind::Stdout, &[]).await.is_err() {
            return;
        }
    }
}

/// Says how it ended, which is the last frame.
pub async fn finish(to: &Writer, ended: Result<(i32, String)>) {
    let sent = match ended {
        Ok((code, why)) => {
            let bytes = [&code.to_be_bytes(), why.as_bytes()].concat();
            write_frame(&mut *to.lock().await, FrameKind::Exit, &bytes).await
        }
        Err(error) => {
            let json = serde_json::to_vec(&error).unwrap_or_default();
            write_frame(&mut *to.lock().await, FrameKind::Error, &json).await
        }
    };
    if sent.is_ok() {
        let _ = tokio::io::AsyncWriteExt::shutdown(&mut *to.lock().await).await;
    }
}

/// What a command hears.
struct Ears<'a> {
    tty: Option<&'a Pipe>,
    input: Option<Pipe>,
    control: &'a exec::Control,
    /// It does not take what came.
    held: &'a AtomicBool,
}

/// Does what the client's frames say, until the client is gone. An empty frame closes the input; a terminal stays open. True: it has let the
/// command go.
async fn obey(from: &mut FrameReader<ReadHalf<Upgraded>>, mut ears: Ears<'_>) -> bool {
    while let Ok(Some((kind, bytes))) = from.next().await {
        match kind {
            FrameKind::Stdin if bytes.is_empty() => ears.input = None,
            FrameKind::Stdin => {
                ears.held.store(true, Ordering::Relaxed);
                let written = match ears.tty.or(ears.input.as_ref()) {
                    Some(pipe) => pipe.write_all(&bytes).await,
                    None => Ok(()),
                };
                ears.held.store(false, Ordering::Relaxed);
                // A command that reads no more is no reason to end.
                if written.is_err() {
                    ears.input = None;
                }
            }
            FrameKind::Resize if bytes.len() == 4 => {
                let number = |at: usize| u16::from_be_bytes([bytes[at], bytes[at + 1]]);
                ears.tty.into_iter().for_each(|tty| tty.resize(number(0), number(2)));
            }
            FrameKind::Signal => bytes.first().into_iter().for_each(|signal| ears.control.signal(*signal)),
            FrameKind::LetGo => return true,
            _ => {}
        }
    }
    false
}
