//! An entry of the placement index: one placement, joined with its workload's spec.

use crate::{
    Bytes, Cpu,
    plan::{Completed, JobPlan, Placement, Wanted, WorkloadId},
    primitives::diff::changed_items,
    spec::{ContainerSpec, JobSpec, PodTemplate},
};
use std::{collections::BTreeSet, sync::Arc};

/// The parts of a job's plan that say which instances will not run again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Finished<'a> {
    completed: &'a [Completed],
    has_failed: bool,
}

impl<'a> Finished<'a> {
    pub fn of(plan: &'a JobPlan) -> Self {
        Self { completed: &plan.completed, has_failed: plan.task.as_ref().is_some_and(|task| task.failure.is_some()) }
    }

    /// Returns the slots that have finished in only one of the two plans, or `None` if any instance may have.
    pub(super) fn changed_slots(self, new: Self) -> Option<BTreeSet<u32>> {
        let (gone, fresh) = changed_items(self.completed, new.completed, |done| done.slot);
        (self.has_failed == new.has_failed).then(|| gone.into_iter().chain(fresh).map(|done| done.slot).collect())
    }
}

/// A placed instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    pub workload: WorkloadId,
    pub placement: Placement,
    /// The spec that has the workload's name, or `None` if it was deleted. A job's spec has no count here
    /// ([`JobSpec::for_instances`]), so that scaling leaves the entry as it is.
    pub spec: Option<WorkloadSpec>,
    /// The memory that the instance reserves.
    pub memory: Bytes,
    /// The CPU that the instance reserves.
    pub cpu: Cpu,
}

/// The spec of a job or of a standalone container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkloadSpec {
    Job(Arc<JobSpec>),
    Container(Arc<ContainerSpec>),
}

impl WorkloadSpec {
    /// Returns the template of an instance, or `None` if its revision is no longer in the job's history.
    pub fn template_of(&self, placement: &Placement) -> Option<&Arc<PodTemplate>> {
        match self {
            Self::Container(spec) => Some(&spec.template),
            Self::Job(spec) if spec.revision == placement.revision => Some(&spec.template),
            Self::Job(spec) => spec.past(placement.revision).map(|past| &past.template),
        }
    }

    /// Returns a function that gives the memory and CPU that an instance reserves. An instance reserves nothing if it has
    /// completed, if a failed task keeps it for its logs, or if it belongs to a deleted workload of the same name.
    pub fn reservations<'a>(spec: Option<&'a Self>, finished: Finished<'_>) -> impl Fn(&Placement) -> (Bytes, Cpu) + use<'a> {
        let completed: BTreeSet<_> = finished.completed.iter().map(|done| (done.slot, done.revision)).collect();
        let keeps_failed = finished.has_failed && matches!(spec, Some(Self::Job(job)) if job.keeps_ended_instances());
        move |placement| {
            let spec = spec.filter(|_| !keeps_failed || placement.wanted != Wanted::Run);
            let spec = spec.filter(|spec| spec.owns(placement) && !completed.contains(&(placement.slot, placement.revision)));
            let template = spec.and_then(|spec| spec.template_of(placement));
            template.map_or((Bytes(0), Cpu(0)), |template| (template.memory(), template.cpu()))
        }
    }

    fn owns(&self, placement: &Placement) -> bool {
        placement.belongs_to(match self {
            Self::Job(spec) => spec.created,
            Self::Container(spec) => spec.created,
        })
    }

    /// Whether the spec claims something that other workloads could want: a port, an address, a host name or particular servers.
    pub(super) fn has_claims(&self) -> bool {
        match self {
            Self::Job(spec) => {
                let rules = &spec.placement;
                let has_rules = rules.global || rules.group.is_some() || !rules.avoid.is_empty() || rules.selects_instances();
                has_rules || spec.vip.is_some() || !spec.template.publish.is_empty()
            }
            Self::Container(spec) => {
                spec.address.is_some() || !spec.avoid.is_empty() || !spec.hosts.is_empty() || !spec.template.publish.is_empty()
            }
        }
    }
}
