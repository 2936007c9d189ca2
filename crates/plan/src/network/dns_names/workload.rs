//! The DNS records that one job or container contributes to the name table.

use super::{address, routable_by_slot, stacks::StackNames};
use crate::{planner::cluster_view::ClusterView, workload::Workload};
use api::{
    Name,
    plan::Placement,
    spec::{NetworkMode, PodTemplate},
};
use std::{
    collections::{BTreeMap, HashSet},
    net::Ipv4Addr,
};

/// The records of one workload's ready instances, and its part of its stack's names.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct WorkloadNames {
    /// The addresses of all instances, in slot order.
    pub addresses: Vec<Ipv4Addr>,
    /// The job's virtual address, if it has one and a ready instance.
    pub vip: Option<Ipv4Addr>,
    /// The instances in slot order.
    pub instances: Vec<InstanceAddresses>,
    /// The addresses of each alias, possibly with repetitions.
    pub aliases: BTreeMap<Name, Vec<Ipv4Addr>>,
    pub stacks: StackNames,
    /// The server of each address in an additional network that a name may resolve to.
    pub lease_servers: BTreeMap<Ipv4Addr, Name>,
}

/// The addresses of the ready instance of one slot.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct InstanceAddresses {
    pub slot: u32,
    primary: Ipv4Addr,
    further: Vec<Ipv4Addr>,
}

impl InstanceAddresses {
    pub fn all(&self) -> impl Iterator<Item = Ipv4Addr> {
        std::iter::once(self.primary).chain(self.further.iter().copied())
    }
}

impl WorkloadNames {
    pub fn new(view: &ClusterView<'_>, workload: Workload<'_>) -> Self {
        let (mut own, mut seen) = (Self::default(), HashSet::new());
        for placement in routable_by_slot(view, workload.placements()).into_values() {
            let Some(template) = workload.template_of(placement) else { continue };
            let Some(primary) = address(view.state, template, placement) else { continue };
            let further: Vec<_> = placement.leases.iter().map(|lease| lease.address).filter(|other| *other != primary).collect();
            own.add_aliases(template, placement, primary);
            own.lease_servers.extend(placement.leases.iter().map(|lease| (lease.address, placement.server.clone())));
            // Several instances in the host network may share their server's address.
            if template.network == NetworkMode::Cluster || seen.insert(primary) {
                own.addresses.push(primary);
            }
            own.addresses.extend(&further);
            own.instances.push(InstanceAddresses { slot: placement.slot, primary, further });
        }
        if let Some(scope) = &workload.template().stack {
            own.stacks.add_workload(view, workload, scope);
            own.lease_servers.append(&mut own.stacks.lease_servers);
        }
        Self { vip: workload.vip().filter(|_| !own.addresses.is_empty()), ..own }
    }

    /// Adds a ready instance under its pod-wide aliases, and under the aliases of each network that it is attached to.
    fn add_aliases(&mut self, template: &PodTemplate, placement: &Placement, primary: Ipv4Addr) {
        let mut add = |aliases: &[Name], address| {
            aliases.iter().for_each(|alias| self.aliases.entry(alias.clone()).or_default().push(address))
        };
        add(&template.naming.aliases, primary);
        for lease in &placement.leases {
            let attachments = template.attachments.iter().filter(|attachment| attachment.network == lease.network);
            attachments.for_each(|attachment| add(&attachment.aliases, lease.address));
            add(&template.naming.aliases, lease.address);
        }
    }
}
