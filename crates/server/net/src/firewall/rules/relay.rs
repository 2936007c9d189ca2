//! The rules for the IPv6 relay ([`crate::relay`]). They are in the table only while the cluster has public IPv6. This module
//! does no I/O.

use super::{Ruleset, TableConfig};
use crate::identifiers::{MARK_BASE, MARK_MASK, RELAY_LINK, RELAY_PORT, STAND_INS};
use model::path::MANAGER_PORT;
use std::collections::BTreeSet;

/// Returns the name and elements of the set of the relay's ports, if the table has it.
pub fn elements(rules: &Ruleset) -> Option<(&'static str, BTreeSet<String>)> {
    let ports = rules.relayed.iter().map(|(port, protocol)| format!("{} . {port}", protocol.as_str()));
    rules.fixed.public_ipv6.then(|| ("relayed6", ports.collect()))
}

impl TableConfig {
    /// Renders the relay's chains, and its exceptions in those of the default network.
    ///
    /// - `relay-guard` lets only relays use stand-in addresses. That is how relays recognise each other.
    /// - `relay-input` keeps the relay's clients from the server's own programs. It also refuses containers and loopback or
    ///   link-local connections at the relay's ports. They then use IPv4, where all rules for them apply.
    /// - `relay-replies` sends the replies to another server's relay back through that server.
    /// - `relay-forward` keeps containers from the API at the IPv6 addresses of other servers, which this server does not know.
    pub(super) fn relay_chains(&self) -> String {
        if !self.public_ipv6 {
            return String::new();
        }
        let Self { tunnel, gateway, range, .. } = self;
        let refuse = "ct state new meta l4proto . th dport @relayed6 jump refuse";
        let containers = format!(
            "  chain relay-forward {{
    type filter hook forward priority filter; policy accept;
    ip6 saddr @networks6 ip6 daddr != @networks6 tcp dport {MANAGER_PORT} jump refuse
  }}
  chain relay-containers {{
    type filter hook input priority filter; policy accept;
    ip6 saddr @networks6 {refuse}
  }}
"
        );
        let containers = if self.ipv6 { containers.as_str() } else { "" };
        format!(
            r#"table inet roost {{
  set relayed6 {{ type inet_proto . inet_service; }}
  chain relay-guard {{
    type filter hook prerouting priority raw; policy accept;
    ip saddr {STAND_INS} iifname != {{ "{RELAY_LINK}", "{tunnel}" }} drop
  }}
  chain relay-input {{
    type filter hook input priority filter; policy accept;
    iifname "{RELAY_LINK}" ct state new ct status & dnat == 0 jump refuse
    ip6 saddr {{ ::1, fe80::/10 }} {refuse}
  }}
  chain relay-replies {{
    type route hook output priority mangle; policy accept;
    ip daddr {STAND_INS} ct direction reply ct mark & {MARK_MASK:#x} == {MARK_BASE:#x} meta mark set ct mark
  }}
{containers}}}
insert rule inet roost arrive ip saddr {STAND_INS} ip daddr {gateway} tcp dport {RELAY_PORT} accept
insert rule inet roost pass iifname "{RELAY_LINK}" ip daddr {range} tcp dport {RELAY_PORT} accept
"#
        )
    }
}
