//! Selects which of a name's addresses a client gets, at a cost per query that does not grow with a long list.

use super::Zone;
use base::sync::IgnorePoison as _;
use ipnet::Ipv4Net;
use std::{
    collections::HashMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};

/// The number of addresses above which a list is filtered once per name table, instead of once per query.
pub const LONG_LIST: usize = 1024;
/// The maximum number of cached selections. A full cache is emptied.
const CACHED_MAX: usize = 64;

/// The cached selections from the long lists of one name table.
#[derive(Default)]
pub struct Selections(Mutex<HashMap<SelectionKey, Arc<[Ipv4Addr]>>>);

#[derive(PartialEq, Eq, Hash)]
struct SelectionKey {
    /// The list's address in memory. That identifies it, because the table is immutable and lives as long as its cache.
    list: usize,
    client_networks: Vec<Option<Ipv4Net>>,
    needs_ipv6: bool,
    is_in_stack: bool,
}

impl Zone {
    /// Passes the addresses that the client gets to `take` until it returns `false`, in round-robin order from the offset `turn`.
    /// `addresses` must be a list of this zone's table. With `needs_ipv6`, addresses without an IPv6 counterpart are left out.
    pub fn select(&self, addresses: &[Ipv4Addr], turn: usize, needs_ipv6: bool, take: impl FnMut(Ipv4Addr) -> bool) {
        let Some(table) = self.names.as_ref().filter(|table| !needs_ipv6 || !table.ipv6.is_empty()) else { return };
        if table.networks.is_empty() && !needs_ipv6 {
            rotated(addresses, turn).all(take);
        } else if addresses.len() <= LONG_LIST {
            rotated(addresses, turn).filter(self.address_filter(addresses, needs_ipv6)).all(take);
        } else {
            rotated(&self.cached_selection(addresses, needs_ipv6), turn).all(take);
        }
    }

    /// Returns a filter that keeps those of `addresses` that are in one of the client's networks. If no address is, the networks
    /// are ignored. As in Docker, a pod of a stack gets only those of one network, so that a service which binds to its own name
    /// listens where its peers connect.
    fn address_filter<'a>(&'a self, addresses: &[Ipv4Addr], needs_ipv6: bool) -> impl Fn(&Ipv4Addr) -> bool + 'a {
        let is_usable = |address: Ipv4Addr| !needs_ipv6 || self.ipv6(address).is_some();
        let has_name =
            |network: &Option<Ipv4Net>| addresses.iter().any(|one| self.network_of(*one) == *network && is_usable(*one));
        let first = self.member.as_ref().and_then(|_| self.client_networks.iter().position(has_name));
        let networks = first.map_or(&self.client_networks[..], |at| &self.client_networks[at..=at]);
        let is_near = move |address: &Ipv4Addr| networks.contains(&self.network_of(*address));
        let any = addresses.iter().any(is_near);
        move |address| (!any || is_near(address)) && (!needs_ipv6 || self.ipv6(*address).is_some())
    }

    fn cached_selection(&self, addresses: &[Ipv4Addr], needs_ipv6: bool) -> Arc<[Ipv4Addr]> {
        let key = SelectionKey {
            list: addresses.as_ptr().addr(),
            client_networks: self.client_networks.clone(),
            needs_ipv6,
            is_in_stack: self.member.is_some(),
        };
        let mut cache = self.derived.selections.0.lock().ignore_poison();
        if cache.len() >= CACHED_MAX && !cache.contains_key(&key) {
            cache.clear();
        }
        let select = || addresses.iter().copied().filter(self.address_filter(addresses, needs_ipv6)).collect();
        Arc::clone(cache.entry(key).or_insert_with(select))
    }
}

fn rotated(addresses: &[Ipv4Addr], turn: usize) -> impl Iterator<Item = Ipv4Addr> {
    let (before, after) = addresses.split_at(turn % addresses.len().max(1));
    after.iter().chain(before).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{assignment::NameTable, network::ipv6::Prefix};

    /// Returns a table whose names have addresses in the first three or in the first one of the subnets 10.N.0.0/16.
    fn table(networks: u8, has_ipv6: bool) -> Arc<NameTable> {
        let subnet = |n: u8| Ipv4Net::new([10, n, 0, 0].into(), 16).unwrap();
        let mut table = NameTable { networks: (1..=networks).map(subnet).collect(), ..NameTable::default() };
        table.ipv6.extend(has_ipv6.then(|| (subnet(1), Prefix("fd00::/64".parse().unwrap()))));
        for (name, count, subnets) in [("short", 9, 3), ("long", 1500, 3), ("narrow", 1500, 1)] {
            let address = |n: u32| Ipv4Addr::from_bits(0x0a00_0000 + ((n % subnets) << 16) + n + 256);
            table.names.insert(name.to_owned(), (0..count).map(address).collect());
        }
        Arc::new(table)
    }

    #[test]
    fn the_fast_paths_select_what_the_general_filter_does() {
        let mut zone = Arc::new(Zone::new("internal", "10.0.0.0/16".parse().unwrap()));
        for table in [table(0, false), table(0, true), table(3, false), table(3, true)] {
            zone = Arc::new(zone.with_names(Arc::clone(&table)));
            for network in [0, 1, 2, 3, 1] {
                let seen = Arc::clone(&zone).for_client([10, network, 0, 1].into());
                for (addresses, needs_ipv6) in table.names.values().flat_map(|all| [(all, false), (all, true)]) {
                    let general: Vec<_> = addresses.iter().copied().filter(seen.address_filter(addresses, needs_ipv6)).collect();
                    let mut fast = Vec::new();
                    seen.select(addresses, 0, needs_ipv6, |address| {
                        fast.push(address);
                        fast.len() < 600
                    });
                    assert_eq!(fast, general[..general.len().min(600)]);
                }
            }
        }
    }
}
