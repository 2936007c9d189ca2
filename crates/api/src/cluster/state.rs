//! All nouns at one revision. Cheap to clone; decisions are functions of it.

use crate::{
    assignment::{ProjectedContent, Route},
    cluster::{
        app::AppRecord,
        keyring::Keyring,
        server::{Liveness, ServerSpec},
        transfer::Transfer,
    },
    image::ImageRecord,
    plan::{ContainerPlan, DeletedJob, JobPlan, Owner, Placement},
    primitives::name::{InstanceId, Name},
    report::{InstanceReport, Report},
    resource::{Kind, Records, frontend::https::Issued},
    spec::{ClusterSpec, ContainerSpec, JobSpec},
    volume::Volume,
};
use imbl::{OrdMap, OrdSet};
use std::{collections::BTreeSet, net::SocketAddrV4, sync::Arc};

/// So many departed instances are remembered: more than are made before the oldest of them are not asked about any more.
pub const MAX_DEPARTED: usize = 4_096;

/// The cluster as the control plane knows it, at one revision of the store, with the latest reports beside it.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// Revision of the store that specs and plans are from.
    pub revision: u64,
    /// The next free instance id.
    pub next_instance: u64,
    /// The cluster itself. None before the first start.
    pub cluster: Option<Arc<ClusterSpec>>,
    /// Servers.
    pub servers: OrdMap<Name, Arc<ServerSpec>>,
    /// Jobs.
    pub jobs: OrdMap<Name, Arc<JobSpec>>,
    /// Lone containers.
    pub containers: OrdMap<Name, Arc<ContainerSpec>>,
    /// Jobs' plans. May outlive the job while its instances are being removed.
    pub job_plans: OrdMap<Name, Arc<JobPlan>>,
    /// Containers' plans. May outlive the container while it is being removed.
    pub container_plans: OrdMap<Name, Arc<ContainerPlan>>,
    /// Where deleted jobs have left data.
    pub deleted_jobs: OrdMap<Name, Arc<DeletedJob>>,
    /// Images by normalised name.
    pub images: OrdMap<String, Arc<ImageRecord>>,
    /// Apps of the store that were got.
    pub apps: OrdMap<Name, Arc<AppRecord>>,
    /// Volumes that have a record.
    pub volumes: OrdMap<String, Arc<Volume>>,
    /// Moves and copies of containers that are under way, by id.
    pub transfers: OrdMap<String, Arc<Transfer>>,
    /// Everything that is in the list of [`crate::noun`].
    pub records: Records,
    /// Containers and jobs that records come to: they are in `containers` and `jobs` as well, stored nowhere, and change with whose they are.
    pub owners: OrdMap<Name, (Kind, Name)>,
    /// Texts that records come to, for [`crate::spec::Source::Rendered`].
    pub rendered: OrdMap<String, ProjectedContent>,
    /// Ports that records come to, which the kernel forwards without a container.
    pub forwards: OrdMap<Name, Forward>,
    /// Certificates that were ordered from a CA, by host name.
    pub issued: OrdMap<String, Arc<Issued>>,
    /// Which keys secrets are encrypted with.
    pub keyring: Arc<Keyring>,
    /// Soft state: healthy instances that were registered with service discovery, of the services that backends name.
    pub registered: OrdMap<Name, Vec<SocketAddrV4>>,
    /// Soft state: the latest report of each server.
    pub reports: OrdMap<Name, Arc<Report>>,
    /// Soft state: whether each server is there.
    pub liveness: OrdMap<Name, Liveness>,
    /// Soft state: servers that were lost and have not reported since that they run nothing but what is planned for them.
    pub strays: OrdSet<Name>,
    /// Soft state: instances that their server has named and names no longer; the youngest [`DEPARTED_MAX`].
    pub departed: OrdSet<InstanceId>,
    /// Soft state: draining instances that balancers, names, routes and discovery no longer send requests to.
    pub withdrawn: OrdSet<InstanceId>,
}

/// A port of some servers, and where their kernels forward it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The servers. Empty: all.
    pub servers: Vec<Name>,
    /// The port and its backends.
    pub route: Route,
}

impl Forward {
    /// Whether a server has this port.
    pub fn is_on(&self, server: &Name) -> bool {
        self.servers.is_empty() || self.servers.contains(server)
    }
}

impl ClusterState {
    /// Whether a server is there.
    pub fn liveness(&self, server: &Name) -> Liveness {
        self.liveness.get(server).copied().unwrap_or(Liveness::Unknown)
    }

    /// What the agent says about a placed instance. None: it has not been heard of on its server.
    pub fn report_of(&self, placement: &Placement) -> Option<&InstanceReport> {
        self.instance_report(&placement.server, placement.id)
    }

    /// What a server says about an instance.
    pub fn instance_report(&self, server: &Name, id: InstanceId) -> Option<&InstanceReport> {
        self.reports.get(server)?.instances.get(&id)
    }

    /// Does this instance answer, on a server that is there?
    pub fn is_ready(&self, placement: &Placement) -> bool {
        self.liveness(&placement.server) != Liveness::Lost && self.report_of(placement).is_some_and(InstanceReport::is_ready)
    }

    /// Does a server run something that is not planned for it, as far as it has said?
    pub fn has_stray_instances(&self, server: &Name) -> bool {
        let Some(report) = self.reports.get(server) else { return true };
        let planned: BTreeSet<_> = self.placements().filter(|(_, p)| p.server == *server).map(|(_, p)| p.id).collect();
        report.instances.keys().any(|id| !planned.contains(id))
    }

    /// Takes in what a server says. Gives back what it said before.
    pub fn record_report(&mut self, report: Arc<Report>) -> Option<Arc<Report>> {
        let server = report.server.clone();
        let previous = self.reports.insert(server.clone(), Arc::clone(&report));
        if let Some(former) = &previous {
            self.departed.extend(former.instances.keys().filter(|id| !report.instances.contains_key(id)).copied());
        }
        while self.departed.len() > MAX_DEPARTED {
            self.departed.remove_min();
        }
        if self.strays.contains(&server) && !self.has_stray_instances(&server) {
            self.strays.remove(&server);
        }
        previous
    }

    /// Every placement of the plan, jobs first.
    pub fn placements(&self) -> impl Iterator<Item = (Owner<'_>, &Placement)> {
        let jobs = self.job_plans.iter().flat_map(|(name, plan)| plan.placements.iter().map(move |p| (Owner::Job(name), p)));
        let lone = self.container_plans.iter();
        let lone = lone.filter_map(|(name, plan)| plan.placement.as_ref().map(|p| (Owner::Container(name), p)));
        jobs.chain(lone)
    }
}
