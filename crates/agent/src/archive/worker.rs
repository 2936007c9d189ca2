//! `cp` for a pod with shared volumes runs in a process of its own. It is killed when its client leaves, also while a share hangs.
//!
//! The worker reads its task as a line of JSON, and answers with one. An archive follows the task or the answer.

use super::{PIECE, STALLED, Spot};
use api::{Error, Result};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _, stream};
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

/// The first argument that makes the binary this worker.
pub const WORD: &str = "cp-worker";

#[derive(Serialize, Deserialize)]
enum Task {
    Pack(Spot),
    Unpack(Spot),
}

/// The worker's side.
pub fn main() -> Result<()> {
    let work = || {
        nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)?;
        let (mut from, mut to, mut task) = (io::stdin().lock(), BufWriter::with_capacity(PIECE, io::stdout()), String::new());
        from.read_line(&mut task)?;
        match serde_json::from_str(&task)? {
            Task::Unpack(spot) => to.write_all(&line(&spot.unpack(from))?)?,
            Task::Pack(spot) => {
                let source = spot.source();
                to.write_all(&line(&source.as_ref().map(|_| ()))?).and_then(|()| to.flush())?;
                source.iter().try_for_each(|source| super::pack(source, spot.query.own, &mut to))?;
            }
        }
        to.flush()
    };
    work().map_err(broken)
}

fn line(value: &impl Serialize) -> io::Result<Vec<u8>> {
    Ok((serde_json::to_string(value)? + "\n").into_bytes())
}

fn broken(error: impl std::fmt::Display) -> Error {
    Error::failed(format!("the copy broke off: {error}"))
}

/// Streams an archive. The stream fails if the worker does.
pub(crate) async fn pack(spot: Spot) -> Result<impl Stream<Item = io::Result<Bytes>>> {
    let mut worker = Worker::start(&Task::Pack(spot)).await.map_err(broken)?;
    worker.answer().await.map_err(broken)??;
    Ok(stream::try_unfold(worker, |mut worker| async move { Ok(worker.piece().await?.map(|piece| (piece, worker))) }))
}

/// Unpacks a body. If that is torn, the worker is killed before it can take it for whole.
pub(crate) async fn unpack(spot: Spot, body: Body) -> Result<()> {
    let (mut worker, mut pieces) = (Worker::start(&Task::Unpack(spot)).await.map_err(broken)?, body.into_data_stream());
    while let Some(piece) = timeout(STALLED, pieces.next()).await.map_err(broken)? {
        match worker.send(&piece.map_err(broken)?).await {
            // It has ended, and its answer says why.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            sent => sent.map_err(broken)?,
        }
    }
    worker.answer().await.map_err(broken)?
}

struct Worker {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Worker {
    async fn start(task: &Task) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        let mut child =
            command.arg0("roost").arg(WORD).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut worker = Self { output: BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?), child };
        worker.send(&line(task)?).await.map(|()| worker)
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(STALLED, self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(bytes)).await?
    }

    async fn answer(&mut self) -> io::Result<Result<()>> {
        self.child.stdin = None;
        let mut answer = String::new();
        match timeout(STALLED, self.output.read_line(&mut answer)).await?? {
            0 => Err(io::Error::other("its worker ended")),
            _ => Ok(serde_json::from_str(&answer)?),
        }
    }

    async fn piece(&mut self) -> io::Result<Option<Bytes>> {
        let mut piece = BytesMut::with_capacity(PIECE);
        match timeout(STALLED, self.output.read_buf(&mut piece)).await?? {
            0 if self.child.wait().await?.success() => Ok(None),
            0 => Err(io::Error::other("the worker of the copy failed")),
            _ => Ok(Some(piece.freeze())),
        }
    }
}
