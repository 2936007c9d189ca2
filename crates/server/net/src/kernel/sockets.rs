//! Lists and aborts the TCP sockets of a network namespace, as `ss --kill` does (sock_diag(7)).

use crate::kernel::raw_netlink::{NLM_F_ACK, NLM_F_DUMP, RawSocket};
use rtnetlink::sys::protocols::NETLINK_SOCK_DIAG;
use std::{
    io,
    net::{IpAddr, SocketAddr},
};

// Constants from `linux/sock_diag.h`, `linux/inet_diag.h` and `net/tcp_states.h`.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// The states in which a client can wait for its peer: `ESTABLISHED`, `SYN_SENT`, `FIN_WAIT1` and `FIN_WAIT2`.
const WAITING_STATES: u32 = (1 << 1) | (1 << 2) | (1 << 4) | (1 << 5);
/// The size of `struct inet_diag_sockid`.
const ID_BYTES: usize = 48;
const TCP: u8 = 6;
/// The maximum number of sockets of one address family that are listed.
const SOCKETS_MAX: usize = 262_144;

/// A TCP socket that is connected or connecting. An IPv6 socket that talks IPv4 has IPv4 addresses.
pub struct TcpSocket {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    family: u8,
    /// The kernel's identifier. Its cookie ensures that no other socket with the same address is aborted.
    id: [u8; ID_BYTES],
}

impl TcpSocket {
    /// Decodes a `struct inet_diag_msg`.
    fn read(body: &[u8]) -> Option<Self> {
        let (family, id) = (*body.first()?, <[u8; ID_BYTES]>::try_from(body.get(4..4 + ID_BYTES)?).ok()?);
        let endpoint = |port_at: usize, address_at: usize| {
            let bytes = id.get(address_at..)?;
            let address = if family == libc::AF_INET as u8 {
                IpAddr::from(*bytes.first_chunk::<4>()?)
            } else {
                IpAddr::from(*bytes.first_chunk::<16>()?).to_canonical()
            };
            Some(SocketAddr::new(address, u16::from_be_bytes(*id.get(port_at..)?.first_chunk::<2>()?)))
        };
        Some(Self { local: endpoint(0, 4)?, remote: endpoint(2, 20)?, family, id })
    }
}

/// A netlink socket for the sockets of the namespace in which it was opened.
pub struct Sockets(RawSocket);

impl Sockets {
    pub fn open() -> io::Result<Self> {
        RawSocket::open(NETLINK_SOCK_DIAG).map(Self)
    }

    /// Returns the TCP sockets that may wait for their peer.
    pub fn list(&mut self) -> io::Result<Vec<TcpSocket>> {
        let mut all = Vec::new();
        for family in [libc::AF_INET as u8, libc::AF_INET6 as u8] {
            self.0.send(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, [family, TCP, 0, 0], &request(&[0; ID_BYTES]))?;
            all.extend(self.0.receive_dump(SOCKETS_MAX)?.iter().filter_map(|body| TcpSocket::read(body)));
        }
        Ok(all)
    }

    /// Aborts a socket, so that its program gets `ECONNABORTED`. Nothing happens if the socket has been closed, or if the kernel
    /// lacks `CONFIG_INET_DIAG_DESTROY`.
    pub fn abort(&mut self, socket: &TcpSocket) -> io::Result<()> {
        self.0.send(SOCK_DESTROY, NLM_F_ACK, [socket.family, TCP, 0, 0], &request(&socket.id))?;
        self.0.receive().map(drop)
    }
}

/// Encodes a `struct inet_diag_req_v2` without its first four bytes.
fn request(id: &[u8; ID_BYTES]) -> Vec<u8> {
    [&WAITING_STATES.to_ne_bytes()[..], &id[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn an_ipv6_socket_that_talks_ipv4_has_ipv4_addresses() {
        let addresses = [Ipv4Addr::new(10, 88, 1, 2), Ipv4Addr::new(10, 88, 0, 9)];
        let plain = addresses.map(|address| [&address.octets()[..], &[0; 12]].concat()).concat();
        let mapped = addresses.map(|address| address.to_ipv6_mapped().octets()).concat();
        for (family, addresses) in [(libc::AF_INET as u8, plain), (libc::AF_INET6 as u8, mapped)] {
            let body = [vec![family, 1, 0, 0, 0x9c, 0x40, 0x15, 0x38], addresses, vec![0; 32]].concat();
            let socket = TcpSocket::read(&body).unwrap();
            assert_eq!(format!("{} {}", socket.local, socket.remote), "10.88.1.2:40000 10.88.0.9:5432");
            assert!(TcpSocket::read(&body[..40]).is_none());
        }
    }
}
