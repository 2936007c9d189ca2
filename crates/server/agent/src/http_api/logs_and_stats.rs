//! The API handlers for logs, signals, resource usage and ports in use.

use super::{ApiQuery, AppState, Caller, Instance};
use crate::{disk, engine::context::AgentContext, http_api::stream_limits::StreamKind, logs, pod::exec};
use axum::{
    extract::{Path, State},
    response::Response,
};
use base::supervise::Scope;
use futures_util::StreamExt as _;
use model::{
    error::Error,
    primitives::{
        name::{InstanceId, Name},
        quantity::Timestamp,
    },
    report::{
        HeldPort, InstanceStats, InstanceUse, Phase,
        history::{ServerHistory, StepQuery},
    },
    stream::{ContainerProcess, ContainerQuery, LogLine, LogQuery, check_grep},
    view::SizeView,
};
use serde::Deserialize;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::mpsc;
use wire::server::{ApiError, Body, Json, ndjson, receiver_stream};

/// How often a followed log is polled.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum average time between two polls across all followed logs. With many followers, each log is therefore polled less
/// often.
const MIN_POLL_SPACING: Duration = Duration::from_millis(2);
/// The number of line batches that are buffered for one client.
pub const BUFFERED_BATCHES: usize = 2;

/// Handles `GET …/logs`: streams a container's log.
pub async fn logs(
    State(ctx): AppState,
    Instance(id): Instance,
    Caller(caller): Caller,
    ApiQuery(query): ApiQuery<LogQuery>,
) -> Result<Response, ApiError> {
    check_grep(query.grep.as_deref())?;
    let turn = ctx.stream_limits.try_acquire(StreamKind::Logs, &caller)?;
    let container = super::select_container(&ctx, id, query.container.clone())?;
    require_logging(&ctx, id, &container)?;
    let follows = query.follow;
    let reader = open_log(&ctx, id, container, query).await?;
    let (sender, receiver) = mpsc::channel(BUFFERED_BATCHES);
    let scope = ctx.scope.clone();
    scope.job(async move {
        let _turn = turn;
        if follows {
            follow(&ctx, id, reader, sender).await;
        } else {
            send_all(reader, &sender).await;
        }
    });
    Ok(ndjson(receiver_stream(receiver).flat_map(futures_util::stream::iter)))
}

/// Opens a container's log for reading.
pub async fn open_log(ctx: &AgentContext, id: InstanceId, container: Name, query: LogQuery) -> Result<logs::Reader, Error> {
    let directory = ctx.drivers.inspect.log_directory(id);
    let opened = Scope::blocking(move || logs::Reader::open(&directory, &container, &query)).await.map_err(Error::failed)?;
    opened.map_err(|error| Error::failed(format!("log of instance {id}: {error}")))
}

/// Fails if logging is turned off for the container.
fn require_logging(ctx: &AgentContext, id: InstanceId, container: &Name) -> Result<(), Error> {
    let state = ctx.lock();
    let told = state.desired(id).and_then(|told| told.template.containers.iter().find(|told| told.name == *container));
    if !told.is_some_and(|told| told.logging.off) {
        return Ok(());
    }
    let name = state.pods.get(&id).map(|pod| pod.record.display.clone()).unwrap_or_default();
    Err(Error::conflict(format!("no log of {name} is kept: it was made with --log-driver none"))
        .hint(format!("see its output from now on: roost attach {name}")))
}

/// Whether the log is complete: the instance is gone, or its process has exited and only a user can restart it.
fn is_log_complete(ctx: &AgentContext, id: InstanceId) -> bool {
    let state = ctx.lock();
    let phase = state.pods.get(&id).map(|pod| state.phase(id, pod, base::env::timer()));
    matches!(phase, None | Some(Phase::Exited | Phase::Failed))
}

/// Returns the pause between two polls of a followed log.
pub fn follow_interval(ctx: &AgentContext) -> Duration {
    FOLLOW_INTERVAL.max(MIN_POLL_SPACING * u32::try_from(ctx.stream_limits.count(StreamKind::Logs)).unwrap_or(u32::MAX))
}

/// Sends new lines as they are written, until the log is complete or the client disconnects.
async fn follow(ctx: &AgentContext, id: InstanceId, mut reader: logs::Reader, to: mpsc::Sender<Vec<LogLine>>) {
    let mut waited = 0;
    while !is_log_complete(ctx, id) {
        let Some(back) = drain(reader, &to).await else { return };
        reader = back;
        // Send an unterminated line only once it has stopped growing. A prompt is then shown, but a line that is still being
        // written is not split.
        if reader.pending_bytes() == waited && !send_partial_line(&mut reader, &to).await {
            return;
        }
        waited = reader.pending_bytes();
        tokio::select! {
            () = to.closed() => return,
            () = tokio::time::sleep(follow_interval(ctx)) => {}
        }
    }
    send_all(reader, &to).await;
}

/// Sends everything that the log currently holds, including an unterminated last line.
pub async fn send_all(reader: logs::Reader, to: &mpsc::Sender<Vec<LogLine>>) {
    if let Some(mut reader) = drain(reader, to).await {
        send_partial_line(&mut reader, to).await;
    }
}

/// Sends the unterminated last line, if there is one. Returns false if the client has disconnected.
async fn send_partial_line(reader: &mut logs::Reader, to: &mpsc::Sender<Vec<LogLine>>) -> bool {
    let unfinished = reader.flush_pending();
    unfinished.is_empty() || to.send(unfinished).await.is_ok()
}

