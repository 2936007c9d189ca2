//! Finds the rows, servers and jobs that the history of an object consists of.

use crate::managed::sites;
use api::{
    ClusterState, Error, Name, Result,
    history::{HistoryQuery, Metric},
    object::{ObjectKind, ObjectRef},
    project::{ObjectNames as _, ProjectId, ProjectScope},
    report::history::SITES_COUNTED,
    resource::{frontend::backend::BackendTarget, webserver::Destination},
    spec::JobSpec,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
    sync::Arc,
};
use wire::certificates::site::ascii_host;

const USAGE_METRICS: &[Metric] = &[Metric::Cpu, Metric::Memory, Metric::Disk, Metric::DiskIo, Metric::Received, Metric::Sent];
const SITE_METRICS: &[Metric] = &[Metric::Requests, Metric::Errors, Metric::Latency];
/// The longest chain from a workload through its owners to a stack, such as container, database, app and stack.
const OWNER_CHAIN_MAX: usize = 4;

/// What a request for history is about.
#[derive(Default)]
pub struct Subject {
    pub metrics: &'static [Metric],
    /// The keys of the rows that are added up.
    pub keys: BTreeSet<String>,
    /// The jobs whose deployments are marked, by the keys of their rows.
    pub jobs: BTreeMap<String, Arc<JobSpec>>,
    pub servers: Vec<Name>,
    /// A warning that the values differ from those that were asked for.
    pub note: Option<String>,
}

impl Subject {
    pub fn find(state: &ClusterState, scope: ProjectScope, query: &HistoryQuery) -> Result<Self> {
        let name = match query.kind {
            ObjectKind::Server => query.name.clone(),
            ObjectKind::Site => ascii_host(&query.name).qualified(scope)?,
            _ => query.name.clone().qualified(scope)?,
        };
        let object = ObjectRef::new(query.kind, name);
        let mut own = Self { metrics: USAGE_METRICS, servers: state.servers.keys().cloned().collect(), ..Self::default() };
        match query.kind {
            ObjectKind::Server => {
                own.servers =
                    vec![crate::infrastructure::servers::find(state, &Name::parse("server", &object.name)?)?.name.clone()];
                own.keys.insert(object.path());
            }
            ObjectKind::Job | ObjectKind::Container => {
                state.find_metadata(&object)?;
                let recorded = own.add_workload(state, &object);
                own.note = (recorded != object).then(|| format!("the values are those of all instances of {recorded}"));
            }
            ObjectKind::Stack => own.add_stack(state, &object)?,
            ObjectKind::Volume => own.add_volume(state, &object)?,
            ObjectKind::Site => own.add_site(state, &object)?,
            _ => return Err(Error::usage("only servers, jobs, containers, stacks, volumes and sites have a history")),
        }
        Ok(own)
    }

    /// Adds a job or container, and returns the object under which it is recorded. For an instance or a run, that is its job.
    fn add_workload(&mut self, state: &ClusterState, object: &ObjectRef) -> ObjectRef {
        let name = object.name.split_once('/').map(|(job, _)| job).or((object.kind == ObjectKind::Job).then_some(&object.name));
        let job = name.and_then(|name| state.jobs.get(name)).map(|job| job.run.as_ref().map_or(&job.name, |run| &run.job));
        let recorded = job.map_or_else(|| object.clone(), |job| ObjectRef::new(ObjectKind::Job, job));
        self.keys.insert(recorded.path());
        self.jobs.extend(job.and_then(|job| state.jobs.get(job)).map(|job| (recorded.path(), Arc::clone(job))));
        recorded
    }

    fn add_stack(&mut self, state: &ClusterState, stack: &ObjectRef) -> Result<()> {
        state.find_metadata(stack)?;
        let project = ProjectId::of(&stack.name);
        let jobs = project.entries(&state.jobs).map(|(name, _)| ObjectRef::new(ObjectKind::Job, name));
        for workload in
            jobs.chain(project.entries(&state.containers).map(|(name, _)| ObjectRef::new(ObjectKind::Container, name)))
        {
            let mut owners = successors(Some(workload.clone()), |object| state.metadata_of(object)?.owner).take(OWNER_CHAIN_MAX);
            if owners.any(|owner| owner.kind == stack.kind && owner.name == stack.name) {
                self.add_workload(state, &workload);
            }
        }
        Ok(())
    }

    fn add_volume(&mut self, state: &ClusterState, volume: &ObjectRef) -> Result<()> {
        // A volume that exists only because it was mounted has no record.
        if !self.servers.iter().filter_map(|server| state.reports.get(server)).any(|own| own.usage.volumes.contains(&volume.name))
        {
            state.find_metadata(volume)?;
        }
        let is_shared = plan::storage::volume::is_shared(state, &volume.name);
        self.note = is_shared.then(|| "the size of a shared or external volume is not measured".to_owned());
        (self.metrics, self.keys) = (&[Metric::Disk], [volume.path()].into());
        Ok(())
    }

    fn add_site(&mut self, state: &ClusterState, site: &ObjectRef) -> Result<()> {
        let (project, host) = ProjectId::split(&site.name);
        let webservers = admit::sites::webservers(state, project);
        let views = Vec::from_iter(webservers.filter_map(|(name, _)| sites::view(state, ProjectScope::One(project), host, name)));
        if views.is_empty() {
            return Err(admit::sites::no_site(host, None));
        }
        for (_, destination) in views.iter().flat_map(|view| view.spec.destinations()) {
            let Destination::Backend(backend) = destination else { continue };
            let jobs = project.entries(&state.jobs).filter(|(_, job)| serves(state, job, &backend.place));
            self.jobs.extend(jobs.map(|(name, job)| (ObjectRef::new(ObjectKind::Job, name).path(), Arc::clone(job))));
        }
        (self.metrics, self.keys) = (SITE_METRICS, [site.path(), SITES_COUNTED.to_owned()].into());
        Ok(())
    }
}

/// Whether a site's backend names a job or one of its services.
fn serves(state: &ClusterState, job: &JobSpec, backend: &BackendTarget) -> bool {
    match backend {
        BackendTarget::Job(name, _) => *name == job.name,
        BackendTarget::Service(name, _) => job.offers.services.contains_key(name),
        // The second condition excludes a host outside the cluster whose name only starts like the job's.
        BackendTarget::Host(host, _) => {
            host.split('.').next() == Some(job.name.as_str()) && !plan::traffic::guard::web_servers(state, &job.name).is_empty()
        }
        BackendTarget::Address(_) | BackendTarget::Vservice(..) => false,
    }
}
