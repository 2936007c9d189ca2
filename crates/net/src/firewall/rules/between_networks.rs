//! Who connects to whom from one network to another. Pure.

use api::{network::dataplane::CrossNetworkRule, spec::Protocol};
use std::collections::BTreeSet;

/// What [`elements`] fills, and the chain of `deny` rules. That chain also sees open connections and those to virtual addresses.
pub const SETS: &str = "  set allowed { type ipv4_addr . ipv4_addr; flags interval; }
  set allowed_ports { type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags interval; }
  set denied { type ipv4_addr . ipv4_addr; flags interval; }
  set denied_ports { type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags interval; }
  chain denials {
    ip saddr . ip daddr @denied drop
    ip saddr . ip daddr . ip protocol . th dport @denied_ports drop
  }
";

/// Rules for what is forwarded. Answers may come another way than what they answer went, so a server that sees only these knows no
/// connection: what begins none is let back, also when the other direction is denied.
pub const CHAIN: &str = "    tcp flags & (syn | ack) != syn ip daddr . ip saddr @allowed accept
    tcp flags & (syn | ack) != syn ip daddr . ip saddr . ip protocol . th sport @allowed_ports accept
    jump denials
    ip saddr . ip daddr @allowed accept
    ip saddr . ip daddr . ip protocol . th dport @allowed_ports accept
    meta l4proto { icmp, udp } ip daddr . ip saddr @allowed accept
    meta l4proto udp ip daddr . ip saddr . ip protocol . th sport @allowed_ports accept
";

/// Pairs of networks that meet, both ways: who crosses keeps its address.
pub fn crossed(crossings: &BTreeSet<CrossNetworkRule>) -> BTreeSet<String> {
    let allowed = crossings.iter().filter(|one| one.allowed);
    allowed.flat_map(|one| [format!("{} . {}", one.from, one.to), format!("{} . {}", one.to, one.from)]).collect()
}

/// Elements of the sets.
pub fn elements(crossings: &BTreeSet<CrossNetworkRule>) -> Vec<(&'static str, BTreeSet<String>)> {
    let text = |one: &CrossNetworkRule| {
        let pair = format!("{} . {}", one.from, one.to);
        one.port.map_or(pair.clone(), |(protocol, port)| {
            format!("{pair} . {} . {port}", if protocol == Protocol::Udp { "udp" } else { "tcp" })
        })
    };
    let those = |allowed: bool, ports: bool| {
        crossings.iter().filter(|one| (one.allowed, one.port.is_some()) == (allowed, ports)).map(text).collect()
    };
    vec![
        ("allowed", those(true, false)),
        ("allowed_ports", those(true, true)),
        ("denied", those(false, false)),
        ("denied_ports", those(false, true)),
    ]
}
