//! Rules that allow or deny connections between networks. This module does no I/O.

use model::{network::dataplane::CrossNetworkRule, spec::Protocol};
use std::collections::BTreeSet;

/// The definitions of the sets that [`elements`] fills, and the chain for `deny` rules. That chain also applies to established
/// connections and to those to virtual addresses.
pub const SETS: &str = "  set allowed { type ipv4_addr . ipv4_addr; flags interval; }
  set allowed_ports { type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags interval; }
  set denied { type ipv4_addr . ipv4_addr; flags interval; }
  set denied_ports { type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags interval; }
  chain denials {
    ip saddr . ip daddr @denied drop
    ip saddr . ip daddr . ip protocol . th dport @denied_ports drop
  }
";

/// The rules for packets forwarded between networks. Replies may take another path than their requests, so a server that sees
/// only the replies has no conntrack entry. Packets that do not open a connection are therefore accepted in the reverse direction
/// of an allow rule, even if that direction is denied.
pub const CHAIN: &str = "    tcp flags & (syn | ack) != syn ip daddr . ip saddr @allowed accept
    tcp flags & (syn | ack) != syn ip daddr . ip saddr . ip protocol . th sport @allowed_ports accept
    jump denials
    ip saddr . ip daddr @allowed accept
    ip saddr . ip daddr . ip protocol . th dport @allowed_ports accept
    meta l4proto { icmp, udp } ip daddr . ip saddr @allowed accept
    meta l4proto udp ip daddr . ip saddr . ip protocol . th sport @allowed_ports accept
";

/// Returns the pairs of networks with an allow rule, in both directions. Traffic between them is not masqueraded.
pub fn connected_pairs(crossings: &BTreeSet<CrossNetworkRule>) -> BTreeSet<String> {
    let allowed = crossings.iter().filter(|one| one.allowed);
    allowed.flat_map(|one| [format!("{} . {}", one.from, one.to), format!("{} . {}", one.to, one.from)]).collect()
}

/// Returns the name and elements of each set of allowed and denied traffic.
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
