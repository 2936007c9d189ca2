//! The TUN device of a link. Outbound packets are read from it, and packets from peers are written to it.

use super::{
    coalesce::Sink,
    gso::{GsoHeader, HEADER},
};
use crate::error::{Error, Result};
use nix::{
    errno::Errno,
    sys::uio::{readv, writev},
};
use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice, IoSliceMut},
    os::{
        fd::{AsFd, AsRawFd as _, BorrowedFd},
        unix::fs::OpenOptionsExt as _,
    },
};

const DEVICE: &str = "/dev/net/tun";
/// The size of the read buffer, which holds the largest possible packet.
const PACKET_MAX: usize = 65_536;
/// The offloads that this process handles: checksums, and TCP segmentation for IPv4 and IPv6, including connections with ECN.
const OFFLOADS: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 | libc::TUN_F_TSO_ECN;

/// An open TUN device with its read buffer.
pub struct Tun {
    file: File,
    buffer: Vec<u8>,
}

impl Tun {
    /// Attaches to the TUN device with this name in the calling thread's network namespace, or creates it. The device is
    /// persistent, so its addresses and routes stay while no process serves it, and no packet takes an unencrypted route.
    pub fn open(name: &str) -> Result<Self> {
        let failed = |source: io::Error| Error::kernel(format!("take link {name} at {DEVICE}"), source);
        let file = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(DEVICE).map_err(failed)?;
        attach_device(&file, name).map_err(failed)?;
        Ok(Self { file, buffer: vec![0; PACKET_MAX] })
    }

    /// Reads the next packet, which may need segmentation. Returns `None` if no packet is waiting.
    pub fn read(&mut self) -> Result<Option<(GsoHeader, &mut [u8])>> {
        let mut header = [0; HEADER];
        let mut parts = [IoSliceMut::new(&mut header), IoSliceMut::new(&mut self.buffer)];
        match readv(&self.file, &mut parts) {
            Ok(length) => {
                let packet = &mut self.buffer[..length.saturating_sub(HEADER)];
                Ok(Some((GsoHeader::read(header), packet)))
            }
            Err(Errno::EAGAIN | Errno::EINTR) => Ok(None),
            // The read also fails when the link has been removed, after which the process has nothing left to do.
            Err(error) => Err(Error::kernel("read from the link", error)),
        }
    }
}

fn attach_device(file: &File, name: &str) -> io::Result<()> {
    // SAFETY: `ifreq` holds only integers and bytes, for which all zeros is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().take(libc::IFNAMSIZ - 1).zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as libc::c_short;
    let done = |code| if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    let (link, on) = (file.as_raw_fd(), 1 as libc::c_ulong);
    // SAFETY: the request takes a `struct ifreq`, which outlives the call (`linux/if_tun.h`).
    done(unsafe { libc::ioctl(link, libc::TUNSETIFF, &raw mut request) })?;
    // SAFETY: the request takes only an integer.
    done(unsafe { libc::ioctl(link, libc::TUNSETOFFLOAD, libc::c_ulong::from(OFFLOADS)) })?;
    // SAFETY: the request takes only an integer.
    done(unsafe { libc::ioctl(link, libc::TUNSETPERSIST, on) })
}

impl Sink for &File {
    fn write(&mut self, division: GsoHeader, parts: &[IoSlice<'_>]) {
        let header = division.write();
        let mut all = Vec::with_capacity(parts.len() + 1);
        all.push(IoSlice::new(&header));
        all.extend(parts.iter().map(|part| IoSlice::new(part)));
        // A write fails if the link is down or the packet is malformed. Drop the packet, as the kernel would on any other link.
        if let Err(error) = writev(*self, &all) {
            tracing::trace!(%error, "a packet was not taken");
        }
    }
}

impl Tun {
    /// Returns the file to which inbound packets are written.
    pub const fn sink(&self) -> &File {
        &self.file
    }
}

impl AsFd for Tun {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
