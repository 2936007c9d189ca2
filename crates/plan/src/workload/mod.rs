//! A common view of standalone containers and jobs. Both run instances of a pod template, so DNS names, ports and assignments are
//! derived from them in the same way.

pub(crate) mod container;
pub mod cron;
pub mod follow_tag;
pub(crate) mod job;
pub(crate) mod projected_files;
pub(crate) mod rolling_restart;
pub mod runs;
pub(crate) mod slots;
pub(crate) mod start_order;
pub(crate) mod template;
pub mod timetable;
pub(crate) mod withdrawal;

use crate::workload::{slots::Slots, template::template_of};
use api::{
    ClusterState, Name, Span,
    plan::{ContainerPlan, JobPlan, Owner, Placement},
    spec::{ContainerSpec, JobSpec, Offers, PodTemplate, Power},
};
use std::{net::Ipv4Addr, sync::Arc};

/// A job or a standalone container, together with its plan. It borrows from the cluster state and is never stored.
#[derive(Clone, Copy)]
pub(crate) struct Workload<'a> {
    /// The name of the job or container.
    pub name: &'a Name,
    kind: WorkloadKind<'a>,
}

/// The kind of a workload, with its spec and plan.
#[derive(Clone, Copy)]
enum WorkloadKind<'a> {
    /// A standalone container. Its single instance keeps its server, its address and its files until it is removed.
    Container(&'a ContainerSpec, Option<&'a ContainerPlan>),
    /// A job. Its instances are replaced, on another server if necessary. A replacement inherits only the replica number (slot).
    Job(&'a JobSpec, Option<&'a JobPlan>),
}

/// The lifecycle settings that an agent applies to an instance: its power state, restart counter and stop grace period.
#[derive(Clone, Copy)]
pub(crate) struct Lifecycle {
    pub power: Power,
    pub restarts: u32,
    pub grace: Option<Span>,
}

/// The servers on which a workload needs its published ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortScope<'a> {
    /// On every server, as for a job.
    Everywhere,
    /// On the server of a standalone container, which is `None` until it has been chosen.
    On(Option<&'a Name>),
}

impl PortScope<'_> {
    pub(crate) fn includes(self, place: Option<&Name>) -> bool {
        match self {
            Self::Everywhere => true,
            Self::On(server) => place.is_some() && place == server,
        }
    }
}

/// Returns all workloads of the cluster: first the jobs, then the standalone containers.
pub(crate) fn workloads(state: &ClusterState) -> impl Iterator<Item = Workload<'_>> {
    let jobs = state.jobs.iter().map(|(name, spec)| {
        let plan = state.job_plans.get(name).map(AsRef::as_ref);
        Workload { name, kind: WorkloadKind::Job(spec, plan) }
    });
    let containers = state.containers.iter().map(|(name, spec)| {
        let plan = state.container_plans.get(name).map(AsRef::as_ref);
        Workload { name, kind: WorkloadKind::Container(spec, plan) }
    });
    jobs.chain(containers)
}

impl<'a> Workload<'a> {
    /// Returns the `Owner` value that identifies this job or container.
    pub fn owner(self) -> Owner<'a> {
        match self.kind {
            WorkloadKind::Container(..) => Owner::Container(self.name),
            WorkloadKind::Job(..) => Owner::Job(self.name),
        }
    }

    /// Returns the placements of all the workload's instances, including those that are draining or stopping.
    pub fn placements(self) -> &'a [Placement] {
        match self.kind {
            WorkloadKind::Container(_, plan) => plan.map_or(&[], |plan| plan.placement.as_slice()),
            WorkloadKind::Job(_, plan) => plan.map_or(&[], |plan| &plan.placements),
        }
    }

    /// Returns the desired number of instances.
    pub fn count(self, state: &ClusterState) -> u32 {
        match self.kind {
            WorkloadKind::Container(..) => 1,
            WorkloadKind::Job(spec, _) => Slots::of(state, spec).count(),
        }
    }

    /// Returns the number of instances that may be restarted at the same time.
    pub fn batch_size(self, state: &ClusterState) -> u32 {
        match self.kind {
            WorkloadKind::Container(..) => 1,
            WorkloadKind::Job(spec, _) => spec.update.batch_size(self.count(state)),
        }
    }

    /// Returns the pod template in the workload's current spec.
    pub fn template(self) -> &'a Arc<PodTemplate> {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.template,
            WorkloadKind::Job(spec, _) => &spec.template,
        }
    }

    /// Returns the template that this instance was created from, or `None` if its revision is no longer in the job's history.
    pub fn template_of(self, placement: &Placement) -> Option<&'a Arc<PodTemplate>> {
        match self.kind {
            WorkloadKind::Container(spec, _) => Some(&spec.template),
            WorkloadKind::Job(spec, _) => template_of(spec, placement.revision),
        }
    }

    /// Whether the placement belongs to an earlier container of the same name, which the planner will stop. Until then, that
    /// instance must not get the new container's lifecycle settings, because they would restart a database's stopped primary.
    pub fn is_predecessor(self, placement: &Placement) -> bool {
        matches!(self.kind, WorkloadKind::Container(spec, _) if !placement.belongs_to(spec.created))
    }

    /// Returns the lifecycle settings that the agent applies to each of the workload's instances.
    pub fn lifecycle(self) -> Lifecycle {
        match self.kind {
            WorkloadKind::Container(spec, _) => Lifecycle { power: spec.power, restarts: spec.restarts, grace: spec.grace },
            WorkloadKind::Job(..) => Lifecycle { power: Power::On, restarts: 0, grace: None },
        }
    }

    /// Whether the instance belongs to a task, so that its program must not be started a second time.
    pub fn runs_once(self, placement: &Placement) -> bool {
        matches!(self.kind, WorkloadKind::Job(spec, _) if spec.is_task_at(placement.revision))
    }

    /// Returns the job that this workload is a run of.
    pub fn run_of(self) -> Option<&'a Name> {
        match self.kind {
            WorkloadKind::Container(..) => None,
            WorkloadKind::Job(spec, _) => spec.run.as_ref().map(|run| &run.job),
        }
    }

    /// Returns the job's virtual address, which balances over all its instances.
    pub fn vip(self) -> Option<Ipv4Addr> {
        match self.kind {
            WorkloadKind::Container(..) => None,
            WorkloadKind::Job(spec, _) => spec.vip.as_ref()?.address,
        }
    }

    /// Returns the discovery services and checks that the workload's instances offer.
    pub fn offers(self) -> &'a Offers {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.offers,
            WorkloadKind::Job(spec, _) => &spec.offers,
        }
    }

    /// Returns the DNS name of one instance of a job, such as `web-1.web`. Returns `None` for a standalone container.
    pub fn instance_dns_name(self, placement: &Placement) -> Option<String> {
        let job = self.name;
        matches!(self.kind, WorkloadKind::Job(..)).then(|| format!("{job}-{}.{job}", placement.slot))
    }

    /// Returns the servers on which the workload's ports are published.
    pub fn port_scope(self) -> PortScope<'a> {
        match self.kind {
            WorkloadKind::Container(spec, plan) => {
                let placed = plan.and_then(|plan| plan.placement.as_ref());
                PortScope::On(placed.map(|placement| &placement.server).or(spec.server.as_ref()))
            }
            WorkloadKind::Job(..) => PortScope::Everywhere,
        }
    }

    /// Returns the jobs and containers that this workload's instances must not share a server with.
    pub fn avoids(self) -> &'a [Name] {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.avoid,
            WorkloadKind::Job(spec, _) => &spec.placement.avoid,
        }
    }
}
