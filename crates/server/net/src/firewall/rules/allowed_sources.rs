//! Rules for pods that accept TCP connections only from certain addresses. This module does no I/O.
//!
//! The rules are in the bridge table, which sees frames from pods on the same bridge as well as routed ones. That table has no
//! connection tracking, so a connection is blocked by dropping its SYN packet.

use super::Ruleset;
use crate::identifiers::STAND_INS;
use ipnet::Ipv4Net;
use model::network::ipv6::LINK_LOCAL;
use std::{collections::BTreeMap, net::Ipv4Addr};

/// The allowed source subnets of each restricted pod, by the pod's address.
pub type Fences = BTreeMap<Ipv4Addr, Vec<Ipv4Net>>;

/// Renders the transaction that turns the rules of `old` into those of `new`. Without restricted pods the chain is deleted, so
/// that it adds no cost per packet.
pub fn changes(old: Option<&Ruleset>, new: &Ruleset) -> String {
    let (old, new) = (old.map(blocked).unwrap_or_default(), blocked(new));
    if old == new {
        return String::new();
    }
    let mut out = "add chain bridge roost fences { type filter hook postrouting priority 0; }\nflush chain bridge roost fences\n"
        .to_owned();
    if new.is_empty() {
        return out + "delete chain bridge roost fences\n";
    }
    out += "add rule bridge roost fences tcp flags & (syn | ack) != syn accept\n";
    out.extend(new.iter().map(|packets| format!("add rule bridge roost fences {packets} drop\n")));
    out
}

/// Returns the matches for the packets to drop. A list has only IPv4 ranges, so it admits no outside client that uses IPv6. In a
/// network with IPv6, it admits the containers whose IPv4 addresses it has.
fn blocked(rules: &Ruleset) -> Vec<String> {
    let mut all = Vec::new();
    for (pod, admitted) in &rules.fences {
        let ranges = admitted.iter().map(Ipv4Net::to_string).collect::<Vec<_>>().join(", ");
        all.push(format!("ip daddr {pod} ip protocol tcp ip saddr != {{ {ranges} }}"));
        all.extend(rules.fixed.public_ipv6.then(|| format!("ip daddr {pod} ip protocol tcp ip saddr {STAND_INS}")));
        if let Some((_, prefix)) = rules.ipv6.iter().find(|(range, _)| range.contains(pod)) {
            all.push(format!("ip6 daddr {} meta l4proto tcp{}", prefix.address(*pod), other_ipv6_sources(rules, admitted)));
            all.push(format!("ip6 daddr {} meta l4proto tcp", LINK_LOCAL.address(*pod)));
        }
    }
    all
}

/// Returns the match for all IPv6 sources except the counterparts of the admitted ranges. It is empty if they have none.
fn other_ipv6_sources(rules: &Ruleset, admitted: &[Ipv4Net]) -> String {
    let mut ranges = Vec::new();
    for (network, prefix) in &rules.ipv6 {
        let common =
            |range: &Ipv4Net| if range.contains(network) { Some(*network) } else { network.contains(range).then_some(*range) };
        ranges.extend(admitted.iter().filter_map(common).map(|range| prefix.subnet(range.trunc()).to_string()));
    }
    if ranges.is_empty() { String::new() } else { format!(" ip6 saddr != {{ {} }}", ranges.join(", ")) }
}
