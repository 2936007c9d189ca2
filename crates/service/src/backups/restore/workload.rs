//! Restores a volume, database, container or job. Nothing is replaced before all data is fetched and verified.

use super::{
    check, images,
    records::{self, RecordRestore},
    source::{Source, fetch, snapshot_of},
};
use crate::{
    admit,
    backup::{BackupContext, Completion, instance, session::Session},
    clock,
    http::write::{Decision, change},
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{
        BackupRestore, Point, Subject,
        contents::{self, Contents, Workload},
        session::Order,
    },
    cluster::store_key,
    plan::Owner,
    spec::{ContainerSpec, JobSpec, PodTemplate, Power, Vip},
    view::JobRequest,
};
use plan::backup::{
    contents as backup_contents,
    job::{Request, RestoredJob, VolumeRestore},
    omitted, restored_container,
};
use std::sync::Arc;

pub struct WorkloadRestore {
    target: Subject,
    /// The volumes to install, grouped by target server. A container has one group, which also includes the container's own
    /// files.
    deliveries: Vec<VolumeRestore>,
    /// The saved container, and the spec that it is restored with.
    container: Option<(Workload, ContainerSpec)>,
    job: Option<RestoredJob>,
    /// Whether the job had the same name as the container that it was created from.
    shares_name: bool,
    /// The configs and secrets that the cluster lacks.
    records: Vec<RecordRestore>,
    replace: bool,
    pub warnings: Vec<String>,
}

impl WorkloadRestore {
    pub fn plan(job: &BackupContext, source: &Source, target: Subject, asked: &BackupRestore) -> Result<Self> {
        let (state, replace) = (job.cluster_state(), asked.replace);
        let (deliveries, records, warnings) = Default::default();
        let mut restore = Self { target, deliveries, container: None, job: None, shares_name: false, records, replace, warnings };
        match &source.subject {
            Subject::Job(name) => restore.add_job(&state, source, name, asked)?,
            _ => restore.add_single(job, source, asked)?,
        }
        if let Some(template) = restore.template() {
            let (records, warnings) = records::missing(job, source, template)?;
            restore.records = records;
            restore.warnings.extend(warnings);
        }
        for VolumeRestore { server, volumes, .. } in restore.deliveries.iter_mut().filter(|_| asked.keep_volumes) {
            volumes.retain(|_, name| !check::has_volume(&state, name, server));
        }
        restore.check(&state).map(|()| restore)
    }

    fn add_job(&mut self, cluster: &ClusterState, source: &Source, name: &Name, asked: &BackupRestore) -> Result<()> {
        let (saved, copy_name) = (&source.definitions.state, asked.name.as_ref().filter(|new| *new != name));
        if !saved.jobs.contains_key(name) {
            return Err(source.missing_subject_error());
        }
        let request = Request { cluster, saved, parts: &source.parts, name, copy_name, server: asked.server.as_ref() };
        let (job, deliveries, warnings) = request.layout()?;
        let is_saved = |volume: &str| deliveries.iter().any(|delivery| delivery.volumes.contains_key(volume));
        let omitted =
            plan::backup::job::template(saved, name).map(|pod| omitted::unsaved_data(saved, Owner::Job(name), pod, is_saved));
        (self.job, self.deliveries, self.warnings) = (Some(job), deliveries, [omitted.unwrap_or_default(), warnings].concat());
        self.shares_name = copy_name.is_none() && saved.containers.contains_key(name);
        Ok(())
    }

    /// Plans the restore of a volume, database or container, which has one source server and one target server.
    fn add_single(&mut self, job: &BackupContext, source: &Source, asked: &BackupRestore) -> Result<()> {
        let (state, volume) = (job.cluster_state(), source.subject.volume());
        let has = |_: &Name, contents: &Contents| {
            volume.as_ref().is_some_and(|name| contents.volumes.contains(name)) || source.container(contents).is_some()
        };
        let (origin, contents) = source.origin(&source.subject, has)?;
        let mut holders = backup_contents::servers(&state, &self.target).unwrap_or_default();
        holders.sort_by_key(|holder| holder != origin);
        let server = asked.server.clone().or(holders.first().cloned()).unwrap_or_else(|| job.first_alive([origin.clone()]));
        let mut volumes = volume.zip(self.target.volume()).into_iter().collect();
        if let Some((workload, spec)) = source.container(contents) {
            let name = asked.name.as_ref().filter(|name| **name != spec.name);
            let saved = workload.template.volumes().filter(|volume| contents.volumes.contains(*volume));
            volumes = saved
                .map(|old| (old.to_owned(), name.map_or(old.to_owned(), |name| restored_container::copy_volume_name(name, old))))
                .collect();
            let is_saved = |volume: &str| contents.volumes.contains(volume);
            self.warnings = omitted::unsaved_data(&state, Owner::Container(&spec.name), &spec.template, is_saved);
            let subnet = state.servers.get(&server).map(|server| server.subnet).filter(|_| server == *origin);
            let address = spec.address.filter(|address| subnet.is_some_and(|subnet| subnet.contains(address)));
            let spec = match name {
                Some(name) => restored_container::stopped_spec(
                    name.clone(),
                    restored_container::copy_template(&spec.template, name),
                    &server,
                    clock::now(),
                ),
                None => ContainerSpec {
                    power: Power::Off,
                    server: Some(server.clone()),
                    remove_on_exit: false,
                    address,
                    ..spec.clone()
                },
            };
            self.container = Some((workload.clone(), spec));
        }
        self.deliveries = vec![VolumeRestore { origin: origin.clone(), server, volumes }];
        Ok(())
    }

