//! Drops what a pod sends to a pod of another isolation group, on the sender's server. This module does no I/O.
//!
//! A connection to a published port passes. If both ends are on one bridge, it is masqueraded, so the bridge never has to let a
//! frame pass between two groups.

use super::{Content, ProjectRules, TABLE, bridge::mac};
use crate::pods::interfaces::host_link;
use model::{InstanceId, project::ProjectId};
use std::{collections::BTreeMap, fmt::Write as _, net::Ipv4Addr};

/// The pods of this server in each group.
type LocalGroups<'a> = BTreeMap<(ProjectId, &'a str), Vec<(InstanceId, Ipv4Addr)>>;

fn local_groups(rules: &ProjectRules) -> LocalGroups<'_> {
    let mut all = LocalGroups::new();
    for (id, address) in &rules.policies.grouped {
        if let Some(group) = rules.policies.group_of(*id) {
            all.entry(group).or_default().push((*id, *address));
        }
    }
    all
}

/// Adds the rules for routed packets to the table of the family `inet`.
pub(super) fn add_forward(table: &mut Content, rules: &ProjectRules) {
    let _ = writeln!(
        table.frame,
        "table inet {TABLE} {{
  map senders-ip {{ type ipv4_addr : verdict; }}
  map senders-ip6 {{ type ipv6_addr : verdict; }}
  chain groups {{
    type filter hook forward priority filter + 7; policy accept;
    ct state established,related accept
    ct status dnat accept
    ip saddr vmap @senders-ip
    ip6 saddr vmap @senders-ip6
  }}
}}"
    );
    let sets = |name: &str| format!("set {name}-ip {{ type ipv4_addr; }}\n  set {name}-ip6 {{ type ipv6_addr; }}");
    let insert = |table: &mut Content, sets: &str, address: Ipv4Addr, rest: &str| {
        table.insert(&format!("{sets}-ip"), format!("{address}{rest}"));
        rules.ipv6(address).into_iter().for_each(|address| table.insert(&format!("{sets}-ip6"), format!("{address}{rest}")));
    };
    for project in rules.policies.groups.keys() {
        let _ = writeln!(table.frame, "table inet {TABLE} {{\n  {}\n}}", sets(&format!("grouped-{project}")));
    }
    let mut chains = BTreeMap::new();
    for (number, ((project, group), pods)) in local_groups(rules).into_iter().enumerate() {
        let (own, all) = (format!("group-{number}"), format!("grouped-{project}"));
        let _ = writeln!(
            table.frame,
            "table inet {TABLE} {{
  {}
  chain {own} {{ ip daddr != @{own}-ip ip daddr @{all}-ip drop; ip6 daddr != @{own}-ip6 ip6 daddr @{all}-ip6 drop; }}
}}",
            sets(&own)
        );
        pods.iter().for_each(|(_, address)| insert(table, "senders", *address, &format!(" : goto {own}")));
        chains.insert((project, group), own);
    }
    for (project, members) in &rules.policies.groups {
        for (address, group) in members {
            insert(table, &format!("grouped-{project}"), *address, "");
            chains.get(&(*project, group.as_str())).into_iter().for_each(|own| insert(table, own, *address, ""));
        }
    }
}

/// Adds the rules for frames between the pods of this server to the table of the family `bridge`. Unicast frames are judged before
/// `br_netfilter` and the rules for projects and policies change their destination.
pub(super) fn add_bridge(table: &mut Content, rules: &ProjectRules) {
    let _ = writeln!(
        table.frame,
        "table bridge {TABLE} {{
  map group-unicasts {{ type ifname : verdict; }}
  map group-multicasts {{ type ifname : verdict; }}
  chain group-unicast {{ type filter hook prerouting priority -260; policy accept; iifname vmap @group-unicasts; }}
  chain group-multicast {{
    type filter hook forward priority -260; policy accept;
    ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 iifname vmap @group-multicasts
  }}
}}"
    );
    let sets = |name: &str| format!("set {name}-macs {{ type ether_addr; }}\n  set {name}-ports {{ type ifname; }}");
    for project in rules.policies.groups.keys() {
        let _ = writeln!(table.frame, "table bridge {TABLE} {{\n  {}\n}}", sets(&format!("grouped-{project}")));
    }
    for (number, ((project, _), pods)) in local_groups(rules).into_iter().enumerate() {
        let (own, all) = (format!("group-{number}"), format!("grouped-{project}"));
        let _ = writeln!(
            table.frame,
            "table bridge {TABLE} {{
  {}
  chain {own}-unicast {{ ether daddr != @{own}-macs ether daddr @{all}-macs drop; }}
  chain {own}-multicast {{ oifname != @{own}-ports oifname @{all}-ports drop; }}
}}",
            sets(&own)
        );
        for (id, address) in pods {
            let port = format!("\"{}\"", host_link(id));
            table.insert("group-unicasts", format!("{port} : goto {own}-unicast"));
            table.insert("group-multicasts", format!("{port} : goto {own}-multicast"));
            for name in [&own, &all] {
                table.insert(&format!("{name}-macs"), mac(address));
                table.insert(&format!("{name}-ports"), port.clone());
            }
        }
    }
}
