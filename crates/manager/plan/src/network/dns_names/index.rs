//! Keeps the DNS records up to date by replacing those of the slots that have changed.

use super::{
    forwarded_domains, host_names, instance_name,
    stacks::{self, StackNames},
    vservices::VserviceIndex,
    workload::{InstanceNames, WorkloadNames},
};
use crate::{
    network::{
        changed_slots::ChangedSlots,
        subsets::{ChangedGroups, Group, SlotKey, Subsets},
    },
    planner::cluster_view::ClusterView,
    resource::network,
    workload::Workload,
};
use api::{Name, OrdMap, assignment::NameTable, plan::WorkloadId};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    net::Ipv4Addr,
    sync::{Arc, OnceLock},
};

/// As in Docker Swarm, the name of a job with a virtual address resolves to that, and to the instances with this prefix.
const TASKS: &str = "tasks.";

/// The slot that has an address in an additional network, or `None` for the workload's names in its stack.
type LeaseUser = (WorkloadId, Option<u32>);

/// The name table, with the part that each workload has in it.
#[derive(Clone, Default)]
pub(crate) struct NameIndex {
    table: Arc<NameTable>,
    /// Whether servers get only the names that they ask for. The `names` of `table` are then empty.
    on_demand: bool,
    /// The table with all names while they are on demand. It is built only for an agent that cannot ask.
    complete: OnceLock<Arc<NameTable>>,
    /// Every workload that has a spec.
    workloads: BTreeMap<WorkloadId, WorkloadNames>,
    aliases: BTreeMap<Name, Subsets<Vec<Ipv4Addr>>>,
    /// The workloads that have names in each stack.
    stacks: BTreeMap<Name, BTreeSet<WorkloadId>>,
    /// The users of each address in an additional network, in order, with their servers.
    leases: BTreeMap<Ipv4Addr, Vec<(LeaseUser, Name)>>,
    vservices: VserviceIndex,
}

/// The parts of the name table that an update may have changed.
#[derive(Default)]
pub(crate) struct ChangedNames {
    /// The names of workloads and the aliases.
    labels: BTreeMap<Name, ChangedGroups>,
    /// The slots of jobs.
    instances: BTreeMap<Name, BTreeSet<u32>>,
    /// The addresses that have gained or lost their own name or their server.
    pub addresses: HashSet<Ipv4Addr>,
    pub stacks: BTreeSet<Name>,
    /// Whether a part has changed that even a partial table has in full.
    pub common: bool,
    /// Whether the complete table may differ.
    pub any: bool,
}

impl ChangedNames {
    /// Whether the addresses of a name may differ for a group of servers.
    pub fn affects(&self, name: &str, group: Group) -> bool {
        match parse_instance_name(name) {
            Some((job, slot)) => self.instances.get(job).is_some_and(|slots| slots.contains(&slot)),
            None => self.labels.get(name.strip_prefix(TASKS).unwrap_or(name)).is_some_and(|groups| groups.affects(group)),
        }
    }

    fn add_label(&mut self, label: &Name, group: Option<Group>) {
        if group.is_some() {
            self.labels.entry(label.clone()).or_default().add(group);
        }
    }
}

/// The inverse of [`instance_name`].
fn parse_instance_name(name: &str) -> Option<(&str, u32)> {
    let (host, job) = name.split_once('.')?;
    let digits = host.strip_prefix(job)?.strip_prefix('-')?;
    Some((job, digits.parse().ok().filter(|slot: &u32| slot.to_string() == digits)?))
}

/// A name table that is being changed.
struct Edit {
    table: NameTable,
    changed: ChangedNames,
}

impl NameIndex {
    pub const fn is_on_demand(&self) -> bool {
        self.on_demand
    }

    /// Returns the table whose parts other than `names` are complete.
    pub(super) fn common(&self) -> &NameTable {
        &self.table
    }

    /// Returns the table with all names.
    pub fn complete(&self) -> &Arc<NameTable> {
        let build = || Arc::new(NameTable { names: self.all_names(), ..NameTable::clone(&self.table) });
        if self.on_demand { self.complete.get_or_init(build) } else { &self.table }
    }

