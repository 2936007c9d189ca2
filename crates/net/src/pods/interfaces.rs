//! What a pod's links are called and to whom they lead, as values. Pure.

use crate::links::routing::{MAIN_TABLE, Path, Policy, PolicyAction};
use api::{
    InstanceId,
    network::dataplane::{LinkIpv6, LinkLan, PodLink},
    spec::{Attachment, NetworkMode},
};
use ipnet::Ipv4Net;
use std::{collections::BTreeSet, net::Ipv4Addr};

/// Links to further networks are numbered with so many bits.
const NUMBER_BITS: u32 = 3;
/// Names of the host's ends of links to further networks begin so.
pub const ADDITIONAL_PREFIX: &str = "rx";

/// In a pod, rule 1000 + n has what comes from the address of link n routed by table 1000 + n.
const PRIORITY_SOURCE: u32 = 1_000;
const SOURCE_TABLES: u32 = 1_000;

/// One link of a pod: its ends, its address, and what is reached by it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodInterface<'a> {
    /// Name of the end here.
    pub host: String,
    /// Name of the end in the pod.
    pub inside: String,
    /// Bridge that the end here is on.
    pub bridge: &'a str,
    /// The pod's address.
    pub address: Ipv4Addr,
    /// Prefix length of its subnet.
    pub prefix: u8,
    /// The bridge's address.
    pub gateway: Ipv4Addr,
    /// What is reached through that.
    pub routes: Vec<Ipv4Net>,
    /// Tells it from the pod's others.
    pub number: u8,
    /// Its IPv6 settings.
    pub ipv6: Option<&'a LinkIpv6>,
    /// It is on a physical LAN, and `bridge` is the server's interface there.
    pub lan: Option<LinkLan>,
}

impl PodInterface<'_> {
    /// Whether it is one to a further network, whose number may have been another's before.
    pub fn is_additional(&self) -> bool {
        self.host.starts_with(ADDITIONAL_PREFIX)
    }

    /// What comes from its address goes out by it, also where another link leads to the world: who was asked from afar answers the way it
    /// was asked. None: it leads there itself.
    pub fn source_rule(&self) -> Option<Policy> {
        let leads_out = self.routes.iter().any(|to| to.prefix_len() == 0);
        let action = PolicyAction::Table(self.table());
        let priority = PRIORITY_SOURCE + u32::from(self.number);
        (!leads_out).then(|| Policy { priority, from: Some(self.address.into()), mark: None, invert: false, action })
    }

    /// Its routes through the gateway, except the default route of the main table.
    pub fn paths(&self) -> BTreeSet<Path> {
        let path = |table, to| Path { table, to, via: self.gateway };
        let main = self.routes.iter().filter(|to| to.prefix_len() > 0).map(|to| path(MAIN_TABLE, *to));
        main.chain(self.source_rule().map(|_| path(self.table(), Ipv4Net::default()))).collect()
    }

    /// The routing table for what comes from its address.
    pub fn table(&self) -> u32 {
        SOURCE_TABLES + u32::from(self.number)
    }
}

/// All links of a pod: that to the cluster's network first, where there is one.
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

/// Every name that an end here of this pod's links can have.
pub fn names(id: InstanceId) -> impl Iterator<Item = String> {
    std::iter::once(host_link(id)).chain((0..=Attachment::MAX_PER_POD as u8).map(move |number| additional_link(id, number)))
}

/// Name of the host's end: `rv` and the id in hex. A name has room for 15 bytes (`IFNAMSIZ`); an id of more than 13 hex
/// digits is written in base 36 behind `rw`, where the greatest takes 13.
pub fn host_link(id: InstanceId) -> String {
    let hex = id.to_string();
    if hex.len() <= 13 { format!("rv{hex}") } else { format!("rw{}", base36(id.0.into())) }
}

/// Name of the host's end of a link to a further network: the id and the link's number as one number in base 36, of which the greatest
/// takes 13 digits too.
fn additional_link(id: InstanceId, number: u8) -> String {
    format!("{ADDITIONAL_PREFIX}{}", base36(u128::from(id.0) << NUMBER_BITS | u128::from(number)))
}

/// The pod a link belongs to.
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
