//! The API handlers for `roost cp`. Archives are streamed into and out of containers by a thread, or by a worker process if the
//! pod has a shared volume.

use super::{ApiQuery, AppState, BUFFERED_CHUNKS, Caller, Instance};
use crate::{
    engine::context::AgentContext,
    files::{
        archive::{CHUNK_SIZE, ContainerPath, STALL_TIMEOUT, pack, worker},
        unstarted_container,
    },
    http_api::stream_limits::{StreamKind, StreamPermit},
    pod::run_spec,
    volumes,
};
use axum::{
    body::Body,
    extract::{FromRequestParts, State},
    response::{IntoResponse, Response},
};
use base::supervise::Scope;
use bytes::{Buf, Bytes};
use driver::runtime::MountRun;
use futures_util::StreamExt;
use http::{header, request::Parts};
use model::{
    error::{Error, Result},
    primitives::name::{InstanceId, Name},
    stream::ArchiveQuery,
};
use std::{
    io::{self, BufWriter, Read, Write},
    sync::Arc,
};
use tokio::{runtime::Handle, sync::mpsc};
use wire::server::{ApiError, Json, receiver_stream};

/// Extracts the instance id from the path, and waits for a permit to transfer an archive.
pub struct CopyRequest(InstanceId, StreamPermit);

impl FromRequestParts<Arc<AgentContext>> for CopyRequest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, ctx: &Arc<AgentContext>) -> Result<Self, ApiError> {
        let Instance(id) = Instance::from_request_parts(parts, ctx).await?;
        let Caller(caller) = Caller::from_parts(parts);
        Ok(Self(id, ctx.stream_limits.acquire(StreamKind::Archives, &caller).await?))
    }
}

/// Handles `GET …/archive?path=`: returns a path of the container as a tar archive.
pub async fn get(
    State(ctx): AppState,
    CopyRequest(id, turn): CopyRequest,
    ApiQuery(place): ApiQuery<ArchiveQuery>,
) -> Result<Response, ApiError> {
    let (own, (path, is_shared)) = (place.own, locate(&ctx, id, place).await?);
    if is_shared {
        let pieces = worker::pack(path).await?.inspect(move |_| {
            let _turn = &turn;
        });
        return Ok(tar_response(Body::from_stream(pieces)));
    }
    let source = Scope::blocking(move || path.source()).await.map_err(Error::failed)??;
    Ok(archive_response(&ctx.scope, move |to| {
        let _turn = turn;
        pack(&source, own, to)
    }))
}

