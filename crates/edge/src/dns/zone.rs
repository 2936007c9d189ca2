//! Looks up names and addresses in the cluster's name table. The only mutable state is the set of round-robin counters.

use super::question::Question;
use api::{Name, assignment::NameTable};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

/// The number of round-robin counters. Names are assigned to counters by hash, so a new name table needs no new counters. It is
/// harmless if two names share a counter.
const ROTATION_COUNTERS: usize = 256;

/// The cluster's DNS zone: its domain, address range and current name table.
pub struct Zone {
    /// The cluster's domain in lower case, without a trailing dot.
    domain: Arc<str>,
    range: Ipv4Net,
    /// The name table, or `None` until the first one has been set.
    names: Option<Arc<NameTable>>,
    /// The name of each address for reverse lookups, built on first use.
    reverse: Arc<OnceLock<HashMap<Ipv4Addr, String>>>,
    rotations: Arc<[AtomicU32; ROTATION_COUNTERS]>,
    /// The subnets of the networks that the querying client is in. `None` stands for the default network.
    client_networks: Vec<Option<Ipv4Net>>,
    /// The stack that the querying client belongs to.
    client_stack: Option<Name>,
}

/// The result of looking up a query in the cluster's zone.
#[derive(Debug, PartialEq, Eq)]
pub enum ZoneLookup<'a> {
    /// The name exists in the zone and has this content.
    Known(Content<'a>),
    /// The name is in the cluster's domain or address range, but does not exist.
    Unknown,
    /// The name belongs to the zone, but no name table has been set yet.
    NotReady,
    /// The name is outside the zone, so the query must be forwarded.
    Elsewhere,
}

