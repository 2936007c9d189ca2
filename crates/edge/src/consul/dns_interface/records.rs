//! The address records of a name, with the aliases that lead to them. Pure.
//!
//! The address of a service or a node can be a host name. That makes it an alias, which is followed here while it stays in the zone.

use crate::dns::reply::{Owner, Reply, Section, encode_name, kind, matches_type};
use discovery::{Instance, NameMatch, State, has_tag, lookup_name};
use std::{net::IpAddr, sync::Arc};

/// Aliases in one chain. A longer chain ends without an address.
const ALIASES_MAX: usize = 8;
/// Names that are looked up for one chain, in the search for an alias that leads to an address.
const LOOKUPS_MAX: usize = 64;

/// One question, and the state that answers it.
pub struct Lookup<'a> {
    pub domain: &'a str,
    pub datacenter: &'a str,
    pub state: &'a State,
    /// The type of the records that are asked for.
    pub kind: u16,
    /// Rotates the instances, so that each is first in turn.
    pub rotation: usize,
}

/// The aliases that a name leads through, and the addresses of the last one.
#[derive(Default)]
struct Chain<'a> {
    aliases: Vec<&'a str>,
    addresses: Vec<IpAddr>,
    /// The aliases of the first name. They identify it when a chain returns to it under another spelling.
    first_hosts: Vec<&'a str>,
}

impl<'a> Lookup<'a> {
    /// What a host name means here. None: it is outside of the zone.
    pub fn find(&self, host: &str) -> Option<NameMatch<'a>> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        Some(lookup_name(self.state, host.strip_suffix(self.domain)?.strip_suffix('.')?, self.datacenter))
    }

    /// The instances that have the tag, beginning with the one whose turn it is.
    pub fn rotated<'t>(
        &self,
        all: &'a [Arc<Instance>],
        tag: Option<&'t str>,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + Clone + use<'a, 't> {
        let (before, after) = all.split_at(self.rotation % all.len().max(1));
        after.iter().chain(before).filter(move |one| tag.is_none_or(|tag| has_tag(one, tag)))
    }

    /// Adds the records of a name to a section. `owner` is that name, or none for the name in the question.
    pub fn add_addresses(&self, reply: &mut Reply, section: Section, owner: Option<&'a str>, found: &NameMatch<'a>) {
        let (mut chain, mut budget) = (Chain::default(), LOOKUPS_MAX);
        self.follow(found, &mut chain, &mut budget);
        let mut owner = owner;
        for alias in chain.aliases {
            reply.add(section, owner.map_or(Owner::Question, Owner::Name), kind::CNAME, &encode_name(alias));
            owner = Some(alias);
            if self.kind == kind::CNAME {
                return;
            }
        }
        let is_wanted = |address: &IpAddr| {
            matches!(section, Section::Additional)
                || matches_type(self.kind, if address.is_ipv4() { kind::A } else { kind::AAAA })
        };
        for address in chain.addresses.into_iter().filter(is_wanted) {
            reply.add_address(section, owner.map_or(Owner::Question, Owner::Name), address);
        }
    }

    /// Extends the chain, and returns whether it ends at an address or outside of the zone.
    ///
    /// A name with an alias can have no other record, so addresses come before aliases. Among several aliases, the first that leads
    /// somewhere is taken. When none does, the chain shows the first of them.
    fn follow(&self, found: &NameMatch<'a>, chain: &mut Chain<'a>, budget: &mut usize) -> bool {
        let (addresses, hosts) = self.targets(found);
        if !addresses.is_empty() {
            chain.addresses = addresses;
            return true;
        }
        let depth = chain.aliases.len();
        if depth == 0 {
            chain.first_hosts.clone_from(&hosts);
        } else if chain.first_hosts == hosts {
            return false;
        }
        for &host in &hosts {
            let is_loop = chain.aliases.iter().any(|seen| seen.eq_ignore_ascii_case(host));
            if is_loop || depth >= ALIASES_MAX || *budget == 0 {
                continue;
            }
            *budget -= 1;
            chain.aliases.push(host);
            if self.find(host).is_none_or(|next| self.follow(&next, chain, budget)) {
                return true;
            }
            chain.aliases.truncate(depth);
        }
        chain.aliases.extend(hosts.first().filter(|_| depth == 0));
        false
    }

    /// The IP addresses and the host names that a name stands for.
    fn targets(&self, found: &NameMatch<'a>) -> (Vec<IpAddr>, Vec<&'a str>) {
        match *found {
            NameMatch::Unknown | NameMatch::Empty => (Vec::new(), Vec::new()),
            NameMatch::Address(address) => (vec![address], Vec::new()),
            NameMatch::Node(node) => match node.address.parse() {
                Ok(address) => (vec![address], Vec::new()),
                Err(_) => (Vec::new(), vec![node.address.as_str()]),
            },
            NameMatch::Instances(all, ref tag) => {
                let instances = self.rotated(all, tag.as_deref());
                let hosts = instances.clone().filter(|one| one.ip.is_none()).map(|one| one.address());
                (instances.filter_map(|one| one.ip).collect(), hosts.collect())
            }
        }
    }
}
