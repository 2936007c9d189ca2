//! The link as the kernel sees it: what is sent through it is read here, what came from peers is written.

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
/// The longest packet, and a little more than the longest header.
const PACKET_MAX: usize = 65_536;
/// Checksums are left to us, and TCP comes in large packets, also where connections know of congestion.
const OFFLOADS: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 | libc::TUN_F_TSO_ECN;

/// The process's end of the link.
pub struct Tun {
    file: File,
    buffer: Vec<u8>,
}

impl Tun {
    /// Takes the link with this name in the calling thread's network namespace, or makes it. It outlives this process, so that
    /// addresses and routes stay, and nothing goes another way, in plain text, while nobody is here.
    pub fn open(name: &str) -> Result<Self> {
        let failed = |source: io::Error| Error::kernel(format!("take link {name} at {DEVICE}"), source);
        let file = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(DEVICE).map_err(failed)?;
        attach_device(&file, name).map_err(failed)?;
        Ok(Self { file, buffer: vec![0; PACKET_MAX] })
    }

    /// The next packet, which may be a large one; None while there is none.
    pub fn read(&mut self) -> Result<Option<(GsoHeader, &mut [u8])>> {
        let mut header = [0; HEADER];
        let mut parts = [IoSliceMut::new(&mut header), IoSliceMut::new(&mut self.buffer)];
        match readv(&self.file, &mut parts) {
            Ok(length) => {
                let packet = &mut self.buffer[..length.saturating_sub(HEADER)];
                Ok(Some((GsoHeader::read(header), packet)))
            }
            Err(Errno::EAGAIN | Errno::EINTR) => Ok(None),
            // Also when somebody has removed the link: then there is nothing left to do.
            Err(error) => Err(Error::kernel("read from the link", error)),
        }
    }
}

fn attach_device(file: &File, name: &str) -> io::Result<()> {
    // SAFETY: plain numbers and bytes, of which all zero is a value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().take(libc::IFNAMSIZ - 1).zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as libc::c_short;
    let done = |code| if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    let (link, on) = (file.as_raw_fd(), 1 as libc::c_ulong);
    // SAFETY: it takes a `struct ifreq`, which outlives the call (`linux/if_tun.h`).
    done(unsafe { libc::ioctl(link, libc::TUNSETIFF, &raw mut request) })?;
    // SAFETY: both take a number.
    done(unsafe { libc::ioctl(link, libc::TUNSETOFFLOAD, libc::c_ulong::from(OFFLOADS)) })?;
    // SAFETY: as above.
    done(unsafe { libc::ioctl(link, libc::TUNSETPERSIST, on) })
}

impl Sink for &File {
    fn write(&mut self, division: GsoHeader, parts: &[IoSlice<'_>]) {
        let header = division.write();
        let mut all = Vec::with_capacity(parts.len() + 1);
        all.push(IoSlice::new(&header));
        all.extend(parts.iter().map(|part| IoSlice::new(part)));
        // The link is switched off, or what came is no packet: the kernel says so to nobody else either.
        if let Err(error) = writev(*self, &all) {
            tracing::trace!(%error, "a packet was not taken");
        }
    }
}

impl Tun {
    /// Where packets are written to.
    pub const fn sink(&self) -> &File {
        &self.file
    }
}

impl AsFd for Tun {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
