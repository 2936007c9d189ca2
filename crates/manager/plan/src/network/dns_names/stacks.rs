//! The names that the pods of a stack have for each other.

use super::{address, routable_by_slot};
use crate::{
    network::{compose::container_name, kept_addresses::in_use},
    planner::cluster_view::{ClusterView, ObservedState},
    resource::network::by_name,
    workload::Workload,
};
use api::{
    Name,
    assignment::StackRedirects,
    plan::{Lease, Owner, Placement, Wanted},
    spec::StackScope,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The addresses that one name of a stack may resolve to.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Candidates {
    ready: BTreeSet<Ipv4Addr>,
    /// The addresses of instances that are meant to run but are not ready. Programs resolve their own name, or that of a peer,
    /// before it is healthy, so these are used while no instance is ready.
    unready: BTreeSet<Ipv4Addr>,
}

/// One workload's part of the names of its stack.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct StackNames {
    pub stacks: BTreeMap<Name, BTreeMap<String, Candidates>>,
    /// The server of each address in an additional network that a name may resolve to.
    pub lease_servers: BTreeMap<Ipv4Addr, Name>,
    /// The addresses that the workload keeps but does not serve at, each with the one that takes its place.
    pub redirects: StackRedirects,
}

impl StackNames {
    /// Adds the names of a workload in a stack. They are listed even if the workload has no instance.
    pub fn add_workload(&mut self, view: &ClusterView<'_>, workload: Workload<'_>, current: &StackScope) {
        self.add(current, "", false, &[]);
        self.add_network_names(workload, current, false, &[]);
        let ready = routable_by_slot(view, workload.placements());
        let redirects = redirects(view, workload, &ready);
        self.redirects.extend((!redirects.is_empty()).then(|| (current.name.clone(), redirects)));
        for placement in workload.placements() {
            let Some(template) = workload.template_of(placement) else { continue };
            let Some(address) = address(view.state, template, placement) else { continue };
            let is_ready = ready.get(&placement.slot).is_some_and(|one| one.id == placement.id);
            if !is_ready && !is_expected(view, workload, placement) {
                continue;
            }
            // An instance that was started before its job joined the stack has no names of its own.
            let scope = template.stack.as_ref().unwrap_or(current);
            let own: Vec<Ipv4Addr> = placement.leases.iter().map(|lease| lease.address).chain([address]).collect();
            self.lease_servers.extend(placement.leases.iter().map(|lease| (lease.address, placement.server.clone())));
            if let Some(name) = container_name(template, placement.slot).filter(|_| !scope.names.is_empty()) {
                self.add(&StackScope { name: scope.name.clone(), names: vec![name] }, "", is_ready, &own);
            }
            self.add_network_names(workload, scope, is_ready, &placement.leases);
            match workload.vip() {
                Some(vip) => {
                    self.add(scope, "", is_ready, if is_ready { std::slice::from_ref(&vip) } else { &own });
                    self.add(scope, "tasks.", is_ready, &own);
                }
                None => self.add(scope, "", is_ready, &own),
            }
        }
    }

    /// Adds the name and the aliases that a standalone container has in each of its additional networks.
    fn add_network_names(&mut self, workload: Workload<'_>, scope: &StackScope, is_ready: bool, leases: &[Lease]) {
        let Owner::Container(name) = workload.owner() else { return };
        for attachment in &workload.template().attachments {
            let names = attachment.aliases.iter().chain([name]).map(|name| name.local().to_owned()).collect();
            let address = leases.iter().find(|lease| lease.network == attachment.network).map(|lease| lease.address);
            self.add(&StackScope { name: scope.name.clone(), names }, "", is_ready, address.as_slice());
        }
    }

    fn add(&mut self, scope: &StackScope, prefix: &str, is_ready: bool, addresses: &[Ipv4Addr]) {
        let names = self.stacks.entry(scope.name.clone()).or_default();
        for name in &scope.names {
            let Candidates { ready, unready } = names.entry(format!("{prefix}{}", name.to_ascii_lowercase())).or_default();
            let candidates = if is_ready { ready } else { unready };
            candidates.extend(addresses);
        }
    }
}

/// Returns where the addresses that a job keeps lead: to the slot's ready instance, or else to its newest one, or else to another
/// slot. The target is in the same network if the instance still is.
fn redirects(view: &ClusterView<'_>, workload: Workload<'_>, ready: &BTreeMap<u32, &Placement>) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
    let Owner::Job(job) = workload.owner() else { return BTreeMap::new() };
    let Some(plan) = view.state.job_plans.get(job) else { return BTreeMap::new() };
    let target = |from: Ipv4Addr, slot: u32| {
        let newest = || plan.placements.iter().rfind(|one| one.slot == slot && is_expected(view, workload, one));
        let other = || ready.values().nth(slot as usize % ready.len().max(1)).copied();
        let placement = ready.get(&slot).copied().or_else(newest).or_else(other)?;
        let has_address =
            |name: &Name| by_name(view.state, name).and_then(|own| own.subnet).is_some_and(|own| own.contains(&from));
        let leased = placement.leases.iter().find(|lease| has_address(&lease.network)).map(|lease| lease.address);
        leased.or_else(|| in_use(workload.template_of(placement)?, placement).next()).filter(|to| *to != from)
    };
    plan.addresses.iter().filter_map(|(from, slot)| Some((*from, target(*from, *slot)?))).collect()
}

/// Merges the parts that workloads have in the names of a stack. Returns `None` if none has a part.
pub(super) fn resolve<'a>(stack: &Name, parts: impl Iterator<Item = &'a StackNames>) -> Option<BTreeMap<String, Vec<Ipv4Addr>>> {
    let mut parts = parts.filter_map(|part| part.stacks.get(stack));
    let mut all = parts.next()?.clone();
    for (name, candidates) in parts.flatten() {
        let merged = all.entry(name.clone()).or_default();
        merged.ready.extend(&candidates.ready);
        merged.unready.extend(&candidates.unready);
    }
    let choose = |Candidates { ready, unready }| Vec::from_iter(if ready.is_empty() { unready } else { ready });
    Some(all.into_iter().map(|(name, candidates)| (name, choose(candidates))).collect())
}

/// Whether an instance is meant to run on a server that can run it, and has not completed.
fn is_expected(view: &ClusterView<'_>, workload: Workload<'_>, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run
        && !workload.is_powered_off()
        && !workload.is_predecessor(placement)
        && !matches!(view.observe(placement), ObservedState::NoServer | ObservedState::Lost | ObservedState::Completed)
}
