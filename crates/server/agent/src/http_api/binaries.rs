//! The routes through which the leader upgrades Roost on this server.

use super::{AppState, file_copy::body_reader};
use crate::engine::context::AgentContext;
use axum::{
    Extension, Router,
    body::Body as Stream,
    extract::{Path, State},
    routing::get,
};
use base::supervise::Scope;
use driver::BinaryHost;
use model::{
    Error, Result,
    cluster::upgrade::{BINARIES, HostBinaries, SELECTION, Trial},
};
use std::{
    io::{self, Read},
    sync::Arc,
};
use wire::server::{ApiError, Body, Json};

/// The size of each read from a binary, in bytes.
const CHUNK: usize = 256 * 1024;

/// This server's binaries, which the routes take from an extension.
#[derive(Clone)]
pub struct Binaries(pub Option<Arc<dyn BinaryHost>>);

type ApiResult<T> = Result<Json<T>, ApiError>;

impl Binaries {
    async fn call<T: Send + 'static>(self, work: impl FnOnce(&dyn BinaryHost) -> Result<T> + Send + 'static) -> Result<T> {
        let host = self.0.ok_or_else(|| Error::conflict("this agent cannot change its binary"))?;
        Scope::blocking(move || work(&*host)).await.map_err(Error::failed)?
    }
}

pub(super) fn routes() -> Router<Arc<AgentContext>> {
    Router::new()
        .route(SELECTION, get(show).put(start_trial).post(accept))
        .route(&format!("{BINARIES}/{{digest}}"), get(download).put(store))
}

async fn show(Extension(binaries): Extension<Binaries>) -> ApiResult<HostBinaries> {
    Ok(Json(binaries.call(|host| host.state()).await?))
}

async fn start_trial(Extension(binaries): Extension<Binaries>, Body(trial): Body<Trial>) -> ApiResult<()> {
    binaries.call(move |host| host.start_trial(trial)).await.map(Json).map_err(ApiError)
}

async fn accept(Extension(binaries): Extension<Binaries>, Body(trial): Body<Trial>) -> ApiResult<()> {
    binaries.call(move |host| host.accept(trial)).await.map(Json).map_err(ApiError)
}

async fn store(
    State(ctx): AppState,
    Extension(binaries): Extension<Binaries>,
    Path(digest): Path<String>,
    body: Stream,
) -> ApiResult<()> {
    let mut content = body_reader(&ctx.scope, body);
    binaries.call(move |host| host.store(&digest, &mut content)).await.map(Json).map_err(ApiError)
}

async fn download(Extension(binaries): Extension<Binaries>, Path(digest): Path<String>) -> Result<Stream, ApiError> {
    Ok(stream(binaries.call(move |host| host.open(&digest).map(Chunks)).await?))
}

fn stream(all: Chunks) -> Stream {
    Stream::from_stream(futures_util::stream::try_unfold(all, |chunks| async move {
        Scope::blocking(move || chunks.split_first()).await.map_err(io::Error::other)?
    }))
}

/// The part of a binary that has not been sent.
struct Chunks(Box<dyn Read + Send>);

impl Chunks {
    fn split_first(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let mut chunk = vec![0; CHUNK];
        let count = self.0.read(&mut chunk)?;
        chunk.truncate(count);
        Ok((count > 0).then_some((chunk, self)))
    }
}