    fn template(&self) -> Option<&PodTemplate> {
        let container = self.container.as_ref().map(|(_, spec)| &*spec.template);
        container.or(self.job.as_ref().map(|job| &*job.spec.template))
    }

    /// Whether the saved volume with this name is restored.
    pub fn has_volume(&self, name: &str) -> bool {
        self.deliveries.iter().any(|delivery| delivery.volumes.contains_key(name))
    }

    pub fn summary(&self) -> String {
        let servers: Vec<_> = self.deliveries.iter().map(|delivery| delivery.server.as_str()).collect();
        let records: Vec<_> = self.records.iter().map(RecordRestore::summary).collect();
        let listed = |word: &str, all: String| if all.is_empty() { all } else { format!(" {word} {all}") };
        format!("{}{}{}", self.target, listed("on", servers.join(", ")), listed("with", records.join(", ")))
    }

    fn check(&self, state: &ClusterState) -> Result<()> {
        if let Subject::Job(name) = &self.target {
            check::replaceable_job(state, name, self.replace)?;
        }
        for VolumeRestore { server, volumes, .. } in &self.deliveries {
            admit::container::check_server_alive(state, server)?;
            if self.job.is_none() {
                check::replaceable(state, &self.target, server, self.replace)?;
            }
            volumes.values().try_for_each(|volume| self.check_volume(state, volume, server))?;
        }
        if let Subject::Db(name) = &self.target
            && backup_contents::database(state, name).is_some_and(|db| db.replica.is_some())
        {
            return Err(Error::conflict(format!(
                "the replica of {name} cannot follow it back in time: remove the replica first"
            )));
        }
        check::stopped(state, &self.target, &self.deliveries)
    }

    fn check_volume(&self, state: &ClusterState, name: &str, server: &Name) -> Result<()> {
        let (volume, is_there) = (Subject::Volume(name.to_owned()), check::has_volume(state, name, server));
        if is_there && !self.replace && self.template().is_some() {
            return Err(check::exists(&volume).hint("to restore the rest and leave existing volumes as they are: --keep-volumes"));
        }
        // A job's instances have volumes of the same name on several servers, so such a volume on another server is no conflict.
        if self.job.is_some() && !is_there {
            return check::writable(state, &volume, server);
        }
        check::replaceable(state, &volume, server, self.replace)
    }

    pub async fn run(&self, job: &BackupContext, point: &Point) -> Result<Completion> {
        let mut sessions = self.download(job, point).await?;
        // The cluster may have changed during the download.
        let container = self.admit(job.cluster_state())?;
        for record in &self.records {
            record.run(job).await?;
        }
        for (session, delivery) in sessions.iter_mut().zip(&self.deliveries) {
            install(session, delivery).await?;
        }
        if let Some(((workload, spec), session)) = container.as_ref().zip(sessions.first_mut()) {
            instance::create(session, spec, workload).await?;
        }
        if let Some(restored) = &self.job {
            change(&job.control, false, |cached| self.create_job(cached, restored)).await?;
        }
        for session in sessions {
            session.close().await;
        }
        Ok(Completion::from(match self.job.as_ref().map(|job| job.spec.count) {
            Some(count) => format!("; it is scaled to {count}"),
            None if container.is_some() => "; it is stopped".to_owned(),
            None => String::new(),
        }))
    }

