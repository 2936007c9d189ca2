//! The internet's checksum (RFC 1071), and what TCP and UDP add to it.
//!
//! Sums are kept in this machine's byte order, which the checksum does not mind (RFC 1071, section 2 B): so they are stored as they are.

/// Where a TCP header has its checksum.
pub const TCP_CHECKSUM: usize = 16;

/// Adds up bytes: what two calls return may be added, if the first was about an even number of bytes.
pub fn sum(bytes: &[u8]) -> u64 {
    let words = bytes.chunks_exact(4);
    let mut last = [0; 4];
    last[..words.remainder().len()].copy_from_slice(words.remainder());
    // Consumed as a whole and not by reference, for then the compiler takes several words at a time.
    let whole: u64 = words.map(|word| u64::from(u32::from_ne_bytes([word[0], word[1], word[2], word[3]]))).sum();
    whole + u64::from(u32::from_ne_bytes(last))
}

/// A sum as 16 bits, with what went over added again.
pub const fn fold(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    sum as u16
}

/// What TCP and UDP count of the IP header, though it is not theirs: both addresses, the protocol, and their own length.
pub fn pseudo_header(ip: &[u8], protocol: u8, length: usize) -> u64 {
    let addresses = if ip[0] >> 4 == 4 { &ip[12..20] } else { &ip[8..40] };
    // At most 64 KiB: longer packets are none.
    sum(addresses) + u64::from(u16::from_ne_bytes([0, protocol])) + u64::from((length as u16).to_be())
}

/// Writes the checksum of an IPv4 header.
pub fn write_ipv4_checksum(header: &mut [u8]) {
    header[10..12].fill(0);
    let checksum = !fold(sum(header));
    header[10..12].copy_from_slice(&checksum.to_ne_bytes());
}

/// Whether a TCP segment behind an IP header of so many bytes is as it was sent.
pub fn is_valid_tcp(packet: &[u8], ip_length: usize) -> bool {
    let segment = &packet[ip_length..];
    fold(pseudo_header(packet, 6, segment.len()) + sum(segment)) == 0xffff
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_of_the_rfc() {
        // RFC 1071, section 3: the sum of these is ddf2.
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
