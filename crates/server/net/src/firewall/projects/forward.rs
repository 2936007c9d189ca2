//! Decides which forwarded packets may pass between projects. This module does no I/O.

use super::{Content, ProjectRules, TABLE};
use crate::{
    identifiers::{BUILD_PREFIX, BUILD_RANGE, CONFINED_BUILD_PREFIX},
    pods::interfaces::ADDITIONAL_PREFIX,
};
use ipnet::Ipv4Net;
use model::{
    network::isolation::{Grant, Grantee},
    project::ProjectId,
};
use std::{collections::BTreeSet, fmt::Write as _, net::Ipv4Addr};

/// What differs between the rules for IPv4 and those for IPv6.
struct Family<'a> {
    /// `ip` or `ip6`. It also starts the names of the family's sets and chains.
    ip: &'static str,
    address_type: &'static str,
    ranges: Vec<String>,
    /// Returns the counterpart of an IPv4 address, if it has one.
    address: &'a dyn Fn(Ipv4Addr) -> Option<String>,
}

/// Renders the table of the family `inet`.
pub(super) fn render(rules: &ProjectRules) -> Content {
    let mut table = Content::default();
    let ranges = rules.networks.keys().map(Ipv4Net::to_string).chain([BUILD_RANGE.to_owned()]).collect();
    let address = |address: Ipv4Addr| Some(address.to_string());
    Family { ip: "ip", address_type: "ipv4_addr", ranges, address: &address }.add_to(&mut table, rules);
    table.frame += &ipv4_chains(rules.gateway);
    table.frame += &link_local_chain(rules.gateway);

    let ranges: Vec<_> =
        rules.networks.iter().filter_map(|(range, prefix)| prefix.map(|own| own.subnet(*range).to_string())).collect();
    let address = |address: Ipv4Addr| rules.ipv6(address).map(|own| own.to_string());
    if !ranges.is_empty() {
        Family { ip: "ip6", address_type: "ipv6_addr", ranges, address: &address }.add_to(&mut table, rules);
    }
    table
}

