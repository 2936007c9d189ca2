//! Renders the chains that filter and translate the packets of the default network.

use super::TableConfig;
use crate::identifiers::{BUILD_PREFIX, BUILD_RANGE, MARK_BASE, MARK_MASK};

impl TableConfig {
    /// Returns the names of the bridge and the tunnel as an nft set.
    pub(super) fn links(&self) -> String {
        format!("{{ \"{}\", \"{}\" }}", self.bridge, self.tunnel)
    }

    /// Renders the prerouting chains. The chain `guard` drops packets that must be spoofed. The chain `remember` records through
    /// which server an external connection entered, and marks its replies so that policy routing sends them back through that
    /// server.
    pub(super) fn ingress_chains(&self) -> String {
        let Self { bridge, tunnel, subnet, range, .. } = self;
        let links = self.links();
        let foreign6 = self.foreign6();
        format!(
            r#"  chain guard {{
    type filter hook prerouting priority raw; policy accept;
    iifname "{bridge}" {foreign6} drop
    iifname "{bridge}" ip saddr != {subnet} drop
    iifname {links} ip saddr 127.0.0.0/8 drop
    iifname {links} ip daddr 127.0.0.0/8 drop
    iifname "{BUILD_PREFIX}*" meta nfproto ipv6 drop
    iifname "{BUILD_PREFIX}*" ip saddr != {BUILD_RANGE} drop
    iifname "{BUILD_PREFIX}*" ip daddr 127.0.0.0/8 drop
  }}
  chain remember {{
    type filter hook prerouting priority mangle; policy accept;
    iifname "{tunnel}" ip saddr != {range} ct state new ct mark set ether saddr map @entries
    iifname "{bridge}" ct direction reply ct mark & {MARK_MASK:#x} == {MARK_BASE:#x} meta mark set ct mark
  }}
"#
        )
    }

    /// Renders the DNAT chains `arrive` and `depart`. They forward published ports to pods, except for queries to the DNS server
    /// on the bridge. Packets that other machines send to 127.0.0.1 are not forwarded. The server's own connections to a virtual
    /// address without a backend are refused, like those of pods.
    pub(super) fn dnat_chains(&self) -> String {
        let to_routes = format!(
            "ip daddr {} meta l4proto {{ tcp, udp }} th dport 53 accept
    ip daddr . meta l4proto . th dport vmap @vips
    meta nfproto ipv4 fib daddr type local meta l4proto . th dport vmap @routes
    jump ranges",
            self.gateway
        );
        format!(
            "  chain arrive {{
    type nat hook prerouting priority dstnat; policy accept;
    ip daddr 127.0.0.0/8 accept
    {to_routes}
  }}
  chain depart {{
    type nat hook output priority -100; policy accept;
    {to_routes}
    ip daddr . meta l4proto . th dport @vacant jump refuse
  }}
"
        )
    }

    /// Renders the postrouting chains. The chain `leave` masquerades packets whose replies could not otherwise return:
    ///
    /// - Packets from 127.0.0.1.
    /// - Packets from a pod to a pod on the same bridge, through a published port.
    /// - Packets from another server to one of its own pods, through this server. That server would reject its own address.
    /// - Packets from a pod or a build to external hosts.
    /// - Packets to a virtual service's backend outside the cluster, which would otherwise answer the client directly.
    ///
    /// It also masquerades the server's own connections to the virtual address of an exclusive route. They then have the same
    /// source as those to the pod's address, which an allow list expects.
    ///
    /// The chain `forget` clears the packet mark before the tunnel encapsulates a packet. Otherwise the outer packet would be
    /// routed into the tunnel too.
    pub(super) fn egress_chains(&self) -> String {
        let Self { bridge, tunnel, subnet, range, .. } = self;
        let links = self.links();
        format!(
            r#"  chain leave {{
    type nat hook postrouting priority srcnat; policy accept;
    oifname {links} ip saddr 127.0.0.0/8 masquerade
    oifname "{bridge}" ip saddr {subnet} ct status dnat masquerade
    oifname "{tunnel}" ct status dnat ip saddr . ip daddr @homes masquerade
    oifname != {links} ip saddr {subnet} ip daddr != {range} ip saddr . ip daddr != @crossed masquerade
    oifname != "{BUILD_PREFIX}*" ip saddr {BUILD_RANGE} masquerade
    oifname != {links} ct status dnat ip daddr . meta l4proto . th dport @outside masquerade
    oifname {links} ct original ip daddr @exclusive fib saddr type local masquerade
  }}
  chain forget {{
    type filter hook postrouting priority mangle; policy accept;
    oifname "{tunnel}" meta mark & {MARK_MASK:#x} == {MARK_BASE:#x} meta mark set 0
  }}
"#
        )
    }
}
