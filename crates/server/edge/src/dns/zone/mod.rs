//! Looks up names and addresses in the cluster's name table. A lookup advances a round-robin counter and, in a partial table,
//! records that its key is in use.

mod key;
mod projects;
mod reverse;
mod selection;
mod shared_networks;
mod vservices;

use super::question::{Question, Uncovered};
use driver::NameDemand;
use imbl::ordmap::DiffItem;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use model::{
    assignment::{NameTable, StackMember},
    project::ProjectId,
};
use reverse::ReverseIndex;
use selection::{LONG_LIST, Selections};
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

/// The number of round-robin counters. Names are assigned to counters by hash, so a new name table needs no new counters. It is
/// harmless if two names share a counter.
const ROTATION_COUNTERS: usize = 256;
/// 2^32 divided by the golden ratio. Its successive multiples are spread evenly over the range of `u32`.
const GOLDEN_STEP: u32 = 0x9e37_79b9;

/// The cluster's DNS zone: its domain, address range and current name table.
#[derive(Clone)]
pub struct Zone {
    /// The cluster's domain in lower case, without a trailing dot.
    domain: Arc<str>,
    range: Ipv4Net,
    /// The records of the Kubernetes API, which every project resolves.
    api: Arc<model::assignment::vservices::VserviceNames>,
    /// The name table, or `None` until the first one has been set.
    names: Option<Arc<NameTable>>,
    derived: Arc<Derived>,
    demand: Arc<NameDemand>,
    /// All addresses of this server's pods, under each of them. A partial table need not name those pods.
    pods: Arc<HashMap<Ipv4Addr, Vec<Ipv4Addr>>>,
    /// A random offset into long lists of addresses, so that servers do not all answer with the same part.
    long_offset: u32,
    rotations: Arc<[AtomicU32; ROTATION_COUNTERS]>,
    /// The subnets of the networks that the querying client is in. `None` stands for the default network.
    client_networks: Vec<Option<Ipv4Net>>,
    /// The querying client, if it belongs to a stack.
    member: Option<Arc<StackMember>>,
    /// The address of the querying client. It is set only in a cluster with projects.
    client: Ipv4Addr,
}

/// The data that is computed from a name table on first use.
#[derive(Default)]
struct Derived {
    reverse: OnceLock<ReverseIndex>,
    selections: Selections,
    network_names: OnceLock<shared_networks::NetworkNames>,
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
    /// The name table is partial, and does not say whether the name exists.
    Uncovered(Uncovered),
    /// The name is outside the zone, so the query must be forwarded.
    Elsewhere,
}

