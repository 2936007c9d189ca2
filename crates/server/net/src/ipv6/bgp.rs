//! Renders BIRD's configuration for IPv6. This module does no I/O.
//!
//! IPv6 has its own BGP sessions, because adding an IPv6 channel to the IPv4 sessions would restart them. The sessions use the
//! transit addresses, which servers use as IPv6 next hops for each other.

use model::network::{
    dataplane::{Segment, Uplink},
    ipv6::TRANSIT,
};
use std::{collections::BTreeMap, fmt::Write as _, net::Ipv4Addr};

/// Returns the text to append to the IPv4 configuration, which is empty if no BGP network has IPv6. `session` and `metric` are
/// the same as for IPv4.
pub fn config(segments: &[Segment], session: &str, metric: u32) -> String {
    let (mut own, mut ranges, mut servers) = (None, Vec::new(), BTreeMap::<Ipv4Addr, bool>::new());
    for segment in segments {
        let (Uplink::Announced(speaker), Some(prefix)) = (&segment.beyond, segment.ipv6) else { continue };
        own = Some((TRANSIT.address(speaker.address), speaker.number));
        ranges.push(format!("{}+", prefix.subnet(segment.range)));
        speaker.servers.iter().for_each(|(other, is_client)| *servers.entry(*other).or_default() |= is_client);
    }
    let Some((address, number)) = own else { return String::new() };
    let ranges = ranges.join(", ");
    let mut out = format!(
        "protocol direct direct_ipv6 {{ ipv6; }}
protocol kernel kernel_ipv6 {{
  scan time 5;
  metric {metric};
  graceful restart on;
  ipv6 {{ export where source = RTS_BGP; }};
}}
template bgp servers_ipv6 {{
  local {address} as {number};
{session}  ipv6 {{ import where net ~ [ {ranges} ]; export where net ~ [ {ranges} ]; }};
}}
"
    );
    for (other, is_client) in servers {
        let (name, other) = (other.to_string().replace('.', "_"), TRANSIT.address(other));
        let client = if is_client { " rr client;" } else { "" };
        let _ = writeln!(out, "protocol bgp server_{name}_ipv6 from servers_ipv6 {{ neighbor {other} as {number};{client} }}");
    }
    out
}
