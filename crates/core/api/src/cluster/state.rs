//! The cluster state: all stored objects at one revision, with the latest reports. It is cheap to clone, and decisions are pure
//! functions of it.

use crate::{
    assignment::{ProjectedContent, Route},
    cluster::{
        app::AppRecord,
        index::{PlacementIndex, Sources},
        keyring::Keyring,
        server::{Liveness, ServerSpec},
        transfer::Transfer,
        visits,
    },
    collections::Order as _,
    image::ImageRecord,
    object::{ObjectKind, ObjectMeta, ObjectRef},
    plan::{ContainerPlan, DeletedJob, JobPlan, Owner, Placement, Placements, WorkloadId},
    primitives::{
        diff::changed_keys,
        name::{InstanceId, Name},
    },
    problem::{Problem, ProblemCode},
    report::{
        InstanceReport, Report,
        strays::{LostIds, Stray},
    },
    resource::{Kind, Records, frontend::https::Issued},
    spec::{ClusterSpec, ContainerSpec, JobSpec},
    volume::Volume,
};
use imbl::{OrdMap, OrdSet};
use std::{collections::BTreeSet, net::SocketAddrV4, sync::Arc};

/// The maximum number of instance ids in [`ClusterState::departed`]. It is large enough that the oldest id is no longer looked up
/// by the time it is dropped.
pub const MAX_DEPARTED: usize = 4_096;

