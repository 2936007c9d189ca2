//! TCP segmentation offload. The kernel passes up to 64 KiB of a TCP connection as one packet, with a header that describes how
//! to segment it (`linux/virtio_net.h`), and accepts such packets too. One system call and one pass through the kernel thus
//! handle about forty packets.

use crate::checksum::{TCP_CHECKSUM, fold, pseudo_header, sum, write_ipv4_checksum};

/// The size of the virtio header before each packet.
pub const HEADER: usize = 10;
/// The flag for a packet whose checksum the receiver must still complete (`VIRTIO_NET_HDR_F_NEEDS_CSUM`).
const NEEDS_CHECKSUM: u8 = 1;
/// The offload types: no segmentation (`VIRTIO_NET_HDR_GSO_NONE`), TCP over IPv4 and TCP over IPv6.
const GSO_NONE: u8 = 0;
const TCP_V4: u8 = 1;
const TCP_V6: u8 = 4;
/// The flag in the offload type for a connection that uses explicit congestion notification (`VIRTIO_NET_HDR_GSO_ECN`).
const ECN: u8 = 0x80;
/// The maximum size of a packet's headers. IP and TCP need at most 120 bytes without IPv6 extension headers.
const HEADERS_MAX: usize = 256;

const FIN: u8 = 0x01;
pub const PUSH: u8 = 0x08;
const CONGESTION_WINDOW_REDUCED: u8 = 0x80;

/// A virtio header, which describes how to segment a packet and complete its checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GsoHeader {
    flags: u8,
    kind: u8,
    /// The total size of the IP and TCP headers.
    headers: u16,
    /// The payload size of each segment except the last.
    pub segment_size: u16,
    /// The offset of the TCP or UDP header in the packet.
    start: u16,
    /// The offset of the checksum in the TCP or UDP header.
    checksum: u16,
}

impl GsoHeader {
    /// Creates the header for a large TCP packet that needs segmentation and has only a partial checksum.
    pub const fn for_tcp(ip_length: usize, headers: usize, each: usize, is_v6: bool) -> Self {
        Self {
            flags: NEEDS_CHECKSUM,
            kind: if is_v6 { TCP_V6 } else { TCP_V4 },
            headers: headers as u16,
            segment_size: each as u16,
            start: ip_length as u16,
            checksum: TCP_CHECKSUM as u16,
        }
    }

    pub fn read(bytes: [u8; HEADER]) -> Self {
        let number = |at: usize| u16::from_ne_bytes([bytes[at], bytes[at + 1]]);
        Self {
            flags: bytes[0],
            kind: bytes[1],
            headers: number(2),
            segment_size: number(4),
            start: number(6),
            checksum: number(8),
        }
    }

    pub fn write(self) -> [u8; HEADER] {
        let mut bytes = [self.flags, self.kind, 0, 0, 0, 0, 0, 0, 0, 0];
        for (at, number) in [(2, self.headers), (4, self.segment_size), (6, self.start), (8, self.checksum)] {
            bytes[at..at + 2].copy_from_slice(&number.to_ne_bytes());
        }
        bytes
    }

    /// Splits the packet into segments with complete checksums, and calls `each` for every one. A malformed packet is dropped.
    pub fn segment(self, packet: &mut [u8], mut each: impl FnMut(&[u8])) {
        match self.kind & !ECN {
            GSO_NONE if self.flags & NEEDS_CHECKSUM == 0 => each(packet),
            GSO_NONE if self.complete(packet).is_some() => each(packet),
            TCP_V4 | TCP_V6 => self.segment_tcp(packet, each).unwrap_or_default(),
            _ => {}
        }
    }

    /// Completes the checksum of an unsegmented packet. Its checksum field already holds the sum of the pseudo header.
    fn complete(self, packet: &mut [u8]) -> Option<()> {
        let (start, at) = (usize::from(self.start), usize::from(self.start) + usize::from(self.checksum));
        let checksum = !fold(sum(packet.get(start..)?));
        // In UDP, 0 means that there is no checksum. In ones' complement, 0xffff is the same value.
        let checksum = if checksum == 0 { 0xffff } else { checksum };
        packet.get_mut(at..at + 2)?.copy_from_slice(&checksum.to_ne_bytes());
        Some(())
    }

    /// Splits a large TCP packet in place. Each segment's headers overwrite payload that was already passed to `each`, so no
    /// payload is copied.
    fn segment_tcp(self, packet: &mut [u8], mut each: impl FnMut(&[u8])) -> Option<()> {
        let (start, size) = (usize::from(self.start), usize::from(self.segment_size));
        let headers = start + usize::from(packet.get(start + 12)? >> 4) * 4;
        if size == 0 || headers > HEADERS_MAX || headers >= packet.len() || start < 20 || headers < start + 20 {
            return None;
        }
        let mut first = [0; HEADERS_MAX];
        first[..headers].copy_from_slice(&packet[..headers]);
        let end = packet.len();
        for (number, at) in (headers..end).step_by(size).enumerate() {
            let part = &mut packet[at - headers..end.min(at + size)];
            part[..headers].copy_from_slice(&first[..headers]);
            self.fix_headers(part, number, at + size >= end);
            each(part);
        }
        Some(())
    }

    /// Adjusts a copy of the large packet's headers for the segment `number`: length, IP id, sequence number, flags and
    /// checksums.
    fn fix_headers(self, part: &mut [u8], number: usize, is_last: bool) {
        let (start, length) = (usize::from(self.start), part.len());
        if part[0] >> 4 == 4 {
            part[2..4].copy_from_slice(&(length as u16).to_be_bytes());
            let id = u16::from_be_bytes([part[4], part[5]]).wrapping_add(number as u16);
            part[4..6].copy_from_slice(&id.to_be_bytes());
            write_ipv4_checksum(&mut part[..start]);
        } else {
            part[4..6].copy_from_slice(&((length - 40) as u16).to_be_bytes());
        }
        let pseudo = pseudo_header(part, 6, length - start);
        let tcp = &mut part[start..];
        let sequence = u32::from_be_bytes([tcp[4], tcp[5], tcp[6], tcp[7]]);
        let sequence = sequence.wrapping_add(number as u32 * u32::from(self.segment_size));
        tcp[4..8].copy_from_slice(&sequence.to_be_bytes());
        if !is_last {
            tcp[13] &= !(FIN | PUSH);
        }
        if number > 0 {
            tcp[13] &= !CONGESTION_WINDOW_REDUCED;
        }
        tcp[TCP_CHECKSUM..TCP_CHECKSUM + 2].fill(0);
        let checksum = !fold(pseudo + sum(tcp));
        tcp[TCP_CHECKSUM..TCP_CHECKSUM + 2].copy_from_slice(&checksum.to_ne_bytes());
    }
}
