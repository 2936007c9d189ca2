//! Encodes and decodes netlink messages as raw bytes, for the few protocols that the netlink library has no types for.

use nix::sys::{
    socket::{setsockopt, sockopt},
    time::{TimeVal, TimeValLike},
};
use rtnetlink::sys::Socket;
use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
};

// Constants from `linux/netlink.h`.
const NLM_F_REQUEST: u16 = 1;
/// Requests an acknowledgement on success too.
pub const NLM_F_ACK: u16 = 4;
/// Requests a list of all objects.
pub const NLM_F_DUMP: u16 = 0x300;
/// The message type of an error. The code 0 means success.
pub const NLMSG_ERROR: u16 = 2;
/// The message type that ends a dump.
pub const NLMSG_DONE: u16 = 3;
/// The flag in the type of an attribute that contains other attributes.
pub const NESTED: u16 = 0x8000;
const HEADER: usize = 16;
/// The size of the protocol's own header, which follows the netlink header: `struct nfgenmsg` or `struct genlmsghdr`.
pub const SECOND_HEADER: usize = 4;
/// The size of the receive buffer. As with route netlink, no datagram from the kernel is longer.
const BUFFER_BYTES: usize = 64 * 1024;
/// The receive timeout. Except in dumps, the kernel responds before `send` returns, so a longer wait indicates a fault.
const RECEIVE_TIMEOUT_SECS: i64 = 10;

/// A request with its type, its protocol's header and its encoded attributes.
pub struct Message {
    pub kind: u16,
    pub flags: u16,
    pub second: [u8; SECOND_HEADER],
    pub attributes: Vec<u8>,
}

/// A netlink socket in the namespace in which it was opened.
pub struct RawSocket {
    socket: Socket,
    sequence: u32,
}

impl RawSocket {
    /// Opens a socket of a protocol in the calling thread's network namespace.
    pub fn open(protocol: isize) -> io::Result<Self> {
        let mut socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        // SAFETY: the descriptor belongs to `socket`, which outlives this borrow.
        let fd = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) };
        setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::seconds(RECEIVE_TIMEOUT_SECS))?;
        Ok(Self { socket, sequence: 0 })
    }

    /// Sends a request of the type `kind`, with the protocol header `second` and the encoded attributes.
    pub fn send(&mut self, kind: u16, flags: u16, second: [u8; SECOND_HEADER], attributes: &[u8]) -> io::Result<()> {
        self.send_all(&[Message { kind, flags, second, attributes: attributes.to_vec() }])
    }

    /// Sends several requests in one datagram. They share a sequence number.
    pub fn send_all(&mut self, messages: &[Message]) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut bytes = Vec::new();
        for Message { kind, flags, second, attributes } in messages {
            bytes.extend(((HEADER + SECOND_HEADER + attributes.len()) as u32).to_ne_bytes());
            bytes.extend(kind.to_ne_bytes());
            bytes.extend((flags | NLM_F_REQUEST).to_ne_bytes());
            bytes.extend(self.sequence.to_ne_bytes());
            bytes.extend([0_u8; 4]);
            bytes.extend(second);
            bytes.extend(attributes);
        }
        if bytes.len() > BUFFER_BYTES {
            // SAFETY: the descriptor belongs to `self.socket`, which outlives this borrow.
            let fd = unsafe { BorrowedFd::borrow_raw(self.socket.as_raw_fd()) };
            // Without the privilege for this, the default size may still be enough.
            let _ = setsockopt(&fd, sockopt::SndBufForce, &bytes.len());
        }
        self.socket.send(&bytes, 0).map(|_| ())
    }

    /// Receives one datagram, and returns the type and body of each message in it. Responses to earlier requests are skipped.
    pub fn receive(&mut self) -> io::Result<Vec<(u16, Vec<u8>)>> {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        self.socket.recv(&mut buffer, 0)?;
        let (mut rest, mut messages) = (&buffer[..], Vec::new());
        while let Some((length, kind, sequence)) = header(rest) {
            if sequence == self.sequence {
                messages.push((kind, rest[HEADER..length].to_vec()));
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
        Ok(messages)
    }

    /// Receives a dump and returns up to `limit` message bodies. The rest of a longer dump is read and discarded.
    pub fn receive_dump(&mut self, limit: usize) -> io::Result<Vec<Vec<u8>>> {
        let mut found = Vec::new();
        loop {
            for (kind, body) in self.receive()? {
                match kind {
                    NLMSG_DONE => return Ok(found),
                    NLMSG_ERROR => return Err(parse_error(&body)),
                    _ if found.len() < limit => found.push(body),
                    _ => {}
                }
            }
        }
    }
}

fn header(bytes: &[u8]) -> Option<(usize, u16, u32)> {
    let length = u32::from_ne_bytes(bytes.get(..4)?.try_into().ok()?) as usize;
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    let sequence = u32::from_ne_bytes(bytes.get(8..12)?.try_into().ok()?);
    (HEADER..=bytes.len()).contains(&length).then_some((length, kind, sequence))
}

/// Decodes the errno in the body of an [`NLMSG_ERROR`] message.
pub fn parse_error(body: &[u8]) -> io::Error {
    let code = body.get(..4).and_then(|code| code.try_into().ok()).map_or(0, i32::from_ne_bytes);
    io::Error::from_raw_os_error(code.saturating_abs())
}

/// Iterates over the attributes that follow the protocol header in a message body.
pub fn attributes(body: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    nested(body.get(SECOND_HEADER..).unwrap_or_default())
}

/// Iterates over the attributes in the value of a nested attribute.
pub fn nested(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_ne_bytes(rest.get(..2)?.try_into().ok()?));
        let kind = u16::from_ne_bytes(rest.get(2..4)?.try_into().ok()?) & !NESTED;
        let value = rest.get(4..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, value))
    })
}

/// Encodes one attribute, with padding.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = ((4 + value.len()) as u16).to_ne_bytes().to_vec();
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
