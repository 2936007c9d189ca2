//! A route netlink socket, used synchronously: messages are sent in batches and each is acknowledged.
//!
//! The socket stays in the network namespace in which it was opened, whichever thread uses it later.

use crate::error::{Error, Result};
use base::sync::IgnorePoison as _;
use nix::sys::{
    socket::{setsockopt, sockopt},
    time::{TimeVal, TimeValLike},
};
use rtnetlink::{
    packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload},
    packet_route::RouteNetlinkMessage,
    sys::{Socket, protocols::NETLINK_ROUTE},
};
use std::{
    io,
    num::NonZeroI32,
    os::fd::{AsRawFd, BorrowedFd},
    sync::Mutex,
};

/// The maximum number of messages sent at once. Their acknowledgements must fit into the socket's receive buffer.
const BATCH_MAX: usize = 64;
/// The size of the receive buffer. The kernel sends a dump in parts of at most 32 KiB (`NLMSG_GOODSIZE`), and no message here
/// exceeds 64 KiB.
const BUFFER_BYTES: usize = 64 * 1024;
/// The receive timeout. Except in dumps, the kernel responds before `send` returns, so a longer wait indicates a fault.
const RECEIVE_TIMEOUT_SECS: i64 = 10;

/// One request of a batch.
pub struct Request {
    /// A description of the operation for error messages, such as `add link roost0`.
    pub what: String,
    /// The netlink message to send.
    pub message: RouteNetlinkMessage,
    /// Extra netlink flags, such as `NLM_F_CREATE`.
    pub flags: u16,
    /// The errnos that count as success, usually because the object is already in the desired state.
    pub ignored_errnos: &'static [i32],
}

/// A route netlink socket. Calls from several threads are serialised.
pub struct Netlink(Mutex<Connection>);

struct Connection {
    socket: Socket,
    sequence: u32,
    buffer: Vec<u8>,
}

impl Netlink {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open() -> Result<Self> {
        let opened = || -> io::Result<Socket> {
            let mut socket = Socket::new(NETLINK_ROUTE)?;
            socket.bind_auto()?;
            socket.set_cap_ack(true)?;
            // Old kernels lack strict checking. That is harmless, because the responses are filtered again here.
            let _ = socket.set_netlink_get_strict_chk(true);
            // SAFETY: the descriptor belongs to `socket`, which outlives this borrow.
            let fd = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) };
            setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::seconds(RECEIVE_TIMEOUT_SECS))?;
            Ok(socket)
        };
        let socket = opened().map_err(|e| Error::kernel("open a netlink socket", e))?;
        Ok(Self(Mutex::new(Connection { socket, sequence: 0, buffer: Vec::with_capacity(BUFFER_BYTES) })))
    }

    /// Sends the requests in order and returns the first error. Later requests in the same chunk of [`BATCH_MAX`] have been
    /// attempted as well.
    pub fn batch(&self, requests: Vec<Request>) -> Result<()> {
        let mut inner = self.0.lock().ignore_poison();
        let mut rest = requests.into_iter().peekable();
        while rest.peek().is_some() {
            inner.batch(rest.by_ref().take(BATCH_MAX).collect())?;
        }
        Ok(())
    }

    /// Sends a dump request and returns all responses. Messages that the netlink library cannot parse are skipped, because they
    /// do not describe Roost's objects.
    pub fn dump(&self, what: &str, message: RouteNetlinkMessage) -> Result<Vec<RouteNetlinkMessage>> {
        let mut inner = self.0.lock().ignore_poison();
        inner.dump(message).map_err(|e| Error::kernel(what, e))
    }

    /// Sends a query and returns its one response, or `None` if the object does not exist (`ENODEV`, `ENOENT`, `ENETUNREACH`).
    pub fn get(&self, what: &str, message: RouteNetlinkMessage) -> Result<Option<RouteNetlinkMessage>> {
        let mut inner = self.0.lock().ignore_poison();
        match inner.get(message) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::ENODEV | libc::ENOENT | libc::ENETUNREACH)) => Ok(None),
            answer => answer.map_err(|e| Error::kernel(what, e)),
        }
    }
}