    /// Opens a backup session on each target server, and downloads that server's data into the session's scratch directory.
    async fn download<'a>(&self, job: &'a BackupContext, point: &Point) -> Result<Vec<Session<'a>>> {
        if let Some(template) = self.template() {
            let server = self.deliveries.first().map_or_else(|| job.reader_server(), |delivery| delivery.server.clone());
            let mut session = Session::open(job, &server).await?;
            images::restore(&mut session, point, self.target.name(), template).await?;
            session.close().await;
        }
        let mut sessions = Vec::new();
        for VolumeRestore { origin, server, volumes } in &self.deliveries {
            let mut session = Session::open(job, server).await?;
            let files = self.container.as_ref().map(|(workload, _)| contents::container(&workload.name));
            let items: Vec<_> = volumes.keys().map(|name| contents::volume(name)).chain(files).collect();
            if !items.is_empty() {
                fetch(&mut session, snapshot_of(point, origin)?, items).await?;
            }
            sessions.push(session);
        }
        Ok(sessions)
    }

    /// Runs all checks and the admission of a container or job. Returns the container as it is to be stored.
    fn admit(&self, mut state: ClusterState) -> Result<Option<(&Workload, ContainerSpec)>> {
        self.check(&state)?;
        self.records.iter().try_for_each(|record| record.add_to_state(&mut state))?;
        if let Some(job) = &self.job {
            return self.admit_job(state, &job.spec, clock::now()).map(|_| None);
        }
        let Some((workload, spec)) = &self.container else { return Ok(None) };
        if self.replace {
            state.containers.remove(&spec.name);
            state.container_plans.remove(&spec.name);
        }
        Ok(Some((workload, admit::container::create(&state, spec.clone(), clock::now())?)))
    }

    /// Admits the job as if it were new, but keeps its saved template. The job keeps its virtual address if that is free.
    fn admit_job(&self, mut state: ClusterState, spec: &JobSpec, now: Timestamp) -> Result<JobSpec> {
        check::replaceable_job(&state, &spec.name, self.replace)?;
        state.jobs.remove(&spec.name);
        state.job_plans.remove(&spec.name);
        let template = without_local_volumes(&mut state, &spec.template);
        let base = if self.shares_name && state.containers.contains_key(&spec.name) {
            spec.name.to_string()
        } else {
            format!("restored@{}", backup_contents::digests(&spec.template).next().unwrap_or_default())
        };
        let is_free = |vip: &Vip| plan::virtual_address(&state, vip.clone(), &spec.template).is_ok();
        let request = JobRequest {
            base,
            name: Some(spec.name.clone()),
            count: spec.count.into(),
            template: Some(template),
            placement: spec.placement.clone(),
            update: spec.update.clone(),
            vip: spec.vip.clone().map(|vip| if is_free(&vip) { vip } else { Vip { address: None, ..vip } }),
            dry_run: false,
        };
        Ok(JobSpec { vip: admit::job::create(&state, request, now)?.vip, created: now, ..spec.clone() })
    }

    /// Writes the job's spec and the server of each slot (numbered replica) in one commit, so that no instance is placed away
    /// from its restored volumes.
    fn create_job(&self, cached: &CachedState, job: &RestoredJob) -> Result<Decision> {
        let (name, now) = (&job.spec.name, clock::now());
        let spec = self.admit_job(cached.state.clone(), &job.spec, now)?;
        let plan = job.plan(cached.state.job_plans.get(name).map(AsRef::as_ref), now);
        Decision::default().put(cached, store_key::for_name(store_key::JOBS, name), &spec)?.put(
            cached,
            store_key::for_name(store_key::JOB_PLANS, name),
            &plan,
        )
    }
}

/// Hides the volumes that are not recorded in the store from both `state` and the returned template. Admission of a new job would
/// search the servers for them and reject an ambiguous name, but the restore has already chosen each instance's server.
fn without_local_volumes(state: &mut ClusterState, template: &PodTemplate) -> PodTemplate {
    for server in state.servers.keys() {
        if let Some(report) = state.reports.get_mut(server) {
            Arc::make_mut(report).usage.volumes.clear();
        }
    }
    let mut template = template.clone();
    for member in &mut template.containers {
        member.mounts.retain(|mount| mount.source.starts_with('/') || state.volumes.contains_key(&mount.source));
    }
    template
}

/// Installs the fetched volumes on the server, and waits until the server has reported them.
async fn install(session: &mut Session<'_>, delivery: &VolumeRestore) -> Result<()> {
    let job = session.job;
    for (from, to) in delivery.volumes.clone() {
        let storage = job.cluster_state().volumes.get(&to).map(|volume| volume.storage.clone());
        session.order::<()>(Order::InstallVolume { from, to: to.clone(), storage }).await?;
        instance::wait_for_state(&job.control, |state| check::has_volume(state, &to, &delivery.server)).await;
    }
    Ok(())
}