/// The control plane's view of the cluster: the store's contents at one revision, and the latest reports.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// The store revision at which the specs and plans were read.
    pub revision: u64,
    /// The next free instance id.
    pub next_instance: u64,
    /// The instance ids that recoveries have skipped.
    pub lost_ids: Arc<LostIds>,
    /// The data that differs from this state's record of it, by the recorded server. A conflict may have ended since.
    pub data_conflicts: OrdMap<Name, Arc<Vec<super::generations::DataConflict>>>,
    /// The cluster-wide settings. `None` before the first start.
    pub cluster: Option<Arc<ClusterSpec>>,
    pub servers: OrdMap<Name, Arc<ServerSpec>>,
    /// The requested managers and witnesses.
    pub membership: Arc<super::managers::Membership>,
    /// Where the web console is served.
    pub console: Arc<super::console::ConsoleSettings>,
    pub projects: crate::project::Projects,
    /// The users, groups and jobs that hold roles, by name.
    pub users: OrdMap<String, Arc<crate::user::User>>,
    pub jobs: OrdMap<Name, Arc<JobSpec>>,
    /// Standalone containers, which belong to no job.
    pub containers: OrdMap<Name, Arc<ContainerSpec>>,
    /// The scheduler's placements for each job. A plan may outlive its job while the instances are being removed.
    pub job_plans: OrdMap<Name, Arc<JobPlan>>,
    /// The scheduler's placement for each container. A plan may outlive its container while the instance is being removed.
    pub container_plans: OrdMap<Name, Arc<ContainerPlan>>,
    /// The locations of data that deleted jobs left behind.
    pub deleted_jobs: OrdMap<Name, Arc<DeletedJob>>,
    /// The deleted objects that data in the trash, or in a volume that was kept, still needs, by store key.
    pub trash: OrdMap<String, Arc<crate::trash::Definition>>,
    /// What the servers keep in their trash.
    pub trash_policy: Arc<crate::trash::ClusterPolicy>,
    /// The window for updates of images, and the progress of the one that runs.
    pub updating: Arc<crate::updating::UpdateLedger>,
    /// Images by normalised name.
    pub images: OrdMap<String, Arc<ImageRecord>>,
    /// The installed catalogue apps.
    pub apps: OrdMap<Name, Arc<AppRecord>>,
    /// The explicitly created or configured volumes, by name. A volume that exists only because it was mounted is not listed.
    pub volumes: OrdMap<String, Arc<Volume>>,
    /// Container moves and copies in progress, by id.
    pub transfers: OrdMap<String, Arc<Transfer>>,
    /// What the operations in progress have reserved, by their ids.
    pub reservations: OrdMap<String, crate::project::Reservation>,
    /// The records of all resource kinds that [`crate::resource`] lists.
    pub records: Records,
    /// Maps each container and job that Roost generates for a resource, such as a load balancer, to that resource. They also
    /// appear in `containers` and `jobs`, but are never stored and change with the resource.
    pub owners: OrdMap<Name, (Kind, Name)>,
    /// The files that Roost generates for resources, such as a web server's configuration. [`crate::spec::Source::Rendered`]
    /// refers to them.
    pub rendered: OrdMap<String, ProjectedContent>,
    /// The port forwards that Roost generates for resources. The kernel handles them without a container.
    pub forwards: OrdMap<Name, Forward>,
    /// Certificates that were ordered from a CA, by host name.
    pub issued: OrdMap<String, Arc<Issued>>,
    /// The machines of each fleet. An entry outlives its fleet's record until the last machine has been deleted.
    pub fleets: OrdMap<Name, Arc<crate::resource::fleet::FleetState>>,
    /// The machines that deleted fleets have left to the user, and that no fleet may delete.
    pub released_machines: OrdMap<Name, Arc<crate::resource::fleet::ReleasedMachine>>,
    /// The ids of the keys that encrypt secrets.
    pub keyring: Arc<Keyring>,
    /// The stored metadata of objects, by `kind/name`. Read it through [`Self::metadata_of`], which also covers derived objects.
    pub metadata: OrdMap<String, Arc<ObjectMeta>>,
    /// Soft state: for each service that a load balancer or site uses as a backend, the addresses of its healthy instances in
    /// service discovery.
    pub registered: OrdMap<Name, Vec<SocketAddrV4>>,
    /// Soft state: whether each site works for its visitors, by its stored name. A site without recent evidence is absent.
    pub site_health: OrdMap<String, super::site_health::SiteHealth>,
    /// Soft state: the faults in `site_health`, by the jobs and containers that they name. [`Self::set_site_health`] writes both.
    pub site_faults: OrdMap<Name, Vec<Arc<super::site_health::SiteFault>>>,
    /// Soft state: the databases whose primary has failed its latest test of commits.
    pub unwritable_databases: OrdSet<Name>,
    /// Soft state: the latest report of each server.
    pub reports: OrdMap<Name, Arc<Report>>,
    /// Soft state: for each server, the sorted instances that get traffic until it reports to this manager or is lost.
    pub presumed_ready: OrdMap<Name, Arc<[InstanceId]>>,
    /// Soft state: whether each server is up.
    pub liveness: OrdMap<Name, Liveness>,
    /// Soft state: servers that were lost and may still run instances that are no longer in the plan. A server leaves this set
    /// once it reports only planned instances.
    pub strays: OrdSet<Name>,
    /// Soft state: instances that have disappeared from their server's report. Only the newest [`MAX_DEPARTED`] are kept.
    pub departed: OrdSet<InstanceId>,
    /// Soft state: draining instances that load balancers, DNS, routes and service discovery no longer send requests to.
    pub withdrawn: OrdSet<InstanceId>,
    /// The placement index of this state or of an earlier one. Read it through [`Self::index`].
    pub last_index: PlacementIndex,
    /// The summaries of large jobs, as of the last [`Self::refresh_summaries`].
    pub summaries: super::job_summary::JobSummaries,
    /// An earlier planning pass. It makes planning cheaper, and never changes the result.
    pub baseline: Option<Arc<Baseline>>,
}

/// What a planning pass has found out, so that a later one examines only the workloads that may need a change.
#[derive(Debug)]
pub struct Baseline {
    /// The state that was planned, without its own baseline.
    pub state: ClusterState,
    /// The workloads that were changing or waiting in that state.
    pub unsettled: BTreeSet<WorkloadId>,
    /// The classes of the slots in that state, for each job that is planned by slot.
    pub classes: OrdMap<Name, Arc<super::slot_classes::SlotClasses>>,
}

/// A port that the kernel forwards to backends, on some or all servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The servers that forward the port. If empty, all do.
    pub servers: Vec<Name>,
    /// The port and its backends.
    pub route: Route,
}

