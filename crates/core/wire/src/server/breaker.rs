//! Aborts a connection when its request's credentials expire or are revoked, even during a streamed response, an upload or an
//! upgraded stream.

use crate::connection::io::Connection;
use base::sync::IgnorePoison as _;
use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// One cancellation future per direction, because the reader and the writer may be separate tasks and both must wake.
type Waits = [Pin<Box<WaitForCancellationFutureOwned>>; 2];

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

/// A handle that can abort a connection. Every request has one in its extensions.
#[derive(Clone, Default)]
pub struct Breaker(Arc<Mutex<Option<Waits>>>);

impl Breaker {
    /// Aborts the connection when `ended` is cancelled, unless another request has started on it by then.
    pub fn arm(&self, ended: &CancellationToken) {
        *self.lock() = Some(std::array::from_fn(|_| Box::pin(ended.clone().cancelled_owned())));
    }

    pub(super) fn disarm(&self) {
        *self.lock() = None;
    }

    pub(crate) fn guard(&self, io: Connection) -> Guarded {
        Guarded { io, breaker: self.clone() }
    }

    fn check(&self, direction: Direction, cx: &mut Context<'_>) -> io::Result<()> {
        let is_cut = self.lock().as_mut().is_some_and(|waits| waits[direction as usize].as_mut().poll(cx).is_ready());
        if is_cut { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Waits>> {
        self.0.lock().ignore_poison()
    }
}

/// A connection whose reads and writes fail once its [`Breaker`] has aborted it.
pub(crate) struct Guarded {
    io: Connection,
    breaker: Breaker,
}

impl AsyncRead for Guarded {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.breaker.check(Direction::Read, cx)?;
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Guarded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.breaker.check(Direction::Write, cx)?;
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.breaker.check(Direction::Write, cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.breaker.check(Direction::Write, cx)?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.breaker.check(Direction::Write, cx)?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
