//! Runs `cp` in a separate process for pods with shared volumes. The process is killed when the client disconnects, even if a
//! share hangs.
//!
//! The worker reads its task as one line of JSON and replies with one line of JSON. The archive follows the task (when unpacking)
//! or the reply (when packing).

use super::{CHUNK_SIZE, ContainerPath, STALL_TIMEOUT};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _, stream};
use model::{Error, Result};
use serde::{Deserialize, Serialize};
use std::{
    io::{self, BufRead as _, BufWriter, Write},
    process::Stdio,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, ChildStdout, Command},
    time::timeout,
};

/// The hidden subcommand that runs the `roost` binary as this worker.
pub const SUBCOMMAND: &str = "cp-worker";

#[derive(Serialize, Deserialize)]
enum Task {
    Pack(ContainerPath),
    Unpack(ContainerPath),
}

/// The entry point of the worker process.
pub fn main() -> Result<()> {
    let work = || {
        nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)?;
        let (mut from, mut to, mut task) =
            (io::stdin().lock(), BufWriter::with_capacity(CHUNK_SIZE, io::stdout()), String::new());
        from.read_line(&mut task)?;
        match model::json::from_str(&task)? {
            Task::Unpack(path) => to.write_all(&json_line(&path.unpack(from))?)?,
            Task::Pack(path) => {
                let source = path.source();
                to.write_all(&json_line(&source.as_ref().map(|_| ()))?).and_then(|()| to.flush())?;
                source.iter().try_for_each(|source| super::pack(source, path.query.own, &mut to))?;
            }
        }
        to.flush()
    };
    work().map_err(interrupted)
}

fn json_line(value: &impl Serialize) -> io::Result<Vec<u8>> {
    Ok((serde_json::to_string(value)? + "\n").into_bytes())
}

fn interrupted(error: impl std::fmt::Display) -> Error {
    Error::failed(format!("the copy was interrupted: {error}"))
}

/// Streams an archive. The stream fails if the worker does.
pub(crate) async fn pack(path: ContainerPath) -> Result<impl Stream<Item = io::Result<Bytes>>> {
    let mut worker = Worker::start(&Task::Pack(path)).await.map_err(interrupted)?;
    worker.read_reply().await.map_err(interrupted)??;
    Ok(stream::try_unfold(worker, |mut worker| async move { Ok(worker.read_chunk().await?.map(|piece| (piece, worker))) }))
}

/// Unpacks a request body. If the body is cut off, the worker is killed before it can treat the archive as complete.
pub(crate) async fn unpack(path: ContainerPath, body: Body) -> Result<()> {
    let (mut worker, mut pieces) = (Worker::start(&Task::Unpack(path)).await.map_err(interrupted)?, body.into_data_stream());
    while let Some(piece) = timeout(STALL_TIMEOUT, pieces.next()).await.map_err(interrupted)? {
        match worker.send(&piece.map_err(interrupted)?).await {
            // The worker has exited, and its reply has the reason.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            sent => sent.map_err(interrupted)?,
        }
    }
    worker.read_reply().await.map_err(interrupted)?
}

struct Worker {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Worker {
    async fn start(task: &Task) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        let mut child =
            command.arg0("roost").arg(SUBCOMMAND).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut worker = Self { output: BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?), child };
        worker.send(&json_line(task)?).await.map(|()| worker)
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(STALL_TIMEOUT, self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(bytes)).await?
    }

    async fn read_reply(&mut self) -> io::Result<Result<()>> {
        self.child.stdin = None;
        let mut answer = String::new();
        match timeout(STALL_TIMEOUT, self.output.read_line(&mut answer)).await?? {
            0 => Err(io::Error::other("its worker ended")),
            _ => Ok(model::json::from_str(&answer)?),
        }
    }

    async fn read_chunk(&mut self) -> io::Result<Option<Bytes>> {
        let mut piece = BytesMut::with_capacity(CHUNK_SIZE);
        match timeout(STALL_TIMEOUT, self.output.read_buf(&mut piece)).await?? {
            0 if self.child.wait().await?.success() => Ok(None),
            0 => Err(io::Error::other("the worker of the copy failed")),
            _ => Ok(Some(piece.freeze())),
        }
    }
}
