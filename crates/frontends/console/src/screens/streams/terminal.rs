//! The terminal. Each binary WebSocket message is the kind and the payload of one frame of [`api::stream`]. The browser sends an
//! empty message for each frame that it has drawn, because it has no other way to slow the output down.

use super::{PING_INTERVAL, Subject, optional, signed_out};
use crate::context::Context;
use api::{
    Error, Name, Result, path,
    stream::{ExecRequest, FRAME_MAX, FrameKind},
};
use axum::{
    http::{StatusCode, request::Parts},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        protocol::{Role, WebSocketConfig},
    },
};
use web::{Block, Page};
use wire::{
    Upgraded,
    client::Client,
    framing::frames::{FrameReader, write_frame},
};

pub const SOCKET: &str = "/stream/terminal";
const SHELL: [&str; 3] = ["sh", "-c", "if bash -c : 2>/dev/null; then exec bash; fi; exec sh"];
/// The most frames that the browser has yet to draw. It bounds the output that still appears after Ctrl-C.
const MAX_UNDRAWN_FRAMES: usize = 64;
/// The most frames of input that wait for the shell. The queue lets output continue during a long paste.
const MAX_INPUT_FRAMES: usize = 64;
/// The number of unanswered pings after which the browser is taken to be gone.
const MAX_UNANSWERED_PINGS: u8 = 3;
/// How long the browser has to read the last frame and to close the connection.
const LINGER: Duration = Duration::from_secs(10);

pub async fn page(cx: &Context) -> Result<Page> {
    authorise(cx)?;
    let mut page = Subject::find(cx).await?.page(cx, "Terminal");
    page.add("", vec![Block::Terminal { socket: cx.href(SOCKET, &["name", "container"].map(|key| (key, cx.value(key)))) }]);
    Ok(page)
}

fn authorise(cx: &Context) -> Result<()> {
    if cx.may("POST /v1/containers/x/exec") { Ok(()) } else { Err(Error::not_allowed("your role may not open a terminal")) }
}

/// Accepts the WebSocket. The shell starts afterwards, because a script cannot read why a handshake was refused.
pub fn accept(cx: &Context, parts: &mut Parts) -> Result<Response> {
    authorise(cx)?;
    let header = |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_websocket = header("upgrade").eq_ignore_ascii_case("websocket");
    let key =
        kubestream::handshake::accept_key(header("sec-websocket-key"), header("sec-websocket-version")).map_err(Error::usage)?;
    let upgrade = wire::server::take_upgrade(parts).filter(|_| is_websocket);
    let upgrade = upgrade.ok_or_else(|| Error::usage("the terminal needs an upgrade to WebSocket"))?;
    let path = format!("{}/{}/exec", path::CONTAINERS, path::segment(cx.required("name")?));
    let request = ExecRequest {
        container: optional(cx, "container").map(|name| Name::parse("container", name)).transpose()?,
        command: SHELL.map(str::to_owned).into(),
        env: vec!["TERM=xterm-256color".to_owned()],
        user: None,
        workdir: None,
        terminal: Some((cx.value("columns").parse().unwrap_or(80), cx.value("rows").parse().unwrap_or(24))),
        stdin: true,
        detached: false,
        privileged: false,
        outlives_client: false,
        urgent: false,
    };
    let client = cx.client();
    // The task needs no owner: it ends when either connection does.
    base::supervise::Scope::new().job(async move {
        if let Ok(browser) = upgrade.await {
            run(browser, client, &path, &request).await;
        }
    });
    let headers = [("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-accept", key.as_str())];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

async fn run(browser: Upgraded, client: Client, path: &str, request: &ExecRequest) {
    let config = WebSocketConfig::default()
        .read_buffer_size(FRAME_MAX)
        .max_write_buffer_size(8 * FRAME_MAX)
        .max_message_size(Some(FRAME_MAX))
        .max_frame_size(Some(FRAME_MAX));
    let mut socket = WebSocketStream::from_raw_socket(browser, Role::Server, Some(config)).await;
    let outcome = match client.upgrade(path, request).await {
        Ok(shell) => tokio::select! {
            outcome = relay(&mut socket, shell) => outcome,
            error = signed_out(client.clone()) => Err(error),
        },
        Err(error) => Err(error),
    };
    let last = outcome.unwrap_or_else(|error| message(FrameKind::Error, &serde_json::to_vec(&error).unwrap_or_default()));
    let closing = async {
        let _ = socket.send(last).await;
        let _ = socket.send(Message::Close(None)).await;
        // Closing a socket with unread input resets the connection, which can lose the last frame.
        while let Some(Ok(_)) = socket.next().await {}
    };
    let _ = timeout(LINGER, closing).await;
}

/// Passes frames both ways, and returns the shell's last one. The agent kills the shell when its stream is dropped.
async fn relay<S: AsyncRead + AsyncWrite + Unpin>(socket: &mut WebSocketStream<S>, shell: S) -> Result<Message> {
    let (reader, mut writer) = tokio::io::split(shell);
    let (input, mut queued) = mpsc::channel::<(FrameKind, Bytes)>(MAX_INPUT_FRAMES);
    let writing = async {
        while let Some((kind, payload)) = queued.recv().await {
            // The reader reports a broken stream, after any exit code.
            let _ = write_frame(&mut writer, kind, &payload).await;
        }
    };
    tokio::select! {
        last = exchange(socket, FrameReader::new(reader), &input) => last,
        () = writing => Err(disconnected()),
    }
}

async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<S>,
    mut output: FrameReader<tokio::io::ReadHalf<S>>,
    input: &mpsc::Sender<(FrameKind, Bytes)>,
) -> Result<Message> {
    let (mut undrawn, mut unanswered) = (0_usize, 0);
    let mut next_ping = base::env::timer() + PING_INTERVAL;
    while unanswered <= MAX_UNANSWERED_PINGS {
        let outgoing = tokio::select! {
            () = tokio::time::sleep_until(next_ping) => {
                next_ping = base::env::timer() + PING_INTERVAL;
                unanswered += 1;
                Message::Ping(Bytes::new())
            }
            frame = output.next(), if undrawn < MAX_UNDRAWN_FRAMES => {
                let (kind, payload) = frame?.ok_or_else(disconnected)?;
                if matches!(kind, FrameKind::Exit | FrameKind::Error) {
                    return Ok(message(kind, &payload));
                }
                undrawn += 1;
                message(kind, &payload)
            }
            received = socket.next() => {
                unanswered = 0;
                match received {
                    Some(Ok(Message::Binary(data))) if data.is_empty() => undrawn = undrawn.saturating_sub(1),
                    Some(Ok(Message::Binary(data))) => queue(input, data).await?,
                    Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                    _ => break,
                }
                continue;
            }
        };
        if !matches!(timeout(PING_INTERVAL, socket.send(outgoing)).await, Ok(Ok(()))) {
            break;
        }
    }
    Err(disconnected())
}

