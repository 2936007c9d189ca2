//! `cp`: archives out of and into containers, streamed through a thread each way.

use super::{Asked, Caller, Instance, PIECES, Shared};
use crate::{
    archive::{Root, Source, pack, unpack},
    inner::Inner,
    prepare, resolve,
    turns::{Kind, Turn},
};
use api::{
    error::{Error, Result},
    name::{InstanceId, Name},
    stream::ArchiveQuery,
};
use axum::{
    Json,
    body::Body,
    extract::{FromRequestParts, State},
    response::{IntoResponse, Response},
};
use base::{root::relative, supervise::Scope};
use bytes::{Buf, Bytes};
use driver::runtime::MountRun;
use futures_util::StreamExt;
use http::{header, request::Parts};
use std::{
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{runtime::Handle, sync::mpsc};
use wire::server::{ApiError, received};

/// Bytes sent together.
const PIECE: usize = 64 * 1024;
/// A thread waits for a client that neither sends nor takes anything for so long.
const STALLED: Duration = Duration::from_secs(600);

/// The instance whose files are asked for, and a place among the copies under way.
pub struct Copying(InstanceId, Turn);

impl FromRequestParts<Arc<Inner>> for Copying {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, inner: &Arc<Inner>) -> Result<Self, ApiError> {
        let Instance(id) = Instance::from_request_parts(parts, inner).await?;
        let Caller(caller) = Caller::of(parts);
        Ok(Self(id, inner.turns.wait(Kind::Archives, &caller).await?))
    }
}

/// `GET …/archive?path=`
pub async fn get(
    State(inner): Shared,
    Copying(id, turn): Copying,
    Asked(place): Asked<ArchiveQuery>,
) -> Result<Response, ApiError> {
    let own = place.own;
    let source = Scope::blocking(move || {
        let (root, path) = root(&inner, id, &place)?;
        let found = if place.follow { Source::follow(&root, &path) } else { Source::find(&root, &path) };
        found.map(|source| (inner, source.called(&place.path)))
    });
    let (inner, source) = source.await.map_err(Error::failed)??;
    Ok(archive(&inner.scope, move |to| {
        let _turn = turn;
        pack(&source, own, to)
    }))
}

