//! Sends and receives raw Ethernet frames. This needs full control of a network namespace, which is more than any container has.

use crate::{network::netns::Netns, wait::eventually_some};
use nix::{
    ifaddrs::getifaddrs,
    sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, bind, recv, send, socket},
};
use std::{
    net::{Ipv4Addr, Ipv6Addr},
    os::fd::{AsRawFd as _, OwnedFd},
    time::Duration,
};

/// The timeout for a frame to arrive on a loaded machine.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// An IP protocol number that is reserved for experiments (RFC 3692), so no program listens for it.
const EXPERIMENTAL_PROTOCOL: u8 = 253;

/// A raw packet socket bound to one network interface.
pub struct Link {
    socket: OwnedFd,
    /// The interface's MAC address.
    pub mac: [u8; 6],
}

impl Link {
    /// Opens the interface `name` in the given network namespace.
    #[track_caller]
    pub fn open(netns: &Netns, name: &str) -> Self {
        let opened = netns.run(|| {
            let all = SockProtocol::EthAll;
            let own = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, all)?;
            let mut links = getifaddrs()?.filter(|link| link.interface_name == name).filter_map(|link| link.address);
            let address = links.find_map(|address| address.as_link_addr().copied());
            let address = address.ok_or(nix::Error::ENODEV)?;
            bind(own.as_raw_fd(), &address)?;
            Ok::<_, nix::Error>(Self { socket: own, mac: address.addr().unwrap_or_default() })
        });
        let link = opened.unwrap_or_else(|error| panic!("link {name}: {error}"));
        // Until it was bound, the socket received the frames of every interface.
        link.drain();
        link
    }

    /// Sends a frame unmodified and asserts that it was sent in full.
    #[track_caller]
    pub fn send(&self, frame: &[u8]) {
        let sent = send(self.socket.as_raw_fd(), frame, MsgFlags::empty());
        assert_eq!(sent, Ok(frame.len()));
    }

    /// Sends a frame and returns whether the interface's egress filter let it through.
    pub fn try_send(&self, frame: &[u8]) -> bool {
        send(self.socket.as_raw_fd(), frame, MsgFlags::empty()).is_ok()
    }

    /// Returns the frames that the interface has sent or received since the last call.
    pub fn drain(&self) -> Vec<Vec<u8>> {
        let mut buffer = vec![0; 1 << 16];
        let next = || {
            let length = recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::empty()).ok()?;
            Some(buffer[..length].to_vec())
        };
        std::iter::from_fn(next).collect()
    }

    /// Waits for the frame `last` and returns the frames received before it.
    #[track_caller]
    pub fn receive_until(&self, last: &[u8]) -> Vec<Vec<u8>> {
        let (mut heard, mut buffer) = (Vec::new(), [0; 2048]);
        eventually_some(RECEIVE_TIMEOUT, "the last frame", || {
            while let Ok(length) = recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                if &buffer[..length] == last {
                    return Some(());
                }
                heard.push(buffer[..length].to_vec());
            }
            None
        });
        heard
    }
}

/// Builds an Ethernet frame (IEEE 802.3) with the EtherType `kind`.
pub fn frame(to: [u8; 6], from: [u8; 6], kind: u16, content: &[u8]) -> Vec<u8> {
    [&to[..], &from, &kind.to_be_bytes(), content].concat()
}

/// The MAC and IP address of a host on a link.
#[derive(Clone, Copy)]
pub struct Station {
    pub mac: [u8; 6],
    pub address: Ipv4Addr,
}

/// Builds an unsolicited ARP reply (RFC 826) that announces `from` to `to`.
pub fn arp(from: Station, to: Station) -> Vec<u8> {
    [&[0, 1, 8, 0, 6, 4, 0, 2][..], &from.mac, &from.address.octets(), &to.mac, &to.address.octets()].concat()
}

/// Builds an IPv4 packet (RFC 791) with an experimental protocol number, which no program handles.
pub fn ipv4(from: Ipv4Addr, to: Ipv4Addr, payload: &[u8]) -> Vec<u8> {
    let length = u16::try_from(20 + payload.len()).unwrap_or(u16::MAX).to_be_bytes();
    let mut packet =
        [&[0x45, 0, length[0], length[1], 0, 0, 0, 0, 64, EXPERIMENTAL_PROTOCOL, 0, 0][..], &from.octets(), &to.octets()]
            .concat();
    let words = packet.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]])));
    let sum = words.sum::<u32>();
    let sum = !((sum & 0xffff) + (sum >> 16)) as u16;
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
    packet.extend(payload);
    packet
}

/// Like [`ipv4`], for IPv6.
pub fn ipv6(from: Ipv6Addr, to: Ipv6Addr, payload: &[u8]) -> Vec<u8> {
    let [high, low] = u16::try_from(payload.len()).unwrap_or(u16::MAX).to_be_bytes();
    [&[0x60, 0, 0, 0, high, low, EXPERIMENTAL_PROTOCOL, 64][..], &from.octets(), &to.octets(), payload].concat()
}

/// Builds an IPv6 packet (RFC 8200) to the all-nodes multicast address with an ICMPv6 message of type `kind`. Type 134 is a
/// router advertisement and 136 a neighbour advertisement (RFC 4861).
pub fn icmpv6(kind: u8, from: u16) -> Vec<u8> {
    let mut packet = vec![0x60, 0, 0, 0, 0, 24, 58, 255, 0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    packet.extend(from.to_be_bytes());
    packet.extend([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, kind]);
    packet.extend([0; 23]);
    packet
}
