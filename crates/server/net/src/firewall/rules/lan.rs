//! Rules for containers on a physical LAN. This module does no I/O.
//!
//! On the server, the rules match only the veth pairs to these containers. They never match LAN addresses, because the servers
//! may have such addresses too.

use super::TableConfig;
use crate::{
    identifiers::address_mac,
    pods::interfaces::{ADDITIONAL_PREFIX, PodInterface},
};
use ipnet::Ipv4Net;
use model::network::dataplane::VXLAN_PORT;

impl TableConfig {
    /// Renders the chains for the veth pairs between the server and its containers on a physical LAN. Through such a pair, a
    /// container may reach only the server and its published ports. The server sends from its gateway address, so that replies
    /// return through the pair. Other interfaces with the same name prefix are bridge ports, which these hooks do not see.
    pub(super) fn lan(&self) -> String {
        if !self.lan {
            return String::new();
        }
        let Self { gateway, tunnel_port, .. } = self;
        let from = format!("iifname \"{ADDITIONAL_PREFIX}*\"");
        let input = self.block_control_ports(&from);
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
    oifname "{ADDITIONAL_PREFIX}*" snat ip to {gateway}
    {from} ct status dnat snat ip to {gateway}
  }}
"#
        )
    }
}

/// The transaction that deletes the table `netdev roost` in the namespace of a pod or its LAN relay, whether or not it exists.
const CLEAR: &str = "add table netdev roost\ndelete table netdev roost\n";

/// Renders the table for a pod's own namespace, which is needed because the server's rules do not see the pod's LAN traffic.
pub fn render_pod_table(wires: &[PodInterface<'_>], control_ports: &[u16]) -> String {
    let mut out = String::from(CLEAR);
    for interface in wires.iter().filter(|interface| interface.lan.is_some()) {
        out += &chain("egress", &interface.inside, &filter(interface, control_ports, "accept"));
    }
    out
}

/// Renders the table for a pod's [relay](crate::pods::lan::relay), which forwards frames between each macvlan and its veth pair to the
/// pod.
pub fn render_relay_table(wires: &[PodInterface<'_>], control_ports: &[u16]) -> String {
    let mut out = String::from(CLEAR);
    for interface in wires.iter().filter(|interface| interface.lan.is_some()) {
        out += &chain("ingress", &interface.inside, &filter(interface, control_ports, &format!("fwd to \"{}\"", interface.host)));
        out += &chain("ingress", &interface.host, &[format!("fwd to \"{}\"", interface.inside)]);
    }
    out
}

/// Returns rules that apply the verdict `pass` only to IPv4 and ARP from the pod's own addresses. Packets to the ports of
/// tunnels, managers and agents are dropped.
fn filter(interface: &PodInterface<'_>, control_ports: &[u16], pass: &str) -> Vec<String> {
    let PodInterface { address, prefix, .. } = *interface;
    let mac = address_mac(address).map(|byte| format!("{byte:02x}")).join(":");
    let subnet = Ipv4Net::new_assert(address, prefix).trunc();
    let mut rules = vec![format!("ether saddr != {mac} drop"), format!("udp dport {VXLAN_PORT} drop")];
    rules.extend(control_ports.iter().map(|port| format!("ip daddr {subnet} tcp dport {port} drop")));
    rules.push(format!("ether type ip meta protocol ip ip saddr {address} {pass}"));
    rules.push(format!("ether type arp arp saddr ether {mac} arp saddr ip {address} {pass}"));
    rules
}

/// Renders a chain on one interface that drops every packet that `rules` do not accept or forward.
fn chain(hook: &str, device: &str, rules: &[String]) -> String {
    format!(
        r#"table netdev roost {{
  chain {device} {{
    type filter hook {hook} device "{device}" priority filter; policy drop;
    {}
  }}
}}
"#,
        rules.join("\n    ")
    )
}
