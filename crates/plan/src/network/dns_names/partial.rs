//! Partial name tables. In a large cluster, a server gets only the names that its containers have asked for.

use super::{index::ChangedNames, instance_name};
use api::{
    ClusterState, Name,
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

/// Returns the part of `all` that a server has asked for in its report, with the names of `stacks`.
pub(crate) fn select(state: &ClusterState, all: &NameTable, server: &Name, stacks: &BTreeSet<Name>) -> NameTable {
    let requested = state.reports.get(server).and_then(|report| report.sections.get(NAMES)?.observed.as_array());
    let covered: BTreeSet<String> =
        requested.into_iter().flatten().filter_map(|key| key.as_str()).take(MAX_REQUESTED).map(str::to_owned).collect();
    let entry = |key: &String| match key.parse() {
        Ok(address) => all.names.get_key_value(&name_at(state, address)?).filter(|(_, own)| own.contains(&address)),
        Err(_) => all.names.get_key_value(key),
    };
    let mut table = NameTable {
        names: covered.iter().filter_map(entry).map(|(name, own)| (name.clone(), own.clone())).collect(),
        stacks: stacks.iter().filter_map(|stack| Some((stack.clone(), all.stacks.get(stack)?.clone()))).collect(),
        redirects: stacks.iter().filter_map(|stack| Some((stack.clone(), all.redirects.get(stack)?.clone()))).collect(),
        hosts: all.hosts.clone(),
        domains: all.domains.clone(),
        networks: all.networks.clone(),
        lans: all.lans.clone(),
        internal: all.internal.clone(),
        ipv6: all.ipv6.clone(),
        vservices: all.vservices.clone(),
        covered: Some(covered),
        ..NameTable::default()
    };
    if !all.lease_servers.is_empty() {
        let listed = table.names.values().chain(table.stacks.values().flat_map(|names| names.values())).flatten();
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

/// Adds the servers of the routes' backends in additional networks, which an agent polls while the manager is down.
pub(crate) fn with_backends(mut table: NameTable, all: &NameTable, routes: &[Route]) -> NameTable {
    let backends =
        routes.iter().filter(|_| !all.lease_servers.is_empty()).flat_map(|route| &route.targets).map(|one| one.address);
    table.lease_servers.extend(backends.filter_map(|at| Some((*at.ip(), all.lease_servers.get(at.ip())?.clone()))));
    table
}

/// Whether an update may have changed a table that [`select`] returned for `stacks`.
pub(crate) fn is_outdated(table: &NameTable, stacks: &BTreeSet<Name>, changed: &ChangedNames) -> bool {
    let differs = |key: &String| key.parse().map_or_else(|_| changed.names.contains(key), |at| changed.addresses.contains(&at));
    let has_news = !changed.names.is_empty() || !changed.addresses.is_empty();
    changed.common
        || !changed.stacks.is_disjoint(stacks)
        || has_news && table.covered.iter().flatten().chain(table.names.keys()).any(differs)
        || has_news && table.lease_servers.keys().any(|address| changed.addresses.contains(address))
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
