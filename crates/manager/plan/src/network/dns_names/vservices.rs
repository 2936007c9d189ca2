//! Keeps the DNS records of virtual services up to date.

use crate::{
    network::{
        changed_slots::ChangedSlots,
        subsets::{MIN_SLOTS, SlotKey},
        vservices::{Endpoint, tracker::Tracker},
    },
    planner::cluster_view::ClusterView,
    workload::Workload,
};
use api::{
    Name,
    assignment::vservices::{VserviceInstance, VserviceNames, VserviceTable},
    plan::WorkloadId,
    resource::{
        Vservice,
        vservice::{DOMAIN, VservicePort},
    },
    spec::NamedPort,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The number of slots from which a service with a virtual address has no records for single instances in a large cluster. Every
/// server would get each change of them.
const MAX_NAMED_SLOTS: usize = 2 * MIN_SLOTS as usize;

type NamedInstance = (String, VserviceInstance);

/// The records of all virtual services.
#[derive(Clone, Default)]
pub(super) struct VserviceIndex {
    tracker: Tracker,
    table: VserviceTable,
    instances: BTreeMap<Name, BTreeMap<SlotKey, Vec<NamedInstance>>>,
    is_large: bool,
    /// The workloads that have the services' domain among their search domains.
    searching: BTreeSet<WorkloadId>,
}

impl VserviceIndex {
    pub fn update(&mut self, view: &ClusterView<'_>, changed: &ChangedSlots, is_large: bool) {
        if self.is_large != is_large {
            *self = Self { is_large, searching: std::mem::take(&mut self.searching), ..Self::default() };
        }
        for (name, change) in self.tracker.update(view, changed) {
            let mut own = self.instances.remove(&name).filter(|_| !change.is_whole).unwrap_or_default();
            let fresh = change.spec.map(|spec| {
                for (slot, endpoints) in change.slots {
                    match endpoints.is_empty() {
                        true => own.remove(&slot),
                        false => own.insert(slot, endpoints.iter().map(|one| instance(spec, one)).collect()),
                    };
                }
                let is_named = !is_large || spec.address.is_none() || own.len() < MAX_NAMED_SLOTS;
                Arc::new(records(spec, own.values().take_while(|_| is_named).flatten().cloned()))
            });
            self.instances.extend((!own.is_empty()).then(|| (name.clone(), own)));
            if self.table.get(&name) != fresh.as_ref() {
                match fresh {
                    Some(fresh) => self.table.insert(name, fresh),
                    None => self.table.remove(&name),
                };
            }
        }
        for id in changed.keys() {
            let workload = Workload::find(view.state, id.owner());
            match workload.is_some_and(|found| found.template().naming.search.iter().any(|domain| domain == DOMAIN)) {
                true => self.searching.insert(id.clone()),
                false => self.searching.remove(id),
            };
        }
    }

    /// Returns the records, or `None` if the cluster does not use the domain, which may then belong to the upstream resolvers.
    pub fn table(&self) -> Option<VserviceTable> {
        (!self.table.is_empty() || !self.searching.is_empty()).then(|| self.table.clone())
    }
}

fn named(of: &VservicePort, port: u16) -> NamedPort {
    NamedPort { name: of.name.clone(), port, protocol: of.protocol }
}

fn instance(spec: &Vservice, one: &Endpoint<'_>) -> NamedInstance {
    let targets = spec.ports.iter().zip(&one.ports).filter(|_| spec.headless);
    let ports = targets.filter_map(|(port, target)| Some(named(port, (*target)?))).collect();
    (one.name.clone(), VserviceInstance { address: one.address, hostname: one.template.naming.hostname.clone(), ports })
}

fn records(spec: &Vservice, instances: impl Iterator<Item = NamedInstance>) -> VserviceNames {
    let listed = spec.endpoints.iter().map(|one| {
        let name = one.hostname.clone().unwrap_or_else(|| one.address.to_string().replace('.', "-"));
        let ports = if spec.headless { one.ports.clone() } else { Vec::new() };
        (name, VserviceInstance { address: one.address, hostname: one.hostname.clone(), ports })
    });
    VserviceNames {
        address: spec.address,
        alias: spec.alias.as_ref().map(|host| host.trim_end_matches('.').to_owned()),
        ports: spec.ports.iter().filter(|_| spec.needs_address()).map(|port| named(port, port.port)).collect(),
        instances: instances.chain(listed).collect(),
    }
}
