//! What is on its way out: packets are encrypted one behind the other, and those of one size to one peer are sent by one call.

use super::udp::Udp;
use boringtun::noise::{Tunn, TunnResult};
use std::net::SocketAddr;

/// Bytes that are sent by one call: the most that a datagram over IPv6 could have, since to the kernel it is one at first.
const SENT_MAX: usize = 65_487;
/// Datagrams that are sent by one call (`UDP_MAX_SEGMENTS`; newer kernels take 128).
const DATAGRAMS_MAX: usize = 64;
/// Room behind all that for one more, of any length.
const SPARE_BYTES: usize = 65_536 + 64;

/// Datagrams that wait for each other.
pub struct Outbox {
    buffer: Vec<u8>,
    used: usize,
    to: Option<SocketAddr>,
    /// Length of each; only the last may be shorter.
    datagram_size: usize,
}

impl Outbox {
    pub fn new() -> Self {
        Self { buffer: vec![0; SENT_MAX + SPARE_BYTES], used: 0, to: None, datagram_size: 0 }
    }

    /// Takes what a session makes in the room it is given, for a peer that is there. It is sent with what comes next, or by
    /// [`Self::flush`]. Says whether that was anything.
    pub fn enqueue<M>(&mut self, tunnel: &mut Tunn, to: Option<SocketAddr>, udp: &mut Udp, make: M) -> bool
    where
        M: for<'a> FnOnce(&mut Tunn, &'a mut [u8]) -> TunnResult<'a>,
    {
        let TunnResult::WriteToNetwork(made) = make(tunnel, &mut self.buffer[self.used..]) else { return false };
        let length = made.len();
        let Some(to) = to else { return true };
        let joins = self.to == Some(to)
            && length <= self.datagram_size
            && self.used + length <= SENT_MAX
            && self.used < self.datagram_size * DATAGRAMS_MAX;
        if !joins {
            let at = self.used;
            self.flush(udp);
            self.buffer.copy_within(at..at + length, 0);
            (self.to, self.datagram_size) = (Some(to), length);
        }
        self.used += length;
        // A shorter one can only be the last.
        if length < self.datagram_size {
            self.flush(udp);
        }
        true
    }

    /// Sends what waits.
    pub fn flush(&mut self, udp: &mut Udp) {
        if let Some(to) = self.to.take() {
            udp.send(to, &self.buffer[..self.used], self.datagram_size);
        }
        self.used = 0;
    }
}
