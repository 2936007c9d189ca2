//! Finds the workloads and servers that differ between two cluster states, at a cost that depends only on the differences.

use api::{
    ClusterState, Name,
    plan::{Owner, WorkloadId},
    primitives::diff::changed_keys,
};
use std::collections::{BTreeMap, BTreeSet};

/// What differs between two cluster states.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The workloads with a new spec or plan, and those with an instance whose report, server or server's liveness has changed.
    pub workloads: BTreeSet<WorkloadId>,
    /// The servers that have joined or left, whose spec or liveness has changed, or whose shutdown or disk fault has begun or ended.
    pub servers: BTreeSet<Name>,
    /// For each job, the slots whose placements differ, or in which the report, server or liveness of an instance has changed. A changed spec adds none.
    pub slots: BTreeMap<Name, BTreeSet<u32>>,
}

impl Changes {
    pub fn between(old: &ClusterState, new: &ClusterState) -> Self {
        let index = new.index();
        let mut workloads = old.index().changed_workloads(&index);
        let servers = changed_keys(&old.servers, &new.servers).chain(changed_keys(&old.liveness, &new.liveness));
        let refusals = |state: &ClusterState, server: &Name| {
            state.reports.get(server).map_or([false; 2], |one| [one.is_shutting_down(), one.disk_problem().is_some()])
        };
        let reported: Vec<&Name> = changed_keys(&old.reports, &new.reports).collect();
        let switched = reported.iter().copied().filter(|server| refusals(old, server) != refusals(new, server));
        let servers: BTreeSet<Name> = servers.chain(switched).cloned().collect();
        let mut whole: BTreeSet<&Name> = servers.iter().collect();
        let mut instances = Vec::new();
        for server in reported {
            match old.reports.get(server).zip(new.reports.get(server)) {
                Some((before, after)) => {
                    let changed = changed_keys(&before.instances, &after.instances).filter_map(|id| index.get(server, *id));
                    instances.extend(changed);
                }
                None => whole.extend([server]),
            }
        }
        instances.extend(whole.into_iter().flat_map(|server| index.on(server)));
        let mut touched: BTreeMap<&WorkloadId, Vec<u32>> = BTreeMap::new();
        instances.into_iter().for_each(|placed| touched.entry(&placed.workload).or_default().push(placed.placement.slot));
        workloads.extend(touched.keys().map(|workload| (*workload).clone()));
        let slots = workloads.iter().filter_map(|workload| {
            let (job, mut slots) = (workload.job()?, touched.remove(workload).unwrap_or_default());
            let [before, after] =
                [old, new].map(|state| state.job_plans.get(job).map(|plan| plan.placements.clone()).unwrap_or_default());
            slots.extend(before.changed_slots(&after));
            Some((job.clone(), BTreeSet::from_iter(slots)))
        });
        Self { slots: slots.collect(), workloads, servers }
    }

    /// Whether this job or container is among the changed workloads.
    pub fn affects(&self, owner: Owner<'_>) -> bool {
        self.workloads.contains(&owner.id())
    }

    /// Whether a job or a container with this name is among the changed workloads.
    pub fn affects_name(&self, name: &Name) -> bool {
        self.affects(Owner::Job(name)) || self.affects(Owner::Container(name))
    }
}
