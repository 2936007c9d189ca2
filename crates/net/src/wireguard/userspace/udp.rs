//! The socket to all peers. Datagrams of one size to one peer are handed to the kernel as one, and come so (`UDP_SEGMENT`, `UDP_GRO`).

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

/// Room for what comes while we are busy: some milliseconds at 10 Gbit/s.
const SOCKET_BUFFER: usize = 8 << 20;
/// The longest datagram, or several of them.
const BUFFER_BYTES: usize = 65_536;

/// A UDP socket for IPv6 and IPv4.
pub struct Udp {
    socket: OwnedFd,
    is_v6: bool,
    /// The kernel divides what is sent. Not if a link on the way cannot make checksums.
    has_gso: bool,
}

/// What was received: datagrams of one size, the last of which may be shorter.
pub struct Received<'a> {
    pub from: SocketAddr,
    pub datagrams: std::slice::Chunks<'a, u8>,
}

impl Udp {
    /// Listens at all addresses; port 0 is any that is free.
    pub fn open(port: u16) -> Result<Self> {
        let failed = |error: Errno| Error::kernel(format!("listen on UDP port {port}"), error);
        let (socket, is_v6) = match Self::bind_v6(port) {
            // A kernel without IPv6.
            Err(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL) => (Self::bind_v4(port).map_err(failed)?, false),
            socket => (socket.map_err(failed)?, true),
        };
        // Each is worth something, and none is needed.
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

    /// The port it listens on.
    pub fn port(&self) -> u16 {
        let own = getsockname::<SockaddrStorage>(self.socket.as_raw_fd()).ok();
        own.and_then(|own| Some(address(&own)?.port())).unwrap_or(0)
    }

    /// Sends datagrams of `each` bytes, the last of which may be shorter. What cannot be sent is lost, as everywhere on its way.
    pub fn send(&mut self, to: SocketAddr, datagrams: &[u8], each: usize) {
        if datagrams.len() > each && self.has_gso {
            match self.send_once(to, datagrams, Some(each as u16)) {
                // A link that makes no checksums says so each time; a way that is too narrow may get wider.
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

/// Lets routers divide what is too long for a way between servers, as the kernel's WireGuard does. Best effort.
fn allow_fragmentation(socket: &OwnedFd) {
    let no = libc::IP_PMTUDISC_DONT;
    let length = size_of_val(&no) as libc::socklen_t;
    // SAFETY: the option is an `int`, and `no` outlives the call.
    unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, (&raw const no).cast(), length) };
}

/// Where datagrams are received.
pub struct Inbox {
    buffer: Vec<u8>,
    control: Vec<u8>,
}

impl Inbox {
    pub fn new() -> Self {
        Self { buffer: vec![0; BUFFER_BYTES], control: cmsg_space!(i32) }
    }

    /// The next datagrams; None while there are none.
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
