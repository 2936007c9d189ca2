//! Pods that accept TCP connections only from some addresses. Pure.
//!
//! The rules are in the bridge's table, which sees frames of neighbours on the same bridge as well as routed ones. It tracks no
//! connections, so it drops the packet that opens one.

use ipnet::Ipv4Net;
use std::{collections::BTreeMap, net::Ipv4Addr};

/// Each such pod with the addresses that it admits.
pub type Fences = BTreeMap<Ipv4Addr, Vec<Ipv4Net>>;

/// The transaction that leads from `old` to `new`. Without fences there is no chain, and no packet pays for one.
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