impl ZoneLookup<'_> {
    /// Converts the result for a name that belongs to the upstream resolvers unless the cluster has it.
    fn or_elsewhere(self) -> Self {
        match self {
            Self::Known(_) => self,
            Self::Uncovered(uncovered) => Self::Uncovered(Uncovered { may_be_external: true, ..uncovered }),
            _ => Self::Elsewhere,
        }
    }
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
        Self {
            domain: domain.trim_end_matches('.').to_ascii_lowercase().into(),
            range,
            api: Arc::new(vservices::api_records(range)),
            names: None,
            derived: Arc::default(),
            demand: Arc::default(),
            pods: Arc::default(),
            long_offset: u32::from_ne_bytes(base::env::random_bytes()),
            rotations: Arc::new([const { AtomicU32::new(0) }; ROTATION_COUNTERS]),
            client_networks: vec![None],
            member: None,
            client: Ipv4Addr::UNSPECIFIED,
        }
    }

    /// Makes the zone record the keys that are in use in `demand`.
    pub fn with_demand(self, demand: Arc<NameDemand>) -> Self {
        Self { demand, ..self }
    }

    pub fn demand(&self) -> &NameDemand {
        &self.demand
    }

    /// Returns a copy of the zone that knows the addresses of each of these pods.
    pub fn with_pods(&self, pods: &[Vec<Ipv4Addr>]) -> Self {
        let pods = pods.iter().flat_map(|own| own.iter().map(move |address| (*address, own.clone())));
        Self { pods: Arc::new(pods.collect()), ..self.clone() }
    }

    /// Returns a copy of the zone with a new name table, at the cost of the names that differ. The counters are shared.
    pub fn with_names(&self, names: Arc<NameTable>) -> Self {
        let old = self.names.clone().unwrap_or_default();
        if names.covered.is_some() {
            for change in old.names.diff(&names.names) {
                let DiffItem::Add(name, _) = change else { continue };
                self.demand.confirm(name);
            }
        }
        let reverse = self.derived.reverse.get().map_or_else(OnceLock::new, |index| index.updated(&old, &names).into());
        Self { names: Some(names), derived: Arc::new(Derived { reverse, ..Derived::default() }), ..self.clone() }
    }

    /// Returns the zone as seen by the client at `address`, whose project, stack and networks determine which addresses it gets.
    pub fn for_client(self: Arc<Self>, address: IpAddr) -> Arc<Self> {
        let IpAddr::V4(address) = address.to_canonical() else { return self };
        let mut zone = self.for_networks_of(address);
        if zone.clients().is_some() {
            Arc::make_mut(&mut zone).client = address;
        }
        zone
    }

    fn for_networks_of(self: Arc<Self>, address: Ipv4Addr) -> Arc<Self> {
        if let Some(member) = self.names.as_ref().and_then(|table| table.members.get(&address)) {
            let networks = member.addresses.iter().map(|own| self.network_of(*own)).collect();
            return self.with_client(networks, Some(Arc::clone(member)));
        }
        let Some(table) = self.names.as_ref().filter(|names| !names.networks.is_empty()) else { return self };
        // If the client has a DNS name, the client counts as a member of every network in which that name has an address.
        let own =
            if table.covered.is_some() { self.pods.get(&address) } else { self.name_of(table, address).map(|(_, own)| own) };
        let networks = own.map_or(std::slice::from_ref(&address), Vec::as_slice).iter().map(|own| self.network_of(*own));
        let networks: Vec<_> = networks.collect();
        if networks == [None] { self } else { self.with_client(networks, None) }
    }

    fn with_client(&self, client_networks: Vec<Option<Ipv4Net>>, member: Option<Arc<StackMember>>) -> Arc<Self> {
        Arc::new(Self { client_networks, member, ..self.clone() })
    }

    /// Whether a client asks from an internal network. A pod that also has another network asks from that one.
    pub fn is_internal(&self, client: IpAddr) -> bool {
        let IpAddr::V4(address) = client.to_canonical() else { return false };
        self.names.iter().flat_map(|table| &table.internal).any(|network| network.contains(&address))
    }

    /// Returns the subnet of the user-created network that contains an address, if any.
    fn network_of(&self, address: Ipv4Addr) -> Option<Ipv4Net> {
        self.names.as_ref()?.networks.iter().find(|network| network.contains(&address)).copied()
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
                if net.prefix_len() == 32 { self.find_address(net.addr()).or_elsewhere() } else { ZoneLookup::Elsewhere }
            }
            Some(IpNet::V4(net)) if self.range.contains(&net) || self.network_of(net.addr()).is_some() => self.find_net(net),
            Some(IpNet::V6(net)) => self.find_net6(net),
            _ => match self.find_in_networks(name).filter(|_| name.contains('.')) {
                Some(addresses) => self.rotate(name, addresses),
                None => self.find_host(name),
            },
        }
    }

    /// Looks up a single-label name as if it were in the cluster's domain. If the cluster has no such name, the query is to be
    /// forwarded.
    pub fn find_single_label(&self, name: &str) -> ZoneLookup<'_> {
        self.find_relative(name).or_elsewhere()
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
        match (self.host_key(name).and_then(|key| table.hosts.get(&*key)), name.strip_suffix(".app")) {
            (Some(addresses), _) => ZoneLookup::Known(Content::Addresses(addresses, 0)),
            (None, Some(container)) => match self.find_key(table, container) {
                Ok(addresses) => self.rotate(container, self.find_in_stack(container).unwrap_or(addresses)),
                Err(missing) => missing.or_elsewhere(),
            },
            _ => ZoneLookup::Elsewhere,
        }
    }

    fn find_relative(&self, name: &str) -> ZoneLookup<'_> {
        let Some(table) = &self.names else { return ZoneLookup::NotReady };
        // Accept underscores for hyphens, so that a Docker-style name such as `DB_HOST=my_db` resolves too.
        let plain = name.contains('_').then(|| name.replace('_', "-"));
        let in_stack = std::iter::once(name).chain(plain.as_deref()).find_map(|name| self.find_in_stack(name));
        match in_stack.map_or_else(|| self.find_key(table, plain.as_deref().unwrap_or(name)), Ok) {
            Ok(addresses) if in_stack.is_none() => self.rotate(name, self.find_nearer(name, addresses).unwrap_or(addresses)),
            Ok(addresses) => self.rotate(name, addresses),
            Err(ZoneLookup::Unknown) => std::iter::once(name)
                .chain(plain.as_deref())
                .find_map(|name| self.find_in_networks(name))
                .map_or(ZoneLookup::Unknown, |found| self.rotate(name, found)),
            Err(missing) => missing,
        }
    }

    /// Returns the addresses of a cluster-wide name, or else whether it is unknown or uncovered.
    fn find_key<'a>(&self, table: &'a NameTable, name: &str) -> Result<&'a [Ipv4Addr], ZoneLookup<'a>> {
        let stored = self.stored_key(name).ok_or(ZoneLookup::Unknown)?;
        let key: &str = &stored;
        let found = table.names.get(key);
        if let Some(covered) = table.covered.as_ref().filter(|_| found.is_some() || key::is_possible(key)) {
            if found.is_none() && !covered.contains(key) {
                return Err(ZoneLookup::Uncovered(Uncovered { key: key.to_owned(), may_be_external: false }));
            }
            self.demand.record_use(key, found.is_some());
        }
        found.map(Vec::as_slice).ok_or(ZoneLookup::Unknown)
    }

    /// Looks up a name among those of the client's stack. A name without addresses is found too, so that its queries reach neither
    /// a cluster-wide name nor the upstream resolvers.
    fn find_in_stack(&self, name: &str) -> Option<&[Ipv4Addr]> {
        let stack = &self.member.as_ref()?.stack;
        self.names.as_ref()?.stacks.get(stack)?.get(name).map(Vec::as_slice)
    }

    /// Replaces the address of another instance of the client's own replica with the client's. A new instance can then bind to its
    /// service's name while the old one still serves.
    pub fn address_for_client(&self, address: Ipv4Addr) -> Ipv4Addr {
        let Some((member, table)) = self.member.as_ref().zip(self.names.as_ref()) else { return address };
        let Some(redirects) = table.redirects.get(&member.stack).filter(|_| !member.addresses.contains(&address)) else {
            return address;
        };
        let target = |from: Ipv4Addr| redirects.get(&from).copied().unwrap_or(from);
        member.addresses.iter().copied().find(|own| target(*own) == target(address)).unwrap_or(address)
    }

    /// Returns a name's addresses with its next round-robin offset. A reply has room for only a part of a long list, so the
    /// offsets into such a list are far apart.
    fn rotate<'a>(&self, name: &str, addresses: &'a [Ipv4Addr]) -> ZoneLookup<'a> {
        if addresses.len() < 2 {
            return ZoneLookup::Known(Content::Addresses(addresses, 0));
        }
        let hash = name.bytes().fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
        let turn = self.rotations[hash % ROTATION_COUNTERS].fetch_add(1, Ordering::Relaxed);
        let offset = if addresses.len() > LONG_LIST {
            let fraction = turn.wrapping_mul(GOLDEN_STEP).wrapping_add(self.long_offset);
            ((u64::from(fraction) * addresses.len() as u64) >> u32::BITS) as usize
        } else {
            turn as usize % addresses.len()
        };
        ZoneLookup::Known(Content::Addresses(addresses, offset))
    }

    fn find_address(&self, address: Ipv4Addr) -> ZoneLookup<'_> {
        let Some(table) = &self.names else { return ZoneLookup::NotReady };
        let found = self.name_of(table, address);
        if let Some(covered) = &table.covered {
            let key = address.to_string();
            // The table may list an uncovered address under its job, and lack the instance's own name.
            if !covered.contains(&key) {
                return ZoneLookup::Uncovered(Uncovered { key, may_be_external: false });
            }
            self.demand.record_use(&key, found.is_some());
        }
        let found = found.filter(|(name, _)| self.may_resolve(ProjectId::of(name.rsplit('.').next().unwrap_or_default())));
        found.map_or(ZoneLookup::Unknown, |(name, _)| ZoneLookup::Known(Content::Pointer(name)))
    }

    fn name_of<'a>(&self, table: &'a NameTable, address: Ipv4Addr) -> Option<(&'a String, &'a Vec<Ipv4Addr>)> {
        self.derived.reverse.get_or_init(|| ReverseIndex::new(table)).find(table, address)
    }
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
