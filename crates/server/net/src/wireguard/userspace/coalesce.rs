//! Coalesces consecutive packets of one TCP connection into one large packet for the kernel. This is the reverse of `gso`.
//!
//! The packets stay in the buffer where they were decrypted. The kernel receives the first packet's headers and the payloads of
//! all.

use super::gso::{GsoHeader, PUSH};
use crate::checksum::{TCP_CHECKSUM, fold, is_valid_tcp, pseudo_header, write_ipv4_checksum};
use std::{io::IoSlice, ops::Range};

/// The maximum size of a packet, which the IPv4 length field limits.
const PACKET_MAX: usize = 65_535;
/// The maximum size of a datagram, and of the packet that is decrypted from it.
pub const DATAGRAM_MAX: usize = 65_536;
/// The maximum number of packets that are coalesced. The kernel's own limits are 17 pages for a buffer and 1,024 I/O vectors.
const PARTS_MAX: usize = 64;

/// A destination for packets, each of which is written as a virtio header and a list of slices.
pub trait Sink {
    fn write(&mut self, header: GsoHeader, parts: &[IoSlice<'_>]);
}

/// A TCP packet that can be coalesced with others.
#[derive(Clone, Copy)]
struct Segment {
    ip_length: usize,
    headers: usize,
    sequence: u32,
    content: usize,
}

/// Buffers TCP packets until they can be written as one.
pub struct Merger {
    buffer: Vec<u8>,
    /// The end of the used part of the buffer.
    end: usize,
    first: Option<(usize, Segment)>,
    /// The buffer ranges that hold the payloads of all packets after the first. `length` is the size of the coalesced packet.
    parts: Vec<Range<usize>>,
    length: usize,
    next_sequence: u32,
    /// Whether no more packets can be added, because the last one was shorter than the others or had the PSH flag.
    closed: bool,
}

impl Merger {
    pub fn new() -> Self {
        Self {
            buffer: vec![0; PACKET_MAX + 2 * DATAGRAM_MAX],
            end: 0,
            first: None,
            parts: Vec::with_capacity(PARTS_MAX),
            length: 0,
            next_sequence: 0,
            closed: false,
        }
    }

    /// Returns the free part of the buffer, into which the next packet must be written.
    pub fn spare_buffer(&mut self) -> &mut [u8] {
        &mut self.buffer[self.end..]
    }

    /// Adds the packet of `length` bytes that was written to [`Self::spare_buffer`]. The packet is written to `sink` now or by a
    /// later call. If it cannot be coalesced with the buffered packets, those are written first.
    pub fn push(&mut self, length: usize, sink: &mut impl Sink) {
        let at = self.end;
        let Some(segment) = Segment::read(&self.buffer[at..at + length]) else {
            self.flush(sink);
            return sink.write(GsoHeader::default(), &[IoSlice::new(&self.buffer[at..at + length])]);
        };
        if !self.can_append(at, segment) {
            self.flush(sink);
            self.buffer.copy_within(at..at + length, 0);
            self.start_batch(length, segment);
            return;
        }
        // Segmentation sets PSH only on the last segment, so move the flag to the coalesced packet's header.
        let push = self.buffer[at + segment.ip_length + 13] & PUSH;
        self.buffer[segment.ip_length + 13] |= push;
        self.closed = push != 0 || self.first.is_some_and(|(_, first)| segment.content < first.content);
        self.parts.push(at + segment.headers..at + length);
        self.length += segment.content;
        self.next_sequence = self.next_sequence.wrapping_add(segment.content as u32);
        self.end = at + length;
    }

    fn start_batch(&mut self, length: usize, segment: Segment) {
        self.first = Some((length, segment));
        (self.end, self.length) = (length, length);
        self.next_sequence = segment.sequence.wrapping_add(segment.content as u32);
        self.closed = self.buffer[segment.ip_length + 13] & PUSH != 0;
    }

    fn can_append(&self, at: usize, segment: Segment) -> bool {
        let Some((length, first)) = self.first else { return false };
        let fits = !self.closed
            && self.parts.len() + 1 < PARTS_MAX
            && self.length + segment.content <= PACKET_MAX
            && segment.sequence == self.next_sequence
            && segment.content <= first.content
            && segment.headers == first.headers;
        let (before, own) = (&self.buffer[..length], &self.buffer[at..at + segment.headers + segment.content]);
        // The kernel recomputes a coalesced packet's checksum, which would hide corruption. So verify each checksum first.
        fits && headers_match(before, own, first)
            && is_valid_tcp(own, segment.ip_length)
            && (!self.parts.is_empty() || is_valid_tcp(before, first.ip_length))
    }

    /// Writes the buffered packets to `sink` as one.
    pub fn flush(&mut self, sink: &mut impl Sink) {
        let Some((length, first)) = self.first.take() else { return };
        let header = if self.parts.is_empty() { GsoHeader::default() } else { self.enlarge(first) };
        let mut parts = Vec::with_capacity(1 + self.parts.len());
        parts.push(IoSlice::new(&self.buffer[..length]));
        parts.extend(self.parts.iter().map(|part| IoSlice::new(&self.buffer[part.clone()])));
        sink.write(header, &parts);
        self.parts.clear();
        self.end = 0;
    }

    /// Rewrites the first packet's headers to describe the coalesced packet.
    fn enlarge(&mut self, first: Segment) -> GsoHeader {
        let (start, length, is_v6) = (first.ip_length, self.length, self.buffer[0] >> 4 == 6);
        if is_v6 {
            self.buffer[4..6].copy_from_slice(&((length - start) as u16).to_be_bytes());
        } else {
            self.buffer[2..4].copy_from_slice(&(length as u16).to_be_bytes());
            write_ipv4_checksum(&mut self.buffer[..start]);
        }
        let begun = fold(pseudo_header(&self.buffer, 6, length - start));
        self.buffer[start + TCP_CHECKSUM..start + TCP_CHECKSUM + 2].copy_from_slice(&begun.to_ne_bytes());
        GsoHeader::for_tcp(start, first.headers, first.content, is_v6)
    }
}

impl Segment {
    /// Parses a TCP packet that can be coalesced. It must have a payload, and no fragmentation, IP options or TCP flags other
    /// than ACK and PSH.
    fn read(packet: &[u8]) -> Option<Self> {
        let ip_length = match packet.first()? >> 4 {
            // Require an IPv4 header without options, the protocol TCP, the DF flag and no fragment offset.
            4 if packet[0] == 0x45 && packet.get(9) == Some(&6) && packet[6..8] == [0x40, 0] => 20,
            6 if packet.get(6) == Some(&6) => 40,
            _ => return None,
        };
        let tcp = packet.get(ip_length..ip_length + 20)?;
        let headers = ip_length + usize::from(tcp[12] >> 4) * 4;
        let content = packet.len().checked_sub(headers).filter(|content| *content > 0)?;
        let sequence = u32::from_be_bytes([tcp[4], tcp[5], tcp[6], tcp[7]]);
        (headers >= ip_length + 20 && tcp[13] & !PUSH == 0x10).then_some(Self { ip_length, headers, sequence, content })
    }
}

/// Whether two packets have the same headers, apart from the fields that vary within a connection: lengths, checksums, IP ids and
/// sequence numbers.
fn headers_match(one: &[u8], other: &[u8], shape: Segment) -> bool {
    let same = |range: Range<usize>| one[range.clone()] == other[range];
    let ip = if shape.ip_length == 20 { same(0..2) && same(6..10) && same(12..20) } else { same(0..4) && same(6..40) };
    let tcp = shape.ip_length;
    // Compare the ports, the acknowledgement number and header length, the window, and the options. The PSH flag may differ.
    ip && same(tcp..tcp + 4) && same(tcp + 8..tcp + 13) && same(tcp + 14..tcp + 16) && same(tcp + 18..shape.headers)
}