impl Forward {
    /// Whether this server forwards the port.
    pub fn is_on(&self, server: &Name) -> bool {
        self.servers.is_empty() || self.servers.contains(server)
    }
}

impl ClusterState {
    /// Returns the servers that run a manager, in order of their numbers.
    pub fn managers(&self) -> Vec<&ServerSpec> {
        let mut managers: Vec<&ServerSpec> = self.servers.values().filter(|server| server.manager).map(AsRef::as_ref).collect();
        managers.order_by_key(|server| server.number);
        managers
    }

    /// Whether another server may have led this cluster, so that the leader's server may lack what that one received.
    pub fn has_had_other_managers(&self) -> bool {
        let super::managers::Membership { incarnation, members, retiring, failure, .. } = &*self.membership;
        *incarnation > 0 || !members.is_empty() || !retiring.is_empty() || failure.is_some()
    }

    /// Returns the index of this state's placements. Its cost depends on what has changed since [`Self::refresh_index`].
    pub fn index(&self) -> PlacementIndex {
        let mut index = self.last_index.clone();
        index.update(Sources {
            jobs: self.jobs.clone(),
            containers: self.containers.clone(),
            job_plans: self.job_plans.clone(),
            container_plans: self.container_plans.clone(),
        });
        index
    }

    /// Keeps the current index, so that [`Self::index`] need not catch up again.
    pub fn refresh_index(&mut self) {
        self.last_index = self.index();
    }

    /// Replaces the verdicts on all sites.
    pub fn set_site_health(&mut self, health: OrdMap<String, super::site_health::SiteHealth>) {
        self.site_faults = OrdMap::new();
        for verdict in health.values() {
            let super::site_health::SiteHealth::Failing(fault) = verdict else { continue };
            for workload in &fault.workloads {
                self.site_faults.entry(workload.clone()).or_default().push(Arc::clone(fault));
            }
        }
        self.site_health = health;
    }

    /// Returns a server's liveness, which is `Unknown` if none is recorded.
    pub fn liveness(&self, server: &Name) -> Liveness {
        self.liveness.get(server).copied().unwrap_or(Liveness::Unknown)
    }

    /// Returns the problem of a server of the cluster that does not respond, or whose agent does not.
    pub fn outage(&self, server: &Name) -> Option<Problem> {
        let code = match self.liveness(server) {
            Liveness::Lost => ProblemCode::ServerLost,
            Liveness::AgentAway => ProblemCode::AgentAway,
            Liveness::Alive | Liveness::Unknown => return None,
        };
        self.servers.contains_key(server).then(|| Problem::new(code).with_object(ObjectRef::new(ObjectKind::Server, server)))
    }

    /// Returns the reboot that a round is working on.
    pub fn planned_reboot(&self) -> Option<&super::reboot::PlannedReboot> {
        self.cluster.as_ref()?.reboot.as_ref()
    }

    /// Whether a reboot round is working on this server, so that its drain and its absence will end soon.
    pub fn is_rebooting(&self, server: &Name) -> bool {
        self.planned_reboot().is_some_and(|planned| planned.server == *server)
    }

    /// Returns the problem of a live server that cannot write to its disk. Such a server gets no new instances and no new data.
    pub fn disk_problem(&self, server: &Name) -> Option<&Problem> {
        self.reports.get(server)?.disk_problem().filter(|_| self.liveness(server) == Liveness::Alive)
    }

    /// Returns the agent's report on a placed instance, or `None` if its server has not reported it.
    pub fn report_of(&self, placement: &Placement) -> Option<&InstanceReport> {
        self.instance_report(&placement.server, placement.id)
    }

    /// Returns the instance that gets a container's new connections while an update replaces it.
    pub fn stand_in_for(&self, container: &Name) -> Option<&Placement> {
        let turn = self.updating.replacement.as_ref()?.turn.as_ref().filter(|turn| turn.container == *container)?;
        self.container_plans.get(turn.stand_in.as_ref()?)?.placement.as_ref()
    }

