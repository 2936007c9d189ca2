//! Packets of one TCP connection that follow each other, put together to one before the kernel gets them: the other half of `large`.
//!
//! They stay where they were decrypted; the kernel is handed the first one's headers and everybody's content.

use super::{
    checksum::{TCP_CHECKSUM, fold, is_valid_tcp, pseudo_header, write_ipv4_checksum},
    gso::{GsoHeader, PUSH},
};
use std::{io::IoSlice, ops::Range};

/// A packet is never longer (the length field of IPv4).
const PACKET_MAX: usize = 65_535;
/// A datagram is never longer, nor is what is decrypted out of it.
pub const DATAGRAM_MAX: usize = 65_536;
/// As many packets are put together at most: the kernel's own limit for pieces of a buffer is 17 pages, of vectors 1,024.
const PARTS_MAX: usize = 64;

/// Takes what is to be written: headers of a large packet, if it is one, and its pieces.
pub trait Sink {
    fn write(&mut self, header: GsoHeader, parts: &[IoSlice<'_>]);
}

/// A TCP packet that others may be joined to.
#[derive(Clone, Copy)]
struct Segment {
    ip_length: usize,
    headers: usize,
    sequence: u32,
    content: usize,
}

/// Packets that wait to be written as one.
pub struct Merger {
    buffer: Vec<u8>,
    /// End of what is in the buffer.
    end: usize,
    first: Option<(usize, Segment)>,
    /// Contents of those behind the first, and how long the whole is.
    parts: Vec<Range<usize>>,
    length: usize,
    next_sequence: u32,
    /// One came that is the last: shorter than the others, or pushed.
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

    /// Where the next packet is to be put.
    pub fn spare_buffer(&mut self) -> &mut [u8] {
        &mut self.buffer[self.end..]
    }

    /// Takes the packet of so many bytes that was put there. It is written now or later, and what cannot be joined to it before.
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
        // Of a large packet only the last part is pushed, so the mark is the whole's.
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
        // A large packet's checksum is made by the kernel: what is wrong now would be right then.
        fits && headers_match(before, own, first)
            && is_valid_tcp(own, segment.ip_length)
            && (!self.parts.is_empty() || is_valid_tcp(before, first.ip_length))
    }

    /// Writes what waits.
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

    /// Makes the first packet's headers those of the whole.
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
    /// Reads a packet that has content, and nothing that only a packet by itself may have: fragments, options of IP, flags of TCP but
    /// "acknowledged" and "push".
    fn read(packet: &[u8]) -> Option<Self> {
        let ip_length = match packet.first()? >> 4 {
            // A header of five words; TCP; "do not fragment" and no fragment.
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

/// Whether two packets' headers differ in nothing but what differs within a connection: lengths, checksums, numbers.
fn headers_match(one: &[u8], other: &[u8], shape: Segment) -> bool {
    let same = |range: Range<usize>| one[range.clone()] == other[range];
    let ip = if shape.ip_length == 20 { same(0..2) && same(6..10) && same(12..20) } else { same(0..4) && same(6..40) };
    let tcp = shape.ip_length;
    // Ports; acknowledgement and length of the header; window; options. "Push" may differ.
    ip && same(tcp..tcp + 4) && same(tcp + 8..tcp + 13) && same(tcp + 14..tcp + 16) && same(tcp + 18..shape.headers)
}
