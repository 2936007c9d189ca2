//! Follows the addresses and rules of projects, and selects those that a server needs for its firewall and its DNS server.

use crate::{network::changed_slots::ChangedSlots, resource::proxy::instances};
use api::{
    ClusterState, OrdMap,
    assignment::Backend,
    network::isolation::{ProjectNetwork, ProjectNetworks},
    plan::WorkloadId,
    project::{DEFAULT, InboundRule, ProjectId},
    resource::{Kind, Spec},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The addresses and rules of all projects.
#[derive(Clone, Default)]
pub(crate) struct ProjectIndex {
    /// The number of a project's slots that have an address. The default project is not counted.
    uses: BTreeMap<(Ipv4Addr, ProjectId), usize>,
    addresses: BTreeMap<ProjectId, OrdMap<Ipv4Addr, bool>>,
    /// Every project, without addresses.
    rules: BTreeMap<ProjectId, ProjectNetwork>,
    /// The projects that share a rule with each project, in either direction.
    partners: BTreeMap<ProjectId, BTreeSet<ProjectId>>,
    /// What every server gets.
    common: ProjectNetworks,
}

impl ProjectIndex {
    /// Follows the changed slots, and returns the projects whose servers are affected.
    pub fn update_addresses(&mut self, old: &ClusterState, new: &ClusterState, changed: &ChangedSlots) -> BTreeSet<ProjectId> {
        let mut differing = BTreeSet::new();
        let isolated = changed.iter().filter(|(workload, _)| !workload.name().project().is_default());
        for (workload, slot) in isolated.flat_map(|(workload, slots)| slots.iter().map(move |slot| (workload, *slot))) {
            let (project, [before, after]) =
                (workload.name().project(), [old, new].map(|state| addresses(state, workload, slot)));
            for address in before.symmetric_difference(&after) {
                self.count(project, *address, after.contains(address));
                differing.insert(project);
            }
        }
        differing.into_iter().flat_map(|project| self.related(project)).collect()
    }

    fn count(&mut self, project: ProjectId, address: Ipv4Addr, is_added: bool) {
        let before = self.uses.remove(&(address, project)).unwrap_or(0);
        let uses = if is_added { before + 1 } else { before.saturating_sub(1) };
        let mut own = self.addresses.remove(&project).unwrap_or_default();
        if uses == 0 {
            own.remove(&address);
        } else {
            own.insert(address, true);
            self.uses.insert((address, project), uses);
        }
        self.addresses.extend((!own.is_empty()).then_some((project, own)));
    }

    /// Reads the rules again, after [`Self::update_addresses`]. Returns whether any server may be affected. `listed` has the
    /// backends that virtual services name by address.
    pub fn update_rules<'a>(&mut self, state: &'a ClusterState, listed: impl Iterator<Item = &'a Backend>) -> bool {
        if !state.projects.has_others() && self.uses.is_empty() {
            return !std::mem::take(self).rules.is_empty();
        }
        let rules = rules(state);
        let is_common = |id: ProjectId, own: &ProjectNetwork| {
            id.is_default()
                || !own.proxies.is_empty()
                || own.inbound.iter().any(|rule| rule.from.is_default() || *rule == InboundRule::ANY)
        };
        let mut common: ProjectNetworks =
            rules.iter().filter(|(id, own)| is_common(**id, own)).map(|(id, own)| (*id, own.clone())).collect();
        // A server may masquerade what it forwards to a backend, so it cannot leave the decision to the backend's server.
        let backends = listed.chain(state.forwards.values().flat_map(|forward| &forward.route.targets));
        for address in backends.map(|target| *target.address.ip()) {
            let Some(project) = self.project_at(address) else { continue };
            let own = common.entry(project).or_insert_with(|| rules.get(&project).cloned().unwrap_or_default());
            own.addresses.insert(address, true);
        }
        if rules == self.rules && common == self.common {
            return false;
        }
        self.partners.clear();
        for (to, own) in &rules {
            for rule in own.inbound.iter().filter(|rule| **rule != InboundRule::ANY) {
                self.partners.entry(*to).or_default().insert(rule.from);
                self.partners.entry(rule.from).or_default().insert(*to);
            }
        }
        (self.rules, self.common) = (rules, common);
        true
    }

    fn project_at(&self, address: Ipv4Addr) -> Option<ProjectId> {
        let ((found, project), _) = self.uses.range((address, ProjectId::DEFAULT)..).next()?;
        (*found == address).then_some(*project)
    }

    /// Returns the projects whose addresses the servers of `project` need. The relation is symmetric.
    ///
    /// An unknown address counts as the default project's. The partners of that project must therefore know each other, or one
    /// that may connect to it would reach one that admits it.
    fn related(&self, project: ProjectId) -> BTreeSet<ProjectId> {
        let mut all = self.partners.get(&project).cloned().unwrap_or_default();
        if all.contains(&ProjectId::DEFAULT) {
            all.extend(self.partners.get(&ProjectId::DEFAULT).into_iter().flatten());
        }
        all.insert(project);
        all.remove(&ProjectId::DEFAULT);
        all
    }

    /// Returns what a server gets that has pods of the `local` projects, and these addresses behind its routes. The lists of
    /// addresses are shared between servers.
    pub fn on(&self, local: &BTreeSet<ProjectId>, backends: &BTreeMap<ProjectId, OrdMap<Ipv4Addr, bool>>) -> ProjectNetworks {
        let mut all = self.common.clone();
        for (project, addresses) in backends {
            let own = all.entry(*project).or_insert_with(|| self.rules.get(project).cloned().unwrap_or_default());
            own.addresses = addresses.clone().union(std::mem::take(&mut own.addresses));
        }
        let needed: BTreeSet<ProjectId> = local.iter().filter(|id| !id.is_default()).flat_map(|id| self.related(*id)).collect();
        for project in needed {
            let addresses = self.addresses.get(&project).cloned().unwrap_or_default();
            all.insert(project, ProjectNetwork { addresses, ..self.rules.get(&project).cloned().unwrap_or_default() });
        }
        all
    }
}

