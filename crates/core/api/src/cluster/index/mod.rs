//! An index of the placements by server and by network.
//!
//! The index remembers the specs and plans that it was built from, and catches up by comparing them with the current ones. Code
//! that changes a [`crate::ClusterState`] therefore never has to maintain it.

mod placed;
mod server;
mod sources;

pub use placed::{Finished, Placed, WorkloadSpec};
pub use server::ServerPlacements;
pub(crate) use sources::Sources;

use crate::{
    InstanceId, Name,
    cluster::visits,
    plan::{Placement, Wanted, WorkloadId},
    primitives::diff::{changed_items, changed_keys},
    spec::JobSpec,
};
use imbl::{OrdMap, OrdSet};
use ipnet::Ipv4Net;
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// The instances in one additional network, by their address there.
type Leases = OrdMap<(Ipv4Addr, InstanceId), Arc<Placed>>;

/// All placements, indexed. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementIndex {
    sources: Sources,
    /// The spec that the entries of each job share.
    job_specs: OrdMap<Name, Arc<JobSpec>>,
    servers: OrdMap<Name, Arc<ServerPlacements>>,
    networks: OrdMap<Name, Leases>,
    draining: OrdMap<InstanceId, Arc<Placed>>,
    claimants: OrdSet<WorkloadId>,
    keepers: OrdMap<Ipv4Addr, BTreeSet<Name>>,
    count: usize,
}

impl PlacementIndex {
    /// Returns the number of placements.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Returns the placements on a server, or `None` if it has none.
    pub fn server(&self, name: &Name) -> Option<&ServerPlacements> {
        self.servers.get(name).map(AsRef::as_ref)
    }