/// The data that a name in the zone resolves to.
#[derive(Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// The name is the zone's domain itself, which has only an SOA record.
    Apex,
    /// The name's addresses in table order, and the round-robin offset of the first one to return.
    Addresses(&'a [Ipv4Addr], usize),
    /// The name that a reverse lookup resolves to, without the cluster's domain.
    Pointer(&'a str),
}

impl Zone {
    /// Creates a zone that has no name table yet.
    pub fn new(domain: &str, range: Ipv4Net) -> Self {
        let rotations = Arc::new([const { AtomicU32::new(0) }; ROTATION_COUNTERS]);
        let domain = domain.trim_end_matches('.').to_ascii_lowercase().into();
        Self { domain, range, names: None, reverse: Arc::default(), rotations, client_networks: vec![None], client_stack: None }
    }

    /// Returns a copy of the zone with a new name table. The round-robin counters are shared.
    pub fn with_names(&self, names: Arc<NameTable>) -> Self {
        let rotations = Arc::clone(&self.rotations);
        Self {
            domain: Arc::clone(&self.domain),
            range: self.range,
            names: Some(names),
            reverse: Arc::default(),
            rotations,
            client_networks: vec![None],
            client_stack: None,
        }
    }

    /// Returns the zone as seen by the client at `address`, whose stack and networks determine which addresses it gets.
    pub fn for_client(self: Arc<Self>, address: IpAddr) -> Arc<Self> {
        let IpAddr::V4(address) = address.to_canonical() else { return self };
        if let Some(member) = self.names.as_ref().and_then(|table| table.members.get(&address)) {
            let networks = member.addresses.iter().map(|own| self.network_of(*own)).collect();
            return self.with_client(networks, Some(member.stack.clone()));
        }
        let Some(table) = self.names.as_ref().filter(|names| !names.networks.is_empty()) else { return self };
        // If the client has a DNS name, the client counts as a member of every network in which that name has an address.
        let name = self.reverse.get_or_init(|| reverse_map(table)).get(&address);
        let own = name.and_then(|name| table.names.get(name)).map_or_else(|| vec![address], |own| own.clone());
        let client_networks: Vec<_> = own.iter().map(|own| self.network_of(*own)).collect();
        if client_networks == [None] {
            return self;
        }
        self.with_client(client_networks, None)
    }

    fn with_client(&self, client_networks: Vec<Option<Ipv4Net>>, client_stack: Option<Name>) -> Arc<Self> {
        Arc::new(Self {
            domain: Arc::clone(&self.domain),
            range: self.range,
            names: self.names.clone(),
            reverse: Arc::clone(&self.reverse),
            rotations: Arc::clone(&self.rotations),
            client_networks,
            client_stack,
        })
    }

    /// Returns the subnet of the user-created network that contains an address, if any.
    fn network_of(&self, address: Ipv4Addr) -> Option<Ipv4Net> {
        self.names.as_ref()?.networks.iter().find(|network| network.contains(&address)).copied()
    }

    /// Returns a filter that keeps those of `addresses` that are in one of the client's networks. If no address is, the filter
    /// keeps all of them.
    pub fn address_filter<'a>(&'a self, addresses: &[Ipv4Addr]) -> impl Fn(&Ipv4Addr) -> bool + 'a {
        let is_near = |address: &Ipv4Addr| self.client_networks.contains(&self.network_of(*address));
        let any = addresses.iter().any(is_near);
        move |address| !any || is_near(address)
    }

    /// Returns the cluster's domain in lower case, without a trailing dot.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Looks up the name or reverse address of a query.
    pub fn find(&self, question: &Question<'_>) -> ZoneLookup<'_> {
        let name = &question.name;
        if let Some(addresses) = self.find_in_stack(name) {
            return self.rotate(name, addresses);
        }
        match name.strip_suffix(&*self.domain).map(|rest| (rest, rest.strip_suffix('.'))) {
            Some(("", _)) => return ZoneLookup::Known(Content::Apex),
            Some((_, Some(below))) => return self.find_relative(below),
            _ => {}
        }
        match question.reverse() {
            Some(IpNet::V4(net)) if self.names.iter().flat_map(|table| &table.lans).any(|lan| lan.contains(&net.addr())) => {
                match self.find_net(net) {
                    container @ ZoneLookup::Known(Content::Pointer(_)) => container,
                    _ => ZoneLookup::Elsewhere,
                }
            }
            Some(IpNet::V4(net)) if self.range.contains(&net) || self.network_of(net.addr()).is_some() => self.find_net(net),
            Some(IpNet::V6(net)) => self.find_net6(net),
            _ => self.find_host(name),
        }
    }

    /// Looks up a single-label name as if it were in the cluster's domain. If the cluster has no such name, the query is to be
    /// forwarded.
    pub fn find_single_label(&self, name: &str) -> ZoneLookup<'_> {
        match self.find_relative(name) {
            known @ ZoneLookup::Known(_) => known,
            _ => ZoneLookup::Elsewhere,
        }
    }

    /// Looks up a reverse name for IPv4. A full address resolves to its DNS name. The name of a shorter prefix exists, but has no
    /// records.
    fn find_net(&self, net: Ipv4Net) -> ZoneLookup<'_> {
        if net.prefix_len() == 32 { self.find_address(net.addr()) } else { ZoneLookup::Known(Content::Addresses(&[], 0)) }
    }

    /// Looks up a reverse name for IPv6. The zone covers only the part of an IPv6 subnet that containers use.
    fn find_net6(&self, net: Ipv6Net) -> ZoneLookup<'_> {
        let mut networks = self.names.iter().flat_map(|table| &table.ipv6);
        let Some((_, prefix)) = networks.find(|(range, prefix)| prefix.subnet(**range).contains(&net)) else {
            return ZoneLookup::Elsewhere;
        };
        let address = prefix.ipv4(net.addr()).filter(|_| net.prefix_len() == 128);
        address.map_or(ZoneLookup::Known(Content::Addresses(&[], 0)), |address| self.find_address(address))
    }

    /// Returns the IPv6 address that corresponds to an IPv4 address, if its network has IPv6.
    pub fn ipv6(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        let (range, prefix) = self.names.as_ref()?.ipv6.range(..=Ipv4Net::from(address)).next_back()?;
        range.contains(&address).then(|| prefix.address(address))
    }

    /// Looks up a name outside the cluster's domain. The zone answers for host names that point to the cluster's servers, and for
    /// `NAME.app` if `NAME` exists in the cluster, which is Flockport's naming convention. All other `.app` names are forwarded.
    fn find_host(&self, name: &str) -> ZoneLookup<'_> {
        let Some(table) = &self.names else { return ZoneLookup::Elsewhere };
        match (table.hosts.get(name), name.strip_suffix(".app")) {
            (Some(addresses), _) => ZoneLookup::Known(Content::Addresses(addresses, 0)),
            (None, Some(container)) if table.names.contains_key(container) => self.find_relative(container),
            _ => ZoneLookup::Elsewhere,
        }
    }

    fn find_relative(&self, name: &str) -> ZoneLookup<'_> {
        let Some(table) = &self.names else { return ZoneLookup::NotReady };
        // Accept underscores for hyphens, so that a Docker-style name such as `DB_HOST=my_db` resolves too.
        let plain = name.contains('_').then(|| name.replace('_', "-"));
        let spellings = || std::iter::once(name).chain(plain.as_deref());
        let in_stack = spellings().find_map(|name| self.find_in_stack(name));
        let found = in_stack.or_else(|| spellings().find_map(|name| table.names.get(name)).map(Vec::as_slice));
        found.map_or(ZoneLookup::Unknown, |addresses| self.rotate(name, addresses))
    }

    /// Looks up a name among those of the client's stack. A name without addresses is found too, so that its queries reach neither
    /// a cluster-wide name nor the upstream resolvers.
    fn find_in_stack(&self, name: &str) -> Option<&[Ipv4Addr]> {
        let stack = self.client_stack.as_ref()?;
        self.names.as_ref()?.stacks.get(stack)?.get(name).map(Vec::as_slice)
    }

    /// Returns a name's addresses with its next round-robin offset.
    fn rotate<'a>(&self, name: &str, addresses: &'a [Ipv4Addr]) -> ZoneLookup<'a> {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let turn = self.rotations[hasher.finish() as usize % ROTATION_COUNTERS].fetch_add(1, Ordering::Relaxed);
        ZoneLookup::Known(Content::Addresses(addresses, turn as usize % addresses.len().max(1)))
    }

    fn find_address(&self, address: Ipv4Addr) -> ZoneLookup<'_> {
        let Some(table) = &self.names else { return ZoneLookup::NotReady };
        let names = self.reverse.get_or_init(|| reverse_map(table));
        names.get(&address).map_or(ZoneLookup::Unknown, |name| ZoneLookup::Known(Content::Pointer(name)))
    }
}

