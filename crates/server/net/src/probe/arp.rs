//! Checks whether an address is in use on one of the server's links. It uses an ARP probe (RFC 5227), which even machines with a
//! firewall answer.

use ipnet::Ipv4Net;
use model::network::{
    connectivity::Outcome,
    dataplane::{BRIDGE, SEGMENT_PREFIX},
};
use nix::{
    ifaddrs::{InterfaceAddress, getifaddrs},
    net::if_::InterfaceFlags,
    sys::socket::{AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, sendto, socket},
};
use std::{
    io,
    net::{Ipv4Addr, UdpSocket},
    os::fd::AsRawFd as _,
    time::Duration,
};

/// The number of ARP probes to send, and how long to wait after each. A reply on a local link takes about a millisecond.
const PROBES: u32 = 3;
const REPLY_TIMEOUT: Duration = Duration::from_millis(150);
/// The Ethernet type of ARP, and the start of a request about IPv4 over Ethernet (RFC 826).
const REQUEST: [u8; 10] = [8, 6, 0, 1, 8, 0, 6, 4, 0, 1];

/// Returns the addresses of the server's interfaces, except for the interfaces that Roost created.
pub(super) fn own_links() -> io::Result<Vec<InterfaceAddress>> {
    let is_ours = |name: &str| name == BRIDGE || name.starts_with(SEGMENT_PREFIX) || name.starts_with("roost-");
    Ok(getifaddrs()?.filter(|one| one.flags.contains(InterfaceFlags::IFF_BROADCAST) && !is_ours(&one.interface_name)).collect())
}

/// Returns the IPv4 subnets that this server is directly connected to, except Roost's own.
pub fn connected_subnets() -> Vec<Ipv4Net> {
    let all = own_links().into_iter().flatten().filter_map(|one| subnet(&one));
    let shared = all.filter(|own| own.prefix_len() < 32 && !own.addr().is_link_local()).map(|own| own.trunc());
    shared.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// Checks whether `address` is in use. Returns `Fine` if a machine has it (perhaps this server), `Silent` if none replies, and
/// `Refused` if it is not a host address of any connected subnet.
pub fn check_address(address: Ipv4Addr) -> io::Result<Outcome> {
    let all = own_links()?;
    let subnets: Vec<(&str, Ipv4Net)> =
        all.iter().filter_map(|one| Some((one.interface_name.split(':').next()?, subnet(one)?))).collect();
    if subnets.iter().any(|(_, own)| own.addr() == address) {
        return Ok(Outcome::Fine);
    }
    let link = subnets.iter().find(|(_, own)| own.network() < address && address < own.broadcast()).and_then(|(name, _)| {
        all.iter().filter(|one| one.interface_name == *name).find_map(|one| one.address?.as_link_addr().copied())
    });
    match link {
        Some(link) => probe(&link, address),
        None => {
            let known = subnets.iter().filter(|(_, own)| own.prefix_len() < 31).map(|(_, own)| own.trunc().to_string());
            Ok(Outcome::Refused(format!("use a host address of {}", known.collect::<Vec<_>>().join(" or "))))
        }
    }
}

fn subnet(one: &InterfaceAddress) -> Option<Ipv4Net> {
    Ipv4Net::with_netmask(one.address?.as_sockaddr_in()?.ip(), one.netmask?.as_sockaddr_in()?.ip()).ok()
}

fn probe(link: &LinkAddr, address: Ipv4Addr) -> io::Result<Outcome> {
    let raw = UdpSocket::from(socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll)?);
    bind(raw.as_raw_fd(), link)?;
    raw.set_read_timeout(Some(REPLY_TIMEOUT))?;
    let mac = link.addr().unwrap_or_default();
    // The sender's address is 0.0.0.0, so that the probe does not change any ARP cache.
    let request = [&[0xff; 6][..], &mac, &REQUEST, &mac, &[0; 10], &address.octets()].concat();
    for _ in 0..PROBES {
        sendto(raw.as_raw_fd(), &request, link, MsgFlags::empty())?;
        let (sent, mut frame) = (base::env::instant(), [0; 42]);
        while sent.elapsed() < REPLY_TIMEOUT && raw.recv(&mut frame).is_ok() {
            if frame[12..14] == REQUEST[..2] && frame[28..32] == address.octets() {
                return Ok(Outcome::Fine);
            }
        }
    }
    Ok(Outcome::Silent)
}
