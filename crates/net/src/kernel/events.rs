//! Whether anybody changes the network: the kernel tells of it, so that nobody has to look at everything again and again.

use crate::error::{Error, Result};
use rtnetlink::sys::{Socket, SocketAddr, protocols::NETLINK_ROUTE};
use std::io::{self, ErrorKind};

/// Groups of messages as bits (`linux/rtnetlink.h`, `RTNLGRP_…`): links, neighbours, addresses, routes and policy rules of IPv4, and
/// settings of links, such as whether they forward.
const GROUPS: u32 = 1 | 1 << 2 | 1 << 4 | 1 << 6 | 1 << 7 | 1 << 23;
/// Of each message only counts that there is one.
const BUFFER_BYTES: usize = 64;

/// Hears of changes to links, addresses, neighbours, routes and settings.
pub struct Events(Socket);

impl Events {
    /// Begins to listen in the calling thread's network namespace.
    pub fn open() -> Result<Self> {
        let opened = || -> io::Result<Socket> {
            let mut socket = Socket::new(NETLINK_ROUTE)?;
            socket.bind(&SocketAddr::new(0, GROUPS))?;
            socket.set_non_blocking(true)?;
            Ok(socket)
        };
        opened().map(Self).map_err(|e| Error::kernel("listen to changes of the network", e))
    }

    /// Whether there were any since the last call, our own included. Yes when it cannot be known.
    pub fn take_changed(&self) -> bool {
        let (mut message, mut any) = (Vec::with_capacity(BUFFER_BYTES), false);
        loop {
            message.clear();
            match self.0.recv(&mut message, 0) {
                Ok(_) => any = true,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return any,
                // More than fit into the socket: they are told to be lost once, and then the rest comes.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => any = true,
                Err(_) => return true,
            }
        }
    }
}
