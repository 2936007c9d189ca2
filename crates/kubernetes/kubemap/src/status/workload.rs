//! Joins the manifests of workloads with their jobs, and gives Roost's own jobs and containers a Kubernetes kind.

use std::collections::BTreeMap;

use api::plan::{JobPlan, TaskStatus, WorkloadId};
use api::resource::{self, manifest::ManifestWait};
use api::spec::{ContainerSpec, JobSpec, PodTemplate};
use api::{Name, Timestamp};
use api::{
    collections::CollectMap as _,
    object::{ObjectKind, ObjectRef},
};
use kubeobject::Kind;
use serde_json::Value;

use crate::document::Identity;
use crate::names;
use crate::snapshot::{Snapshot, Stored};

/// Something that has pods.
#[derive(Clone)]
pub(super) struct Workload<'a> {
    pub snapshot: Snapshot<'a>,
    pub kind: Kind,
    pub identity: Identity,
    pub id: WorkloadId,
    /// The workload's manifest. A run has that of its CronJob.
    pub stored: Option<Stored<'a>>,
    /// The job, which a waiting manifest may lack.
    pub job: Option<&'a JobSpec>,
    pub container: Option<&'a ContainerSpec>,
    /// The CronJob of a run.
    pub parent: Option<Identity>,
    /// The hash of the template that the pods should have.
    pub hash: String,
}

impl<'a> Workload<'a> {
    /// Returns the project's workloads, with those that have a manifest first.
    pub fn all(snapshot: Snapshot<'a>) -> Vec<Self> {
        let Snapshot { state, project, .. } = snapshot;
        let records = resource::Manifest::built_in(state, project);
        let mut all: Vec<_> = records.filter_map(|record| Self::of_manifest(snapshot, Stored::of(record)?)).collect();
        let declared: BTreeMap<&Name, Stored<'a>> =
            all.iter().filter_map(|one| Some((&one.job?.name, one.stored?))).collect_map();
        for (_, job) in project.entries(&state.jobs).filter(|(name, _)| !declared.contains_key(name)) {
            let origin = job.run.as_ref().and_then(|run| declared.get(&run.job)).copied();
            all.push(Self::of_job(snapshot, job, origin.filter(|origin| origin.kind == Kind::CronJob)));
        }
        all.extend(project.entries(&state.containers).map(|(_, container)| Self::of_container(snapshot, container)));
        all
    }

    pub fn of_manifest(snapshot: Snapshot<'a>, stored: Stored<'a>) -> Option<Self> {
        let Stored { kind, manifest, .. } = stored;
        let pointer = kind.pod_template()?;
        let name = names::job(kind, manifest.name()).ok()?.stored(snapshot.project).ok()?;
        // While a manifest waits, one of Roost's own jobs can have the name.
        let job = snapshot.state.jobs.get(&name).filter(|job| job.template.labels.contains_key(names::HASH_LABEL));
        // A paused Deployment has no revision for a new template yet.
        let hash = match manifest.revisions.last().filter(|_| stored.spec()["paused"] != true) {
            Some(revision) => revision.hash.clone(),
            None => names::template_hash(manifest.document.pointer(pointer)?),
        };
        let (identity, id, job) = (stored.identity(snapshot), WorkloadId::Job(name), job.map(AsRef::as_ref));
        Some(Self { snapshot, kind, identity, id, stored: Some(stored), job, container: None, parent: None, hash })
    }

    fn of_job(snapshot: Snapshot<'a>, job: &'a JobSpec, stored: Option<Stored<'a>>) -> Self {
        let origin = job.run.as_ref().and_then(|run| snapshot.state.jobs.get(&run.job)).filter(|job| job.schedule.is_some());
        let parent = stored.map(|one| one.identity(snapshot)).or_else(|| origin.map(|job| job_identity(snapshot, job)));
        let (identity, id) = (job_identity(snapshot, job), WorkloadId::Job(job.name.clone()));
        let (kind, hash) = (identity.kind, String::new());
        let mut workload = Self { snapshot, kind, identity, id, stored, job: Some(job), container: None, parent, hash };
        workload.hash = workload.hash_at(job.revision);
        workload
    }

    fn of_container(snapshot: Snapshot<'a>, container: &'a ContainerSpec) -> Self {
        let (kind, name, created) = (Kind::Pod, &container.name, container.created);
        let uid = snapshot.uid(&ObjectRef::new(ObjectKind::Container, name), created);
        let identity = Identity { kind, name: name.local().to_owned(), uid, created };
        let (id, hash) = (WorkloadId::Container(name.clone()), "r0".to_owned());
        Self { snapshot, kind, identity, id, stored: None, job: None, container: Some(container), parent: None, hash }
    }

