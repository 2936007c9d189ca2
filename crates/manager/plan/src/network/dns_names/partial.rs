//! Partial name tables. In a large cluster, a server gets only the names that its containers have asked for.

use super::{
    index::{ChangedNames, NameIndex},
    instance_name,
};
use crate::network::subsets::Group;
use api::{
    ClusterState, Name, OrdMap,
    assignment::{NameTable, Route, sections::NAMES},
    plan::WorkloadId,
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The product of instances and servers up to which every server gets all names.
const MAX_COPIED_NAMES: usize = 2_000_000;
/// The maximum number of names and addresses that one server may ask for.
const MAX_REQUESTED: usize = 4_096;

/// Whether the cluster is too large for every server to have all names. Once it `was`, it must shrink to half the size, so
/// that a cluster near the limit does not send and withdraw all names again and again.
pub(crate) fn is_too_large(state: &ClusterState, was: bool) -> bool {
    state.index().count().saturating_mul(state.servers.len()) > if was { MAX_COPIED_NAMES / 2 } else { MAX_COPIED_NAMES }
}

/// The names that one server has asked for, with their addresses. Only those that a change affects are resolved again.
#[derive(Clone, Default)]
pub(crate) struct RequestedNames {
    covered: BTreeSet<String>,
    /// The current entries of the covered names and addresses.
    names: OrdMap<String, Vec<Ipv4Addr>>,
}

impl RequestedNames {
    /// Forgets the entries that an update may have changed, and returns whether it concerns any of the server's requests.
    pub fn invalidate(&mut self, changed: &ChangedNames, group: Group) -> bool {
        let differs =
            |key: &&String| key.parse().map_or_else(|_| changed.affects(key, group), |at| changed.addresses.contains(&at));
        let outdated: Vec<String> = self.covered.iter().chain(self.names.keys()).filter(differs).cloned().collect();
        outdated.iter().for_each(|name| drop(self.names.remove(name)));
        !outdated.is_empty()
    }

    /// Reads the requests from the server's report, and resolves those that have no entry.
    pub fn refresh(&mut self, state: &ClusterState, index: &NameIndex, server: &Name, group: Group) {
        let requested = state.reports.get(server).and_then(|report| report.sections.get(NAMES)?.observed.as_array());
        self.covered =
            requested.into_iter().flatten().filter_map(|key| key.as_str()).take(MAX_REQUESTED).map(str::to_owned).collect();
        let unrequested: Vec<String> = self.names.keys().filter(|name| !self.covered.contains(*name)).cloned().collect();
        unrequested.iter().for_each(|name| drop(self.names.remove(name)));
        let entry = |name: String| index.resolve(&name, group).map(|addresses| (name, addresses));
        for key in &self.covered {
            let fresh = match key.parse() {
                Ok(address) => name_at(state, address).and_then(entry).filter(|(_, own)| own.contains(&address)),
                Err(_) if self.names.contains_key(key) => None,
                Err(_) => entry(key.clone()),
            };
            self.names.extend(fresh);
        }
    }
}

/// Returns a table with the requested names and those of `stacks`. It also has the servers of the routes' backends in additional
/// networks, which an agent polls while the manager is down.
pub(crate) fn select(index: &NameIndex, requested: &RequestedNames, stacks: &BTreeSet<Name>, routes: &[Route]) -> NameTable {
    let all = index.common();
    let mut table = NameTable {
        names: requested.names.clone(),
        stacks: stacks.iter().filter_map(|stack| Some((stack.clone(), all.stacks.get(stack)?.clone()))).collect(),
        redirects: stacks.iter().filter_map(|stack| Some((stack.clone(), all.redirects.get(stack)?.clone()))).collect(),
        hosts: all.hosts.clone(),
        domains: all.domains.clone(),
        networks: all.networks.clone(),
        lans: all.lans.clone(),
        internal: all.internal.clone(),
        ipv6: all.ipv6.clone(),
        vservices: all.vservices.clone(),
        covered: Some(requested.covered.clone()),
        ..NameTable::default()
    };
    if !all.lease_servers.is_empty() {
        let listed = table.names.values().chain(table.stacks.values().flat_map(|names| names.values())).flatten();
        let listed = listed.chain(routes.iter().flat_map(|route| &route.targets).map(|one| one.address.ip()));
        table.lease_servers = listed.filter_map(|address| Some((*address, all.lease_servers.get(address)?.clone()))).collect();
    }
    table
}

/// Returns `stacks`, and the stacks that have an instance in one of these networks.
pub(crate) fn with_neighbours(state: &ClusterState, stacks: &BTreeSet<Name>, networks: &BTreeSet<Name>) -> BTreeSet<Name> {
    let members = networks.iter().flat_map(|network| state.last_index.leases(network, ipnet::Ipv4Net::default()));
    let scopes = members.filter_map(|(_, placed)| placed.spec.as_ref()?.template_of(&placed.placement)?.stack.as_ref());
    scopes.map(|scope| &scope.name).chain(stacks).cloned().collect()
}

/// Whether an update may have changed a table that [`select`] returned for `stacks`, apart from the requested names.
pub(crate) fn is_outdated(table: &NameTable, stacks: &BTreeSet<Name>, changed: &ChangedNames) -> bool {
    let has_other_server = || match changed.addresses.len() < table.lease_servers.len() {
        true => changed.addresses.iter().any(|address| table.lease_servers.contains_key(address)),
        false => table.lease_servers.keys().any(|address| changed.addresses.contains(address)),
    };
    changed.common || !changed.stacks.is_disjoint(stacks) || has_other_server()
}

/// Returns the name of the instance, container or job that has an address.
fn name_at(state: &ClusterState, address: Ipv4Addr) -> Option<String> {
    let index = state.index();
    let leased = || index.networks().find_map(|network| Some(index.leases(network, address.into()).last()?.1));
    let has_vip = |job: &&Name| state.jobs.get(*job).and_then(|spec| spec.vip.as_ref()?.address) == Some(address);
    match crate::network::address::instance_at(state, &index, address).or_else(leased) {
        Some(placed) => Some(match &placed.workload {
            WorkloadId::Job(job) => instance_name(job, placed.placement.slot),
            WorkloadId::Container(name) => name.to_string(),
        }),
        None => index.claimants().filter_map(WorkloadId::job).find(has_vip).map(Name::to_string),
    }
}
