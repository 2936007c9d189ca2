//! Enforces policies on the server of each selected pod. This module does no I/O.
//!
//! The forward hook sees a connection after a virtual address is translated and before its source is masqueraded. It does not
//! see connections with the server itself, such as probes and DNS. Each direction has its own base chain, so an `accept` never
//! overrides the other direction or the isolation of projects.

use super::{Content, ProjectRules, TABLE, bridge::mac};
use crate::{
    identifiers::STAND_INS,
    pods::interfaces::{host_link, names},
};
use ipnet::IpNet;
use model::network::{
    ipv6::LINK_LOCAL,
    policies::{Permit, Permits, PermittedPorts, ResolvedPolicy, SelectedPod},
};
use std::{fmt::Write as _, net::Ipv4Addr};

/// The header and the address type of IPv4 and IPv6. The header ends the name of each set.
const FAMILIES: [(&str, &str); 2] = [("ip", "ipv4_addr"), ("ip6", "ipv6_addr")];

/// What differs between the rules for incoming and outgoing connections.
struct Direction {
    name: &'static str,
    /// The header field with the selected pod's address.
    own: &'static str,
    /// The header field with the peer's address.
    other: &'static str,
    permits: fn(&ResolvedPolicy) -> Option<&Permits>,
}

const DIRECTIONS: [Direction; 2] = [
    Direction { name: "incoming", own: "daddr", other: "saddr", permits: |policy| policy.ingress.as_ref() },
    Direction { name: "outgoing", own: "saddr", other: "daddr", permits: |policy| policy.egress.as_ref() },
];

impl Direction {
    fn limits(&self, rules: &ProjectRules, pod: &SelectedPod) -> bool {
        pod.policies.iter().filter_map(|name| rules.policies.policies.get(name)).any(|policy| (self.permits)(policy).is_some())
    }

    /// Renders the base chain. Neighbour discovery passes it only with `br_netfilter`. A pod can always reach itself.
    /// Linux routes a packet with a link-local address back to its link, where it would evade the exceptions of a range like `::/0`.
    fn chains(&self) -> String {
        let Self { name, own, .. } = self;
        format!(
            "table inet {TABLE} {{
  set {name}-ip {{ type ipv4_addr; }}
  set {name}-ip6 {{ type ipv6_addr; }}
  set {name}-self {{ type ipv4_addr . ipv4_addr; }}
  chain {name}-policies {{ }}
  chain {name} {{
    type filter hook forward priority filter + 6; policy accept;
    ct state established,related accept
    ip {own} != @{name}-ip accept
    ip6 {own} != @{name}-ip6 accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} ip6 hoplimit 255 accept
    ip6 saddr fe80::/10 drop
    ip6 daddr fe80::/10 drop
    ip saddr . ip daddr @{name}-self accept
    jump {name}-policies
    drop
  }}
}}
"
        )
    }
}

/// Adds the policies to the table of the family `inet`.
pub(super) fn add_forward(table: &mut Content, rules: &ProjectRules) {
    let mut writer = Writer { table, rules };
    for direction in &DIRECTIONS {
        writer.direction(direction);
    }
}

struct Writer<'a> {
    table: &'a mut Content,
    rules: &'a ProjectRules,
}