impl Family<'_> {
    fn add_to(&self, table: &mut Content, rules: &ProjectRules) {
        let Self { ip, address_type, .. } = self;
        table.frame += &self.chains();
        let _ = writeln!(table.frame, "add element inet {TABLE} {ip}-cluster {{ {} }}", self.ranges.join(", "));
        let projects: BTreeSet<ProjectId> = rules.filter.members.values().copied().collect();
        for project in projects {
            let _ = writeln!(
                table.frame,
                "add set inet {TABLE} {ip}-of-{project} {{ type {address_type}; }}
add chain inet {TABLE} {ip}-to-{project}
add chain inet {TABLE} {ip}-from-{project}
add rule inet {TABLE} {ip}-from-{project} {ip} daddr @{ip}-of-{project} accept"
            );
        }
        table.frame.extend(rules.filter.grants.iter().filter_map(|grant| self.rule(grant)));
        let servers = rules.servers.iter().flat_map(|tunnel| [*tunnel, Ipv4Addr::from(u32::from(*tunnel).saturating_add(1))]);
        table.elements.insert(format!("{ip}-servers"), servers.filter_map(self.address).collect());
        for (address, project) in &rules.filter.members {
            let Some(address) = (self.address)(*address) else { continue };
            table.insert(&format!("{ip}-from"), format!("{address} : jump {ip}-from-{project}"));
            table.insert(&format!("{ip}-to"), format!("{address} : jump {ip}-to-{project}"));
            table.insert(&format!("{ip}-of-{project}"), address.clone());
            table.insert(&format!("{ip}-members"), address);
        }
    }

    fn rule(&self, grant: &Grant) -> Option<String> {
        let (ip, to) = (self.ip, grant.to);
        let from = match grant.from {
            Grantee::Project(project) if project.is_default() => format!("!= @{ip}-members"),
            Grantee::Project(project) => format!("@{ip}-of-{project}"),
            Grantee::Proxy(address) => (self.address)(address)?,
            Grantee::Any => format!("@{ip}-cluster"),
        };
        let port = grant.port.map(|(protocol, port)| format!("meta l4proto {} ct reply proto-src {port} ", protocol.as_str()));
        Some(format!("add rule inet {TABLE} {ip}-to-{to} ct original {ip} saddr {from} {}accept\n", port.unwrap_or_default()))
    }

    /// Renders the fixed chains. `forward` accepts what stays in one project. `check` judges every other packet of a project by
    /// its connection's client (`ct original saddr`) and backend (`ct reply saddr`), so an open connection ends with its rule.
    ///
    /// The first two rules of `check` match only bridged packets, which `br_netfilter` shows to this hook. A link to an additional
    /// network is the input interface only for a pod on a physical LAN.
    fn chains(&self) -> String {
        let Self { ip, address_type, .. } = self;
        format!(
            r#"table inet {TABLE} {{
  set {ip}-cluster {{ type {address_type}; flags interval; }}
  set {ip}-servers {{ type {address_type}; }}
  set {ip}-members {{ type {address_type}; }}
  map {ip}-from {{ type {address_type} : verdict; }}
  map {ip}-to {{ type {address_type} : verdict; }}
  chain {ip}-to-000000 {{ }}
  chain {ip}-check {{
    fib daddr type {{ broadcast, multicast }} accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} ip6 hoplimit 255 accept
    ct state invalid,untracked drop
    meta l4proto {{ icmp, ipv6-icmp }} ct state related accept
    ct original {ip} daddr != @{ip}-cluster accept
    iifname "{BUILD_PREFIX}*" drop
    iifname "{ADDITIONAL_PREFIX}*" ct direction original drop
    ct original {ip} saddr != @{ip}-cluster accept
    ct original {ip} saddr @{ip}-servers accept
    ct reply {ip} saddr @{ip}-servers drop
    ct reply {ip} saddr vmap @{ip}-to
    ct reply {ip} saddr != @{ip}-members jump {ip}-to-000000
    drop
  }}
  chain {ip}-forward {{
    type filter hook forward priority filter + 5; policy accept;
    {ip} saddr vmap @{ip}-from
    {ip} saddr @{ip}-members goto {ip}-check
    {ip} daddr @{ip}-members goto {ip}-check
    iifname "{CONFINED_BUILD_PREFIX}*" {ip} daddr @{ip}-cluster goto {ip}-check
  }}
}}
"#
        )
    }
}

/// Renders the chain that drops routed packets with a link-local address. Linux routes them back to the link that they came from,
/// and the other chains do not know which project such an address belongs to.
fn link_local_chain(gateway: Ipv4Addr) -> String {
    let gateway = super::bridge::mac(gateway);
    format!(
        "table inet {TABLE} {{
  chain link-local {{
    type filter hook forward priority filter + 4; policy accept;
    ip6 saddr fe80::/10 ether daddr {gateway} drop
    ip6 daddr fe80::/10 ether daddr {gateway} drop
  }}
}}
"
    )
}

/// Renders the chains that only IPv4 needs. `public` masquerades a connection to another project's published port at an address
/// outside the cluster's networks, so that the backend's server accepts it. `names` closes the DNS server to confined builds.
fn ipv4_chains(gateway: Ipv4Addr) -> String {
    format!(
        r#"table inet {TABLE} {{
  chain public {{
    type nat hook postrouting priority srcnat + 5; policy accept;
    ip saddr != @ip-cluster accept
    ct original ip daddr @ip-cluster accept
    ip saddr vmap @ip-from
    ct status dnat ip saddr @ip-members masquerade
    ct status dnat ip daddr @ip-members masquerade
  }}
  chain names {{
    type filter hook input priority filter; policy accept;
    iifname "{CONFINED_BUILD_PREFIX}*" ip daddr {gateway} meta l4proto {{ tcp, udp }} th dport 53 drop
  }}
}}
"#
    )
}
