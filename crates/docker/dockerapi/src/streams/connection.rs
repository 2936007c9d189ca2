//! Carries a program's streams on an upgraded connection, on a WebSocket, or in an ordinary response.

use crate::{call::Call, reply::Reply};
use api::{Error, stream::FRAME_MAX};
use axum::{
    body::{Body, BodyDataStream},
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use std::time::Duration;
use tokio::{io::AsyncWriteExt as _, sync::mpsc, time::timeout};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        protocol::{Role, WebSocketConfig},
    },
};
use tokio_util::io::ReaderStream;
use wire::Upgraded;

/// How long unread input is discarded after the last output. Closing the socket earlier could reset it and lose that output.
const LINGER: Duration = Duration::from_secs(2);
/// The pause before the first output for Docker's Python client, which loses the bytes that arrive together with the headers.
const PYTHON_PAUSE: Duration = Duration::from_millis(30);

/// What the client sends. It ends when the client closes its side.
pub type Input = mpsc::Receiver<Bytes>;

pub fn is_websocket(call: &Call) -> bool {
    call.header("upgrade").is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

/// Sends the streamed response of `session` in the way that the client has asked for. Without an upgrade there is no input.
pub fn connect(mut call: Call, session: impl FnOnce(Input) -> Reply) -> Reply {
    let (input, receiver) = mpsc::channel(1);
    let response = session(receiver)?;
    let Some(upgrade) = wire::server::take_upgrade(&mut call.parts) else { return Ok(response) };
    let ((mut parts, body), is_websocket) = (response.into_parts(), is_websocket(&call));
    parts.status = StatusCode::SWITCHING_PROTOCOLS;
    parts.headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    parts.headers.insert(header::UPGRADE, HeaderValue::from_static(if is_websocket { "websocket" } else { "tcp" }));
    let text = |name| call.header(name).unwrap_or_default();
    if is_websocket {
        let key =
            kubestream::handshake::accept_key(text("sec-websocket-key"), text("sec-websocket-version")).map_err(Error::usage)?;
        parts.headers.extend(key.try_into().ok().map(|key: HeaderValue| (header::SEC_WEBSOCKET_ACCEPT, key)));
    }
    let (permit, is_python) = (call.sessions.admit(&call.caller.identity)?, text("user-agent").contains("python"));
    call.sessions.scope.job(async move {
        let (_permit, Ok(stream)) = (permit, upgrade.await) else { return };
        if is_websocket {
            return carry_messages(stream, input, body.into_data_stream()).await;
        }
        if is_python {
            tokio::time::sleep(PYTHON_PAUSE).await;
        }
        carry_bytes(stream, input, body.into_data_stream()).await;
    });
    Ok(Response::from_parts(parts, Body::empty()))
}

async fn carry_bytes(stream: Upgraded, input: mpsc::Sender<Bytes>, mut output: BodyDataStream) {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = ReaderStream::with_capacity(reader, FRAME_MAX);
    let receive = async {
        while let Some(bytes) = reader.next().await {
            let Ok(bytes) = bytes else { return };
            input.send(bytes).await.ok();
        }
        drop(input);
        // A client that has closed its side still reads.
        std::future::pending().await
    };
    let send = async {
        while let Some(Ok(bytes)) = output.next().await {
            writer.write_all(&bytes).await?;
            writer.flush().await?;
        }
        writer.shutdown().await
    };
    tokio::select! {
        () = receive => {}
        _ = send => {}
    }
    drop(output);
    timeout(LINGER, reader.count()).await.ok();
}

async fn carry_messages(stream: Upgraded, input: mpsc::Sender<Bytes>, mut output: BodyDataStream) {
    let config = WebSocketConfig::default().max_message_size(Some(FRAME_MAX)).max_frame_size(Some(FRAME_MAX));
    let (mut writer, mut reader) = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await.split();
    let receive = async {
        while let Some(Ok(message)) = reader.next().await {
            if message.is_binary() || message.is_text() {
                input.send(message.into_data()).await.ok();
            }
        }
    };
    let send = async {
        while let Some(Ok(bytes)) = output.next().await {
            writer.send(Message::Binary(bytes)).await?;
        }
        writer.close().await
    };
    tokio::select! {
        () = receive => {}
        _ = send => {}
    }
}
