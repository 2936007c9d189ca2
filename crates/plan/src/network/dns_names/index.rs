//! Keeps the name table up to date by replacing the records of the workloads that have changed.

use super::{forwarded_domains, host_names, instance_name, stacks, vservices::VserviceIndex, workload::WorkloadNames};
use crate::{planner::cluster_view::ClusterView, resource::network, workload::Workload};
use api::{ClusterState, Name, assignment::NameTable, plan::WorkloadId, primitives::diff::changed_items};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    net::Ipv4Addr,
    sync::Arc,
};

/// The name table, with the part that each workload has in it.
#[derive(Clone, Default)]
pub(crate) struct NameIndex {
    table: Arc<NameTable>,
    workloads: BTreeMap<WorkloadId, WorkloadNames>,
    aliases: Contributors<Name>,
    stacks: Contributors<Name>,
    leases: Contributors<Ipv4Addr>,
    vservices: VserviceIndex,
}

/// The parts of the name table that an update has changed.
#[derive(Default)]
pub(crate) struct ChangedNames {
    pub names: HashSet<String>,
    /// The addresses that have gained or lost their own name.
    pub addresses: HashSet<Ipv4Addr>,
    pub stacks: BTreeSet<Name>,
    /// Whether a part has changed that even a partial table has in full.
    pub common: bool,
}

/// The workloads that contribute to each of the records that several may share, in order.
#[derive(Clone)]
struct Contributors<K>(BTreeMap<K, Vec<WorkloadId>>);

impl<K> Default for Contributors<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Contributors<K> {
    /// Replaces a workload's contributions, and returns the keys of those that differ.
    fn replace<V: PartialEq>(&mut self, workload: &WorkloadId, old: &BTreeMap<K, V>, new: &BTreeMap<K, V>) -> BTreeSet<K> {
        let changed: BTreeSet<K> = old.keys().chain(new.keys()).filter(|key| old.get(key) != new.get(key)).cloned().collect();
        for key in &changed {
            let mut all = self.0.remove(key).unwrap_or_default();
            all.retain(|other| other != workload);
            if new.contains_key(key) {
                all.insert(all.partition_point(|other| other < workload), workload.clone());
            }
            self.0.extend((!all.is_empty()).then(|| (key.clone(), all)));
        }
        changed
    }

    fn of(&self, key: &K) -> &[WorkloadId] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }
}

/// A name table that is being changed.
struct Edit {
    table: NameTable,
    changed: ChangedNames,
    /// The names of workloads and the aliases that must be resolved again.
    labels: BTreeSet<Name>,
    leases: BTreeSet<Ipv4Addr>,
}

impl Edit {
    /// Sets the addresses of a name. A name without addresses has no entry.
    fn set(&mut self, name: String, addresses: Vec<Ipv4Addr>) {
        if self.table.names.get(&name).map_or(&[][..], Vec::as_slice) == addresses {
            return;
        }
        match addresses.is_empty() {
            true => self.table.names.remove(&name),
            false => self.table.names.insert(name.clone(), addresses),
        };
        self.changed.names.insert(name);
    }
}

impl NameIndex {
    /// Returns the table. It is the same allocation for as long as its content is the same.
    pub const fn table(&self) -> &Arc<NameTable> {
        &self.table
    }

