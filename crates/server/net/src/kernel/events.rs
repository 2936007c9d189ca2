//! Subscribes to the kernel's notifications of network changes, so that links and routes need not be polled constantly.

use crate::error::{Error, Result};
use rtnetlink::sys::{Socket, SocketAddr, protocols::NETLINK_ROUTE};
use std::io::{self, ErrorKind};

/// A bit mask of netlink multicast groups (`RTNLGRP_…` in `linux/rtnetlink.h`): links, neighbours, IPv4 addresses, routes and
/// policy rules, and per-link settings such as forwarding.
const GROUPS: u32 = 1 | 1 << 2 | 1 << 4 | 1 << 6 | 1 << 7 | 1 << 23;
/// The size of the receive buffer. Messages may be truncated, because only their arrival matters.
const BUFFER_BYTES: usize = 64;

/// A netlink socket that is notified of changes to links, addresses, neighbours, routes and settings.
pub struct Events(Socket);

impl Events {
    /// Subscribes to changes in the calling thread's network namespace.
    pub fn open() -> Result<Self> {
        let opened = || -> io::Result<Socket> {
            let mut socket = Socket::new(NETLINK_ROUTE)?;
            socket.bind(&SocketAddr::new(0, GROUPS))?;
            socket.set_non_blocking(true)?;
            Ok(socket)
        };
        opened().map(Self).map_err(|e| Error::kernel("listen to changes of the network", e))
    }

    /// Whether anything has changed since the last call, including Roost's own changes. Returns true if the socket cannot be
    /// read.
    pub fn take_changed(&self) -> bool {
        let (mut message, mut any) = (Vec::with_capacity(BUFFER_BYTES), false);
        loop {
            message.clear();
            match self.0.recv(&mut message, 0) {
                Ok(_) => any = true,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return any,
                // The socket's queue overflowed. The kernel reports that once, and then delivers the remaining messages.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => any = true,
                Err(_) => return true,
            }
        }
    }
}
