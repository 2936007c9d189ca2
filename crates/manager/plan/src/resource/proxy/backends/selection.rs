//! Finds the jobs behind a backend, and the addresses of their instances whether or not those get requests now.

use super::{autoscaled::named_job, backend_service, workload_port};
use crate::{
    network::{
        dns_names::address,
        vservices::{may_select, selects_instance},
    },
    workload::{Workload, template::template_of},
};
use api::{
    ClusterState, Name,
    plan::{Owner, Placement},
    resource::{Backend, Kind, Vservice, frontend::backend::BackendTarget},
    spec::JobSpec,
};
use std::net::SocketAddrV4;

/// The way in which a backend selects the instances of jobs.
pub(super) enum Selection<'a> {
    /// All instances of one job, at this port.
    Job(&'a JobSpec, u16),
    /// The instances that offer a discovery service. The port defaults to that of each job's offer.
    Service(Name, Option<u16>),
    /// The instances that a virtual service selects, at the target of the port with this position.
    Vservice(Name, &'a Vservice, usize),
}

impl<'a> Selection<'a> {
    /// Returns `None` for a fixed address, a container, and a name that the proxy looks up in DNS.
    pub fn of(state: &'a ClusterState, backend: &Backend) -> Option<Self> {
        if let Some((job, port)) = named_job(state, backend) {
            return Some(Self::Job(job, workload_port(Workload::find(state, Owner::Job(&job.name))?, port)));
        }
        match &backend.place {
            BackendTarget::Service(name, port) => Some(Self::Service(name.clone(), *port)),
            BackendTarget::Host(_, port) => Some(Self::Service(backend_service(backend)?, Some(*port))),
            BackendTarget::Vservice(name, port) => {
                let spec = Vservice::of(state.records.get(Kind::Vservice, name)?)?;
                Some(Self::Vservice(name.clone(), spec, spec.tcp_port(port)?))
            }
            BackendTarget::Address(_) | BackendTarget::Job(..) => None,
        }
    }

    fn includes(&self, state: &ClusterState, job: &JobSpec) -> bool {
        match self {
            Self::Job(named, _) => named.name == job.name,
            Self::Service(name, _) => job.offers.services.contains_key(name),
            Self::Vservice(name, spec, _) => {
                name.project() == job.name.project() && may_select(state, spec, Owner::Job(&job.name))
            }
        }
    }

    /// Returns the jobs whose instances may be selected, in order of name.
    pub fn jobs(&self, state: &'a ClusterState) -> Vec<&'a JobSpec> {
        let project = match self {
            Self::Job(job, _) => return vec![*job],
            Self::Service(name, _) | Self::Vservice(name, ..) => name.project(),
        };
        project.entries(&state.jobs).map(|(_, job)| &**job).filter(|job| self.includes(state, job)).collect()
    }

    /// Returns the address of an instance of one of the [`Self::jobs`], or `None` if it is not selected. Labels and named ports
    /// are those of the instance's own revision.
    pub fn address(&self, state: &ClusterState, job: &JobSpec, placement: &Placement) -> Option<SocketAddrV4> {
        let template = template_of(job, placement.revision)?;
        let port = match self {
            Self::Job(_, port) => *port,
            Self::Service(name, port) => port.unwrap_or(job.offers.services.get(name)?.port),
            Self::Vservice(_, spec, position) => {
                let target = spec.ports.get(*position)?.target_in(&template.ports);
                target.filter(|_| selects_instance(state, spec, job, placement))?
            }
        };
        address(state, template, placement).filter(|_| port != 0).map(|ip| SocketAddrV4::new(ip, port))
    }
}

/// Returns the jobs whose instances a backend may select.
pub(crate) fn jobs_behind<'a>(state: &'a ClusterState, backend: &Backend) -> Vec<&'a JobSpec> {
    Selection::of(state, backend).map(|selection| selection.jobs(state)).unwrap_or_default()
}

/// Returns the instances of one of the [`jobs_behind`] a backend, each with the address at which the backend reaches it.
pub(crate) fn instances_behind<'a>(
    state: &'a ClusterState,
    backend: &Backend,
    job: &JobSpec,
) -> Vec<(&'a Placement, SocketAddrV4)> {
    let Some((selection, plan)) = Selection::of(state, backend).zip(state.job_plans.get(&job.name)) else { return Vec::new() };
    plan.placements.iter().filter_map(|one| Some((one, selection.address(state, job, one)?))).collect()
}

/// Whether a backend names a job, or a service that may select its instances.
pub(crate) fn leads_to(state: &ClusterState, backend: &Backend, job: &JobSpec) -> bool {
    Selection::of(state, backend).is_some_and(|selection| selection.includes(state, job))
}
