//! Leaves the backends behind broken paths out of a server's routes and DNS answers. It does no I/O.
//!
//! *Invariant:* a route or a name never loses its last backend in a network, so a wrong verdict cannot cause an outage.

use super::select::Path;
use ipnet::Ipv4Net;
use model::{
    Name,
    assignment::{Assignment, NameTable, Route},
    network::{dataplane::Uplink, paths::Transport},
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The addresses that this server does not reach properly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoided {
    subnets: BTreeSet<Ipv4Net>,
    /// The servers to which VXLAN is broken. All VXLAN networks use the same port.
    tunnels: BTreeSet<Name>,
}

impl Avoided {
    pub fn behind(broken: &[&Path]) -> Self {
        let tunnels = broken.iter().filter(|path| path.transport == Transport::Tunnel).map(|path| path.peer.clone());
        Self { subnets: broken.iter().map(|path| path.subnet).collect(), tunnels: tunnels.collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.subnets.is_empty()
    }

    /// Returns the routes without the avoided backends, or `None` if that changes nothing.
    pub fn filter_routes(&self, assignment: &Assignment, routes: &[Route]) -> Option<Vec<Route>> {
        if self.is_empty() {
            return None;
        }
        let mut filtered: Option<Vec<Route>> = None;
        for (at, route) in routes.iter().enumerate() {
            if let Some(usable) = self.usable(assignment, &route.targets, |target| *target.address.ip()) {
                filtered.get_or_insert_with(|| routes.to_vec())[at].targets = usable;
            }
        }
        filtered
    }

    /// Removes the avoided addresses from the names of jobs and stacks.
    pub fn filter_names(&self, assignment: &Assignment, table: &mut NameTable) {
        if self.is_empty() {
            return;
        }
        for (name, addresses) in &table.names.clone() {
            if let Some(usable) = self.usable(assignment, addresses, |address| *address) {
                table.names.insert(name.clone(), usable);
            }
        }
        for addresses in table.stacks.values_mut().flat_map(|names| names.values_mut()) {
            if let Some(usable) = self.usable(assignment, addresses, |address| *address) {
                *addresses = usable;
            }
        }
    }

    /// Returns the backends to use, or `None` if they are all of them.
    fn usable<T: Copy>(&self, assignment: &Assignment, all: &[T], address: fn(&T) -> Ipv4Addr) -> Option<Vec<T>> {
        let is_avoided = |one: &T| self.contains(assignment, address(one));
        if all.len() < 2 || !all.iter().any(is_avoided) {
            return None;
        }
        let network = |one: &T| assignment.names.networks.iter().position(|range| range.contains(&address(one)));
        let served: BTreeSet<Option<usize>> = all.iter().filter(|one| !is_avoided(one)).map(network).collect();
        let usable: Vec<T> = all.iter().copied().filter(|one| !(is_avoided(one) && served.contains(&network(one)))).collect();
        (usable.len() < all.len()).then_some(usable)
    }

    fn contains(&self, assignment: &Assignment, address: Ipv4Addr) -> bool {
        let is_behind_tunnel = || {
            let mut segments = assignment.networks.values();
            assignment.names.lease_servers.get(&address).is_some_and(|server| self.tunnels.contains(server))
                && segments.any(|one| matches!(one.beyond, Uplink::Tunnel { .. }) && one.range.contains(&address))
        };
        self.subnets.iter().any(|subnet| subnet.contains(&address)) || is_behind_tunnel()
    }
}
