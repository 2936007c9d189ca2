//! Separates projects on the default network's bridge. This module does no I/O.
//!
//! A bridge has no connection tracking. A packet for a pod of another project is therefore readdressed to the gateway, which
//! routes it through the rules of [`super::forward`].

use super::{Content, ProjectRules, TABLE};
use crate::{identifiers::address_mac, pods::interfaces::host_link};
use model::{network::isolation::Grantee, project::ProjectId};
use std::{collections::BTreeSet, fmt::Write as _, net::Ipv4Addr};

/// Renders the table of the family `bridge`. A server whose pods are all in the default project has none.
pub(super) fn render(rules: &ProjectRules) -> Content {
    let pods = || rules.filter.pods.iter().filter(|(_, pod)| !pod.project.is_default());
    let projects: BTreeSet<ProjectId> = pods().map(|(_, pod)| pod.project).collect();
    if projects.is_empty() {
        return Content::default();
    }
    let mut table = Content { frame: chains(rules.gateway), ..Content::default() };
    for project in &projects {
        let _ = writeln!(
            table.frame,
            "table bridge {TABLE} {{
  set ports-{project} {{ type ifname; }}
  set macs-{project} {{ type ether_addr; }}
  chain enter-{project} {{ ether saddr != @macs-{project} drop; ether daddr != @macs-{project} goto divert; }}
  chain pass-{project} {{ oifname != @ports-{project} goto cross; }}
}}"
        );
    }
    table.frame.extend(neighbours(rules, &projects));
    for (id, pod) in pods() {
        let (port, project) = (format!("\"{}\"", host_link(*id)), pod.project);
        table.insert("senders", format!("{port} : goto enter-{project}"));
        table.insert("groups", format!("{port} : goto pass-{project}"));
        table.insert(&format!("ports-{project}"), port.clone());
        table.insert("ports", port);
        for address in pod.addresses.iter().filter(|address| rules.subnet.contains(*address)) {
            table.insert(&format!("macs-{project}"), mac(*address));
            table.insert("macs", mac(*address));
        }
    }
    table
}

/// Returns the rules that let the two sides of each grant learn each other's MAC addresses.
fn neighbours(rules: &ProjectRules, local: &BTreeSet<ProjectId>) -> BTreeSet<String> {
    let ports = |side: Grantee| match side {
        Grantee::Project(project) if project.is_default() => Some("!= @ports".to_owned()),
        Grantee::Project(project) => local.contains(&project).then(|| format!("@ports-{project}")),
        Grantee::Any => Some("!= \"lo\"".to_owned()),
        Grantee::Proxy(address) => {
            let found = rules.filter.pods.iter().find(|(_, pod)| pod.addresses.contains(&address));
            found.map(|(id, _)| format!("\"{}\"", host_link(*id)))
        }
    };
    let rule = |from: &str, to: &str| format!("add rule bridge {TABLE} neighbours iifname {from} oifname {to} accept\n");
    let pairs = rules.filter.grants.iter().filter_map(|grant| ports(grant.from).zip(ports(Grantee::Project(grant.to))));
    pairs.flat_map(|(one, other)| [rule(&one, &other), rule(&other, &one)]).collect()
}

/// Renders the fixed chains. `divert` passes unicast packets between projects to the gateway, and `cross` filters all other
/// frames between them. `cross` accepts unicast packets, because `br_netfilter` bridges those that it has translated.
pub(super) fn chains(gateway: Ipv4Addr) -> String {
    let gateway = mac(gateway);
    format!(
        "table bridge {TABLE} {{
  set ports {{ type ifname; }}
  set macs {{ type ether_addr; }}
  map senders {{ type ifname : verdict; }}
  map groups {{ type ifname : verdict; }}
  chain neighbours {{ }}
  chain divert {{
    ether daddr {gateway} accept
    ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 accept
    ether type arp accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    ip6 saddr fe80::/10 drop
    ip6 daddr fe80::/10 drop
    meta pkttype set host ether daddr set {gateway} accept
  }}
  chain enter {{
    type filter hook prerouting priority -250; policy accept;
    iifname vmap @senders
    ether saddr @macs drop
    ether daddr @macs goto divert
  }}
  chain cross {{
    ether type arp jump neighbours
    ether type arp drop
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} jump neighbours
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} drop
    ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 drop
  }}
  chain pass {{
    type filter hook forward priority -250; policy accept;
    iifname vmap @groups
    oifname @ports goto cross
  }}
}}
"
    )
}

pub(super) fn mac(address: Ipv4Addr) -> String {
    address_mac(address).map(|byte| format!("{byte:02x}")).join(":")
}
