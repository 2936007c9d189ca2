//! The protocol number, marks, names and addresses that identify Roost's objects in the kernel.

pub use model::network::ipv6::STAND_INS;
use std::{ffi::CStr, net::Ipv4Addr};

/// The value of `rtm_protocol` and `FRA_PROTOCOL` that marks a route or policy rule as Roost's. It is "R" in ASCII, and
/// unassigned in iproute2's `rt_protos`.
pub const PROTOCOL: u8 = 82;

/// The upper half of Roost's connection marks ("RS" in ASCII). The lower half is the number of the server through which the
/// connection entered.
pub const MARK_BASE: u32 = 0x5253_0000;
/// The bits of a mark that identify it as Roost's.
pub const MARK_MASK: u32 = 0xffff_0000;

/// Returns the mark for connections that entered through the server `number`.
pub const fn mark(number: u16) -> u32 {
    MARK_BASE | number as u32
}

/// The name prefix of the server's ends of the veth pairs to build networks.
pub const BUILD_PREFIX: &str = "rb";
/// The longer prefix of those that the firewall of projects keeps from all pods.
pub const CONFINED_BUILD_PREFIX: &str = "rbc";
/// The address range of all build networks. It is link-local (RFC 3927), so that it cannot conflict with addresses elsewhere.
pub const BUILD_RANGE: &str = "169.254.192.0/20";

/// The name of the server's end of the veth pair to the IPv6 relay's namespace.
pub const RELAY_LINK: &str = "roost-v6";
/// The name of the IPv6 relay's process, as `/proc/PID/comm` shows it.
pub const RELAY_PROCESS: &CStr = c"roost-ipv6";
/// The TCP port at a server's gateway address on which its IPv6 relay accepts connections from those of other servers.
pub const RELAY_PORT: u16 = 7450;

/// Derives the MAC address of a bridge or pod from its IPv4 address. A bridge needs a fixed MAC address: its default would change
/// as pods come and go, and pods would keep sending to the old one for a while. For pods, deriving it lets the anti-spoofing
/// rules list all valid MAC and IP address pairs in advance.
pub fn address_mac(address: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = address.octets();
    [0x02, 0x52, a, b, c, d]
}