impl Connection {
    fn batch(&mut self, requests: Vec<Request>) -> Result<()> {
        let first = self.sequence.wrapping_add(1);
        let mut bytes = Vec::new();
        let mut open = Vec::with_capacity(requests.len());
        for Request { what, message, flags, ignored_errnos } in requests {
            self.append(&mut bytes, message, NLM_F_REQUEST | NLM_F_ACK | flags);
            open.push((what, ignored_errnos));
        }
        self.socket.send(&bytes, 0).map_err(|e| Error::kernel("send to the kernel", e))?;
        let mut refused = None;
        let mut answered = 0;
        while answered < open.len() {
            for (sequence, payload) in self.receive().map_err(|e| Error::kernel("receive from the kernel", e))? {
                let Some((what, forgiven)) = open.get(sequence.wrapping_sub(first) as usize) else { continue };
                let Ok(NetlinkPayload::Error(answer)) = payload else { continue };
                answered += 1;
                if let Some(code) = ack_errno(answer.code).filter(|code| !forgiven.contains(code)) {
                    refused.get_or_insert_with(|| Error::kernel(what.clone(), io::Error::from_raw_os_error(code)));
                }
            }
        }
        refused.map_or(Ok(()), Err)
    }

    fn dump(&mut self, message: RouteNetlinkMessage) -> io::Result<Vec<RouteNetlinkMessage>> {
        let sequence = self.send_query(message, NLM_F_REQUEST | NLM_F_DUMP)?;
        let mut found = Vec::new();
        loop {
            for (answer_to, payload) in self.receive()? {
                match payload {
                    _ if answer_to != sequence => {}
                    Ok(NetlinkPayload::InnerMessage(message)) => found.push(message),
                    Ok(NetlinkPayload::Done(_)) => return Ok(found),
                    Ok(NetlinkPayload::Error(error)) => return Err(error.to_io()),
                    Ok(_) => {}
                    Err(why) => tracing::debug!(why, "netlink message not understood"),
                }
            }
        }
    }

    fn get(&mut self, message: RouteNetlinkMessage) -> io::Result<Option<RouteNetlinkMessage>> {
        let sequence = self.send_query(message, NLM_F_REQUEST)?;
        loop {
            for (answer_to, payload) in self.receive()? {
                match payload {
                    _ if answer_to != sequence => {}
                    Ok(NetlinkPayload::InnerMessage(message)) => return Ok(Some(message)),
                    Ok(NetlinkPayload::Error(error)) => return Err(error.to_io()),
                    Ok(_) => return Ok(None),
                    Err(why) => return Err(io::Error::other(why)),
                }
            }
        }
    }

    fn send_query(&mut self, message: RouteNetlinkMessage, flags: u16) -> io::Result<u32> {
        let mut bytes = Vec::new();
        self.append(&mut bytes, message, flags);
        self.socket.send(&bytes, 0)?;
        Ok(self.sequence)
    }

    fn append(&mut self, bytes: &mut Vec<u8>, message: RouteNetlinkMessage, flags: u16) {
        self.sequence = self.sequence.wrapping_add(1);
        let mut header = NetlinkHeader::default();
        header.sequence_number = self.sequence;
        header.flags = flags;
        let mut message = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(message));
        message.finalize();
        let at = bytes.len();
        bytes.resize(at + message.buffer_len().next_multiple_of(4), 0);
        message.serialize(&mut bytes[at..]);
    }

    /// Receives one datagram, and returns its messages with their sequence numbers.
    #[allow(clippy::type_complexity, reason = "used here only")]
    fn receive(&mut self) -> io::Result<Vec<(u32, Result<NetlinkPayload<RouteNetlinkMessage>, String>)>> {
        self.buffer.clear();
        self.socket.recv(&mut self.buffer, 0)?;
        let mut rest = &self.buffer[..];
        let mut messages = Vec::new();
        while let Some((length, sequence)) = header(rest) {
            let payload = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&rest[..length]);
            messages.push((sequence, payload.map(|m| m.payload).map_err(|e| e.to_string())));
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
        Ok(messages)
    }
}

/// Returns the errno in an acknowledgement, or `None` for success. Do not represent success as 0 here: rustc 1.95 (LLVM 22)
/// miscompiles `code.map_or(0, |code| code.get().abs())` at every optimisation level, and assumes that the result is never 0.
fn ack_errno(code: Option<NonZeroI32>) -> Option<i32> {
    Some(code?.get().wrapping_neg())
}

/// Returns the length and sequence number of the first message (`struct nlmsghdr`: length, type, flags, sequence, port).
fn header(bytes: &[u8]) -> Option<(usize, u32)> {
    let length = u32::from_ne_bytes(bytes.get(..4)?.try_into().ok()?) as usize;
    let sequence = u32::from_ne_bytes(bytes.get(8..12)?.try_into().ok()?);
    (16..=bytes.len()).contains(&length).then_some((length, sequence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_nonzero_code_is_an_error() {
        assert_eq!(ack_errno(None), None);
        assert_eq!(ack_errno(NonZeroI32::new(-libc::EEXIST)), Some(libc::EEXIST));
    }
}
