//! Runs [`treesync`] sessions on upgraded connections. Each session has its own thread and ends with its connection.

use axum::response::Response;
use base::supervise::Scope;
use http::request::Parts;
use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    runtime::Handle,
};
use treesync::{Receiver, Sender, Trees, frame::Signal};

/// The size of the read and write buffers, in bytes.
const BUFFER_SIZE: usize = 256 << 10;
/// How long a write may block because the peer is not reading. The wait is limited because a container may be frozen meanwhile.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);

/// Sends the files that have changed, in one pass each time the peer requests one. `quiesce` stops all writers before the last
/// pass, and the guard that it returns is dropped after that pass.
pub fn send<G>(scope: &Scope, parts: Parts, trees: Trees, quiesce: impl FnOnce() -> io::Result<G> + Send + 'static) -> Response {
    session(scope, parts, move |from, to| {
        let mut sender = Sender::new(trees, from)?;
        loop {
            match Signal::read(from)? {
                Signal::Round { last: false } => sender.round(to, false)?,
                Signal::Round { last: true } => break,
                other => return Err(io::Error::other(format!("unexpected signal {other:?}"))),
            }
        }
        let _quiet = quiesce()?;
        sender.round(to, true)
    })
}

/// Receives changed files in repeated passes. `complete` runs after the last pass, before that pass is acknowledged.
pub fn receive(
    scope: &Scope,
    parts: Parts,
    trees: Trees,
    complete: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> Response {
    session(scope, parts, move |from, to| {
        let mut receiver = Receiver::new(trees, to)?;
        while !receiver.round(from)? {
            Signal::End { last: false }.write(to)?;
        }
        complete()?;
        Signal::End { last: true }.write(to)
    })
}

/// Upgrades the connection and runs `work` on it in a blocking thread. If `work` fails, its error is sent to the peer.
pub fn session<F>(scope: &Scope, parts: Parts, work: F) -> Response
where
    F: FnOnce(&mut dyn Read, &mut dyn Write) -> io::Result<()> + Send + 'static,
{
    let (response, stream) = wire::server::upgrade(parts);
    let waiter = Waiter { runtime: Handle::current(), scope: scope.clone() };
    scope.job(async move {
        let Ok((from, to)) = stream.await.map(tokio::io::split) else { return };
        let ended = Scope::blocking(move || {
            let mut from = BufReader::with_capacity(BUFFER_SIZE, BlockingIo(from, waiter.clone()));
            let mut to = BufWriter::with_capacity(BUFFER_SIZE, BlockingIo(to, waiter));
            match work(&mut from, &mut to) {
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => return Err(error),
                Err(error) => Signal::Failed(error.to_string()).write(&mut to)?,
                Ok(()) => {}
            }
            // Closing with unread bytes would reset the connection, and the last message to the peer could be lost.
            io::copy(&mut from, &mut io::sink())
        });
        let ended = ended.await;
        tracing::debug!(?ended, "a tree transfer ended");
    });
    response
}

/// Lets a blocking thread wait for async I/O. The wait is aborted when the agent shuts down.
#[derive(Clone)]
struct Waiter {
    runtime: Handle,
    scope: Scope,
}

impl Waiter {
    fn wait<T>(&self, limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let done = base::supervise::block_on(&self.runtime, async {
            tokio::select! {
                biased;
                () = self.scope.stopping() => Err(io::Error::other("the agent is shutting down")),
                done = async { tokio::time::timeout(limit, work).await? } => done,
            }
        });
        done.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))
    }
}

struct BlockingIo<T>(T, Waiter);

impl<T: AsyncRead + Unpin> Read for BlockingIo<T> {
    /// Reads without a timeout, because the peer may hash or flush for a long time. The connection itself detects a dead peer.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.wait(Duration::MAX, self.0.read(buffer))
    }
}

impl<T: AsyncWrite + Unpin> Write for BlockingIo<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.wait(WRITE_TIMEOUT, self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.wait(WRITE_TIMEOUT, self.0.flush())
    }
}
