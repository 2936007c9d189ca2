//! Batched, blocking UDP I/O with `recvmmsg` and `sendmmsg`.
//!
//! A system call costs more than building a reply. A thread that blocks on the socket needs two calls for a batch. With `epoll`
//! it would need four, and the replies that it sends would wake the runtime too.

use nix::{
    errno::Errno,
    sys::socket::{ControlMessage, MsgFlags, MultiHeaders, Shutdown, SockaddrStorage, recvmmsg, sendmmsg, sendto, shutdown},
};
use std::{
    array,
    io::{self, IoSlice, IoSliceMut},
    net::{SocketAddr, UdpSocket},
    os::fd::AsRawFd as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// The maximum number of datagrams that are received in one system call.
const BATCH_SIZE: usize = 32;
/// The maximum size of a query that is received, in bytes.
const QUESTION_MAX: usize = 4096;

/// A blocking UDP socket that another thread can shut down.
pub struct Socket {
    udp: UdpSocket,
    is_open: AtomicBool,
}

/// Shuts a socket down when it is dropped, which wakes the thread that is blocked on it.
pub struct ShutdownGuard(Arc<Socket>);

impl Socket {
    /// Switches a socket to blocking mode. It stays open until the guard is dropped.
    pub fn new(udp: UdpSocket) -> io::Result<(Arc<Self>, ShutdownGuard)> {
        udp.set_nonblocking(false)?;
        let socket = Arc::new(Self { udp, is_open: AtomicBool::new(true) });
        Ok((Arc::clone(&socket), ShutdownGuard(socket)))
    }

    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Sends one reply without blocking. An error is only logged, because the client retries as for any lost datagram.
    pub fn send_reply(&self, reply: &[u8], to: SocketAddr) {
        if let Err(error) = sendto(self.udp.as_raw_fd(), reply, &SockaddrStorage::from(to), MsgFlags::MSG_DONTWAIT) {
            tracing::debug!(%error, %to, "send an answer");
        }
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.0.is_open.store(false, Ordering::Release);
        // Linux returns `ENOTCONN` for an unconnected socket, but still shuts it down and wakes its readers.
        let _ = shutdown(self.0.udp.as_raw_fd(), Shutdown::Both);
    }
}

/// The buffers for the queries and replies of one socket. They are allocated once.
pub struct Batch {
    questions: Vec<u8>,
    /// The length and the sender of each received query.
    received: Vec<(usize, Option<SocketAddr>)>,
    replies: Vec<Vec<u8>>,
    recipients: Vec<Option<SockaddrStorage>>,
    receive_headers: MultiHeaders<SockaddrStorage>,
    send_headers: MultiHeaders<SockaddrStorage>,
}

impl Default for Batch {
    fn default() -> Self {
        Self {
            questions: vec![0; BATCH_SIZE * QUESTION_MAX],
            received: Vec::new(),
            replies: Vec::new(),
            recipients: Vec::new(),
            receive_headers: MultiHeaders::preallocate(BATCH_SIZE, None),
            send_headers: MultiHeaders::preallocate(BATCH_SIZE, None),
        }
    }
}

impl Batch {
    /// Waits for queries, passes each received one to `judge`, and sends the replies that it returns. A reply that cannot be sent
    /// is dropped like any lost datagram, and the client retries.
    pub fn serve(&mut self, socket: &Socket, mut judge: impl FnMut(&[u8], SocketAddr) -> Option<Vec<u8>>) -> io::Result<()> {
        match self.receive(socket) {
            Err(Errno::EINTR) => return Ok(()),
            other => other?,
        }
        for (question, (length, from)) in self.questions.chunks(QUESTION_MAX).zip(self.received.drain(..)) {
            if let Some(reply) = from.and_then(|from| judge(&question[..length], from)) {
                self.replies.push(reply);
                self.recipients.push(from.map(SockaddrStorage::from));
            }
        }
        self.send(socket);
        self.replies.clear();
        self.recipients.clear();
        Ok(())
    }

    fn receive(&mut self, socket: &Socket) -> Result<(), Errno> {
        let mut chunks = self.questions.chunks_mut(QUESTION_MAX);
        let mut places: [_; BATCH_SIZE] = array::from_fn(|_| [IoSliceMut::new(chunks.next().unwrap_or_default())]);
        let all = recvmmsg(socket.udp.as_raw_fd(), &mut self.receive_headers, &mut places, MsgFlags::MSG_WAITFORONE, None)?;
        self.received.extend(all.map(|one| (one.bytes, one.address.as_ref().and_then(address))));
        Ok(())
    }

    fn send(&mut self, socket: &Socket) {
        let contents: [_; BATCH_SIZE] = array::from_fn(|at| [IoSlice::new(self.replies.get(at).map_or(&[], Vec::as_slice))]);
        let mut done = 0;
        while done < self.replies.len() {
            let (contents, to) = (&contents[done..self.replies.len()], &self.recipients[done..]);
            let none: [ControlMessage<'_>; 0] = [];
            let sent = sendmmsg(socket.udp.as_raw_fd(), &mut self.send_headers, contents, to, none, MsgFlags::empty());
            // An error applies only to the first unsent reply, so skip that reply and continue with the rest.
            done += sent.inspect_err(|error| tracing::debug!(%error, "send an answer")).map_or(1, Iterator::count);
        }
    }
}

fn address(from: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = from.as_sockaddr_in().map(|from| SocketAddr::V4((*from).into()));
    v4.or_else(|| from.as_sockaddr_in6().map(|from| SocketAddr::V6((*from).into())))
}