async fn queue(input: &mpsc::Sender<(FrameKind, Bytes)>, data: Bytes) -> Result<()> {
    let Some(kind @ (FrameKind::Stdin | FrameKind::Resize)) = data.first().copied().and_then(FrameKind::from_byte) else {
        return Err(Error::usage("a terminal accepts only input and its size"));
    };
    input
        .send_timeout((kind, data.slice(1..)), PING_INTERVAL)
        .await
        .map_err(|_| Error::failed("the shell does not read its input"))
}

fn message(kind: FrameKind, payload: &[u8]) -> Message {
    Message::binary([[kind as u8].as_slice(), payload].concat())
}

fn disconnected() -> Error {
    Error::unreachable("the connection to the shell was lost")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{DuplexStream, duplex};
    use wire::framing::frames::read_frame;

    /// Returns the browser's end, the shell's end and the relay between them.
    async fn connect() -> (WebSocketStream<DuplexStream>, DuplexStream, impl Future<Output = Result<Message>>) {
        let ((browser, server), (shell, agent)) = (duplex(FRAME_MAX), duplex(FRAME_MAX));
        let mut socket = WebSocketStream::from_raw_socket(server, Role::Server, None).await;
        (
            WebSocketStream::from_raw_socket(browser, Role::Client, None).await,
            shell,
            async move { relay(&mut socket, agent).await },
        )
    }

    #[tokio::test(start_paused = true)]
    async fn output_waits_for_the_browser_while_input_and_pings_continue() {
        let (mut browser, mut shell, relaying) = connect().await;
        let using = async {
            for _ in 0..MAX_UNDRAWN_FRAMES {
                write_frame(&mut shell, FrameKind::Stdout, b"y").await.unwrap();
                assert_eq!(browser.next().await.unwrap().unwrap(), message(FrameKind::Stdout, b"y"));
            }
            write_frame(&mut shell, FrameKind::Exit, &[0, 0, 0, 7]).await.unwrap();
            assert!(browser.next().await.unwrap().unwrap().is_ping());
            browser.send(message(FrameKind::Stdin, b"\x03")).await.unwrap();
            assert_eq!(read_frame(&mut shell).await.unwrap(), Some((FrameKind::Stdin, Bytes::from_static(b"\x03"))));
            browser.send(Message::Binary(Bytes::new())).await.unwrap();
        };
        assert_eq!(tokio::join!(relaying, using).0.unwrap(), message(FrameKind::Exit, &[0, 0, 0, 7]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_browser_ends_the_shell() {
        let (_browser, mut shell, relaying) = connect().await;
        assert!(relaying.await.is_err());
        assert_eq!(read_frame(&mut shell).await.unwrap(), None);
    }

    #[tokio::test]
    async fn a_browser_cannot_detach_the_shell() {
        let (mut browser, _shell, relaying) = connect().await;
        browser.send(message(FrameKind::Detach, b"")).await.unwrap();
        assert_eq!(relaying.await.unwrap_err().kind, api::Kind::Usage);
    }
}
