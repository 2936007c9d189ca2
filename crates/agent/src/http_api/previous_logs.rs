//! The API handlers for the logs of instances that have been removed.

use super::{ApiQuery, AppState, Caller, logs_and_stats};
use crate::{
    engine::context::AgentContext,
    http_api::stream_limits::StreamKind,
    logs::{Reader, previous},
    pod::exec,
};
use api::{error::Error, primitives::name::InstanceId, stream::LogQuery};
use axum::{
    Json,
    extract::{Path, State},
    response::Response,
};
use base::supervise::Scope;
use futures_util::StreamExt as _;
use serde::Deserialize;
use std::path::PathBuf;
use tokio::sync::mpsc;
use wire::server::{ApiError, ndjson, receiver_stream};

/// The query that selects a removed instance by name.
#[derive(Deserialize)]
pub struct PreviousQuery {
    /// The instance's display name, such as `web/3`.
    name: String,
}

fn previous_logs_dir(ctx: &AgentContext) -> PathBuf {
    ctx.state_dir.join(previous::PREVIOUS_LOGS_DIR)
}

/// Handles `GET /v1/former?name=`: returns the newest removed instance of this name whose log is still on this server.
pub async fn find(State(ctx): AppState, ApiQuery(former): ApiQuery<PreviousQuery>) -> Result<Json<Option<InstanceId>>, ApiError> {
    let found = Scope::blocking(move || previous::find(&previous_logs_dir(&ctx), &former.name)).await;
    Ok(Json(found.map_err(Error::failed)?))
}

/// Handles `GET /v1/former/{id}/logs`: streams the log of a removed instance.
pub async fn logs(
    State(ctx): AppState,
    Path(id): Path<InstanceId>,
    Caller(caller): Caller,
    ApiQuery(query): ApiQuery<LogQuery>,
) -> Result<Response, ApiError> {
    let turn = ctx.stream_limits.try_acquire(StreamKind::Logs, &caller)?;
    let root = previous_logs_dir(&ctx);
    let opened = Scope::blocking(move || {
        let (directory, first) = previous::open(&root, id)?;
        Some(Reader::open(&directory, query.container.as_ref().unwrap_or(&first), &query))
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
