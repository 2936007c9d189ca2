//! The specs and plans that a placement index was built from.

use super::{Finished, WorkloadSpec};
use crate::{
    Name,
    plan::{ContainerPlan, JobPlan, Placements, WorkloadId},
    primitives::diff::changed_keys,
    spec::{ContainerSpec, JobSpec},
};
use imbl::OrdMap;
use std::{collections::BTreeSet, net::Ipv4Addr, sync::Arc};

/// The specs and plans of all workloads. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sources {
    pub jobs: OrdMap<Name, Arc<JobSpec>>,
    pub containers: OrdMap<Name, Arc<ContainerSpec>>,
    pub job_plans: OrdMap<Name, Arc<JobPlan>>,
    pub container_plans: OrdMap<Name, Arc<ContainerPlan>>,
}

impl Sources {
    /// Returns the workloads whose spec or plan differs in `new`.
    pub fn changed(&self, new: &Self) -> BTreeSet<WorkloadId> {
        let jobs = changed_keys(&self.jobs, &new.jobs).chain(changed_keys(&self.job_plans, &new.job_plans));
        let plans = changed_keys(&self.container_plans, &new.container_plans);
        let containers = changed_keys(&self.containers, &new.containers).chain(plans);
        jobs.cloned().map(WorkloadId::Job).chain(containers.cloned().map(WorkloadId::Container)).collect()
    }

    pub fn spec(&self, workload: &WorkloadId) -> Option<WorkloadSpec> {
        match workload {
            WorkloadId::Job(name) => self.jobs.get(name).cloned().map(WorkloadSpec::Job),
            WorkloadId::Container(name) => self.containers.get(name).cloned().map(WorkloadSpec::Container),
        }
    }

    /// Returns the addresses that a job keeps from its instances, or asks for.
    pub fn kept_addresses(&self, job: &Name) -> BTreeSet<Ipv4Addr> {
        let asked = self.jobs.get(job).into_iter().flat_map(|spec| &spec.template.attachments).filter_map(|one| one.address);
        self.job_plans.get(job).into_iter().flat_map(|plan| plan.addresses.keys().copied()).chain(asked).collect()
    }

    /// Returns a workload's placements, and which of them have finished.
    pub fn plan(&self, workload: &WorkloadId) -> (Placements<'_>, Finished<'_>) {
        match workload {
            WorkloadId::Job(name) => self.job_plans.get(name).map(|plan| (plan.placements.view(), Finished::of(plan))),
            WorkloadId::Container(name) => {
                self.container_plans.get(name).map(|plan| (plan.placement.as_slice().into(), Finished::default()))
            }
        }
        .unwrap_or_default()
    }
}