/// An answer that a thread writes.
pub fn archive(scope: &Scope, write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Response {
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(PIECES);
    let timers = Handle::current();
    scope.job(async move {
        let failed = sender.clone();
        let written = Scope::blocking(move || {
            let mut to = BufWriter::with_capacity(PIECE, Pieces { to: sender, timers });
            write(&mut to).and_then(|()| to.flush())
        });
        // The reader sees the archive break off, not end.
        if let Err(error) = written.await.unwrap_or_else(|crashed| Err(io::Error::other(crashed))) {
            let _ = failed.send(Err(error)).await;
        }
    });
    ([(header::CONTENT_TYPE, "application/x-tar")], Body::from_stream(received(receiver))).into_response()
}

/// `PUT …/archive?path=`
pub async fn put(
    State(inner): Shared,
    Copying(id, _turn): Copying,
    Asked(place): Asked<ArchiveQuery>,
    body: Body,
) -> Result<Json<()>, ApiError> {
    let reader = reader(&inner.scope, body);
    let done = Scope::blocking(move || {
        let (root, path) = root(&inner, id, &place)?;
        unpack(&root, &path, reader)
    });
    Ok(Json(done.await.map_err(Error::failed)??))
}

/// A root, and the path in it. What is mounted in a container is there as long as it runs; otherwise it is where it comes from.
fn root(inner: &Arc<Inner>, id: InstanceId, place: &ArchiveQuery) -> Result<(Root, String)> {
    if place.path.contains('\0') {
        return Err(Error::usage("a path cannot contain a NUL byte"));
    }
    super::container(inner, id, place.container.clone())?;
    super::shared::attach_all(inner, id)?;
    prepare::files(inner, id)?;
    let container = place.container.as_ref();
    let directory = inner.drivers.inspect.root_directory(id, container).map_err(|error| Error::failed(error.message))?;
    if !directory.starts_with("/proc")
        && let Some((source, inside)) = mounted(&mounts(inner, id, container), &place.path)
    {
        // Owners there are shifted, if at all, by the mount.
        return Ok((Root::open(&source)?, inside));
    }
    let first = inner.drivers.inspect.first_owner(id, container).map_err(|error| Error::failed(error.message))?;
    Ok((Root::open(&directory)?.mapped(first), place.path.clone()))
}

fn mounts(inner: &Inner, id: InstanceId, container: Option<&Name>) -> Vec<MountRun> {
    let state = inner.lock();
    let Some(told) = state.told(id) else { return Vec::new() };
    let wanted = told.template.containers.iter().find(|own| container.is_none_or(|name| own.name == *name));
    wanted.into_iter().flat_map(|own| &own.mounts).map(|mount| resolve::mount_run(mount, &inner.volumes)).collect()
}

/// The directory that a path of a container is mounted from, and the path in there.
fn mounted(mounts: &[MountRun], path: &str) -> Option<(PathBuf, String)> {
    let clean = relative(path);
    let inside = |mount: &MountRun| clean.strip_prefix(relative(&mount.target)).map(Path::to_path_buf).ok();
    let found = mounts.iter().filter(|mount| mount.source.is_dir()).filter_map(|mount| Some((mount, inside(mount)?)));
    // The innermost.
    let (mount, inside) = found.min_by_key(|(_, inside)| inside.components().count())?;
    // What a slash behind a link means is to stay.
    let end = if path.ends_with('/') || path.ends_with("/.") { "/." } else { "" };
    let inside: PathBuf = mount.subpath.iter().flatten().chain(&inside).collect();
    Some((mount.source.clone(), format!("/{}{end}", inside.display())))
}

/// A body for a thread to read. An error on its way is an error of the reader, so that nothing torn passes for whole.
pub fn reader(scope: &Scope, body: Body) -> impl Read + Send + use<> {
    let (sender, receiver) = mpsc::channel(PIECES);
    scope.job(async move {
        let mut pieces = body.into_data_stream();
        loop {
            let piece = match tokio::time::timeout(STALLED, pieces.next()).await {
                Ok(Some(piece)) => piece.map_err(io::Error::other),
                Ok(None) => break,
                Err(_) => Err(stalled("came")),
            };
            let last = piece.is_err();
            if sender.send(piece).await.is_err() || last {
                return;
            }
        }
        let _ = sender.send(Ok(Bytes::new())).await;
    });
    Received { receiver, piece: Bytes::new(), ended: false }
}

struct Received {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
    ended: bool,
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && !self.ended {
            // Without the empty piece at its end it was cut off.
            self.piece = self.receiver.blocking_recv().unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))?;
            self.ended = self.piece.is_empty();
        }
        let length = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// The writing end of a body.
struct Pieces {
    to: mpsc::Sender<io::Result<Bytes>>,
    timers: Handle,
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = async { tokio::time::timeout(STALLED, self.to.send(Ok(Bytes::copy_from_slice(bytes)))).await };
        match self.timers.block_on(taken) {
            Ok(Ok(())) => Ok(bytes.len()),
            Ok(Err(_)) => Err(io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(stalled("was taken")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn stalled(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("nothing {what} for {} minutes", STALLED.as_secs() / 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_mounted_is_where_it_comes_from() {
        let top = tempfile::tempdir().unwrap();
        let mount = |source: &str, target: &str| {
            std::fs::create_dir_all(top.path().join(source)).unwrap();
            MountRun { subpath: None, source: top.path().join(source), target: target.to_owned(), read_only: false }
        };
        let mounts = [mount("outer", "/srv"), mount("inner", "/srv/data/"), mount("other", "/opt")];
        for (path, place) in [
            ("/srv/file", Some(("outer", "/file"))),
            ("/srv", Some(("outer", "/"))),
            ("srv/.", Some(("outer", "//."))),
            ("/srv/data/a/b", Some(("inner", "/a/b"))),
            ("/srv/../opt/x/", Some(("other", "/x/."))),
            ("/srvs", None),
            ("/", None),
        ] {
            let expected = place.map(|(source, inside)| (top.path().join(source), inside.to_owned()));
            assert_eq!(mounted(&mounts, path), expected, "{path}");
        }
    }
}
