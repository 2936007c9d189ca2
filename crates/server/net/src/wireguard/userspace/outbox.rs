//! Batches outbound datagrams. Packets are encrypted into one buffer, and those with the same size and peer are sent in one
//! system call.

use super::udp::Udp;
use boringtun::noise::{Tunn, TunnResult};
use std::net::SocketAddr;

/// The maximum number of bytes in one send. The kernel handles a batch as one datagram until it splits it, so the size limit for
/// a datagram over IPv6 applies.
const SENT_MAX: usize = 65_487;
/// The maximum number of datagrams in one send (`UDP_MAX_SEGMENTS`; newer kernels allow 128).
const DATAGRAMS_MAX: usize = 64;
/// The extra buffer space after a full batch, for one more datagram of any length.
const SPARE_BYTES: usize = 65_536 + 64;

/// A batch of datagrams that have not been sent yet.
pub struct Outbox {
    buffer: Vec<u8>,
    used: usize,
    to: Option<SocketAddr>,
    /// The length of each datagram in the batch. Only the last may be shorter.
    datagram_size: usize,
}

impl Outbox {
    pub fn new() -> Self {
        Self { buffer: vec![0; SENT_MAX + SPARE_BYTES], used: 0, to: None, datagram_size: 0 }
    }

    /// Calls `make` to write a datagram into the buffer, and queues it for `to`. The datagram is sent with later ones or by
    /// [`Self::flush`], or is dropped if `to` is `None`. Returns whether `make` produced a datagram.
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
        // A shorter datagram must be the last of its batch.
        if length < self.datagram_size {
            self.flush(udp);
        }
        true
    }

    /// Sends the queued datagrams.
    pub fn flush(&mut self, udp: &mut Udp) {
        if let Some(to) = self.to.take() {
            udp.send(to, &self.buffer[..self.used], self.datagram_size);
        }
        self.used = 0;
    }
}
