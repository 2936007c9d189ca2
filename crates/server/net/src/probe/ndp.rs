//! Checks whether an IPv6 address is in use on one of the server's links, as duplicate address detection does (RFC 4862, 5.4).

use ipnet::Ipv6Net;
use model::network::connectivity::Outcome;
use nix::{
    ifaddrs::InterfaceAddress,
    sys::socket::{AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, sendto, socket},
};
use std::{
    io,
    net::{Ipv6Addr, UdpSocket},
    os::fd::AsRawFd as _,
    time::Duration,
};

/// The number of solicitations to send, and how long to wait after each.
const PROBES: u32 = 3;
const REPLY_TIMEOUT: Duration = Duration::from_millis(150);
/// The Ethernet type of IPv6.
const IPV6: [u8; 2] = [0x86, 0xdd];
/// The protocol number of ICMPv6, and its types for a neighbour solicitation and advertisement (RFC 4861).
const ICMP: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The length of both messages without options, in bytes.
const MESSAGE_BYTES: u8 = 24;

/// Checks whether `address` is in use on one of `links`. Returns `Fine` if a machine has it (perhaps this server), `Silent` if none
/// replies, and `Refused` if it is not a host address of any connected subnet.
pub fn check_address(links: &[InterfaceAddress], address: Ipv6Addr) -> io::Result<Outcome> {
    let subnets: Vec<(&str, Ipv6Net)> =
        links.iter().filter_map(|one| Some((one.interface_name.as_str(), subnet(one)?))).collect();
    if subnets.iter().any(|(_, own)| own.addr() == address) {
        return Ok(Outcome::Fine);
    }
    let link = subnets.iter().find(|(_, own)| own.contains(&address) && own.network() != address).and_then(|(name, _)| {
        links.iter().filter(|one| one.interface_name == *name).find_map(|one| one.address?.as_link_addr().copied())
    });
    if let Some(link) = link {
        return probe(&link, address);
    }
    let known: Vec<String> =
        subnets.iter().filter(|(_, own)| own.prefix_len() < 127).map(|(_, own)| own.trunc().to_string()).collect();
    let why = if known.is_empty() {
        "it has no IPv6 subnet".to_owned()
    } else {
        format!("use a host address of {}", known.join(" or "))
    };
    Ok(Outcome::Refused(why))
}

fn subnet(one: &InterfaceAddress) -> Option<Ipv6Net> {
    let own = Ipv6Net::with_netmask(one.address?.as_sockaddr_in6()?.ip(), one.netmask?.as_sockaddr_in6()?.ip()).ok()?;
    (!own.addr().is_unicast_link_local()).then_some(own)
}

/// Builds the Ethernet frame of a solicitation. Its source is the unspecified address, so that it changes no neighbour cache.
fn solicitation(mac: [u8; 6], target: [u8; 16]) -> Vec<u8> {
    let group: [u8; 16] = [0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, target[13], target[14], target[15]];
    let words = group.iter().chain(&target).enumerate().map(|(at, byte)| u32::from(*byte) << if at & 1 == 0 { 8 } else { 0 });
    let sum = words.sum::<u32>() + u32::from(MESSAGE_BYTES) + u32::from(ICMP) + (u32::from(SOLICITATION) << 8);
    let fold = |sum: u32| (sum & 0xffff) + (sum >> 16);
    let [.., high, low] = (!fold(fold(sum))).to_be_bytes();
    let (header, message) = ([0x60, 0, 0, 0, 0, MESSAGE_BYTES, ICMP, 255], [SOLICITATION, 0, high, low, 0, 0, 0, 0]);
    let parts: [&[u8]; 9] = [&[0x33, 0x33], &group[12..], &mac, &IPV6, &header, &[0; 16], &group, &message, &target];
    parts.concat()
}

fn probe(link: &LinkAddr, address: Ipv6Addr) -> io::Result<Outcome> {
    let raw = UdpSocket::from(socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll)?);
    bind(raw.as_raw_fd(), link)?;
    raw.set_read_timeout(Some(REPLY_TIMEOUT))?;
    let request = solicitation(link.addr().unwrap_or_default(), address.octets());
    for _ in 0..PROBES {
        sendto(raw.as_raw_fd(), &request, link, MsgFlags::empty())?;
        let (sent, mut frame) = (base::env::instant(), [0; 78]);
        while sent.elapsed() < REPLY_TIMEOUT && raw.recv(&mut frame).is_ok() {
            if frame[12..14] == IPV6 && frame[20] == ICMP && frame[54] == ADVERTISEMENT && frame[62..] == address.octets() {
                return Ok(Outcome::Fine);
            }
        }
    }
    Ok(Outcome::Silent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_solicitation_goes_to_the_group_of_its_target_with_a_valid_checksum() {
        let frame = solicitation([2; 6], "2001:db8::100".parse::<Ipv6Addr>().unwrap().octets());
        assert_eq!((frame.len(), &frame[..6], &frame[54..58]), (78, &[0x33, 0x33, 0xff, 0, 1, 0][..], &[135, 0, 0x4a, 0xef][..]));
    }
}
