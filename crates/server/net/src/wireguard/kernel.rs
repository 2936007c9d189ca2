//! Controls the kernel's WireGuard through generic netlink (`linux/wireguard.h`).

use super::state::{LinkState, LinkUpdate, PeerState, PeerUpdate};
use crate::{
    error::{Error, Result},
    kernel::raw_netlink::{NESTED, NLM_F_ACK, NLM_F_DUMP, NLMSG_ERROR, RawSocket, attribute, attributes, nested, parse_error},
};
use base::sync::IgnorePoison as _;
use ipnet::IpNet;
use model::network::wireguard::PublicKey;
use rtnetlink::sys::protocols::NETLINK_GENERIC;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Mutex,
};

// Constants from `linux/genetlink.h` for the controller, which resolves family names to ids.
const CONTROLLER: u16 = 0x10;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;

// Constants from `linux/wireguard.h`.
const FAMILY: &[u8] = b"wireguard\0";
const GET_DEVICE: u8 = 0;
const SET_DEVICE: u8 = 1;
const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_PUBLIC_KEY: u16 = 4;
const DEVICE_PORT: u16 = 6;
const DEVICE_PEERS: u16 = 8;
const PEER_KEY: u16 = 1;
const PEER_FLAGS: u16 = 3;
const PEER_ENDPOINT: u16 = 4;
const PEER_KEEP_ALIVE: u16 = 5;
const PEER_SESSION: u16 = 6;
const PEER_RECEIVED: u16 = 7;
const PEER_SENT: u16 = 8;
const PEER_ALLOWED: u16 = 9;
const REMOVE: u32 = 1;
const REPLACE_ALLOWED: u32 = 2;
const ALLOWED_FAMILY: u16 = 1;
const ALLOWED_ADDRESS: u16 = 2;
const ALLOWED_LENGTH: u16 = 3;

/// The maximum size of the peer list in one message. An attribute can hold at most 64 KiB.
const PEERS_BYTES_MAX: usize = 32 * 1024;
/// The maximum number of subnets in one peer entry, at up to 28 bytes each. A peer with more is split over several entries.
const SUBNETS_MAX: usize = 1000;
/// The maximum number of messages that are read from the dump of one link.
const MESSAGES_MAX: usize = 1 << 20;

/// A client for the kernel's WireGuard, in the namespace in which it was opened.
pub struct Kernel(Mutex<RawSocket>);

impl Kernel {
    pub fn open() -> Result<Self> {
        let socket = RawSocket::open(NETLINK_GENERIC).map_err(|e| Error::kernel("open a generic netlink socket", e))?;
        Ok(Self(Mutex::new(socket)))
    }

    pub fn state(&self, name: &str) -> Result<LinkState> {
        let mut socket = self.0.lock().ignore_poison();
        let asked = family(&mut socket).and_then(|family| {
            socket.send(family, NLM_F_DUMP, [GET_DEVICE, 1, 0, 0], &link_name(name))?;
            socket.receive_dump(MESSAGES_MAX)
        });
        let messages = asked.map_err(|e| Error::kernel(format!("look at WireGuard link {name}"), e))?;
        let mut state = LinkState::default();
        let now = base::env::now_millis() / 1000;
        messages.iter().for_each(|message| read_link(&mut state, message, now));
        Ok(state)
    }

    pub fn update(&self, name: &str, order: &LinkUpdate) -> Result<()> {
        let mut socket = self.0.lock().ignore_poison();
        let mut done = || -> io::Result<()> {
            let family = family(&mut socket)?;
            for content in encode_update(order) {
                let content = [link_name(name), content].concat();
                socket.send(family, NLM_F_ACK, [SET_DEVICE, 1, 0, 0], &content)?;
                wait_for_ack(&mut socket)?;
            }
            Ok(())
        };
        done().map_err(|e| Error::kernel(format!("set WireGuard link {name}"), e))
    }
}

fn link_name(name: &str) -> Vec<u8> {
    attribute(DEVICE_NAME, &[name.as_bytes(), &[0]].concat())
}

