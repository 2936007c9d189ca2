//! Plans and admits the restore of a volume, database, container or job.

use super::{
    Delivery, check,
    metadata::SavedMetadata,
    records::{self, RecordRestore},
    source::Source,
};
use crate::{
    images::existing_data::check_same_release,
    storage::backups::{
        BackupContext,
        work::{Restored, VolumeOnServer},
    },
};
use api::{
    ClusterState, Name, Result, Timestamp,
    backup::{
        BackupRestore, Subject,
        contents::{Contents, Workload},
    },
    collections::{CollectMap as _, Order as _},
    object::{ObjectKind, ObjectRef},
    plan::{JobPlan, Owner},
    spec::{ContainerSpec, JobSpec, PodTemplate, Power, Vip},
    view::JobRequest,
};
use cluster::{Transaction, clock};
use plan::{
    backup::{contents as backup_contents, job::Request, omitted, restored_container},
    storage::data_images::saved_image,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Clone, Serialize, Deserialize)]
pub struct WorkloadRestore {
    pub target: Subject,
    /// The volumes to install, grouped by target server. A container has one group, which also includes the container's own
    /// files.
    pub deliveries: Vec<Delivery>,
    /// The saved container, and the spec that it is restored with.
    pub container: Option<(Workload, ContainerSpec)>,
    pub job: Option<SavedJob>,
    /// Whether the job had the same name as the container that it was created from.
    shares_name: bool,
    /// The labels and annotations of the container or job.
    metadata: SavedMetadata,
    /// The configs and secrets that the cluster lacks.
    pub records: Vec<RecordRestore>,
    replace: bool,
    pub warnings: Vec<String>,
    /// The image that wrote each volume, by the volume's name after the restore. It lists only images built from packages.
    #[serde(default)]
    pub images: BTreeMap<String, String>,
}

/// A job as it is restored.
#[derive(Clone, Serialize, Deserialize)]
pub struct SavedJob {
    pub spec: JobSpec,
    /// The server with each slot's volumes, and the slots that had completed. The times are set when the job is created.
    plan: JobPlan,
}

/// Returns the value of [`WorkloadRestore::images`].
fn saved_images(source: &Source, deliveries: &[Delivery]) -> BTreeMap<String, String> {
    let mut images = BTreeMap::new();
    for Delivery { origin, volumes, .. } in deliveries {
        let Some(contents) = source.parts.get(origin) else { continue };
        images.extend(volumes.iter().filter_map(|(from, to)| Some((to.clone(), saved_image(contents, from)?.to_owned()))));
    }
    images
}

