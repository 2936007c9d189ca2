//! Keeps the DNS records of virtual services up to date.

use crate::{
    network::vservices::{
        Endpoint,
        tracker::{Resolved, Tracker},
    },
    planner::cluster_view::ClusterView,
    workload::Workload,
};
use api::{
    assignment::vservices::{VserviceInstance, VserviceNames, VserviceTable},
    plan::WorkloadId,
    resource::vservice::{DOMAIN, VservicePort},
    spec::NamedPort,
};
use std::{collections::BTreeSet, sync::Arc};

/// The records of all virtual services.
#[derive(Clone, Default)]
pub(super) struct VserviceIndex {
    tracker: Tracker,
    table: VserviceTable,
    /// The workloads that have the services' domain among their search domains.
    searching: BTreeSet<WorkloadId>,
}

impl VserviceIndex {
    pub fn update(&mut self, view: &ClusterView<'_>, changed: &BTreeSet<WorkloadId>) {
        for name in self.tracker.update(view.state, changed) {
            let fresh = self.tracker.resolve(view, &name).map(|service| Arc::new(records(&service)));
            if self.table.get(&name) != fresh.as_ref() {
                match fresh {
                    Some(fresh) => self.table.insert(name, fresh),
                    None => self.table.remove(&name),
                };
            }
        }
        for id in changed {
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

fn records(Resolved { spec, endpoints }: &Resolved<'_>) -> VserviceNames {
    let named = |of: &VservicePort, port| NamedPort { name: of.name.clone(), port, protocol: of.protocol };
    let instance = |one: &Endpoint<'_>| {
        let targets = spec.ports.iter().zip(&one.ports).filter(|_| spec.headless);
        let ports = targets.filter_map(|(port, target)| Some(named(port, (*target)?))).collect();
        (one.name.clone(), VserviceInstance { address: one.address, hostname: one.template.naming.hostname.clone(), ports })
    };
    let listed = spec.endpoints.iter().map(|one| {
        let name = one.hostname.clone().unwrap_or_else(|| one.address.to_string().replace('.', "-"));
        let ports = if spec.headless { one.ports.clone() } else { Vec::new() };
        (name, VserviceInstance { address: one.address, hostname: one.hostname.clone(), ports })
    });
    VserviceNames {
        address: spec.address,
        alias: spec.alias.as_ref().map(|host| host.trim_end_matches('.').to_owned()),
        ports: spec.ports.iter().filter(|_| spec.needs_address()).map(|port| named(port, port.port)).collect(),
        instances: endpoints.iter().map(instance).chain(listed).collect(),
    }
}
