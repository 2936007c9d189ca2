//! Derives the names, addresses and routes of a pod's network interfaces. This module does no I/O.

use crate::links::routing::{MAIN_TABLE, Path, Policy, PolicyAction};
use ipnet::Ipv4Net;
use model::{
    InstanceId,
    network::dataplane::{LinkIpv6, LinkLan, PodLink},
    spec::{Attachment, NetworkMode},
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The number of bits that hold the interface's number within its pod, in the name of a link to an additional network.
const NUMBER_BITS: u32 = 3;
/// The name prefix of the host's ends of links to additional networks.
pub const ADDITIONAL_PREFIX: &str = "rx";

/// The base priority and table for source routing in a pod. Rule 1000 + n routes packets from the address of link n by table
/// 1000 + n.
const PRIORITY_SOURCE: u32 = 1_000;
const SOURCE_TABLES: u32 = 1_000;

/// One network interface of a pod: the names of both ends, its address and its routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodInterface<'a> {
    /// The name of the host's end.
    pub host: String,
    /// The name of the pod's end.
    pub inside: String,
    /// The bridge that the host's end is attached to.
    pub bridge: &'a str,
    /// The pod's address.
    pub address: Ipv4Addr,
    /// The prefix length of the pod's subnet.
    pub prefix: u8,
    /// The bridge's address.
    pub gateway: Ipv4Addr,
    /// The subnets that are routed through the gateway.
    pub routes: Vec<Ipv4Net>,
    /// The interface's number, which is unique within the pod.
    pub number: u8,
    /// The interface's IPv6 settings, if its network has IPv6.
    pub ipv6: Option<&'a LinkIpv6>,
    /// Set if the interface is on a physical LAN. `bridge` then names the server's interface on that LAN.
    pub lan: Option<LinkLan>,
}

impl PodInterface<'_> {
    /// Whether the interface belongs to an additional network. If so, the pod may have used the same interface number for another
    /// network before.
    pub fn is_additional(&self) -> bool {
        self.host.starts_with(ADDITIONAL_PREFIX)
    }

    /// Returns the policy rule that routes packets from this interface's address through it, so that replies leave the way their
    /// requests came. Returns `None` if the interface has the default route itself.
    pub fn source_rule(&self) -> Option<Policy> {
        let leads_out = self.routes.iter().any(|to| to.prefix_len() == 0);
        let action = PolicyAction::Table(self.table());
        let priority = PRIORITY_SOURCE + u32::from(self.number);
        (!leads_out).then(|| Policy { priority, from: Some(self.address.into()), mark: None, invert: false, action })
    }

    /// Returns the interface's routes through its gateway, except the default route of the main table.
    pub fn paths(&self) -> BTreeSet<Path> {
        let path = |table, to| Path { table, to, via: self.gateway };
        let main = self.routes.iter().filter(|to| to.prefix_len() > 0).map(|to| path(MAIN_TABLE, *to));
        main.chain(self.source_rule().map(|_| path(self.table(), Ipv4Net::default()))).collect()
    }

    /// Returns the routing table for packets from this interface's address.
    pub fn table(&self) -> u32 {
        SOURCE_TABLES + u32::from(self.number)
    }
}

/// Returns all interfaces of a pod. The one on the default network comes first, if there is one.
pub fn pod_interfaces(pod: &PodLink) -> Vec<PodInterface<'_>> {
    let first = (pod.network == NetworkMode::Cluster).then(|| PodInterface {
        host: host_link(pod.id),
        inside: "eth0".to_owned(),
        bridge: &pod.bridge,
        address: pod.address,
        prefix: pod.prefix,
        gateway: pod.gateway,
        routes: vec![Ipv4Net::default()],
        number: 0,
        ipv6: pod.ipv6.as_ref(),
        lan: None,
    });
    let further = pod.further.iter().map(|link| PodInterface {
        host: additional_link(pod.id, link.number),
        inside: format!("eth{}", link.number),
        bridge: &link.bridge,
        address: link.address,
        prefix: link.prefix,
        gateway: link.gateway,
        routes: link.routes.clone(),
        number: link.number,
        ipv6: link.ipv6.as_ref(),
        lan: link.lan,
    });
    first.into_iter().chain(further).collect()
}

/// Returns every name that the host's end of one of this pod's links can have.
pub fn names(id: InstanceId) -> impl Iterator<Item = String> {
    std::iter::once(host_link(id)).chain((0..=Attachment::MAX_PER_POD as u8).map(move |number| additional_link(id, number)))
}

/// Returns the name of the host's end of a pod's link to the default network: `rv` and the id in hex. A name can have 15 bytes
/// (`IFNAMSIZ`). An id with more than 13 hex digits is therefore written as `rw` and base 36, which needs at most 13 digits.
pub fn host_link(id: InstanceId) -> String {
    let hex = id.to_string();
    if hex.len() <= 13 { format!("rv{hex}") } else { format!("rw{}", base36(id.0.into())) }
}

/// Returns the name of the host's end of a link to an additional network. The id and the link's number are combined into one base
/// 36 number, which also needs at most 13 digits.
fn additional_link(id: InstanceId, number: u8) -> String {
    format!("{ADDITIONAL_PREFIX}{}", base36(u128::from(id.0) << NUMBER_BITS | u128::from(number)))
}

/// Parses the pod's id from the name of the host's end of a link.
pub fn parse_host_link(name: &str) -> Option<InstanceId> {
    let id = match name.split_at_checked(2)? {
        ("rv", hex) => InstanceId(u64::from_str_radix(hex, 16).ok()?),
        ("rw", text) => InstanceId(u64::from_str_radix(text, 36).ok()?),
        (ADDITIONAL_PREFIX, text) => InstanceId(u64::try_from(u128::from_str_radix(text, 36).ok()? >> NUMBER_BITS).ok()?),
        _ => return None,
    };
    names(id).any(|own| own == name).then_some(id)
}

fn base36(mut number: u128) -> String {
    let mut digits = Vec::new();
    while number > 0 {
        digits.push(char::from_digit((number % 36) as u32, 36).unwrap_or('0'));
        number /= 36;
    }
    digits.iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn link_names_fit_and_identify_the_pod() {
        for (id, name) in [(0, "rv0"), (0x1a2b, "rv1a2b"), ((1 << 52) - 1, "rvfffffffffffff"), (u64::MAX, "rw3w5e11264sgsf")] {
            assert_eq!(host_link(InstanceId(id)), name);
        }
        for foreign in ["rv", "rvx", "rv01", "rw1", "rx", "rx01", "rn1", "roost0", "eth0", "r", "rvFF", "rv+1"] {
            assert_eq!(parse_host_link(foreign), None, "{foreign}");
        }
    }

    proptest! {
        #[test]
        fn every_link_of_every_id_has_a_name_of_its_own(id: u64) {
            let all: std::collections::BTreeSet<String> = names(InstanceId(id)).collect();
            prop_assert_eq!(all.len(), Attachment::MAX_PER_POD + 2);
            for name in all {
                prop_assert!(name.len() <= 15, "{}", name);
                prop_assert_eq!(parse_host_link(&name), Some(InstanceId(id)));
            }
        }
    }
}