/// Returns a tar response whose body `write` produces on a blocking thread.
pub fn archive_response(scope: &Scope, write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Response {
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(BUFFERED_CHUNKS);
    let timers = Handle::current();
    scope.job(async move {
        let failed = sender.clone();
        let written = Scope::blocking(move || {
            let mut to = BufWriter::with_capacity(CHUNK_SIZE, BodyWriter { to: sender, timers });
            write(&mut to).and_then(|()| to.flush())
        });
        // Abort the body, so that the client does not mistake a truncated archive for a complete one.
        if let Err(error) = written.await.unwrap_or_else(|crashed| Err(io::Error::other(crashed))) {
            let _ = failed.send(Err(error)).await;
        }
    });
    tar_response(Body::from_stream(receiver_stream(receiver)))
}

fn tar_response(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/x-tar")], body).into_response()
}

/// Handles `PUT …/archive?path=`: unpacks a tar archive into the container.
pub async fn put(
    State(ctx): AppState,
    CopyRequest(id, _turn): CopyRequest,
    ApiQuery(place): ApiQuery<ArchiveQuery>,
    body: Body,
) -> Result<Json<()>, ApiError> {
    let (path, is_shared) = locate(&ctx, id, place).await?;
    if is_shared {
        return Ok(Json(worker::unpack(path, body).await?));
    }
    let reader = body_reader(&ctx.scope, body);
    Ok(Json(Scope::blocking(move || path.unpack(reader)).await.map_err(Error::failed)??))
}

/// Locates the container's files on the host. Also returns whether the pod has a shared volume, on which file access may hang.
async fn locate(ctx: &Arc<AgentContext>, id: InstanceId, query: ArchiveQuery) -> Result<(ContainerPath, bool)> {
    if query.path.contains('\0') {
        return Err(Error::usage("a path cannot contain a NUL byte"));
    }
    let ctx = Arc::clone(ctx);
    let found = Scope::blocking(move || {
        super::select_container(&ctx, id, query.container.clone())?;
        let is_shared = super::shared_storage::attach_all(&ctx, id)?;
        unstarted_container::ensure_files(&ctx, id)?;
        let container = query.container.as_ref();
        let directory = ctx.drivers.inspect.root_directory(id, container).map_err(|error| Error::failed(error.message))?;
        let first = ctx.drivers.inspect.root_host_id(id, container).map_err(|error| Error::failed(error.message))?;
        let mounts = if directory.starts_with("/proc") { Vec::new() } else { mounts(&ctx, id, container) };
        Ok((ContainerPath { directory, first, mounts, query }, is_shared))
    });
    found.await.map_err(Error::failed)?
}

fn mounts(ctx: &AgentContext, id: InstanceId, container: Option<&Name>) -> Vec<MountRun> {
    let state = ctx.lock();
    let Some(told) = state.desired(id) else { return Vec::new() };
    let wanted = told.template.containers.iter().find(|own| container.is_none_or(|name| own.name == *name));
    let Some(wanted) = wanted else { return Vec::new() };
    // Skip volumes that do not exist. An instance that an older Roost version started has no anonymous volumes yet, and keeps
    // that data in its writable layer.
    let implied = volumes::implied_mounts(ctx, &state, id, wanted).into_iter().filter(|mount| mount.source.exists());
    implied.chain(wanted.mounts.iter().map(|mount| run_spec::mount_run(mount, &ctx.volumes))).collect()
}

/// Adapts a request body to a blocking reader. A failed or stalled transfer is a read error, so truncated input is never mistaken
/// for complete input.
pub fn body_reader(scope: &Scope, body: Body) -> impl Read + Send + use<> {
    let (sender, receiver) = mpsc::channel(BUFFERED_CHUNKS);
    scope.job(async move {
        let mut pieces = body.into_data_stream();
        loop {
            let piece = match tokio::time::timeout(STALL_TIMEOUT, pieces.next()).await {
                Ok(Some(piece)) => piece.map_err(io::Error::other),
                Ok(None) => break,
                Err(_) => Err(stall_error("was received")),
            };
            let last = piece.is_err();
            if sender.send(piece).await.is_err() || last {
                return;
            }
        }
        let _ = sender.send(Ok(Bytes::new())).await;
    });
    BodyReader { receiver, runtime: Handle::current(), chunk: Bytes::new(), ended: false }
}

struct BodyReader {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    runtime: Handle,
    chunk: Bytes,
    ended: bool,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.ended {
            // An empty chunk marks the end of the body. If the channel closes without one, the body was truncated.
            let received = base::supervise::block_on(&self.runtime, self.receiver.recv());
            self.chunk = received.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))?;
            self.ended = self.chunk.is_empty();
        }
        let length = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// A blocking writer that feeds a response body.
struct BodyWriter {
    to: mpsc::Sender<io::Result<Bytes>>,
    timers: Handle,
}

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = async { tokio::time::timeout(STALL_TIMEOUT, self.to.send(Ok(Bytes::copy_from_slice(bytes)))).await };
        match base::supervise::block_on(&self.timers, taken) {
            Ok(Ok(())) => Ok(bytes.len()),
            Ok(Err(_)) => Err(io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(stall_error("was read")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn stall_error(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("nothing {what} for {} minutes", STALL_TIMEOUT.as_secs() / 60))
}
