//! What tells our things in the kernel from those of others: numbers, marks, names and addresses.

use std::net::Ipv4Addr;

/// Number in `rtm_protocol` and `FRA_PROTOCOL` that says a route or policy rule is ours ("R"; iproute2's `rt_protos` has it free).
pub const PROTOCOL: u8 = 82;

/// Upper half of our connection marks ("RS"); the lower half is the number of the server a connection came in through.
pub const MARK_BASE: u32 = 0x5253_0000;
/// Which bits of a mark say that it is ours.
pub const MARK_MASK: u32 = 0xffff_0000;

/// Mark of connections that came in through server `number`.
pub const fn mark(number: u16) -> u32 {
    MARK_BASE | number as u32
}

/// The server's ends of links to builds begin so.
pub const BUILD_PREFIX: &str = "rb";
/// Addresses of all of them: link-local (RFC 3927), so that they are nobody's elsewhere.
pub const BUILD_RANGE: &str = "169.254.192.0/20";

/// Link address of whoever has this address on the bridge: the bridge itself, whose own would change as pods come and go, so that pods
/// would send to the old one for a while; and pods, so that rules know beforehand who may say what.
pub fn address_mac(address: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = address.octets();
    [0x02, 0x52, a, b, c, d]
}