    /// Returns the object that declares the workload: its own manifest, or else its job or container.
    pub fn declaration(&self) -> ObjectRef {
        match self.stored.filter(|one| one.kind == self.kind) {
            Some(stored) => ObjectRef::new(resource::Kind::Manifest, &stored.record.name),
            None if self.container.is_some() => ObjectRef::new(ObjectKind::Container, self.id.name()),
            None => ObjectRef::new(ObjectKind::Job, self.id.name()),
        }
    }

    /// Returns the manifest's spec, or null.
    pub fn spec(&self) -> &'a Value {
        self.stored.map_or(&Value::Null, Stored::spec)
    }

    pub fn waiting(&self) -> Option<&'a ManifestWait> {
        self.stored.filter(|one| one.kind == self.kind)?.manifest.waiting.as_ref()
    }

    pub fn plan(&self) -> Option<&'a JobPlan> {
        self.snapshot.state.job_plans.get(&self.job?.name).map(AsRef::as_ref)
    }

    /// Returns the state of the task. Until the planner's next pass, the plan can be that of a deleted job with the same name.
    pub fn task(&self) -> Option<&'a TaskStatus> {
        let job = self.job?;
        plan::task_status(self.snapshot.state, job).filter(|task| task.started.or(task.ended).is_some_and(|at| at >= job.created))
    }

    pub fn template_at(&self, revision: u32) -> Option<&'a PodTemplate> {
        let of_job = self.job.and_then(|job| plan::template_of(job, revision));
        of_job.or(self.container.map(|container| &container.template)).map(AsRef::as_ref)
    }

    /// Returns the template hash of one of the job's revisions. Without a manifest, it is made from the revision's number.
    pub fn hash_at(&self, revision: u32) -> String {
        let label = self.stored.and(self.template_at(revision)).and_then(|template| template.labels.get(names::HASH_LABEL));
        label.cloned().unwrap_or_else(|| format!("r{revision}"))
    }

    /// Returns the manifest's pod template with this hash.
    pub fn declared_template(&self, hash: &str) -> Option<&'a Value> {
        let revisions = &self.stored?.manifest.revisions;
        revisions.iter().rfind(|revision| revision.hash == hash).map(|revision| &*revision.template)
    }

    /// Returns the identity of the ReplicaSet or ControllerRevision with this hash.
    pub fn revision(&self, hash: &str) -> Identity {
        let kind = if self.kind == Kind::Deployment { Kind::ReplicaSet } else { Kind::ControllerRevision };
        self.identity.child(kind, format!("{}-{hash}", self.identity.name))
    }

    /// Returns the number of pods that the workload should have. An autoscaler changes it in the job, and not in the manifest.
    pub fn desired(&self) -> usize {
        match self.job {
            Some(job) if job.placement.global && !job.stopped => plan::eligible_servers(self.snapshot.state, job).len(),
            Some(job) if self.waiting().is_none() && job.stopped => 0,
            Some(job) if self.waiting().is_none() => job.count as usize,
            _ if self.stored.is_some_and(|one| crate::finalizers::is_terminating(&one.manifest.document)) => 0,
            _ if self.kind == Kind::DaemonSet => self.snapshot.state.servers.len(),
            _ if self.spec()["suspend"] == true => 0,
            _ => self.spec()["replicas"].as_u64().unwrap_or(1) as usize,
        }
    }

    pub fn generation(&self) -> u64 {
        if let Some(stored) = self.stored {
            return if stored.kind == self.kind { stored.generation() } else { 1 };
        }
        let kind = if self.container.is_some() { ObjectKind::Container } else { ObjectKind::Job };
        let name = self.id.name();
        let object = match self.snapshot.state.owners.get(name) {
            Some((kind, owner)) => ObjectRef::new(*kind, owner),
            None => ObjectRef::new(kind, name),
        };
        self.snapshot.metadata(&object).map_or(1, |metadata| metadata.generation)
    }

    /// Returns when the workload was last changed.
    pub fn changed(&self) -> Timestamp {
        let declared = self.stored.filter(|one| one.kind == self.kind).map(|one| one.record.changed);
        declared.max(self.job.map(JobSpec::revised)).unwrap_or(self.identity.created)
    }
}

/// Returns the identity of a job that has no manifest of its own.
pub(super) fn job_identity(snapshot: Snapshot<'_>, job: &JobSpec) -> Identity {
    let kind = match (job.schedule.is_some(), job.is_task(), job.placement.global) {
        (true, ..) => Kind::CronJob,
        (_, true, _) => Kind::Job,
        (.., true) => Kind::DaemonSet,
        _ => Kind::Deployment,
    };
    let local = job.name.local();
    let name = if job.run.is_some() { local.replacen("--cron-", "-", 1) } else { local.to_owned() };
    Identity { kind, name, uid: snapshot.uid(&ObjectRef::new(ObjectKind::Job, &job.name), job.created), created: job.created }
}
