//! The Internet checksum (RFC 1071), and the pseudo header of TCP and UDP.
//!
//! Sums are kept in native byte order. The checksum is independent of byte order (RFC 1071, section 2 B), so they are stored
//! without conversion.

/// The offset of the checksum in a TCP header.
pub const TCP_CHECKSUM: usize = 16;

/// Returns the checksum sum of `bytes`, not yet folded to 16 bits. Two sums can be added if the first covers an even number of
/// bytes.
pub fn sum(bytes: &[u8]) -> u64 {
    let words = bytes.chunks_exact(4);
    let mut last = [0; 4];
    last[..words.remainder().len()].copy_from_slice(words.remainder());
    // Consume the iterator by value, because the compiler then vectorises the loop.
    let whole: u64 = words.map(|word| u64::from(u32::from_ne_bytes([word[0], word[1], word[2], word[3]]))).sum();
    whole + u64::from(u32::from_ne_bytes(last))
}

/// Folds a sum to 16 bits by adding the carries back in.
pub const fn fold(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    sum as u16
}

/// Returns the sum of the TCP or UDP pseudo header: both IP addresses, the protocol and the segment's length.
pub fn pseudo_header(ip: &[u8], protocol: u8, length: usize) -> u64 {
    let addresses = if ip[0] >> 4 == 4 { &ip[12..20] } else { &ip[8..40] };
    // The length fits into 16 bits, because no packet exceeds 64 KiB.
    sum(addresses) + u64::from(u16::from_ne_bytes([0, protocol])) + u64::from((length as u16).to_be())
}

/// Writes the checksum of an IPv4 header.
pub fn write_ipv4_checksum(header: &mut [u8]) {
    header[10..12].fill(0);
    let checksum = !fold(sum(header));
    header[10..12].copy_from_slice(&checksum.to_ne_bytes());
}

/// Whether the TCP segment after an IP header of `ip_length` bytes has a valid checksum.
pub fn is_valid_tcp(packet: &[u8], ip_length: usize) -> bool {
    let segment = &packet[ip_length..];
    fold(pseudo_header(packet, 6, segment.len()) + sum(segment)) == 0xffff
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_of_the_rfc() {
        // The example from RFC 1071, section 3, whose sum is 0xddf2.
        let bytes = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        assert_eq!(fold(sum(&bytes)).to_ne_bytes(), [0xdd, 0xf2]);
        assert_eq!(fold(sum(&bytes[..6]) + sum(&bytes[6..])).to_ne_bytes(), [0xdd, 0xf2]);
    }

    #[test]
    fn a_header_with_its_checksum_adds_up_to_ones() {
        let mut header = [0x45, 0, 0, 60, 1, 2, 0x40, 0, 64, 6, 9, 9, 10, 0, 0, 1, 10, 0, 0, 2];
        write_ipv4_checksum(&mut header);
        assert_eq!(fold(sum(&header)), 0xffff);
    }
}
