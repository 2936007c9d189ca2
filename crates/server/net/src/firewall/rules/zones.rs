//! Conntrack zones that separate the connections which enter the cluster through different servers. This module does no I/O.
//!
//! A client may use one source port towards two servers. If both forward to the same pod, the two connections reach the pod's
//! server with equal addresses and ports. Each entry server therefore has its own zone for the original direction. Replies share
//! the default zone, so the kernel's NAT finds the conflict there and gives the second connection another source port.

use super::{Ruleset, TableConfig, change_set};
use crate::identifiers::MARK_MASK;
use std::collections::BTreeSet;

/// The maximum number of TCP connections that are kept in the default zone. It limits the memory that stray packets can take.
const UNZONED_MAX: u32 = 65_536;

impl Ruleset {
    /// Renders a transaction for `nft --check` that fails if the kernel or nft cannot load the rules for zones.
    pub(crate) fn zone_probe(&self) -> String {
        self.fixed.zone_chains("roost-probe")
    }

    /// Renders the changes to the zones since the rule set `former`. If the table is replaced, they include the chains.
    pub(crate) fn zone_changes(&self, former: Option<&Self>) -> String {
        let former = former.filter(|former| !former.needs_rebuild(self));
        let mut out = if former.is_none() { self.fixed.zone_chains("roost") } else { String::new() };
        if former.is_none_or(|former| former.entries != self.entries) {
            change_set(&mut out, "zones", &former.map(Self::zones).unwrap_or_default(), &self.zones());
        }
        out
    }

    /// Returns the elements of the map from each other server's tunnel to its zone, which is the server's number.
    fn zones(&self) -> BTreeSet<String> {
        let text = |mac: &[u8; 6]| mac.map(|byte| format!("{byte:02x}")).join(":");
        self.entries.iter().map(|(mac, mark)| format!("{} : {}", text(mac), mark & !MARK_MASK)).collect()
    }
}

impl TableConfig {
    /// Renders the chains for zones. `assign_zone` sets the zone of packets from external clients, and of ICMP errors about
    /// packets to them. `@th,192,32` is the destination of the packet that such an error quotes.
    ///
    /// A TCP connection that is older than these rules is tracked in the default zone, and would get another port in a new one.
    /// `detect_unzoned` recognises it as a new connection without a SYN, adds it to the set `unzoned` and drops that one packet.
    /// The retransmission then stays in the default zone. This repeats if the element expires or the table is replaced.
    fn zone_chains(&self, table: &str) -> String {
        let Self { tunnel, range, .. } = self;
        let (network, mask) = (u32::from(range.network()), u32::from(range.netmask()));
        let flow = "ip saddr . tcp sport . ip daddr . tcp dport";
        let assign = "ct original zone set ether saddr map @zones";
        format!(
            r#"table inet {table} {{
  map zones {{ typeof ether saddr : ct zone; }}
  set unzoned {{ type ipv4_addr . inet_service . ipv4_addr . inet_service; size {UNZONED_MAX}; flags dynamic, timeout; timeout 1h; }}
  chain assign_zone {{
    type filter hook prerouting priority raw + 1; policy accept;
    iifname != "{tunnel}" accept
    icmp type destination-unreachable @th,192,32 & {mask:#x} != {network:#x} {assign}
    ip saddr {range} accept
    tcp flags & (syn | ack) == syn {flow} @unzoned delete @unzoned {{ {flow} }}
    tcp flags & syn == 0 {flow} @unzoned update @unzoned {{ {flow} }} accept
    meta nfproto ipv4 {assign}
  }}
  chain detect_unzoned {{
    type filter hook prerouting priority mangle - 1; policy accept;
    iifname "{tunnel}" ct state new ct original zone != 0 tcp flags & syn == 0 add @unzoned {{ {flow} }} drop
  }}
}}
"#
        )
    }
}
