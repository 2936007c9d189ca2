//! Follows the addresses of isolation groups, which separate Compose projects in the default network.

use super::resolve::Instance;
use crate::{
    network::{changed_slots::ChangedSlots, subsets::SlotKey},
    workload::Workload,
};
use api::{
    ClusterState, Name,
    network::policies::{FEATURE, Groups, PolicyFilter},
    project::ProjectId,
    spec::{Isolation, NetworkMode},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The isolation groups of one cluster state.
#[derive(Clone, Default)]
pub(crate) struct GroupIndex {
    /// The addresses of each slot that have a group.
    slots: BTreeMap<SlotKey, Vec<(Ipv4Addr, String)>>,
    groups: Groups,
}

impl GroupIndex {
    /// Follows the changed slots, and returns the projects whose servers are affected.
    pub fn update(&mut self, state: &ClusterState, changed: &ChangedSlots) -> BTreeSet<ProjectId> {
        let keys = changed.iter().flat_map(|(id, slots)| slots.iter().map(|slot| (id.clone(), *slot)));
        let all = keys.map(|key| (key.0.name().project(), addresses(state, &key), key));
        let fresh: Vec<_> = all.filter(|(_, own, key)| self.slots.get(key).map_or(&[][..], Vec::as_slice) != own).collect();
        // All removals come first, because an address may have passed from one slot to another.
        for (project, _, key) in &fresh {
            let all = self.groups.entry(*project).or_default();
            for (address, _) in self.slots.remove(key).unwrap_or_default() {
                all.remove(&address);
            }
        }
        let affected = fresh.iter().map(|(project, ..)| *project).collect();
        for (project, own, key) in fresh.into_iter().filter(|(_, own, _)| !own.is_empty()) {
            self.groups.entry(project).or_default().extend(own.iter().cloned());
            self.slots.insert(key, own);
        }
        self.groups.retain(|_, all| !all.is_empty());
        affected
    }

    /// Adds what a server needs. A project with a single group needs no rules.
    pub fn add_to(&self, mut filter: PolicyFilter, state: &ClusterState, server: &Name) -> PolicyFilter {
        let can_enforce = state.servers.get(server).is_some_and(|spec| spec.facts.features.iter().any(|own| own == FEATURE));
        if self.groups.is_empty() || !can_enforce {
            return filter;
        }
        let mut has_several = BTreeMap::new();
        for placed in state.last_index.on(server) {
            let (project, address) = (placed.workload.name().project(), placed.placement.address);
            let Some((all, own)) = self.groups.get(&project).and_then(|all| Some((all, all.get(&address)?))) else { continue };
            if *has_several.entry(project).or_insert_with(|| all.values().any(|other| other != own)) {
                filter.grouped.insert(placed.placement.id, address);
                filter.groups.entry(project).or_insert_with(|| all.clone());
            }
        }
        filter
    }
}

/// Returns the name of an instance's isolation group, such as `stack shop`.
pub(super) fn group_of(Instance { owner, template, .. }: &Instance<'_>) -> Option<String> {
    match (template.isolation.filter(|_| template.network == NetworkMode::Cluster)?, &template.stack) {
        (Isolation::Stack, Some(stack)) => Some(format!("stack {}", stack.name)),
        _ => Some(owner.name().to_string()),
    }
}

fn addresses(state: &ClusterState, (id, slot): &SlotKey) -> Vec<(Ipv4Addr, String)> {
    let Some(workload) = Workload::find(state, id.owner()) else { return Vec::new() };
    let grouped = workload.placements().in_slot(*slot).iter().filter_map(|placement| {
        let instance = Instance::new(state, workload.owner(), placement, workload.template_of(placement)?);
        Some((placement.address, group_of(&instance)?))
    });
    grouped.collect()
}
