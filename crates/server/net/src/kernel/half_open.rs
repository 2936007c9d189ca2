//! Ends the TCP connections whose peer has forgotten them, as after a power cut of its server, and leaves the others alone.
//!
//! A client that only waits for a response sends nothing, and so never learns that the peer is gone. It does answer a SYN with an
//! acknowledgement (RFC 5961, section 4.2). A peer that knows the connection ignores that, and any other resets it.

use crate::checksum::{TCP_CHECKSUM, fold, pseudo_header, sum};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::{
    io,
    net::{SocketAddr, SocketAddrV4, UdpSocket},
};

/// The size of an IPv4 header and of a TCP header without options, in bytes.
const HEADER_BYTES: usize = 20;
const TCP: u8 = 6;
/// The flags SYN and ACK. Conntrack creates no entry for such a packet, so NAT does not change its ports.
const SYN_ACK: u8 = 0x12;

/// Makes sockets of the calling thread's namespace send an acknowledgement. Each is given by its local and remote address.
pub(super) fn probe(ends: &[[SocketAddr; 2]]) -> io::Result<()> {
    if ends.is_empty() {
        return Ok(());
    }
    let raw = UdpSocket::from(socket(AddressFamily::Inet, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::Raw)?);
    for pair in ends {
        let [SocketAddr::V4(local), SocketAddr::V4(remote)] = *pair else { continue };
        raw.send_to(&syn_ack(remote, local), (*local.ip(), 0))?;
    }
    Ok(())
}

/// Builds the packet. The kernel fills in the length and the checksum of its IP header (raw(7)).
fn syn_ack(from: SocketAddrV4, to: SocketAddrV4) -> [u8; 2 * HEADER_BYTES] {
    let mut packet = [0; 2 * HEADER_BYTES];
    let (ip, tcp) = packet.split_at_mut(HEADER_BYTES);
    // The version and the header's length, the time to live, and the protocol.
    (ip[0], ip[8], ip[9]) = (0x45, 64, TCP);
    ip[12..16].copy_from_slice(&from.ip().octets());
    ip[16..20].copy_from_slice(&to.ip().octets());
    tcp[0..2].copy_from_slice(&from.port().to_be_bytes());
    tcp[2..4].copy_from_slice(&to.port().to_be_bytes());
    // The header's length, and the flags.
    (tcp[12], tcp[13]) = (0x50, SYN_ACK);
    let checksum = !fold(pseudo_header(ip, TCP, HEADER_BYTES) + sum(tcp));
    tcp[TCP_CHECKSUM..][..2].copy_from_slice(&checksum.to_ne_bytes());
    packet
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::socket::{setsockopt, sockopt::TcpRepair};
    use std::{
        io::{Read as _, Write as _},
        net::{TcpListener, TcpStream},
        time::Duration,
    };

    #[test]
    fn only_a_connection_that_its_peer_has_forgotten_ends_as_root() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let connect = || {
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            (client, listener.accept().unwrap().0)
        };
        let ((mut alive, mut peer), (mut forgotten, lost_peer)) = (connect(), connect());
        // In this mode, a socket closes without sending anything.
        setsockopt(&lost_peer, TcpRepair, &1).unwrap();
        drop(lost_peer);

        probe(&[&alive, &forgotten].map(|client| [client.local_addr().unwrap(), client.peer_addr().unwrap()])).unwrap();
        assert_eq!(forgotten.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        peer.write_all(b"x").unwrap();
        alive.read_exact(&mut [0]).unwrap();
    }
}