    /// Brings the records up to date. `slots` must include all that have changed since the last call.
    pub fn update(&mut self, view: &ClusterView<'_>, slots: &ChangedSlots, on_demand: bool) -> ChangedNames {
        self.vservices.update(view, slots, on_demand);
        let mut edit = self.begin(view);
        for (workload, slots) in slots {
            self.update_workload(&mut edit, view, workload, slots);
        }
        let Edit { mut table, mut changed } = edit;
        changed.stacks.iter().for_each(|stack| self.resolve_stack(&mut table, stack));
        changed.any = (self.on_demand || on_demand) && !(changed.labels.is_empty() && changed.addresses.is_empty());
        match (std::mem::replace(&mut self.on_demand, on_demand), on_demand) {
            (_, true) => table.names.clear(),
            (true, false) => table.names = self.all_names(),
            (false, false) => {
                let instances = changed.instances.iter().flat_map(|(job, slots)| slots.iter().map(move |slot| (job, *slot)));
                self.write_names(&mut table.names, changed.labels.keys(), instances);
            }
        }
        if table != *self.table {
            (self.table, changed.any) = (Arc::new(table), true);
        }
        if changed.any {
            self.complete.take();
        }
        changed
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
        Edit { changed: ChangedNames { common: table != *self.table, ..ChangedNames::default() }, table }
    }

    fn update_workload(&mut self, edit: &mut Edit, view: &ClusterView<'_>, id: &WorkloadId, slots: &BTreeSet<u32>) {
        let (workload, known) = (Workload::find(view.state, id.owner()), self.workloads.remove(id));
        let (existed, mut own) = (known.is_some(), known.unwrap_or_default());
        let vip = workload.and_then(Workload::vip);
        for slot in slots {
            let new = workload.and_then(|workload| InstanceNames::new(view, workload, *slot));
            self.replace_instance(edit, &mut own, &(id.clone(), *slot), new);
        }
        let former = std::mem::replace(&mut own.vip, vip.filter(|_| !own.instances.is_empty()));
        if former != own.vip || existed != workload.is_some() {
            edit.changed.add_label(id.name(), Some(Group::ALL));
            edit.changed.addresses.extend(former.into_iter().chain(own.vip));
        }
        let former = std::mem::take(&mut own.stacks);
        if let Some((workload, scope)) = workload.and_then(|found| Some((found, found.template().stack.as_ref()?))) {
            own.stacks.add_workload(view, workload, scope);
        }
        if former != own.stacks {
            self.replace_stack_names(edit, id, &former, &own.stacks);
        }
        self.workloads.extend(workload.map(|_| (id.clone(), own)));
    }

    fn replace_instance(&mut self, edit: &mut Edit, own: &mut WorkloadNames, key: &SlotKey, new: Option<InstanceNames>) {
        let (old, (workload, slot)) = (own.instances.get(key), key);
        if old == new.as_ref() {
            return;
        }
        for (one, is_new) in old.map(|old| (old, false)).into_iter().chain(new.as_ref().map(|new| (new, true))) {
            edit.changed.addresses.extend(one.addresses());
            for (address, server) in &one.leases {
                self.set_lease(edit, *address, (workload.clone(), Some(*slot)), is_new.then_some(server));
            }
            for (alias, addresses) in &one.aliases {
                let mut all = self.aliases.remove(alias).unwrap_or_default();
                edit.changed.add_label(alias, all.set(key, is_new.then(|| addresses.clone())));
                self.aliases.extend((!all.is_empty()).then(|| (alias.clone(), all)));
            }
        }
        edit.changed.add_label(workload.name(), own.instances.set(key, new));
        if let Some(job) = workload.job() {
            edit.changed.instances.entry(job.clone()).or_default().insert(*slot);
        }
    }

