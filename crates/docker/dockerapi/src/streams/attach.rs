//! Attaches a client to a container's program. Docker's clients attach before they start the container.

use super::{
    connection::{self, Input},
    relay::{self, AtEnd, Relay},
};
use crate::{
    call::Call,
    logs,
    lookup::{self, Watch},
    reply::{self, Output, Reply},
};
use api::{
    Result,
    report::Phase,
    stream::{AttachRequest, FrameKind},
    view::ContainerView,
};
use axum::http::StatusCode;
use dockermap::{
    container::{events::has_process, notes::Notes},
    output::LogFormat,
};
use std::{sync::Arc, time::Duration};
use tokio::{io::AsyncWriteExt as _, sync::watch};
use wire::{Upgraded, client::Client, framing::frames::write_frame};

/// How long a client may wait for a container to start. The API cannot tell a disconnected client from one that closed its input.
const START_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long a server may take to read the size of a terminal.
const RESIZE_TIMEOUT: Duration = Duration::from_secs(2);

async fn open(client: &Client, view: &ContainerView, whole: bool) -> Result<Upgraded> {
    client.upgrade(&format!("{}/attach", lookup::path(view)), &AttachRequest { whole, container: None }).await
}

pub async fn attach(call: Call) -> Reply {
    let (client, found) = (call.client().clone(), lookup::find_current(call.client(), &call.target).await?);
    let (has_terminal, is_websocket) = (logs::has_terminal(&found), connection::is_websocket(&call));
    let terminal = has_terminal || is_websocket;
    let format = LogFormat { stdout: call.flag("stdout"), stderr: call.flag("stderr"), terminal, ..LogFormat::default() };
    let (content_type, wants_log, view) = (format.content_type(call.version), call.flag("logs"), found.view);
    if !call.flag("stream") || wants_log && view.phase == Some(Phase::Exited) && view.started.is_some() && !call.flag("stdin") {
        let lines = logs::open(&client, &view, if wants_log { "" } else { "tail=0" }).await?;
        let copy = |output| async move { logs::copy(lines, format, &output).await };
        return connection::connect(call, |_| reply::streamed(content_type, copy));
    }
    let at_end = match (Notes::of(&view).stdin_once, has_terminal) {
        (true, false) => AtEnd::CloseInput,
        (false, false) => AtEnd::Nothing,
        (_, true) => AtEnd::Disconnect,
    };
    let keys = Some(relay::detach_keys(call.text("detachKeys").unwrap_or_default())?).filter(|_| has_terminal);
    let takes_input = call.flag("stdin") && found.template.containers.first().is_some_and(|main| main.stdin);
    let relay =
        move |input: Input| Relay { format, input: takes_input.then_some(input), at_end, keys, size: watch::channel(None).1 };
    let stream = if has_process(&view) { Some(open(&client, &view, wants_log).await?) } else { None };
    let awaiting = view.id.map(|id| call.sessions.await_start(&call.caller.identity, id));
    let sessions = Arc::clone(&call.sessions);
    connection::connect(call, |input| {
        reply::streamed(content_type, |output| async move {
            let _awaiting = awaiting;
            let ended = match stream.zip(view.id) {
                Some((stream, id)) => {
                    let (input, replaced) = sessions.half_closed.watch(id, input);
                    tokio::select! {
                        ended = relay(input).run(stream, &output) => ended.map(drop),
                        error = replaced => Err(error),
                    }
                }
                None => attend_next_run(&client, &view, relay(input), &output).await,
            };
            let Err(error) = ended else { return Ok(()) };
            relay::report(&error, format, &output).await
        })
    })
}

async fn attend_next_run(client: &Client, before: &ContainerView, relay: Relay, output: &Output) -> Result<()> {
    let mut watch = Watch::open(client, before).await?;
    let has_started = |view: &ContainerView| view.started.is_some() && view.started != before.started;
    let has_failed = |view: &ContainerView| view.phase == Some(Phase::Failed) && view.phase != before.phase;
    let is_decided = |view: &ContainerView| has_started(view) || has_failed(view);
    let is_there = tokio::time::timeout(START_TIMEOUT, watch.until(&is_decided)).await.unwrap_or(Ok(false))?;
    let (view, format) = (watch.last, relay.format);
    drop(watch.lines);
    if !is_there || !has_started(&view) {
        return Ok(());
    }
    if before.started.is_none() || relay.keys.is_some() && relay.input.is_some() {
        return relay.run(open(client, &view, before.started.is_none()).await?, output).await.map(drop);
    }
    // Only a first run holds its output back for a client. The log has the output of a later one from its start.
    let lines = logs::open(client, &view, &format!("follow=true&since={}", view.started.unwrap_or_default().0)).await?;
    let send_input = async {
        if relay.input.is_some()
            && let Ok(stream) = open(client, &view, false).await
        {
            Relay { format: LogFormat::default(), ..relay }.run(stream, output).await.ok();
        }
    };
    tokio::join!(logs::copy(lines, format, output), send_input).0
}

pub async fn resize(call: Call) -> Reply {
    let ((columns, rows), found) = (relay::requested_size(&call)?, lookup::find_current(call.client(), &call.target).await?);
    let mut stream = open(call.client(), &found.view, false).await?;
    write_frame(&mut stream, FrameKind::Resize, &relay::size_payload(columns, rows)).await?;
    stream.shutdown().await.ok();
    // The server closes the stream after it has read the frame.
    tokio::time::timeout(RESIZE_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await.ok();
    reply::empty(StatusCode::OK)
}