/// Sends the complete lines that are available and returns the reader. Returns `None` if the client has disconnected or reading
/// fails.
pub async fn drain(mut reader: logs::Reader, to: &mpsc::Sender<Vec<LogLine>>) -> Option<logs::Reader> {
    loop {
        let (lines, back) = Scope::blocking(move || (reader.lines(), reader)).await.ok()?;
        let lines = lines.ok()?;
        if lines.is_empty() {
            return Some(back);
        }
        to.send(lines).await.ok()?;
        reader = back;
    }
}

/// Handles `POST …/signal/{n}`: sends a signal, specified by number or name.
pub async fn signal(
    State(ctx): AppState,
    Instance(id): Instance,
    Path((_, text)): Path<(String, String)>,
    ApiQuery(asked): ApiQuery<ContainerQuery>,
) -> Result<Json<()>, ApiError> {
    let container = asked.container.map(|name| super::select_container(&ctx, id, Some(name))).transpose()?;
    let number = base::signals::number(&text)
        .ok_or_else(|| Error::usage(format!("{text:?} is not a signal: write it as in SIGTERM or 15")))?;
    let runtime = exec::runtime(&ctx, id)?;
    let sent = Scope::blocking(move || runtime.signal(id, container.as_ref(), number)).await.map_err(Error::failed)?;
    // An error that is not retryable means that the process has exited since it was last observed.
    Ok(Json(sent.map_err(|error| if error.retryable { Error::failed(error.message) } else { Error::conflict(error.message) })?))
}

/// Handles `GET …/size`: returns the size of the instance's writable layers.
pub async fn size(State(ctx): AppState, Instance(id): Instance) -> Result<Json<SizeView>, ApiError> {
    let written = Scope::blocking(move || disk::writable_layer_size(&ctx, id)).await.map_err(Error::failed)?;
    Ok(Json(SizeView { written }))
}

/// Handles `GET …/processes`: lists the processes of one container.
pub async fn processes(
    State(ctx): AppState,
    Instance(id): Instance,
    ApiQuery(asked): ApiQuery<ContainerQuery>,
) -> Result<Json<Vec<ContainerProcess>>, ApiError> {
    let container = super::select_container(&ctx, id, asked.container)?;
    Ok(Json(Scope::blocking(move || ctx.drivers.inspect.processes(id, &container)).await.map_err(Error::failed)?))
}

/// The query of a stats request. `since` selects how much history is returned.
#[derive(Deserialize)]
pub struct StatsQuery {
    since: Option<Timestamp>,
    /// The instances to return, as decimal ids with commas between them. Default: all.
    ids: Option<String>,
}

impl StatsQuery {
    fn selects(&self, id: InstanceId) -> bool {
        self.ids.as_ref().is_none_or(|ids| ids.split(',').any(|one| one.parse::<u64>() == Ok(id.0)))
    }
}

/// Handles `GET /v1/stats?since=`: returns the resource usage of every running instance. With `since`, it adds past samples,
/// including those of stopped instances.
pub async fn stats(
    State(ctx): AppState,
    ApiQuery(past): ApiQuery<StatsQuery>,
) -> Result<Json<BTreeMap<InstanceId, InstanceUse>>, ApiError> {
    let ids: Vec<InstanceId> =
        ctx.lock().pods.iter().filter(|(id, pod)| pod.is_up() && past.selects(**id)).map(|(id, _)| *id).collect();
    let before = past.since.map(|since| ctx.samples().since(since)).unwrap_or_default();
    let now = Scope::blocking(move || ids.into_iter().filter_map(|id| Some((id, usage(&ctx, id)?))).collect::<Vec<_>>());
    let mut all: BTreeMap<InstanceId, InstanceUse> = BTreeMap::new();
    for (id, now) in now.await.map_err(Error::failed)? {
        all.entry(id).or_default().now = now;
    }
    for (id, samples) in before.into_iter().filter(|(id, samples)| !samples.is_empty() && past.selects(*id)) {
        all.entry(id).or_default().samples = samples;
    }
    Ok(Json(all))
}

/// Handles `POST /v1/history`: returns steps of this server's usage history.
pub async fn history(State(ctx): AppState, Body(query): Body<StepQuery>) -> Result<Json<ServerHistory>, ApiError> {
    let read = move || ctx.history.store.read(&query, Timestamp(base::env::now_millis()));
    Ok(Json(Scope::blocking(read).await.map_err(Error::failed)?))
}

/// Handles `GET /v1/ports`: returns the ports that are currently in use on this server.
pub async fn ports(State(ctx): AppState) -> Result<Json<Vec<HeldPort>>, ApiError> {
    let ports = Arc::clone(&ctx.drivers.ports);
    let held = Scope::blocking(move || ports.bound_ports()).await.map_err(Error::failed)?;
    // Otherwise the next report would replace this answer with the ports of an older scan.
    crate::network::reconciler::record_host_ports(&ctx, &held);
    Ok(Json(held))
}

fn usage(ctx: &AgentContext, id: InstanceId) -> Option<InstanceStats> {
    let mut stats = ctx.drivers.inspect.stats(id).ok()?;
    if let Ok((received, sent)) = ctx.drivers.network.traffic(id) {
        (stats.received.0, stats.sent.0) = (received, sent);
    }
    Some(stats)
}
