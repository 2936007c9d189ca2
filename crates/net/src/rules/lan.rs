//! Rules for containers on a physical LAN. Pure.
//!
//! On the server they match only the veth pairs to these containers, never addresses of the LAN: the servers may have such addresses too.

use super::Fixed;
use crate::{
    ours::address_mac,
    wires::{FURTHER_PREFIX, Wire},
};
use api::dataplane::VXLAN_PORT;
use ipnet::Ipv4Net;
use std::fmt::Write as _;

impl Fixed {
    /// The veth pair leads to the server and its published ports, and no further. What the server sends by it has the server's gateway address
    /// as its source, so that the answer comes back the same way. Other interfaces of this prefix are ports of bridges, which these hooks do
    /// not see.
    pub(super) fn lan(&self) -> String {
        if !self.lan {
            return String::new();
        }
        let Self { gateway, tunnel_port, .. } = self;
        let from = format!("iifname \"{FURTHER_PREFIX}*\"");
        let input = self.no_control(&from);
        format!(
            r#"  chain lan_guard {{
    type filter hook prerouting priority raw; policy accept;
    {from} meta nfproto ipv6 drop
    {from} ip daddr 127.0.0.0/8 drop
    {from} fib saddr . iif oif missing drop
  }}
  chain lan_input {{
    type filter hook input priority filter; policy accept;{input}
    {from} udp dport {tunnel_port} drop
  }}
  chain lan_forward {{
    type filter hook forward priority filter; policy accept;
    ct status dnat accept
    ct state established,related accept
    {from} drop
  }}
  chain lan_source {{
    type nat hook postrouting priority srcnat - 1; policy accept;
    oifname "{FURTHER_PREFIX}*" snat ip to {gateway}
    {from} ct status dnat snat ip to {gateway}
  }}
"#
        )
    }
}

/// The table in a pod's own namespace, since the server's rules do not see what it sends to the LAN: only IPv4 and ARP from its own
/// addresses, and nothing to tunnels, managers or agents.
pub fn of_pod(wires: &[Wire<'_>], control_ports: &[u16]) -> String {
    let mut out = String::from("add table netdev roost\ndelete table netdev roost\n");
    for Wire { inside, address, prefix, .. } in wires.iter().filter(|wire| wire.lan.is_some()) {
        let mac = address_mac(*address).map(|byte| format!("{byte:02x}")).join(":");
        let subnet = Ipv4Net::new_assert(*address, *prefix).trunc();
        let control: Vec<String> =
            control_ports.iter().map(|port| format!("    ip daddr {subnet} tcp dport {port} drop\n")).collect();
        let _ = write!(
            out,
            r#"table netdev roost {{
  chain {inside} {{
    type filter hook egress device "{inside}" priority filter; policy drop;
    ether saddr != {mac} drop
    udp dport {VXLAN_PORT} drop
{}    ether type ip meta protocol ip ip saddr {address} accept
    ether type arp arp saddr ether {mac} arp saddr ip {address} accept
  }}
}}
"#,
            control.concat()
        );
    }
    out
}