    /// Returns the instances on a server, in the order of their ids.
    pub fn on<'a>(&'a self, server: &Name) -> impl Iterator<Item = &'a Arc<Placed>> + use<'a> {
        self.server(server).into_iter().flat_map(ServerPlacements::instances)
    }

    pub fn get(&self, server: &Name, id: InstanceId) -> Option<&Arc<Placed>> {
        self.server(server)?.get(id)
    }

    pub fn spec(&self, workload: &WorkloadId) -> Option<WorkloadSpec> {
        self.sources.spec(workload)
    }

    /// Returns the additional networks that have instances.
    pub fn networks(&self) -> impl Iterator<Item = &Name> {
        self.networks.keys()
    }

    /// Returns the instances that have an address within `range` in an additional network, by address and then by id.
    pub fn leases<'a>(&'a self, network: &Name, range: Ipv4Net) -> impl Iterator<Item = (Ipv4Addr, &'a Placed)> + use<'a> {
        let keys = (range.network(), InstanceId(0))..=(range.broadcast(), InstanceId(u64::MAX));
        let found = self.networks.get(network).map(|leases| leases.range(keys)).into_iter().flatten();
        found.map(|((address, _), placed)| (*address, placed.as_ref())).inspect(|_| visits::add(1))
    }

    /// Returns the jobs that keep an address or ask for it, whether or not one of their instances has it.
    pub fn keepers(&self, address: Ipv4Addr) -> impl Iterator<Item = &Name> {
        self.keepers.get(&address).into_iter().flatten()
    }

    /// Returns how many addresses within `range` have [`Self::keepers`].
    pub fn kept_count(&self, range: Ipv4Net) -> usize {
        self.keepers.range(range.network()..=range.broadcast()).count()
    }

    /// Returns the instances that drain.
    pub const fn draining(&self) -> &OrdMap<InstanceId, Arc<Placed>> {
        &self.draining
    }

    /// Returns the workloads that publish a port, ask for an address or a host name, avoid another workload, belong to a
    /// placement group or are global. Jobs come first.
    pub fn claimants(&self) -> impl Iterator<Item = &WorkloadId> {
        self.claimants.iter()
    }

    /// Returns the workloads whose spec or plan differs in `new`.
    pub fn changed_workloads(&self, new: &Self) -> BTreeSet<WorkloadId> {
        self.sources.changed(&new.sources)
    }

    /// Returns the servers on which a placement, or the spec of its workload, differs in `new`.
    pub fn changed_servers<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a Name> {
        changed_keys(&self.servers, &new.servers)
    }

    /// Returns the additional networks in which a placement, or the spec of its workload, differs in `new`.
    pub fn changed_networks<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a Name> {
        changed_keys(&self.networks, &new.networks)
    }

    /// Makes the index describe `new`. Only the slots that have changed are examined.
    pub(crate) fn update(&mut self, new: Sources) {
        let old = std::mem::take(&mut self.sources);
        let mut added = Vec::new();
        for workload in old.changed(&new) {
            let ((before, was_finished), (after, finished)) = (old.plan(&workload), new.plan(&workload));
            let (spec, is_same) = self.update_spec(&workload, old.spec(&workload), new.spec(&workload));
            let (mut gone, mut fresh) = (Vec::new(), Vec::new());
            if let Some(ended) = was_finished.changed_slots(finished).filter(|_| is_same) {
                for slot in before.changed_slots(after).filter(|slot| !ended.contains(slot)) {
                    let differing = changed_items(before.in_slot(slot), after.in_slot(slot), |placement| placement.id);
                    gone.extend(differing.0);
                    fresh.extend(differing.1);
                }
                gone.extend(ended.iter().flat_map(|slot| before.in_slot(*slot)));
                fresh.extend(ended.iter().flat_map(|slot| after.in_slot(*slot)));
            } else {
                gone.extend(before);
                fresh.extend(after);
            }
            gone.into_iter().for_each(|placement| self.remove_own(&workload, placement));
            let reservation = WorkloadSpec::reservations(spec.as_ref(), finished);
            added.extend(fresh.into_iter().map(|placement| {
                let (memory, cpu) = reservation(placement);
                Arc::new(Placed { workload: workload.clone(), placement: placement.clone(), spec: spec.clone(), memory, cpu })
            }));
            if let Some(job) = workload.job() {
                self.update_keepers(job, &old.kept_addresses(job), &new.kept_addresses(job));
            }
            match spec.as_ref().is_some_and(WorkloadSpec::has_claims) {
                true => self.claimants.insert(workload),
                false => self.claimants.remove(&workload),
            };
        }
        added.into_iter().for_each(|placed| self.insert(placed));
        self.sources = new;
    }

    /// Returns the spec for a workload's entries, and whether its existing entries have that spec.
    fn update_spec(
        &mut self,
        id: &WorkloadId,
        old: Option<WorkloadSpec>,
        new: Option<WorkloadSpec>,
    ) -> (Option<WorkloadSpec>, bool) {
        let Some(WorkloadSpec::Job(job)) = &new else {
            if let Some(name) = id.job() {
                self.job_specs.remove(name);
            }
            return (new.clone(), old == new);
        };
        let is_same = matches!(&old, Some(WorkloadSpec::Job(old)) if old.has_same_instances(job));
        if !is_same {
            self.job_specs.insert(id.name().clone(), Arc::new(job.for_instances()));
        }
        (self.job_specs.get(id.name()).cloned().map(WorkloadSpec::Job), is_same)
    }

    fn update_keepers(&mut self, job: &Name, old: &BTreeSet<Ipv4Addr>, new: &BTreeSet<Ipv4Addr>) {
        for address in old.difference(new) {
            if self.keepers.get_mut(address).is_some_and(|jobs| jobs.remove(job) && jobs.is_empty()) {
                self.keepers.remove(address);
            }
        }
        for address in new.difference(old) {
            self.keepers.entry(*address).or_default().insert(job.clone());
        }
    }

    fn insert(&mut self, placed: Arc<Placed>) {
        let placement = &placed.placement;
        if self.get(&placement.server, placement.id).is_some() {
            self.remove(&placement.server, placement.id);
        }
        for lease in &placement.leases {
            self.networks.entry(lease.network.clone()).or_default().insert((lease.address, placement.id), Arc::clone(&placed));
        }
        if placement.wanted == Wanted::Drain {
            self.draining.insert(placement.id, Arc::clone(&placed));
        }
        self.count += 1;
        Arc::make_mut(self.servers.entry(placement.server.clone()).or_default()).insert(placed);
    }

    /// Removes a workload's placement, unless a renamed container has taken it over.
    fn remove_own(&mut self, workload: &WorkloadId, placement: &Placement) {
        if self.get(&placement.server, placement.id).is_some_and(|placed| placed.workload == *workload) {
            self.remove(&placement.server, placement.id);
        }
    }

    fn remove(&mut self, server: &Name, id: InstanceId) {
        let Some(own) = self.servers.get_mut(server).map(Arc::make_mut) else { return };
        let Some(placed) = own.remove(id) else { return };
        if own.count() == 0 {
            self.servers.remove(server);
        }
        for lease in &placed.placement.leases {
            let Some(leases) = self.networks.get_mut(&lease.network) else { continue };
            leases.remove(&(lease.address, id));
            if leases.is_empty() {
                self.networks.remove(&lease.network);
            }
        }
        self.draining.remove(&id);
        self.count -= 1;
    }
}
