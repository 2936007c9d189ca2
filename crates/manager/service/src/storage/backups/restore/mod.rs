//! Restores an object from a backup into a running cluster. A restore is planned and validated before it starts, so a dry run
//! reports the same errors.

mod check;
mod files;
mod images;
mod install;
mod metadata;
mod moment;
mod procedure;
mod records;
mod source;
#[cfg(test)]
mod tests;
mod workload;

pub use procedure::RestoreRun;

use super::BackupContext;
use api::{
    Error, Name, Result, Timestamp,
    backup::{BackupRestore, Point, Subject},
    object::ObjectRef,
    project::ProjectId,
    resource::Kind,
};
use files::FileRestore;
use metadata::SavedMetadata;
use moment::NewInstance;
use plan::backup::{advice::Advice, job::VolumeRestore};
use records::RecordRestore;
use serde::{Deserialize, Serialize};
use source::Source;
use std::collections::BTreeMap;
use workload::WorkloadRestore;

/// A validated restore from one restore point. It contains saved secrets, so its operation stores it encrypted.
#[derive(Serialize, Deserialize)]
pub struct Restore {
    point: Point,
    scope: Scope,
    warnings: Vec<String>,
    /// Whether the restore puts the backup's whole subject in place, which decides whose data it saves from now on.
    /// Later restores then need no `--point`.
    #[serde(default)]
    settles: bool,
    /// The time at which the replay of a database's transaction log stops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
    /// The instance that replays that log, if the restore creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    instance: Option<NewInstance>,
}

/// The stored form of a [`VolumeRestore`].
#[derive(Clone, Serialize, Deserialize)]
pub struct Delivery {
    origin: Name,
    server: Name,
    /// Maps each volume's name in the backup to its name after the restore.
    volumes: BTreeMap<String, String>,
}

impl From<VolumeRestore> for Delivery {
    fn from(VolumeRestore { origin, server, volumes }: VolumeRestore) -> Self {
        Self { origin, server, volumes }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Scope {
    /// A volume, database, container or job.
    Workload(Box<WorkloadRestore>),
    /// A config or secret.
    Record(Box<RecordRestore>),
    /// A file or directory of a volume.
    Files(Box<FileRestore>),
}

impl Restore {
    /// Plans and validates a restore. Reads the repository and changes nothing.
    pub async fn prepare(job: &BackupContext, asked: &BackupRestore) -> Result<Self> {
        let subject = asked.only.as_ref().unwrap_or(&job.spec.subject);
        check::options(subject, asked)?;
        let target = target(subject, asked.name.clone())?;
        if !ProjectId::of(subject.name()).owns(target.name()) {
            return Err(Error::usage("an object is restored in the project in which it was saved"));
        }
        let source = Source::read(job, subject, asked).await?;
        let scope = match subject {
            _ if asked.path.is_some() => Scope::Files(Box::new(FileRestore::plan(job, &source, asked)?)),
            Subject::Config(name) | Subject::Secret(name) => Scope::record(job, &source, name, asked)?,
            _ => Scope::Workload(Box::new(WorkloadRestore::plan(job, &source, target, asked)?)),
        };
        let (mut warnings, mut instance) = (plan::backup::omitted::truncate(scope.warnings(job, &source, asked)), None);
        if let (Scope::Workload(restore), Some(_)) = (&scope, source.at)
            && let Some(Delivery { server, .. }) = restore.deliveries.first()
        {
            instance = NewInstance::plan(job, &restore.target, server)?;
            warnings.extend(moment::next_step(&job.cluster_state(), &restore.target, server).filter(|_| instance.is_none()));
        }
        let is_in_place = asked.name.as_ref().is_none_or(|name| name.as_str() == subject.name());
        let is_whole = *subject == job.spec.subject && asked.path.is_none() && !asked.keep_volumes;
        Ok(Self { point: source.point, scope, warnings, settles: is_in_place && is_whole, at: source.at, instance })
    }

    /// Describes what is restored, to which server, and from which restore point.
    pub fn summary(&self) -> String {
        let what = match &self.scope {
            Scope::Workload(restore) => restore.summary(),
            Scope::Record(restore) => restore.summary(),
            Scope::Files(restore) => restore.summary(),
        };
        let log = self.at.map(|at| format!(" and its log up to {at}")).unwrap_or_default();
        format!("{what} from {} of {}{log}", self.point.id, self.point.time)
    }

    /// Returns warnings about data that the restore point lacks and about objects that are left unchanged.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

impl Scope {
    /// Returns the warnings of a restore. The first name other restore points that have data which this one lacks.
    fn warnings(&self, job: &BackupContext, source: &Source, asked: &BackupRestore) -> Vec<String> {
        let (volumes, own) = match self {
            Self::Workload(restore) => (restore.volumes(), restore.warnings.clone()),
            Self::Files(restore) => (vec![restore.volume()], Vec::new()),
            Self::Record(_) => return Vec::new(),
        };
        let state = job.cluster_state();
        let advice = Advice { state: &state, repository: &job.spec.to, snapshots: &source.snapshots, point: &source.point };
        let mut all = Vec::from_iter(source.warning.clone());
        // A restore of one path gets no advice about newer points, because the suggested commands replace whole objects.
        if asked.path.is_none() {
            let saved = |name: &Name| job.backups.find(&state, name).ok().and_then(|other| other.status().saved);
            all.extend(advice.for_object(&source.subject, &volumes, &saved));
        }
        if asked.point.is_none() {
            let held = (source.point.series == job.series()).then(|| job.status().held);
            all.extend(advice.earlier_data(&volumes, held));
        }
        [all, own].concat()
    }

    fn record(job: &BackupContext, source: &Source, name: &Name, asked: &BackupRestore) -> Result<Self> {
        let kind = if matches!(source.subject, Subject::Secret(_)) { Kind::Secret } else { Kind::Config };
        let restore = RecordRestore {
            name: asked.name.as_ref().unwrap_or(name).clone(),
            spec: source.record(kind, name)?,
            replace: asked.replace,
            metadata: SavedMetadata::read(source, &ObjectRef::new(kind, name)),
        };
        restore.check(job, &job.cluster_state()).map(|()| Self::Record(Box::new(restore)))
    }
}

fn target(subject: &Subject, name: Option<Name>) -> Result<Subject> {
    match (subject, name) {
        (Subject::Cluster, _) => Err(Error::usage("name what to take from the cluster's backup, as in --only volume/data")
            .hint("for the whole cluster, on a bare server: roost restore <repository>")),
        (_, None) => Ok(subject.clone()),
        (Subject::Volume(_), Some(name)) => Ok(Subject::Volume(name.to_string())),
        (Subject::Container(_), Some(name)) => Ok(Subject::Container(name)),
        (Subject::Job(_), Some(name)) => Ok(Subject::Job(name)),
        (Subject::Config(_), Some(name)) => Ok(Subject::Config(name)),
        (Subject::Secret(_), Some(name)) => Ok(Subject::Secret(name)),
        (Subject::Db(_), Some(name)) => Ok(Subject::Db(name)),
    }
}