impl Writer<'_> {
    fn add(&mut self, kind: &str, text: &str) {
        let _ = writeln!(self.table.frame, "add {kind} inet {TABLE} {text}");
    }

    /// Inserts an address and its IPv6 counterpart into a pair of sets, each followed by `rest`.
    fn insert(&mut self, sets: &str, address: Ipv4Addr, rest: &str) {
        self.table.insert(&format!("{sets}-ip"), format!("{address}{rest}"));
        if let Some(address) = self.rules.ipv6(address) {
            self.table.insert(&format!("{sets}-ip6"), format!("{address}{rest}"));
        }
    }

    /// Adds a chain that `parent` jumps to if a header field has one of these addresses.
    fn branch<'b>(&mut self, parent: &str, chain: &str, field: &str, addresses: impl Iterator<Item = &'b Ipv4Addr>) {
        self.add("chain", chain);
        for (ip, address_type) in FAMILIES {
            self.add("set", &format!("{chain}-{ip} {{ type {address_type}; }}"));
            self.add("rule", &format!("{parent} {ip} {field} @{chain}-{ip} jump {chain}"));
        }
        addresses.for_each(|address| self.insert(chain, *address, ""));
    }

    fn direction(&mut self, direction: &Direction) {
        let (rules, name) = (self.rules, direction.name);
        self.table.frame += &direction.chains();
        for address in rules.policies.pods.values().filter(|pod| direction.limits(rules, pod)).flat_map(|pod| &pod.addresses) {
            self.insert(name, *address, "");
            self.table.insert(&format!("{name}-ip6"), LINK_LOCAL.address(*address).to_string());
            self.table.insert(&format!("{name}-self"), format!("{address} . {address}"));
        }
        for (number, (stored, policy)) in rules.policies.policies.iter().enumerate() {
            let Some(permits) = (direction.permits)(policy) else { continue };
            let chain = format!("{name}-{number}");
            let selected = rules.policies.pods.values().filter(|pod| pod.policies.contains(stored));
            self.branch(&format!("{name}-policies"), &chain, direction.own, selected.flat_map(|pod| &pod.addresses));
            for (position, permit) in permits.values().enumerate() {
                let ports = format!("{chain}-{position}");
                self.peers(&chain, &ports, direction.other, permit);
                self.ports(&ports, permit);
            }
        }
    }

    fn peers(&mut self, parent: &str, chain: &str, field: &str, permit: &Permit) {
        self.branch(parent, chain, field, permit.instances.iter());
        for one in &permit.ranges {
            let ip = if one.range.addr().is_ipv4() { "ip" } else { "ip6" };
            // The intervals of a set must not overlap.
            let is_covered =
                |part: &IpNet| one.except.iter().any(|wide| wide.prefix_len() < part.prefix_len() && wide.contains(part));
            let mut parts: Vec<String> =
                one.except.iter().filter(|part| !is_covered(part)).map(|part| part.trunc().to_string()).collect();
            parts.sort();
            parts.dedup();
            let except = if parts.is_empty() { String::new() } else { format!("{ip} {field} != {{ {} }} ", parts.join(", ")) };
            // The stand-in for an IPv6 client hides its address, so it matches only the range of all IPv6 addresses.
            let has_stand_ins = matches!(one.range, IpNet::V4(own) if own.contains(&STAND_INS) || STAND_INS.contains(&own));
            let real = if has_stand_ins { format!("ip {field} != {STAND_INS} ") } else { String::new() };
            self.add("rule", &format!("{parent} {ip} {field} {} {except}{real}jump {chain}", one.range.trunc()));
            if one.range == IpNet::V6(Default::default()) && one.except.is_empty() {
                self.add("rule", &format!("{parent} ip {field} {STAND_INS} jump {chain}"));
            }
        }
    }

    fn ports(&mut self, chain: &str, permit: &Permit) {
        if permit.ports.is_none() {
            self.add("rule", &format!("{chain} accept"));
        }
        for PermittedPorts { protocol, first, last } in permit.ports.iter().flatten() {
            let ports = if first == last { first.to_string() } else { format!("{first}-{last}") };
            self.add("rule", &format!("{chain} {} dport {ports} accept", protocol.as_str()));
        }
        for (protocol, named) in [("tcp", &permit.tcp), ("udp", &permit.udp)].into_iter().filter(|(_, named)| !named.is_empty()) {
            let sets = format!("{chain}-{protocol}");
            for (ip, address_type) in FAMILIES {
                self.add("set", &format!("{sets}-{ip} {{ type {address_type} . inet_service; }}"));
                self.add("rule", &format!("{chain} {ip} daddr . {protocol} dport @{sets}-{ip} accept"));
            }
            named.iter().for_each(|one| self.insert(&sets, *one.ip(), &format!(" . {}", one.port())));
        }
    }
}

/// Adds the policies to the table of the family `bridge`, which has no connection tracking. Unicast packets from and to a selected
/// pod are readdressed to its gateway, which routes them. Broadcasts and multicasts are dropped in a limited direction.
pub(super) fn add_bridge(table: &mut Content, rules: &ProjectRules) {
    let _ = writeln!(
        table.frame,
        "table bridge {TABLE} {{
  map gateways {{ type ether_addr : ether_addr; }}
  set incoming {{ type ifname; }}
  set outgoing {{ type ifname; }}
  chain policy-unicast {{
    type filter hook prerouting priority -240; policy accept;
    ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 accept
    ether type arp accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    ether daddr set ether saddr map @gateways meta pkttype set host accept
    ether daddr set ether daddr map @gateways meta pkttype set host accept
  }}
  chain policy-multicast {{
    type filter hook forward priority -240; policy accept;
    ether daddr & 01:00:00:00:00:00 == 00:00:00:00:00:00 accept
    ether type arp accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    iifname @outgoing drop
    oifname @incoming drop
  }}
}}"
    );
    for (id, pod) in &rules.policies.pods {
        for address in &pod.addresses {
            let Some(bridge) = rules.bridges.iter().find(|bridge| bridge.subnet.contains(address)) else { continue };
            table.insert("gateways", format!("{} : {}", mac(*address), mac(bridge.address)));
        }
        let has_one_link = pod.addresses.iter().all(|address| rules.subnet.contains(address));
        let links = if has_one_link { vec![host_link(*id)] } else { names(*id).collect() };
        for direction in DIRECTIONS.iter().filter(|direction| direction.limits(rules, pod)) {
            links.iter().for_each(|link| table.insert(direction.name, format!("\"{link}\"")));
        }
    }
}