/// Whether the cluster lets all projects connect to each other.
pub fn is_off(state: &ClusterState) -> bool {
    state.cluster.as_ref().is_some_and(|cluster| cluster.open_projects)
}

/// Whether the isolation of projects allows any connection from one to the other.
pub fn admits(state: &ClusterState, from: ProjectId, to: ProjectId) -> bool {
    from == to
        || is_off(state)
        || state.projects.get(to).is_some_and(|to| to.settings.inbound.iter().any(|rule| rule.from == from))
}

/// Returns the addresses of all instances in a slot, including those that are starting or stopping.
fn addresses(state: &ClusterState, workload: &WorkloadId, slot: u32) -> BTreeSet<Ipv4Addr> {
    let placements = state.placements_of(workload.owner()).in_slot(slot).iter();
    placements.flat_map(|one| one.leases.iter().map(|lease| lease.address).chain([one.address])).collect()
}

fn rules(state: &ClusterState) -> BTreeMap<ProjectId, ProjectNetwork> {
    let mut all = BTreeMap::from([(ProjectId::DEFAULT, ProjectNetwork { name: DEFAULT.to_owned(), ..Default::default() })]);
    for project in state.projects.all() {
        let (name, inbound) = (project.name.to_string(), project.settings.inbound.clone());
        all.insert(project.id, ProjectNetwork { name, inbound, ..Default::default() });
    }
    if is_off(state) {
        all.values_mut().for_each(|own| own.inbound = vec![InboundRule::ANY]);
    }
    for record in state.records.of_kind(Kind::Webserver).filter(|record| record.name.project().is_default()) {
        let Spec::Webserver(webserver) = &record.spec else { continue };
        let proxies: Vec<_> =
            webserver.all_servers().iter().filter_map(|server| instances::address(state, record, server)).collect();
        for project in webserver.sites.values().map(|site| site.project).filter(|project| !project.is_default()) {
            all.entry(project).and_modify(|own| own.proxies.extend(&proxies));
        }
    }
    all
}
