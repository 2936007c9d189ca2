//! Switches a link's checksum offload on or off. Frames on a veth pair cannot be corrupted, so they normally have no checksum,
//! and they may be 64 KiB long. The relay that emulates a slow link copies frames, and needs them as they would be on a physical
//! link.

use crate::{error::Result, network::NetNamespace};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
};

/// `ETHTOOL_STXCSUM` (linux/ethtool.h). With checksum offload off, the kernel also segments packets before it sends them
/// (`harmonize_features`).
const SET_TX_CHECKSUM: u32 = 0x17;
/// `SIOCETHTOOL` (linux/sockios.h).
const SIOCETHTOOL: libc::c_ulong = 0x8946;

/// `struct ethtool_value` (linux/ethtool.h).
#[repr(C)]
struct Value {
    command: u32,
    data: u32,
}

/// Enables or disables checksum and segmentation offload on a link.
pub fn set(network: &NetNamespace, link: &str, on: bool) -> Result<()> {
    network.run_inside(|| set_in_current_namespace(link, on))
}

fn set_in_current_namespace(link: &str, on: bool) -> io::Result<()> {
    let socket: OwnedFd = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    let mut value = Value { command: SET_TX_CHECKSUM, data: u32::from(on) };
    // SAFETY: all zero bytes are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    if link.len() >= request.ifr_name.len() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{link} is not a link name")));
    }
    for (to, from) in request.ifr_name.iter_mut().zip(link.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_data = (&raw mut value).cast();
    // SAFETY: the request and the value it points to live until after the call.
    let done = unsafe { libc::ioctl(socket.as_raw_fd(), SIOCETHTOOL, &raw mut request) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
