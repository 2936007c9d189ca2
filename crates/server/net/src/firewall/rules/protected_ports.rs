//! Rules that close the ports of managers, agents, the store and tunnels to containers. This module does no I/O.

use super::TableConfig;
use crate::{identifiers::BUILD_PREFIX, pods::interfaces::ADDITIONAL_PREFIX};
use model::network::dataplane::SEGMENT_PREFIX;

impl TableConfig {
    /// Renders the filter chains `protect` and `pass`. They block pods and builds from reaching managers, agents and the tunnel's
    /// port, and block all new connections to builds. They also block external machines from the DNS server and from unpublished
    /// ports. Invalid packets are dropped, because they would leave without being masqueraded.
    pub(super) fn admission(&self) -> String {
        let Self { bridge, tunnel_port, range, gateway, .. } = self;
        let (links, outside) = (self.links(), self.external_match());
        let closed = format!("\n    ct state new {outside} ct original ip daddr {range} ip saddr . ip daddr != @crossed drop");
        let closed = if self.open { "" } else { &closed };
        let input = [format!("iifname \"{bridge}\""), format!("iifname != \"lo\" ip saddr {range}")];
        let input = input.map(|from| self.block_control_ports(&from)).concat();
        let forward = self.block_control_ports(&format!("iifname \"{bridge}\" ip daddr @peers"));
        let [way_input, way_forward] =
            ["", " ip daddr @peers"].map(|to| self.block_control_ports(&format!("iifname \"{BUILD_PREFIX}*\"{to}")));
        format!(
            r#"  chain refuse {{
    meta l4proto tcp reject with tcp reset
    reject with icmpx port-unreachable
  }}
  chain protect {{
    type filter hook input priority filter; policy accept;{input}
    iifname {links} udp dport {tunnel_port} drop
    ct state new meta l4proto . th dport @refused jump refuse{way_input}
    ip daddr {gateway} meta l4proto {{ tcp, udp }} th dport 53 {outside} drop
  }}
  chain pass {{
    type filter hook forward priority filter; policy accept;{forward}
    iifname "{bridge}" ip daddr @peers udp dport {tunnel_port} drop{way_forward}
    oifname "{BUILD_PREFIX}*" ct state new drop{closed}
    ct state invalid iifname "{bridge}" oifname != {links} ip daddr != {range} ip saddr . ip daddr != @crossed drop
    ct state new ip daddr . meta l4proto . th dport @vacant jump refuse
    ct state new jump vacant-ranges
  }}
"#
        )
    }

    /// Returns an nft match for packets that come from neither a container nor a server of the cluster.
    pub(super) fn external_match(&self) -> String {
        let ours = [SEGMENT_PREFIX, BUILD_PREFIX].into_iter().chain(self.lan.then_some(ADDITIONAL_PREFIX));
        let ours: String = ours.map(|prefix| format!("iifname != \"{prefix}*\" ")).collect();
        let containers = if self.routed { format!("ip saddr != {} ", self.range) } else { String::new() };
        format!("iifname != \"lo\" iifname != {} {ours}{containers}ip saddr != @peers", self.links())
    }

    /// Returns a rule that drops packets matching `from` to the ports of managers, agents and the store.
    pub(super) fn block_control_ports(&self, from: &str) -> String {
        match self.control_ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ").as_str() {
            "" => String::new(),
            ports => format!("\n    {from} tcp dport {{ {ports} }} drop"),
        }
    }
}
