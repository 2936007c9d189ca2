//! Rules for pods that accept TCP connections only from certain addresses. This module does no I/O.
//!
//! The rules are in the bridge table, which sees frames from pods on the same bridge as well as routed ones. That table has no
//! connection tracking, so a connection is blocked by dropping its SYN packet.

use ipnet::Ipv4Net;
use std::{collections::BTreeMap, net::Ipv4Addr};

/// The allowed source subnets of each restricted pod, by the pod's address.
pub type Fences = BTreeMap<Ipv4Addr, Vec<Ipv4Net>>;

/// Renders the transaction that turns `old` into `new`. Without restricted pods the chain is deleted, so that it adds no cost per
/// packet.
pub fn changes(old: &Fences, new: &Fences) -> String {
    if old == new {
        return String::new();
    }
    let mut out = "add chain bridge roost fences { type filter hook postrouting priority 0; }\nflush chain bridge roost fences\n"
        .to_owned();
    if new.is_empty() {
        return out + "delete chain bridge roost fences\n";
    }
    out += "add rule bridge roost fences tcp flags & (syn | ack) != syn accept\n";
    out.extend(new.iter().map(|(pod, admitted)| {
        let admitted = admitted.iter().map(Ipv4Net::to_string).collect::<Vec<_>>().join(", ");
        format!("add rule bridge roost fences ip daddr {pod} ip protocol tcp ip saddr != {{ {admitted} }} drop\n")
    }));
    out
}