    fn replace_stack_names(&mut self, edit: &mut Edit, id: &WorkloadId, old: &StackNames, new: &StackNames) {
        for stack in old.stacks.keys().chain(new.stacks.keys()) {
            let mut members = self.stacks.remove(stack).unwrap_or_default();
            members.remove(id);
            members.extend(new.stacks.contains_key(stack).then(|| id.clone()));
            self.stacks.extend((!members.is_empty()).then(|| (stack.clone(), members)));
            edit.changed.stacks.insert(stack.clone());
        }
        let (old, new) = (&old.lease_servers, &new.lease_servers);
        for address in old.keys().chain(new.keys()).filter(|address| old.get(address) != new.get(address)) {
            self.set_lease(edit, *address, (id.clone(), None), new.get(address));
        }
    }

    fn set_lease(&mut self, edit: &mut Edit, address: Ipv4Addr, user: LeaseUser, server: Option<&Name>) {
        let mut users = self.leases.remove(&address).unwrap_or_default();
        users.retain(|(other, _)| *other != user);
        users.extend(server.map(|server| (user, server.clone())));
        users.sort_unstable();
        users.shrink_to_fit();
        match users.first() {
            Some((_, server)) => edit.table.lease_servers.insert(address, server.clone()),
            None => edit.table.lease_servers.remove(&address),
        };
        self.leases.extend((!users.is_empty()).then_some((address, users)));
        edit.changed.addresses.insert(address);
    }

    fn resolve_stack(&self, table: &mut NameTable, stack: &Name) {
        let parts = self.stacks.get(stack).into_iter().flatten().filter_map(|id| Some(&self.workloads.get(id)?.stacks));
        match stacks::resolve(stack, parts.clone()) {
            Some(names) => table.stacks.insert(stack.clone(), names),
            None => table.stacks.remove(stack),
        };
        table.redirects.remove(stack);
        for own in parts.filter_map(|own| own.redirects.get(stack)) {
            table.redirects.entry(stack.clone()).or_default().extend(own);
        }
    }

    fn all_names(&self) -> OrdMap<String, Vec<Ipv4Addr>> {
        let labels = self.workloads.keys().map(WorkloadId::name).chain(self.aliases.keys());
        let instances = self.workloads.values().flat_map(|own| own.instances.subset(Group::ALL));
        let mut names = OrdMap::new();
        self.write_names(&mut names, labels, instances.filter_map(|((workload, slot), _)| Some((workload.job()?, *slot))));
        names
    }

    /// Resolves these labels and slots of jobs again. A name without addresses has no entry.
    fn write_names<'a>(
        &self,
        names: &mut OrdMap<String, Vec<Ipv4Addr>>,
        labels: impl Iterator<Item = &'a Name>,
        instances: impl Iterator<Item = (&'a Name, u32)>,
    ) {
        let labels = labels.flat_map(|label| [label.to_string(), format!("{TASKS}{label}")]);
        for name in labels.chain(instances.map(|(job, slot)| instance_name(job, slot))) {
            match self.resolve(&name, Group::ALL) {
                same if same.as_ref() == names.get(&name) => None,
                Some(addresses) => names.insert(name, addresses),
                None => names.remove(&name),
            };
        }
    }

    /// Returns the addresses of a name for a group of servers, if it has any. The name of a container or a job takes precedence
    /// over an alias.
    pub fn resolve(&self, name: &str, group: Group) -> Option<Vec<Ipv4Addr>> {
        if let Some((job, slot)) = parse_instance_name(name) {
            let job = WorkloadId::Job(job.parse().ok()?);
            return Some(self.workloads.get(&job)?.instances.get(&(job, slot))?.addresses().collect());
        }
        if let Some(job) = name.strip_prefix(TASKS) {
            let own = self.workloads.get(&WorkloadId::Job(job.parse().ok()?))?;
            return own.vip.map(|_| own.addresses(group));
        }
        let label: Name = name.parse().ok()?;
        let named = [WorkloadId::Container(label.clone()), WorkloadId::Job(label)].map(|id| self.workloads.get(&id));
        if named.iter().any(Option::is_some) {
            let ready = named.into_iter().flatten().find(|own| !own.instances.is_empty())?;
            return Some(ready.vip.map_or_else(|| ready.addresses(group), |vip| vec![vip]));
        }
        let (all, mut seen) = (self.aliases.get(name)?.subset(group), HashSet::new());
        Some(all.flat_map(|(_, own)| own).copied().filter(|address| seen.insert(*address)).collect())
    }
}