/// Looks up WireGuard's generic netlink family id, which the kernel assigns when the module is loaded.
fn family(socket: &mut RawSocket) -> io::Result<u16> {
    socket.send(CONTROLLER, 0, [GET_FAMILY, 1, 0, 0], &attribute(FAMILY_NAME, FAMILY))?;
    let answers = socket.receive()?;
    if let Some((_, body)) = answers.iter().find(|(kind, _)| *kind == NLMSG_ERROR) {
        return Err(parse_error(body));
    }
    let id = answers.iter().find_map(|(_, body)| Some(find(body, FAMILY_ID)?.try_into().ok().map(u16::from_ne_bytes)));
    id.flatten().ok_or_else(|| io::Error::other("the kernel's answer cannot be parsed"))
}

fn find(body: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value)
}

/// Waits for an acknowledgement, which is an error message with the code 0.
fn wait_for_ack(socket: &mut RawSocket) -> io::Result<()> {
    let refused = socket.receive()?.iter().map(|(_, body)| parse_error(body)).find(|error| error.raw_os_error() != Some(0));
    refused.map_or(Ok(()), Err)
}

/// Encodes an update as messages that stay within the size limit. Removals come first, because a subnet may move from one peer to
/// another.
fn encode_update(order: &LinkUpdate) -> Vec<Vec<u8>> {
    let key = order.private_key.iter().map(|key| attribute(DEVICE_PRIVATE_KEY, key.bytes()));
    let port = order.listen_port.iter().map(|port| attribute(DEVICE_PORT, &port.to_ne_bytes()));
    let mut contents = vec![key.chain(port).flatten().collect::<Vec<_>>()];
    let mut peers = Vec::new();
    for peer in order.peers.iter().flat_map(write_peer) {
        if peers.len() + peer.len() > PEERS_BYTES_MAX {
            contents.push(attribute(DEVICE_PEERS | NESTED, &std::mem::take(&mut peers)));
        }
        peers.extend(peer);
    }
    contents.push(attribute(DEVICE_PEERS | NESTED, &peers));
    contents
}

/// Encodes a peer as one list element, or as several if it has many subnets.
fn write_peer(order: &PeerUpdate) -> Vec<Vec<u8>> {
    let element = |key: &PublicKey, flags: u32, rest: &[u8]| {
        let own = [attribute(PEER_KEY, &key.0), attribute(PEER_FLAGS, &flags.to_ne_bytes())].concat();
        attribute(NESTED, &[&own, rest].concat())
    };
    let (key, endpoint, allowed, keep_alive) = match order {
        PeerUpdate::Remove(key) => return vec![element(key, REMOVE, &[])],
        PeerUpdate::Put { key, endpoint, allowed, keep_alive } => (key, endpoint, allowed, keep_alive),
    };
    let endpoint = endpoint.iter().flat_map(|endpoint| attribute(PEER_ENDPOINT, &write_endpoint(*endpoint)));
    let first: Vec<u8> = endpoint.chain(attribute(PEER_KEEP_ALIVE, &keep_alive.to_ne_bytes())).collect();
    let subnets = |some: &[IpNet]| attribute(PEER_ALLOWED | NESTED, &some.iter().flat_map(write_subnet).collect::<Vec<_>>());
    let (now, later) = allowed.split_at(allowed.len().min(SUBNETS_MAX));
    let first = element(key, REPLACE_ALLOWED, &[first, subnets(now)].concat());
    std::iter::once(first).chain(later.chunks(SUBNETS_MAX).map(|some| element(key, 0, &subnets(some)))).collect()
}

fn write_subnet(subnet: &IpNet) -> Vec<u8> {
    let (family, address) = match subnet.addr() {
        IpAddr::V4(address) => (libc::AF_INET, address.octets().to_vec()),
        IpAddr::V6(address) => (libc::AF_INET6, address.octets().to_vec()),
    };
    let parts = [
        attribute(ALLOWED_FAMILY, &(family as u16).to_ne_bytes()),
        attribute(ALLOWED_ADDRESS, &address),
        attribute(ALLOWED_LENGTH, &[subnet.prefix_len()]),
    ];
    attribute(NESTED, &parts.concat())
}

/// Encodes an endpoint as a `struct sockaddr_in` or `sockaddr_in6`.
fn write_endpoint(endpoint: SocketAddr) -> Vec<u8> {
    let port = endpoint.port().to_be_bytes();
    match endpoint {
        SocketAddr::V4(endpoint) => [&(libc::AF_INET as u16).to_ne_bytes()[..], &port, &endpoint.ip().octets(), &[0; 8]].concat(),
        SocketAddr::V6(endpoint) => {
            let family = (libc::AF_INET6 as u16).to_ne_bytes();
            [&family[..], &port, &[0; 4], &endpoint.ip().octets(), &endpoint.scope_id().to_ne_bytes()].concat()
        }
    }
}

