//! Builds the address records for a name in the discovery domain, including any chain of CNAME records. It performs no I/O.
//!
//! The address of a service or node can be a host name. That becomes a CNAME, which is followed here for as long as it stays
//! inside the zone.

use crate::dns::reply::{Owner, Reply, Section, encode_name, kind, matches_type};
use discovery::{Instance, NameMatch, State, has_tag, lookup_name};
use std::{net::IpAddr, sync::Arc};

/// The maximum number of CNAME records in one chain. A longer chain ends without an address.
const ALIASES_MAX: usize = 8;
/// The maximum number of names that are looked up while searching for a CNAME chain that ends at an address.
const LOOKUPS_MAX: usize = 64;

/// The context for answering one DNS query from the discovery state.
pub struct Lookup<'a> {
    pub domain: &'a str,
    pub datacenter: &'a str,
    pub state: &'a State,
    /// The record type that the query asks for.
    pub kind: u16,
    /// The round-robin offset, which selects the instance that comes first in the answer.
    pub rotation: usize,
}

/// A chain of CNAME targets, and the addresses of the last one.
#[derive(Default)]
struct Chain<'a> {
    aliases: Vec<&'a str>,
    addresses: Vec<IpAddr>,
    /// The CNAME targets of the first name in the chain. If a later name has the same targets, the chain has looped back to the
    /// first name under another spelling.
    first_hosts: Vec<&'a str>,
}

impl<'a> Lookup<'a> {
    /// Looks up a host name in the discovery state. Returns `None` if the name is outside the zone.
    pub fn find(&self, host: &str) -> Option<NameMatch<'a>> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        Some(lookup_name(self.state, host.strip_suffix(self.domain)?.strip_suffix('.')?, self.datacenter))
    }

    /// Returns the instances that have the tag, rotated by the round-robin offset.
    pub fn rotated<'t>(
        &self,
        all: &'a [Arc<Instance>],
        tag: Option<&'t str>,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + Clone + use<'a, 't> {
        let (before, after) = all.split_at(self.rotation % all.len().max(1));
        after.iter().chain(before).filter(move |one| tag.is_none_or(|tag| has_tag(one, tag)))
    }

    /// Adds the CNAME and address records of a name to a section of the reply. `owner` is that name, or `None` for the name in
    /// the query.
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

    /// Extends the CNAME chain, and returns whether it ends at an address or outside the zone.
    ///
    /// A name with a CNAME can have no other record, so addresses take precedence over host names. Among several host names, the
    /// first that resolves is used. If none resolves, the first host name is used.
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

    /// Returns the IP addresses and the host names that a lookup result points to.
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
