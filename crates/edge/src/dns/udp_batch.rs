//! Batched UDP I/O with `recvmmsg` and `sendmmsg`. Many queries are received, and many replies sent, with one system call each,
//! because a system call costs more than building a reply.

use nix::{
    errno::Errno,
    sys::socket::{ControlMessage, MsgFlags, MultiHeaders, SockaddrStorage, recvmmsg, sendmmsg},
};
use std::{
    io::{self, IoSlice, IoSliceMut},
    net::SocketAddr,
    os::fd::{AsRawFd as _, RawFd},
};
use tokio::{io::Interest, net::UdpSocket};

/// The maximum number of datagrams that are received in one system call.
const BATCH_SIZE: usize = 32;
/// The maximum size of a query that is received, in bytes.
const QUESTION_MAX: usize = 4096;

/// The buffer into which a batch of queries is received.
pub struct Inbox(Vec<u8>);

/// A reply, and the client address to send it to.
pub struct Outgoing {
    to: SockaddrStorage,
    bytes: Vec<u8>,
}

impl Default for Inbox {
    fn default() -> Self {
        Self(vec![0; BATCH_SIZE * QUESTION_MAX])
    }
}

impl Inbox {
    /// Waits for queries, passes each received one to `judge`, and sends the replies that it returns. A reply that cannot be sent
    /// is dropped like any lost datagram, and the client retries.
    pub async fn serve(
        &mut self,
        socket: &UdpSocket,
        mut judge: impl FnMut(&[u8], SocketAddr) -> Option<Vec<u8>>,
    ) -> io::Result<()> {
        socket.readable().await?;
        let mut answers = Vec::with_capacity(BATCH_SIZE);
        let received = socket.try_io(Interest::READABLE, || self.receive(socket.as_raw_fd(), &mut judge, &mut answers));
        match received {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
        send(socket, &answers).await
    }

    fn receive(
        &mut self,
        socket: RawFd,
        judge: &mut impl FnMut(&[u8], SocketAddr) -> Option<Vec<u8>>,
        answers: &mut Vec<Outgoing>,
    ) -> io::Result<()> {
        let came = receive_batch(socket, &mut self.0)?;
        for (question, (length, from)) in self.0.chunks(QUESTION_MAX).zip(came) {
            let Some((to, client)) = from.and_then(|from| Some((from, address(&from)?))) else { continue };
            answers.extend(judge(&question[..length], client).map(|bytes| Outgoing { to, bytes }));
        }
        Ok(())
    }
}

/// Receives a batch of datagrams into `buffer`, and returns the length and sender of each.
fn receive_batch(socket: RawFd, buffer: &mut [u8]) -> io::Result<Vec<(usize, Option<SockaddrStorage>)>> {
    let mut headers = MultiHeaders::preallocate(BATCH_SIZE, None);
    let mut places: Vec<[IoSliceMut<'_>; 1]> = buffer.chunks_mut(QUESTION_MAX).map(|one| [IoSliceMut::new(one)]).collect();
    let received = recvmmsg(socket, &mut headers, places.iter_mut(), MsgFlags::MSG_DONTWAIT, None)?;
    Ok(received.map(|one| (one.bytes, one.address)).collect())
}

async fn send(socket: &UdpSocket, mut answers: &[Outgoing]) -> io::Result<()> {
    while !answers.is_empty() {
        match socket.try_io(Interest::WRITABLE, || Ok(send_some(socket.as_raw_fd(), answers)?)) {
            Ok(sent) => answers = &answers[sent..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => socket.writable().await?,
            // The error applies only to the first unsent reply, so skip that reply and continue with the rest.
            Err(error) => {
                tracing::debug!(%error, "send an answer");
                answers = &answers[1..];
            }
        }
    }
    Ok(())
}

fn send_some(socket: RawFd, answers: &[Outgoing]) -> Result<usize, Errno> {
    let contents: Vec<[IoSlice<'_>; 1]> = answers.iter().map(|answer| [IoSlice::new(&answer.bytes)]).collect();
    let to: Vec<Option<SockaddrStorage>> = answers.iter().map(|answer| Some(answer.to)).collect();
    let mut headers = MultiHeaders::preallocate(answers.len(), None);
    let none: [ControlMessage<'_>; 0] = [];
    sendmmsg(socket, &mut headers, &contents, to, none, MsgFlags::MSG_DONTWAIT).map(Iterator::count)
}

fn address(from: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = from.as_sockaddr_in().map(|from| SocketAddr::new(from.ip().into(), from.port()));
    v4.or_else(|| from.as_sockaddr_in6().map(|from| SocketAddr::new(from.ip().into(), from.port())))
}
