//! The API handlers for the logs of instances that have been removed.

use super::{ApiQuery, AppState, Caller, logs_and_stats};
use crate::{
    http_api::stream_limits::StreamKind,
    logs::{Reader, previous},
    pod::exec,
};
use axum::{
    extract::{Path, State},
    response::Response,
};
use base::supervise::Scope;
use futures_util::StreamExt as _;
use model::{
    error::Error,
    primitives::name::InstanceId,
    stream::{LogQuery, check_grep},
};
use serde::Deserialize;
use tokio::sync::mpsc;
use wire::server::{ApiError, Json, ndjson, receiver_stream};

/// The query that selects a removed instance by name.
#[derive(Deserialize)]
pub struct PreviousQuery {
    /// The instance's display name, such as `web/3`.
    name: String,
}

/// Handles `GET /v1/former?name=`: returns the newest removed instance of this name whose log is still on this server.
pub async fn find(State(ctx): AppState, ApiQuery(former): ApiQuery<PreviousQuery>) -> Result<Json<Option<InstanceId>>, ApiError> {
    let found = Scope::blocking(move || previous::find(&ctx.retained_logs_dir(), &former.name)).await;
    Ok(Json(found.map_err(Error::failed)?))
}

/// Handles `GET /v1/former/{id}/logs`: streams the log of a removed instance.
pub async fn logs(
    State(ctx): AppState,
    Path(id): Path<InstanceId>,
    Caller(caller): Caller,
    ApiQuery(query): ApiQuery<LogQuery>,
) -> Result<Response, ApiError> {
    check_grep(query.grep.as_deref())?;
    let turn = ctx.stream_limits.try_acquire(StreamKind::Logs, &caller)?;
    let root = ctx.retained_logs_dir();
    let opened = Scope::blocking(move || {
        let logs = previous::by_id(&root, id)?;
        let container = query.container.clone().or_else(|| logs.container(None)).or(logs.main_container)?;
        Some(Reader::open(&logs.directory, &container, &query))
    });
    let reader = opened.await.map_err(Error::failed)?.ok_or_else(|| exec::instance_not_found(id))?;
    let reader = reader.map_err(|error| Error::failed(format!("log of instance {id}: {error}")))?;
    let (sender, receiver) = mpsc::channel(logs_and_stats::BUFFERED_BATCHES);
    ctx.scope.job(async move {
        let _turn = turn;
        logs_and_stats::send_all(reader, &sender).await;
    });
    Ok(ndjson(receiver_stream(receiver).flat_map(futures_util::stream::iter)))
}