/// Maps each address to its most specific name: the one with the fewest addresses, and among those the longest, so `web-3.web`
/// rather than `web`.
fn reverse_map(table: &NameTable) -> HashMap<Ipv4Addr, String> {
    let mut best: HashMap<Ipv4Addr, (usize, &str)> = HashMap::new();
    for (name, addresses) in &table.names {
        for address in addresses {
            let entry = best.entry(*address).or_insert((addresses.len(), name));
            if (addresses.len(), std::cmp::Reverse(name.len())) < (entry.0, std::cmp::Reverse(entry.1.len())) {
                *entry = (addresses.len(), name);
            }
        }
    }
    best.into_iter().map(|(address, (_, name))| (address, name.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a query for the A records of a name.
    fn query(name: &str) -> Vec<u8> {
        [&[0, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..], &crate::dns::reply::encode_name(name), &[0, 1, 0, 1]].concat()
    }

    fn table(entries: &[(&str, &[[u8; 4]])]) -> Arc<NameTable> {
        let names =
            entries.iter().map(|(name, list)| ((*name).to_owned(), list.iter().map(|a| Ipv4Addr::from(*a)).collect::<Vec<_>>()));
        Arc::new(NameTable { names: names.collect(), ..NameTable::default() })
    }

    fn zone() -> Zone {
        let zone = Zone::new("internal", "10.88.0.0/16".parse().unwrap());
        let mut told = NameTable::clone(&table(&[
            ("web", &[[10, 88, 1, 2], [10, 88, 2, 2]]),
            ("web-1.web", &[[10, 88, 1, 2]]),
            ("c1", &[[10, 88, 1, 9]]),
            ("gone", &[]),
        ]));
        told.hosts.insert("blog.example".to_owned(), vec![Ipv4Addr::new(10, 200, 0, 2)]);
        told.hosts.insert("off.example".to_owned(), Vec::new());
        zone.with_names(Arc::new(told))
    }

    #[test]
    fn names_are_found_whatever_their_case_and_only_in_the_domain() {
        let zone = zone();
        let at = |name: &str| match zone.find(&Question::parse(&query(name)).ok().unwrap()) {
            ZoneLookup::Known(Content::Addresses(addresses, _)) => format!("{addresses:?}"),
            other => format!("{other:?}"),
        };
        for (name, place) in [
            ("c1.internal.", "[10.88.1.9]"),
            ("C1.InterNal.", "[10.88.1.9]"),
            ("web-1.web.internal.", "[10.88.1.2]"),
            ("gone.internal.", "[]"),
            ("internal.", "Known(Apex)"),
            ("c2.internal.", "Unknown"),
            ("x.c1.internal.", "Unknown"),
            ("c1.internal.example.", "Elsewhere"),
            ("notinternal.", "Elsewhere"),
            (".", "Elsewhere"),
            ("blog.example.", "[10.200.0.2]"),
            ("Blog.Example.", "[10.200.0.2]"),
            ("off.example.", "[]"),
            ("www.blog.example.", "Elsewhere"),
            ("C1.app.", "[10.88.1.9]"),
            ("web-1.web.app.", "[10.88.1.2]"),
            ("c2.app.", "Elsewhere"),
            ("example.", "Elsewhere"),
            ("2.1.88.10.in-addr.arpa.", "Known(Pointer(\"web-1.web\"))"),
            ("3.1.88.10.in-addr.arpa.", "Unknown"),
            ("1.88.10.in-addr.arpa.", "[]"),
            ("10.in-addr.arpa.", "Elsewhere"),
            ("c1.", "Elsewhere"),
            ("1.0.0.127.in-addr.arpa.", "Elsewhere"),
        ] {
            assert_eq!(at(name), place, "{name}");
        }
    }

    #[test]
    fn a_name_without_dots_is_the_clusters_if_it_has_it() {
        let zone = zone();
        let plain = |name: &str| zone.find_single_label(name);
        assert_eq!(plain("c1"), ZoneLookup::Known(Content::Addresses(&[Ipv4Addr::new(10, 88, 1, 9)], 0)));
        assert_eq!((plain("c2"), plain("web-1")), (ZoneLookup::Elsewhere, ZoneLookup::Elsewhere));
    }

    #[test]
    fn addresses_rotate_round_robin() {
        let zone = zone();
        let bytes = query("web.internal");
        let turn = || match zone.find(&Question::parse(&bytes).ok().unwrap()) {
            ZoneLookup::Known(Content::Addresses(_, turn)) => turn,
            other => panic!("{other:?}"),
        };
        assert_eq!([turn(), turn(), turn(), turn()], [0, 1, 0, 1]);
    }

    #[test]
    fn no_name_is_unknown_before_the_first_table() {
        let zone = Zone::new("internal", "10.88.0.0/16".parse().unwrap());
        assert_eq!(zone.find(&Question::parse(&query("c1.internal")).ok().unwrap()), ZoneLookup::NotReady);
    }
}