    /// Returns a server's report on one instance.
    pub fn instance_report(&self, server: &Name, id: InstanceId) -> Option<&InstanceReport> {
        visits::add(1);
        self.reports.get(server)?.instances.get(&id)
    }

    /// Whether the instance is ready and its server is not lost.
    pub fn is_ready(&self, placement: &Placement) -> bool {
        self.liveness(&placement.server) != Liveness::Lost && self.report_of(placement).is_some_and(InstanceReport::is_ready)
    }

    /// Whether an instance gets traffic although its server has not reported to this manager yet.
    pub fn is_presumed_ready(&self, placement: &Placement) -> bool {
        let is_listed = |ids: &Arc<[InstanceId]>| ids.binary_search(&placement.id).is_ok();
        !self.reports.contains_key(&placement.server) && self.presumed_ready.get(&placement.server).is_some_and(is_listed)
    }

    /// Whether the server's latest report lists an instance that the plan does not place there. Also true if there is no report.
    pub fn has_stray_instances(&self, server: &Name) -> bool {
        self.has_unplanned(server, |_| true)
    }

    /// Returns the instances that servers have kept after a recovery. They are unrelated to [`Self::strays`].
    pub fn recovery_strays(&self) -> Vec<Stray> {
        if self.lost_ids.is_empty() {
            return Vec::new();
        }
        let reports = self.reports.values().filter(|report| self.servers.contains_key(&report.server));
        reports.flat_map(|report| report.strays()).collect()
    }

    fn has_unplanned(&self, server: &Name, counts: impl Fn(InstanceId) -> bool) -> bool {
        let Some(report) = self.reports.get(server) else { return true };
        let index = self.index();
        report.instances.keys().any(|id| index.get(server, *id).is_none() && counts(*id))
    }

    /// Stores a server's report, updates `departed` and `strays`, and returns the previous report.
    pub fn record_report(&mut self, report: Arc<Report>) -> Option<Arc<Report>> {
        let server = report.server.clone();
        let previous = self.reports.insert(server.clone(), Arc::clone(&report));
        if let Some(former) = &previous {
            self.departed.extend(
                changed_keys(&former.instances, &report.instances).filter(|id| !report.instances.contains_key(*id)).copied(),
            );
        }
        while self.departed.len() > MAX_DEPARTED {
            self.departed.remove_min();
        }
        if self.strays.contains(&server) && !self.has_unplanned(&server, |id| !self.lost_ids.keeps(&server, id)) {
            self.strays.remove(&server);
        }
        previous
    }

    /// Returns every placement in the plan, with those of jobs first.
    pub fn placements(&self) -> impl Iterator<Item = (Owner<'_>, &Placement)> {
        let jobs = self.job_plans.iter().flat_map(|(name, plan)| plan.placements.iter().map(move |p| (Owner::Job(name), p)));
        let lone = self.container_plans.iter();
        let lone = lone.filter_map(|(name, plan)| plan.placement.as_ref().map(|p| (Owner::Container(name), p)));
        jobs.chain(lone.inspect(|_| visits::add(1)))
    }

    /// Returns the placements of one job or container.
    pub fn placements_of(&self, owner: Owner<'_>) -> Placements<'_> {
        let own = match owner {
            Owner::Job(name) => self.job_plans.get(name).map(|plan| plan.placements.view()),
            Owner::Container(name) => self.container_plans.get(name).map(|plan| plan.placement.as_slice().into()),
        };
        own.unwrap_or_default()
    }

    /// Returns the placements of the job with this name, and then that of the container.
    pub fn placements_named<'a>(&'a self, name: &Name) -> impl Iterator<Item = (Owner<'a>, &'a Placement)> + use<'a> {
        let job = self.job_plans.get_key_value(name).map(|(name, _)| Owner::Job(name));
        let container = self.container_plans.get_key_value(name).map(|(name, _)| Owner::Container(name));
        job.into_iter().chain(container).flat_map(|owner| self.placements_of(owner).iter().map(move |one| (owner, one)))
    }
}
