//! Simulated connections. Data arrives in order after a delay, waits during a partition, and is lost when a connection is reset.

use super::{stream_latency, unreachable_since};
use crate::os::choose;
use base::{env, sync::IgnorePoison as _};
use bytes::{Buf as _, Bytes};
use std::{
    cell::RefCell,
    collections::VecDeque,
    io::{self, ErrorKind, IoSlice},
    net::Ipv4Addr,
    pin::Pin,
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep_until},
};

/// How long a connection outlasts a partition. The real transport gives up after the same time.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

thread_local! {
    static LINKS: RefCell<Vec<Weak<Mutex<Link>>>> = const { RefCell::new(Vec::new()) };
}

/// The owner of one end of a connection.
#[derive(Clone, Copy)]
pub struct Owner {
    pub machine: Ipv4Addr,
    pub process: u32,
}

struct End {
    owner: Owner,
    /// The data on its way to this end, with its time of arrival.
    incoming: VecDeque<(Instant, Bytes)>,
    /// Whether this end will send nothing more.
    finished: bool,
    /// Whether this end's socket is closed.
    closed: bool,
    reader: Option<Waker>,
}

struct Link {
    ends: [End; 2],
    reset: bool,
}

impl Link {
    fn wake(&mut self) {
        self.ends.iter_mut().filter_map(|end| end.reader.take()).for_each(Waker::wake);
    }

    fn close(&mut self, side: usize) {
        (self.ends[side].finished, self.ends[side].closed) = (true, true);
        self.wake();
    }

    fn unreachable_since(&self) -> Option<Instant> {
        unreachable_since(self.ends[0].owner.machine, self.ends[1].owner.machine)
    }

    /// Reads the data that has arrived at one end. If there is none, returns the time at which to look again, if it is known.
    fn read(&mut self, side: usize, buffer: &mut ReadBuf<'_>) -> Result<io::Result<()>, Option<Instant>> {
        let now = env::timer();
        match self.unreachable_since().map(|since| since + PEER_TIMEOUT) {
            Some(deadline) if now < deadline => return Err(Some(deadline)),
            Some(_) => {
                self.reset = true;
                return Ok(Err(ErrorKind::TimedOut.into()));
            }
            None if self.reset => return Ok(Err(ErrorKind::ConnectionReset.into())),
            None => {}
        }
        let finished = self.ends[1 - side].finished;
        let incoming = &mut self.ends[side].incoming;
        let Some((arrival, data)) = incoming.front_mut() else { return if finished { Ok(Ok(())) } else { Err(None) } };
        if *arrival > now {
            return Err(Some(*arrival));
        }
        let length = data.len().min(buffer.remaining());
        buffer.put_slice(&data[..length]);
        data.advance(length);
        if data.is_empty() {
            incoming.pop_front();
        }
        Ok(Ok(()))
    }

    fn write(&mut self, side: usize, data: Bytes) -> io::Result<()> {
        let peer_is_gone = (self.reset || self.ends[1 - side].closed) && self.unreachable_since().is_none();
        if peer_is_gone || self.ends[side].finished {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let arrival = env::timer() + stream_latency(self.ends[side].owner.machine, self.ends[1 - side].owner.machine);
        let peer = &mut self.ends[1 - side];
        if !data.is_empty() {
            peer.incoming.push_back((arrival, data));
            peer.reader.take().into_iter().for_each(Waker::wake);
        }
        Ok(())
    }
}

/// One end of a connection. Its send buffer has no limit.
pub struct Stream {
    link: Arc<Mutex<Link>>,
    side: usize,
    timer: Option<Pin<Box<Sleep>>>,
}

/// Creates a connection, and returns its ends in the order of their owners.
pub fn pair(owners: [Owner; 2]) -> [Stream; 2] {
    let ends = owners.map(|owner| End { owner, incoming: VecDeque::new(), finished: false, closed: false, reader: None });
    let link = Arc::new(Mutex::new(Link { ends, reset: false }));
    LINKS.with_borrow_mut(|links| {
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
    });
    [0, 1].map(|side| Stream { link: Arc::clone(&link), side, timer: None })
}

fn for_each_link(mut action: impl FnMut(&mut Link)) {
    let links: Vec<_> = LINKS.with_borrow(|links| links.iter().filter_map(Weak::upgrade).collect());
    links.iter().for_each(|link| action(&mut link.lock().ignore_poison()));
}

/// Makes all readers look at the network again.
pub fn wake_all() {
    for_each_link(Link::wake);
}

/// Closes the connections of a process.
pub fn close(process: u32) {
    for_each_link(|link| {
        for side in 0..2 {
            if link.ends[side].owner.process == process {
                link.close(side);
            }
        }
    });
}

/// Resets each connection of a machine with a probability of `percent` in 100. The requests and responses on the way are lost.
pub fn reset_connections(machine: Ipv4Addr, percent: u64) {
    for_each_link(|link| {
        if link.ends.iter().any(|end| end.owner.machine == machine) && choose(|random| random.chance(percent)) {
            link.reset = true;
            link.wake();
        }
    });
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { link, side, timer } = self.get_mut();
        let mut link = link.lock().ignore_poison();
        let again = match link.read(*side, buffer) {
            Ok(result) => return Poll::Ready(result),
            Err(again) => again,
        };
        link.ends[*side].reader = Some(cx.waker().clone());
        *timer = again.map(|at| Box::pin(sleep_until(at)));
        if timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, _: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut data = Vec::new();
        parts.iter().for_each(|part| data.extend_from_slice(part));
        let length = data.len();
        Poll::Ready(self.link.lock().ignore_poison().write(self.side, data.into()).map(|()| length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut link = self.link.lock().ignore_poison();
        link.ends[self.side].finished = true;
        link.wake();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.link.lock().ignore_poison().close(self.side);
    }
}