impl WorkloadRestore {
    pub fn plan(job: &BackupContext, source: &Source, target: Subject, asked: &BackupRestore) -> Result<Self> {
        let (state, replace) = (job.cluster_state(), asked.replace);
        let (deliveries, records, warnings, images) = Default::default();
        let kind = if matches!(source.subject, Subject::Job(_)) { ObjectKind::Job } else { ObjectKind::Container };
        let metadata = SavedMetadata::read(source, &ObjectRef::new(kind, source.subject.name()));
        let mut restore = Self {
            target,
            deliveries,
            container: None,
            job: None,
            shares_name: false,
            metadata,
            records,
            replace,
            warnings,
            images,
        };
        match &source.subject {
            Subject::Job(name) => restore.add_job(&state, source, name, asked)?,
            _ => restore.add_single(job, source, asked)?,
        }
        if let Some(template) = restore.template() {
            let (records, warnings) = records::missing(job, source, template)?;
            restore.records = records;
            restore.warnings.extend(warnings);
        }
        for Delivery { server, volumes, .. } in restore.deliveries.iter_mut().filter(|_| asked.keep_volumes) {
            volumes.retain(|_, name| !check::has_volume(&state, name, server));
        }
        restore.images = saved_images(source, &restore.deliveries);
        restore.check(&state, &Restored::default()).map(|()| restore)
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
        self.warnings = [omitted.unwrap_or_default(), warnings].concat();
        self.job = Some(SavedJob { plan: job.plan(None, clock::now()), spec: job.spec });
        self.deliveries = deliveries.into_iter().map(Delivery::from).collect();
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
        holders.order_by_key(|holder| holder != origin);
        let server = asked.server.clone().or(holders.first().cloned()).unwrap_or_else(|| job.first_alive([origin.clone()]));
        let mut volumes = volume.zip(self.target.volume()).into_iter().collect();
        if let Some((workload, spec)) = source.container(contents) {
            let name = asked.name.as_ref().filter(|name| **name != spec.name);
            let saved = workload.template.volumes().filter(|volume| contents.volumes.contains(*volume));
            volumes = saved
                .map(|old| (old.to_owned(), name.map_or(old.to_owned(), |name| restored_container::copy_volume_name(name, old))))
                .collect_map();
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
        self.deliveries = vec![Delivery { origin: origin.clone(), server, volumes }];
        Ok(())
    }

    pub fn template(&self) -> Option<&PodTemplate> {
        let container = self.container.as_ref().map(|(_, spec)| &*spec.template);
        container.or(self.job.as_ref().map(|job| &*job.spec.template))
    }

    /// Returns the saved names of the volumes that are restored.
    pub fn volumes(&self) -> Vec<&str> {
        self.deliveries.iter().flat_map(|delivery| delivery.volumes.keys()).map(String::as_str).collect()
    }

    pub fn summary(&self) -> String {
        let servers: Vec<_> = self.deliveries.iter().map(|delivery| delivery.server.as_str()).collect();
        let records: Vec<_> = self.records.iter().map(RecordRestore::summary).collect();
        let listed = |word: &str, all: String| if all.is_empty() { all } else { format!(" {word} {all}") };
        format!("{}{}{}", self.target, listed("on", servers.join(", ")), listed("with", records.join(", ")))
    }

    /// Returns the restore without the volumes that it has installed.
    pub fn remaining(&self, done: &Restored) -> Self {
        let mut rest = self.clone();
        for Delivery { server, volumes, .. } in &mut rest.deliveries {
            volumes.retain(|_, name| !done.installed.contains(&VolumeOnServer::new(name, server)));
        }
        rest
    }

    /// Rejects the restore if it would overwrite something that it may not. It may always overwrite what it wrote itself, which
    /// `done` lists.
    pub fn check(&self, state: &ClusterState, done: &Restored) -> Result<()> {
        if let Subject::Job(name) = &self.target {
            check::replaceable_job(state, name, self.replace)?;
        }
        for Delivery { server, volumes, .. } in &self.deliveries {
            admit::container::check_server_alive(state, server)?;
            let is_own = |volume: &str| done.is_own(&VolumeOnServer::new(volume, server));
            if self.job.is_none() {
                let is_own = self.has_own_container(state, done) || self.target.volume().is_some_and(|volume| is_own(&volume));
                check::replaceable(state, &self.target, server, self.replace || is_own)?;
            }
            volumes.values().try_for_each(|volume| self.check_volume(state, volume, server, self.replace || is_own(volume)))?;
        }
        // A container or job is restored with its own image.
        if self.template().is_none() {
            self.images.iter().try_for_each(|(volume, image)| check_same_release(state, volume, image))?;
        }
        if let Subject::Db(name) = &self.target
            && let Some(db) = backup_contents::database(state, name)
        {
            check::without_replica(name, db)?;
        }
        check::stopped(state, &self.target, &self.deliveries)
    }

    fn check_volume(&self, state: &ClusterState, name: &str, server: &Name, replace: bool) -> Result<()> {
        let (volume, is_there) = (Subject::Volume(name.to_owned()), check::has_volume(state, name, server));
        if is_there && !replace && self.template().is_some() {
            return Err(check::exists(&volume).hint("to restore the rest and leave existing volumes as they are: --keep-volumes"));
        }
        // A job's instances have volumes of the same name on several servers, so such a volume on another server is no conflict.
        if self.job.is_some() && !is_there {
            return check::writable(state, &volume, server);
        }
        check::replaceable(state, &volume, server, replace)
    }

    /// Whether the cluster has the container that an interrupted attempt of this restore created, and it has never been started.
    fn has_own_container(&self, state: &ClusterState, done: &Restored) -> bool {
        let Some(present) = self.container.as_ref().and_then(|(_, spec)| state.containers.get(&spec.name)) else { return false };
        let placement = state.container_plans.get(&present.name).and_then(|plan| plan.placement.as_ref());
        let report = placement.filter(|at| at.belongs_to(present.created)).and_then(|at| state.report_of(at));
        done.created == Some(present.created) && present.power == Power::Off && !report.is_some_and(|report| report.has_run())
    }

    /// Runs all checks and the admission of a container or job, as if its configs and secrets had been restored.
    pub fn admit(&self, mut state: ClusterState, done: &Restored) -> Result<()> {
        self.check(&state, done)?;
        self.records.iter().try_for_each(|record| record.add_to_state(&mut state))?;
        match (&self.job, &self.container) {
            (Some(job), _) => self.admit_job(state, &job.spec, clock::now()).map(drop),
            (None, Some((_, spec))) => self.admit_container(state, spec, done, clock::now()).map(drop),
            (None, None) => Ok(()),
        }
    }

    /// Returns the container as it is to be stored.
    fn admit_container(
        &self,
        mut state: ClusterState,
        spec: &ContainerSpec,
        done: &Restored,
        now: Timestamp,
    ) -> Result<ContainerSpec> {
        if self.replace || self.has_own_container(&state, done) {
            state.containers.remove(&spec.name);
            state.container_plans.remove(&spec.name);
        }
        admit::container::create(&state, spec.clone(), now)
    }

    /// Stages the stopped container as a new object, and returns it.
    pub fn stage_container(&self, txn: &mut Transaction, spec: &ContainerSpec, done: &Restored) -> Result<ContainerSpec> {
        let (state, object) = (txn.state(), ObjectRef::new(ObjectKind::Container, &spec.name));
        self.check(&state, done)?;
        let replaced = state.metadata.get(&object.path()).cloned();
        let spec = self.admit_container(state, spec, done, txn.now())?;
        txn.remove(&spec)?;
        txn.put(&spec)?;
        self.metadata.stage(txn, &object, replaced.as_deref())?;
        Ok(spec)
    }

    /// Stages the job as a new object together with the server of each slot (numbered replica), so that no instance is placed
    /// away from its restored volumes. The placements of a replaced job are kept, so that the planner stops them.
    pub fn stage_job(&self, txn: &mut Transaction, job: &SavedJob) -> Result<()> {
        let (state, name, now) = (txn.state(), &job.spec.name, txn.now());
        let (object, mut plan) = (ObjectRef::new(ObjectKind::Job, name), job.plan.clone());
        plan.placements = state.job_plans.get(name).map(|replaced| replaced.placements.clone()).unwrap_or_default();
        plan.homes.iter_mut().for_each(|home| home.since = now);
        plan.completed.iter_mut().for_each(|completed| completed.at = now);
        let replaced = state.metadata.get(&object.path()).cloned();
        let spec = self.admit_job(state, &job.spec, now)?;
        txn.remove(&spec)?;
        txn.put(&spec)?;
        txn.put_job_plan(name, &plan)?;
        self.metadata.stage(txn, &object, replaced.as_deref())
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
            format!(
                "{}restored@{}",
                spec.name.project().prefix(),
                backup_contents::digests(&spec.template).next().unwrap_or_default()
            )
        };
        let is_free = |vip: &Vip| plan::virtual_address(&state, vip.clone(), &spec.template).is_ok();
        let request = JobRequest {
            base,
            name: Some(spec.name.clone()),
            count: if spec.stopped { 0 } else { spec.count.into() },
            template: Some(template),
            placement: spec.placement.clone(),
            update: spec.update.clone(),
            vip: spec.vip.clone().map(|vip| if is_free(&vip) { vip } else { Vip { address: None, ..vip } }),
            task: spec.task.clone(),
            schedule: spec.schedule.clone(),
            dry_run: false,
        };
        Ok(JobSpec { vip: admit::job::create(&state, request, now)?.vip, created: now, ..spec.clone() })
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
