//! Resolves policies to addresses, and selects those that a server needs.

pub(crate) mod explain;
pub(crate) mod groups;
mod resolve;

use api::{
    ClusterState, Name,
    network::policies::{FEATURE, PolicyFilter, ResolvedPolicy, SelectedPod},
    project::{ProjectId, ProjectScope},
    resource::{
        Kind, Policy, Spec,
        vservice::{INSTANCE_LABEL, JOB_LABEL},
    },
    spec::PodTemplate,
};
use resolve::{Direction, Instance, ProjectLabels, Resolver, project_labels};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// All policies of one cluster state.
#[derive(Clone, Default)]
pub(crate) struct PolicyIndex {
    labels: ProjectLabels,
    entries: BTreeMap<Name, Entry>,
}

#[derive(Clone)]
struct Entry {
    resolved: Arc<ResolvedPolicy>,
    /// The projects whose instances the result depends on.
    inputs: BTreeSet<ProjectId>,
}

impl PolicyIndex {
    /// Follows a change between two states whose `last_index` is current. Returns the projects whose servers are affected.
    pub fn update(&mut self, old: &ClusterState, new: &ClusterState) -> BTreeSet<ProjectId> {
        let mut affected = BTreeSet::new();
        if new.records.of_kind(Kind::Policy).next().is_none() {
            *self = Self::default();
            return affected;
        }
        let (has_new_records, mut has_new_projects) = (!old.records.is_same(&new.records), !old.projects.is_same(&new.projects));
        has_new_projects |= super::isolation::is_off(old) != super::isolation::is_off(new);
        if has_new_records || has_new_projects || !old.metadata.ptr_eq(&new.metadata) {
            has_new_projects |= std::mem::replace(&mut self.labels, project_labels(new)) != self.labels;
            self.entries.retain(|name, _| new.records.get(Kind::Policy, name).is_some());
        }
        let changed: BTreeSet<ProjectId> =
            old.last_index.changed_workloads(&new.last_index).iter().map(|workload| workload.name().project()).collect();
        if !has_new_records && !has_new_projects && changed.is_empty() {
            return affected;
        }
        for (name, spec) in Policy::in_scope(&new.records, ProjectScope::All) {
            let known = self.entries.get(name);
            let is_same = !has_new_projects && old.records.get(Kind::Policy, name) == new.records.get(Kind::Policy, name);
            if is_same && known.is_some_and(|known| known.inputs.is_disjoint(&changed)) {
                continue;
            }
            let mut resolver = Resolver { state: new, labels: &self.labels, project: name.project(), inputs: BTreeSet::new() };
            let fresh = Arc::new(resolver.resolve(spec));
            let kept = known.map(|known| Arc::clone(&known.resolved)).filter(|kept| *kept == fresh);
            affected.extend(kept.is_none().then_some(name.project()));
            self.entries.insert(name.clone(), Entry { resolved: kept.unwrap_or(fresh), inputs: resolver.inputs });
        }
        affected
    }

    /// Returns what a server gets. The resolved policies are shared between servers.
    pub fn on(&self, state: &ClusterState, server: &Name) -> PolicyFilter {
        let mut filter = PolicyFilter::default();
        if self.entries.is_empty() {
            return filter;
        }
        for placed in state.last_index.on(server) {
            let Some(template) = placed.spec.as_ref().and_then(|spec| spec.template_of(&placed.placement)) else { continue };
            let instance = Instance::new(state, placed.workload.owner(), &placed.placement, template);
            let own = candidates(state, placed.workload.name(), template).filter(|(_, spec)| instance.matches(&spec.selector));
            for (name, entry) in own.filter_map(|(name, _)| self.entries.get_key_value(name)) {
                let pod = || SelectedPod { addresses: instance.addresses(), policies: BTreeSet::new() };
                filter.pods.entry(placed.placement.id).or_insert_with(pod).policies.insert(name.clone());
                filter.policies.insert(name.clone(), Arc::clone(&entry.resolved));
            }
        }
        filter
    }
}

/// Returns the policies that select a workload's instances, ignoring requirements on an instance's name and changed labels. The containers of
/// resources are never selected, because a resource decides itself where it can be reached.
fn candidates<'a>(
    state: &'a ClusterState,
    workload: &'a Name,
    template: &'a PodTemplate,
) -> impl Iterator<Item = (&'a Name, &'a Policy)> {
    let is_relabelled = state.jobs.get(workload).is_some_and(|job| !job.relabelled.is_empty());
    Policy::in_scope(&state.records, ProjectScope::One(workload.project())).filter(move |(_, spec)| {
        let mut required = spec.selector.0.iter().filter(|one| one.key != INSTANCE_LABEL && one.key != JOB_LABEL);
        (is_relabelled || required.all(|one| one.accepts(template.labels.get(&one.key).map(String::as_str))))
            && resolve::has_own_addresses(template)
            && !state.owners.contains_key(workload)
    })
}

/// Whether a workload's instances need a server that enforces policies.
pub(crate) fn may_select(state: &ClusterState, workload: &Name, template: &PodTemplate) -> bool {
    candidates(state, workload, template).next().is_some()
}

/// Returns a sentence for each way in which a policy has less effect than it states. Other resources have none.
pub fn warnings(state: &ClusterState, name: &Name, spec: &Spec) -> Vec<String> {
    let Spec::Policy(spec) = spec else { return Vec::new() };
    let (project, labels) = (name.project(), project_labels(state));
    let is_closed = |direction: Direction| {
        let peers = direction.rules(spec).into_iter().flatten().flat_map(|rule| &rule.peers);
        peers
            .filter_map(|peer| peer.projects.as_ref())
            .any(|selector| labels.iter().any(|(other, own)| selector.matches(own) && !direction.is_open(state, project, *other)))
    };
    let checks = [
        (
            is_closed(Direction::Ingress) || is_closed(Direction::Egress),
            "the policy selects a project that is isolated from this one, and does not lift that isolation: see `roost project isolation`",
        ),
        (
            state.servers.values().any(|server| !server.facts.features.iter().any(|own| own == FEATURE)),
            "a server cannot enforce policies (older release, or no nftables for bridges), so instances already on it are not limited",
        ),
    ];
    checks.into_iter().filter(|(applies, _)| *applies).map(|(_, message)| message.to_owned()).collect()
}
