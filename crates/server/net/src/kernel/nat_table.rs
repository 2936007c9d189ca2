//! Encodes a small nftables table that translates the destinations of a namespace's own connections.
//!
//! Every pod of a stack has such a table, and running `nft` for each would delay its start.

use crate::kernel::raw_netlink::{Message, NESTED, NLM_F_ACK, attribute};
use rtnetlink::packet_core::{NLM_F_APPEND, NLM_F_CREATE};
use std::net::IpAddr;

// Constants from `linux/netfilter/nfnetlink.h` and `nf_tables.h`. Attributes are numbered as in the enums that the comments name.
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
const SUBSYSTEM: u8 = 10;
const NEW_TABLE: u8 = 0;
const NEW_CHAIN: u8 = 3;
const NEW_RULE: u8 = 6;
const DELETE_RULES: u8 = 8;
const INET: u8 = 1;
const REGISTER: u32 = 1;
const NETWORK_HEADER: u32 = 1;
const TRANSPORT_HEADER: u32 = 2;
const META_NFPROTO: u32 = 15;
const DNAT: u32 = 1;

pub const TABLE: &str = "roost-redirects";
/// The name, hook and priority of each chain. They come just before the NAT rules that a container may add itself.
const CHAINS: [(&str, u32, i32); 2] = [("output", 3, -110), ("postrouting", 4, 90)];

/// A rule that sends the connections for one address to another address of the same family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redirect {
    pub from: IpAddr,
    pub to: IpAddr,
    /// Restricts the rule to this destination port.
    pub port: Option<u16>,
    /// Whether `to` is behind another interface than `from`, so that the source address must change too.
    pub masquerade: bool,
}

/// Encodes the transaction that replaces the table's rules. Only its last command asks for an acknowledgement.
pub fn transaction(rules: &[Redirect]) -> Vec<Message> {
    let marker = |kind| Message { kind, flags: 0, second: [0, 0, 0, SUBSYSTEM], attributes: Vec::new() };
    let mut all = vec![marker(BATCH_BEGIN), command(NEW_TABLE, NLM_F_CREATE, &[]), command(DELETE_RULES, 0, &[])];
    for (name, hook, priority) in CHAINS {
        // `nft_chain_attributes`, `nft_hook_attributes`
        let hook = group(4, &[number(1, hook), attribute(2, &priority.to_be_bytes())]);
        all.push(command(NEW_CHAIN, NLM_F_CREATE, &[text(3, name), hook, text(7, "nat")]));
    }
    let [(output, ..), (postrouting, ..)] = CHAINS;
    for Redirect { from, to, port, masquerade } in rules {
        let port = port.map(|port| match_payload(TRANSPORT_HEADER, 2, &port.to_be_bytes())).unwrap_or_default();
        all.push(rule(output, &[match_destination(*from), port, translate(*to)]));
        all.extend(masquerade.then(|| rule(postrouting, &[match_destination(*to), expression("masq", &[])])));
    }
    if let Some(last) = all.last_mut() {
        last.flags |= NLM_F_ACK;
    }
    all.push(marker(BATCH_END));
    all
}

/// Encodes a command. The first attribute of each is the table's name.
fn command(kind: u8, flags: u16, rest: &[Vec<u8>]) -> Message {
    let attributes = [text(1, TABLE), rest.concat()].concat();
    Message { kind: u16::from_be_bytes([SUBSYSTEM, kind]), flags, second: [INET, 0, 0, 0], attributes }
}

/// Encodes the command that appends a rule (`nft_rule_attributes`).
fn rule(chain: &str, expressions: &[Vec<u8>]) -> Message {
    command(NEW_RULE, NLM_F_CREATE | NLM_F_APPEND, &[text(2, chain), group(4, expressions)])
}

/// Returns the family of an address, the offset of the destination in that family's header, and the address's bytes.
fn layout(address: IpAddr) -> (u8, u32, Vec<u8>) {
    match address {
        IpAddr::V4(address) => (libc::AF_INET as u8, 16, address.octets().to_vec()),
        IpAddr::V6(address) => (libc::AF_INET6 as u8, 24, address.octets().to_vec()),
    }
}

/// Encodes `ip daddr` or `ip6 daddr` (`nft_meta_attributes`).
fn match_destination(address: IpAddr) -> Vec<u8> {
    let (family, offset, bytes) = layout(address);
    let load = expression("meta", &[number(1, REGISTER), number(2, META_NFPROTO)]);
    [load, equals(&[family]), match_payload(NETWORK_HEADER, offset, &bytes)].concat()
}

/// Encodes the comparison of a header's field (`nft_payload_attributes`).
fn match_payload(header: u32, offset: u32, value: &[u8]) -> Vec<u8> {
    let load = [number(1, REGISTER), number(2, header), number(3, offset), number(4, value.len() as u32)];
    [expression("payload", &load), equals(value)].concat()
}

/// Encodes the comparison of the register (`nft_cmp_attributes`).
fn equals(value: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, 0), group(3, &[attribute(1, value)])])
}

/// Encodes `dnat to` (`nft_immediate_attributes`, `nft_nat_attributes`).
fn translate(to: IpAddr) -> Vec<u8> {
    let (family, _, bytes) = layout(to);
    let load = expression("immediate", &[number(1, REGISTER), group(2, &[attribute(1, &bytes)])]);
    [load, expression("nat", &[number(1, DNAT), number(2, family.into()), number(3, REGISTER)])].concat()
}

fn expression(name: &str, attributes: &[Vec<u8>]) -> Vec<u8> {
    group(1, &[text(1, name), group(2, attributes)])
}

fn group(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &attributes.concat())
}

fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}
