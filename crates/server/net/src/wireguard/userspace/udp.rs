//! The UDP socket for all peers. Datagrams with the same size and peer are sent and received in batches (`UDP_SEGMENT`,
//! `UDP_GRO`).

use crate::error::{Error, Result};
use nix::{
    cmsg_space,
    errno::Errno,
    sys::socket::{
        AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, SockaddrIn, SockaddrIn6,
        SockaddrStorage, bind, getsockname, recvmsg, sendmsg, setsockopt, socket, sockopt,
    },
};
use std::{
    io::{IoSlice, IoSliceMut},
    net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6},
    os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd},
};

/// The size of the socket buffers, which hold a few milliseconds of traffic at 10 Gbit/s while the thread is busy.
const SOCKET_BUFFER: usize = 8 << 20;
/// The size of the receive buffer, which holds the longest datagram or a batch of shorter ones.
const BUFFER_BYTES: usize = 65_536;

/// A UDP socket for IPv6 and IPv4.
pub struct Udp {
    socket: OwnedFd,
    is_v6: bool,
    /// Whether the kernel can segment batches. It cannot if the outgoing link has no checksum offload.
    has_gso: bool,
}

/// A received batch of datagrams with the same size. Only the last may be shorter.
pub struct Received<'a> {
    pub from: SocketAddr,
    pub datagrams: std::slice::Chunks<'a, u8>,
}

impl Udp {
    /// Binds to `port` on all addresses. Port 0 selects any free port.
    pub fn open(port: u16) -> Result<Self> {
        let failed = |error: Errno| Error::kernel(format!("listen on UDP port {port}"), error);
        let (socket, is_v6) = match Self::bind_v6(port) {
            // Fall back to IPv4 on a kernel without IPv6.
            Err(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL) => (Self::bind_v4(port).map_err(failed)?, false),
            socket => (socket.map_err(failed)?, true),
        };
        // These options only improve performance, so failures are ignored.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &SOCKET_BUFFER);
        let _ = setsockopt(&socket, sockopt::SndBufForce, &SOCKET_BUFFER);
        let _ = setsockopt(&socket, sockopt::UdpGroSegment, &true);
        allow_fragmentation(&socket);
        Ok(Self { socket, is_v6, has_gso: true })
    }

    fn bind_v6(port: u16) -> nix::Result<OwnedFd> {
        let own = socket(AddressFamily::Inet6, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
        setsockopt(&own, sockopt::Ipv6V6Only, &false)?;
        bind(own.as_raw_fd(), &SockaddrIn6::from(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0)))?;
        Ok(own)
    }

    fn bind_v4(port: u16) -> nix::Result<OwnedFd> {
        let own = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
        bind(own.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, port))?;
        Ok(own)
    }

    /// Returns the local port, or 0 if it cannot be read.
    pub fn port(&self) -> u16 {
        let own = getsockname::<SockaddrStorage>(self.socket.as_raw_fd()).ok();
        own.and_then(|own| Some(address(&own)?.port())).unwrap_or(0)
    }

    /// Sends datagrams of `each` bytes, of which the last may be shorter. Datagrams that cannot be sent are dropped, like any
    /// lost UDP packet.
    pub fn send(&mut self, to: SocketAddr, datagrams: &[u8], each: usize) {
        if datagrams.len() > each && self.has_gso {
            match self.send_once(to, datagrams, Some(each as u16)) {
                // `EIO` means that the link has no checksum offload, which is permanent. The errors below mean that the path MTU
                // is too small, which may change.
                Err(Errno::EIO) => self.has_gso = false,
                Err(Errno::EINVAL | Errno::EMSGSIZE) => {}
                _ => return,
            }
        }
        for datagram in datagrams.chunks(each) {
            let _ = self.send_once(to, datagram, None);
        }
    }

    fn send_once(&self, to: SocketAddr, datagrams: &[u8], each: Option<u16>) -> nix::Result<usize> {
        let to = match to {
            SocketAddr::V4(to) if self.is_v6 => SocketAddrV6::new(to.ip().to_ipv6_mapped(), to.port(), 0, 0).into(),
            to => to,
        };
        let division = each.as_ref().map(ControlMessage::UdpGsoSegments);
        let (content, to) = ([IoSlice::new(datagrams)], SockaddrStorage::from(to));
        sendmsg(self.socket.as_raw_fd(), &content, division.as_slice(), MsgFlags::empty(), Some(&to))
    }
}

impl AsFd for Udp {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Lets routers fragment datagrams that exceed the path MTU, as the kernel's WireGuard does. This is best effort.
fn allow_fragmentation(socket: &OwnedFd) {
    let no = libc::IP_PMTUDISC_DONT;
    let length = size_of_val(&no) as libc::socklen_t;
    // SAFETY: the option is an `int`, and `no` outlives the call.
    unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, (&raw const no).cast(), length) };
}

/// The buffers for receiving datagrams.
pub struct Inbox {
    buffer: Vec<u8>,
    control: Vec<u8>,
}

impl Inbox {
    pub fn new() -> Self {
        Self { buffer: vec![0; BUFFER_BYTES], control: cmsg_space!(i32) }
    }

    /// Receives the next batch of datagrams. Returns `None` if none is waiting.
    pub fn receive(&mut self, udp: &Udp) -> Option<Received<'_>> {
        let mut parts = [IoSliceMut::new(&mut self.buffer)];
        let received =
            recvmsg::<SockaddrStorage>(udp.socket.as_raw_fd(), &mut parts, Some(&mut self.control[..]), MsgFlags::empty())
                .ok()?;
        let from = received.address.as_ref().and_then(address)?;
        let each = received.cmsgs().ok()?.find_map(|message| match message {
            ControlMessageOwned::UdpGroSegments(each) => usize::try_from(each).ok(),
            _ => None,
        });
        let length = received.bytes;
        Some(Received { from, datagrams: self.buffer[..length].chunks(each.unwrap_or(length).max(1)) })
    }
}

fn address(from: &SockaddrStorage) -> Option<SocketAddr> {
    if let Some(from) = from.as_sockaddr_in() {
        return Some(SocketAddr::new(IpAddr::V4(from.ip()), from.port()));
    }
    let from = from.as_sockaddr_in6()?;
    Some(SocketAddr::new(from.ip().to_canonical(), from.port()))
}