fn read_endpoint(bytes: &[u8]) -> Option<SocketAddr> {
    let port = u16::from_be_bytes(bytes.get(2..4)?.try_into().ok()?);
    let address = match i32::from(u16::from_ne_bytes(bytes.get(..2)?.try_into().ok()?)) {
        libc::AF_INET => IpAddr::from(<[u8; 4]>::try_from(bytes.get(4..8)?).ok()?),
        libc::AF_INET6 => IpAddr::from(<[u8; 16]>::try_from(bytes.get(8..24)?).ok()?),
        _ => return None,
    };
    Some(SocketAddr::new(address, port))
}

/// Merges one message of a dump into `state`. A peer with many subnets continues in the next message, with only its key and the
/// remaining subnets.
fn read_link(state: &mut LinkState, message: &[u8], now: u64) {
    for (kind, value) in attributes(message) {
        match kind {
            DEVICE_PUBLIC_KEY => state.public_key = value.try_into().ok().map(PublicKey).filter(|key| key.0 != [0; 32]),
            DEVICE_PORT => state.listen_port = value.try_into().map_or(0, u16::from_ne_bytes),
            DEVICE_PEERS => nested(value).for_each(|(_, peer)| read_peer(state, peer, now).unwrap_or_default()),
            _ => {}
        }
    }
}

fn read_peer(state: &mut LinkState, bytes: &[u8], now: u64) -> Option<()> {
    let key = nested(bytes).find(|(kind, _)| *kind == PEER_KEY)?.1.try_into().ok()?;
    let peer: &mut PeerState = state.peers.entry(PublicKey(key)).or_default();
    let number = |value: &[u8]| value.get(..8).and_then(|value| value.try_into().ok()).map_or(0, u64::from_ne_bytes);
    for (kind, value) in nested(bytes) {
        match kind {
            PEER_ENDPOINT => peer.endpoint = read_endpoint(value),
            PEER_KEEP_ALIVE => peer.keep_alive = value.try_into().map_or(0, u16::from_ne_bytes),
            // The time of the last handshake is in seconds since 1970, with 0 for never.
            PEER_SESSION => peer.session_seconds = Some(number(value)).filter(|at| *at > 0).map(|at| now.saturating_sub(at)),
            PEER_RECEIVED => peer.received = number(value),
            PEER_SENT => peer.sent = number(value),
            PEER_ALLOWED => peer.allowed.extend(nested(value).filter_map(|(_, subnet)| read_subnet(subnet))),
            _ => {}
        }
    }
    Some(())
}

fn read_subnet(bytes: &[u8]) -> Option<IpNet> {
    let find = |wanted: u16| nested(bytes).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
    let address = find(ALLOWED_ADDRESS)?;
    let v4 = <[u8; 4]>::try_from(address).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from)).ok()?;
    IpNet::new(address, *find(ALLOWED_LENGTH)?.first()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let allowed: Vec<IpNet> = (0..2500).map(|n| format!("10.{}.{}.0/24", n / 250, n % 250).parse().unwrap()).collect();
        let peers: Vec<_> = [("10.0.0.1:7", 0), ("[fd00::1]:8", 25)]
            .iter()
            .zip(1..)
            .map(|((endpoint, keep_alive), number)| PeerUpdate::Put {
                key: PublicKey([number; 32]),
                endpoint: endpoint.parse().ok(),
                allowed: if number == 1 { allowed.clone() } else { vec!["fd00:1::/64".parse().unwrap()] },
                keep_alive: *keep_alive,
            })
            .collect();
        let mut state = LinkState::default();
        let messages = encode_update(&LinkUpdate { private_key: None, listen_port: Some(51820), peers });
        assert!(messages.len() > 2 && messages.iter().all(|message| message.len() < 65_536));
        for message in messages {
            read_link(&mut state, &[vec![0; 4], message].concat(), 0);
        }
        assert_eq!((state.listen_port, state.peers.len()), (51820, 2));
        let (first, second) = (&state.peers[&PublicKey([1; 32])], &state.peers[&PublicKey([2; 32])]);
        assert_eq!((first.endpoint, first.allowed.len()), ("10.0.0.1:7".parse().ok(), 2500));
        assert_eq!((second.endpoint, second.keep_alive), ("[fd00::1]:8".parse().ok(), 25));
    }
}