    /// Brings the table up to date. `changed` must include every workload that has changed since the last call.
    pub fn update(&mut self, view: &ClusterView<'_>, changed: &BTreeSet<WorkloadId>) -> ChangedNames {
        self.vservices.update(view, changed);
        let mut edit = self.begin(view);
        for workload in changed {
            let new = Workload::find(view.state, workload.owner()).map(|found| WorkloadNames::new(view, found));
            self.replace(&mut edit, workload, new.unwrap_or_default());
        }
        for label in std::mem::take(&mut edit.labels) {
            edit.set(label.to_string(), self.resolve(view.state, &label));
        }
        for stack in &edit.changed.stacks {
            match stacks::resolve(stack, self.parts(self.stacks.of(stack)).map(|own| &own.stacks)) {
                Some(names) => edit.table.stacks.insert(stack.clone(), names),
                None => edit.table.stacks.remove(stack),
            };
            edit.table.redirects.remove(stack);
            for own in self.parts(self.stacks.of(stack)).filter_map(|own| own.stacks.redirects.get(stack)) {
                edit.table.redirects.entry(stack.clone()).or_default().extend(own);
            }
        }
        for address in edit.leases {
            match self.parts(self.leases.of(&address)).find_map(|own| own.lease_servers.get(&address)) {
                Some(server) => edit.table.lease_servers.insert(address, server.clone()),
                None => edit.table.lease_servers.remove(&address),
            };
            edit.changed.addresses.insert(address);
        }
        if edit.table != *self.table {
            self.table = Arc::new(edit.table);
        }
        edit.changed
    }

    /// Starts an edit with the parts of the table that belong to no single workload.
    fn begin(&self, view: &ClusterView<'_>) -> Edit {
        let table = NameTable {
            hosts: host_names(view),
            domains: forwarded_domains(view),
            networks: network::subnets(view.state),
            lans: network::lan_subnets(view.state),
            internal: network::internal_subnets(view.state),
            ipv6: network::ipv6_prefixes(view.state),
            vservices: self.vservices.table(),
            ..NameTable::clone(&self.table)
        };
        let changed = ChangedNames { common: table != *self.table, ..ChangedNames::default() };
        Edit { table, changed, labels: BTreeSet::new(), leases: BTreeSet::new() }
    }

    fn replace(&mut self, edit: &mut Edit, workload: &WorkloadId, new: WorkloadNames) {
        let old = self.workloads.remove(workload).unwrap_or_default();
        let (gone, fresh) = changed_items(&old.instances, &new.instances, |one| one.slot);
        edit.changed.addresses.extend(gone.iter().chain(&fresh).flat_map(|one| one.all()).chain(old.vip).chain(new.vip));
        if let Some(job) = workload.job() {
            gone.iter().for_each(|one| edit.set(instance_name(job, one.slot), Vec::new()));
            fresh.iter().for_each(|one| edit.set(instance_name(job, one.slot), one.all().collect()));
            // As in Docker Swarm, the job's name resolves to its virtual address, and `tasks.NAME` resolves to the instances.
            edit.set(format!("tasks.{job}"), new.vip.map(|_| new.addresses.clone()).unwrap_or_default());
        }
        edit.labels.insert(workload.name().clone());
        edit.labels.extend(self.aliases.replace(workload, &old.aliases, &new.aliases));
        edit.changed.stacks.extend(self.stacks.replace(workload, &old.stacks.stacks, &new.stacks.stacks));
        if old.stacks.redirects != new.stacks.redirects {
            edit.changed.stacks.extend(old.stacks.redirects.keys().chain(new.stacks.redirects.keys()).cloned());
        }
        edit.leases.extend(self.leases.replace(workload, &old.lease_servers, &new.lease_servers));
        if new != WorkloadNames::default() {
            self.workloads.insert(workload.clone(), new);
        }
    }

    /// Returns the addresses of a name without dots. The name of a container or a job takes precedence over an alias.
    fn resolve(&self, state: &ClusterState, label: &Name) -> Vec<Ipv4Addr> {
        if state.jobs.contains_key(label) || state.containers.contains_key(label) {
            let named = [WorkloadId::Container(label.clone()), WorkloadId::Job(label.clone())];
            let ready = self.parts(&named).find(|own| !own.addresses.is_empty());
            return ready.map(|own| own.vip.map_or_else(|| own.addresses.clone(), |vip| vec![vip])).unwrap_or_default();
        }
        let mut seen = HashSet::new();
        let all = self.parts(self.aliases.of(label)).filter_map(|own| own.aliases.get(label)).flatten();
        all.copied().filter(|address| seen.insert(*address)).collect()
    }

    fn parts(&self, workloads: &[WorkloadId]) -> impl Iterator<Item = &WorkloadNames> {
        workloads.iter().filter_map(|workload| self.workloads.get(workload))
    }
}
