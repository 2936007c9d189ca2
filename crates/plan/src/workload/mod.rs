//! Workloads: what the cluster runs, whoever asked for it. A container and a job are two small specs of the same thing, instances of a
//! template that each have an identity, and names, ports and assignments follow from that.

pub(crate) mod container;
pub mod follow_tag;
pub(crate) mod job;
pub(crate) mod projected_files;
pub(crate) mod rolling_restart;
pub(crate) mod start_order;
pub(crate) mod template;
pub(crate) mod withdrawal;

use crate::workload::template::template_of;
use api::{
    ClusterState, Name, Span,
    plan::{ContainerPlan, JobPlan, Owner, Placement},
    spec::{ContainerSpec, JobSpec, Offers, PodTemplate, Power},
};
use std::{net::Ipv4Addr, sync::Arc};

/// What one spec comes to. Computed when it is asked for, and stored nowhere.
#[derive(Clone, Copy)]
pub(crate) struct Workload<'a> {
    /// Its own name, which is that of its spec.
    pub name: &'a Name,
    kind: WorkloadKind<'a>,
}

/// What an instance keeps of the one before it.
#[derive(Clone, Copy)]
enum WorkloadKind<'a> {
    /// A container's: everything. There is one, which keeps its place, its address and its files until it is removed.
    Container(&'a ContainerSpec, Option<&'a ContainerPlan>),
    /// A job's: the number of its slot. Instances are replaced, elsewhere if need be.
    Job(&'a JobSpec, Option<&'a JobPlan>),
}

/// What an agent is to do with an instance beside running it.
#[derive(Clone, Copy)]
pub(crate) struct Lifecycle {
    pub power: Power,
    pub restarts: u32,
    pub grace: Option<Span>,
}

/// Where somebody wants ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortScope<'a> {
    /// On every server: a job.
    Everywhere,
    /// On the server of a lone container; none while it is not chosen.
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

/// Everything that shall run, jobs first.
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
    /// Whose its instances are.
    pub fn owner(self) -> Owner<'a> {
        match self.kind {
            WorkloadKind::Container(..) => Owner::Container(self.name),
            WorkloadKind::Job(..) => Owner::Job(self.name),
        }
    }

    /// Its instances, also those on their way out.
    pub fn placements(self) -> &'a [Placement] {
        match self.kind {
            WorkloadKind::Container(_, plan) => plan.map_or(&[], |plan| plan.placement.as_slice()),
            WorkloadKind::Job(_, plan) => plan.map_or(&[], |plan| &plan.placements),
        }
    }

    /// How many instances it shall have.
    pub fn count(self) -> u32 {
        match self.kind {
            WorkloadKind::Container(..) => 1,
            WorkloadKind::Job(spec, _) => spec.count,
        }
    }

    /// How many of its instances may be restarted at a time.
    pub fn batch_size(self) -> u32 {
        match self.kind {
            WorkloadKind::Container(..) => 1,
            WorkloadKind::Job(spec, _) => spec.update.batch_size(spec.count),
        }
    }

    /// What its next instance is made of.
    pub fn template(self) -> &'a Arc<PodTemplate> {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.template,
            WorkloadKind::Job(spec, _) => &spec.template,
        }
    }

    /// What this instance was made of; None when that is forgotten.
    pub fn template_of(self, placement: &Placement) -> Option<&'a Arc<PodTemplate>> {
        match self.kind {
            WorkloadKind::Container(spec, _) => Some(&spec.template),
            WorkloadKind::Job(spec, _) => template_of(spec, placement.revision),
        }
    }

    /// Whether this is the instance of an earlier container of its name. The planner will stop it. Until then it must not get the
    /// new container's orders, which would start a database's stopped primary again.
    pub fn is_predecessor(self, placement: &Placement) -> bool {
        matches!(self.kind, WorkloadKind::Container(spec, _) if !placement.belongs_to(spec.created))
    }

    /// What an agent is told of each instance.
    pub fn lifecycle(self) -> Lifecycle {
        match self.kind {
            WorkloadKind::Container(spec, _) => Lifecycle { power: spec.power, restarts: spec.restarts, grace: spec.grace },
            WorkloadKind::Job(..) => Lifecycle { power: Power::On, restarts: 0, grace: None },
        }
    }

    /// The one address for all its instances.
    pub fn vip(self) -> Option<Ipv4Addr> {
        match self.kind {
            WorkloadKind::Container(..) => None,
            WorkloadKind::Job(spec, _) => spec.vip.as_ref()?.address,
        }
    }

    /// What its instances offer to others.
    pub fn offers(self) -> &'a Offers {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.offers,
            WorkloadKind::Job(spec, _) => &spec.offers,
        }
    }

    /// The name of an instance in DNS beside the workload's; None when it is the only one there can be.
    pub fn instance_dns_name(self, placement: &Placement) -> Option<String> {
        let job = self.name;
        matches!(self.kind, WorkloadKind::Job(..)).then(|| format!("{job}-{}.{job}", placement.slot))
    }

    /// Where its published ports are.
    pub fn port_scope(self) -> PortScope<'a> {
        match self.kind {
            WorkloadKind::Container(spec, plan) => {
                let placed = plan.and_then(|plan| plan.placement.as_ref());
                PortScope::On(placed.map(|placement| &placement.server).or(spec.server.as_ref()))
            }
            WorkloadKind::Job(..) => PortScope::Everywhere,
        }
    }

    /// Those that none of its instances may share a server with.
    pub fn avoids(self) -> &'a [Name] {
        match self.kind {
            WorkloadKind::Container(spec, _) => &spec.avoid,
            WorkloadKind::Job(spec, _) => &spec.placement.avoid,
        }
    }
}
