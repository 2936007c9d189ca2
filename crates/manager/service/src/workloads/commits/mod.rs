//! Creates images, clones and snapshots from a container's current files.

mod clone;
mod restore;
mod snapshots;

pub use restore::SnapshotRestoreQuery;

use crate::{
    images::{
        Images, Started,
        commit::{Subject, commit_order, readable_subject},
        creation::{Creation, Task, Work},
        no_progress,
    },
    infrastructure::agents::Agents,
    storage::volumes::Volumes,
    workloads::transfers::Transfers,
};
use admit::Actor;
use api::{
    Error, Name, Result, Target,
    image::{COMMIT_LABEL, ImageRecord, normalise},
    object::{ObjectKind, ObjectRef},
    operation::OperationKind,
    project::local_name,
    view::{ChangeSummary, CommitOrder, CommitRequest},
};
use cluster::Cluster;
use operation::Runner;
use serde::{Deserialize, Serialize};

/// The service for commits, clones and container snapshots. Cheap to clone.
#[derive(Clone)]
pub struct Commits {
    pub(crate) cluster: Cluster,
    pub(crate) agents: Agents,
    pub(crate) images: Images,
    pub(crate) volumes: Volumes,
    pub(crate) transfers: Transfers,
}

/// The response to a request that reads a container's files.
pub enum Accepted {
    /// What the request would do.
    DryRun(ChangeSummary),
    /// The operation has started.
    Started(Started),
}

impl Accepted {
    fn dry_run(summary: Vec<String>) -> Self {
        Self::DryRun(ChangeSummary { summary, ..ChangeSummary::default() })
    }
}

/// The input of a `commit` operation.
#[derive(Clone, Serialize, Deserialize)]
struct Commit {
    name: String,
    subject: Subject,
    order: CommitOrder,
}

impl Work for Commit {
    const KIND: OperationKind = OperationKind::Commit;
    type Service = Images;

    fn describe(&self) -> (ObjectRef, String) {
        (ObjectRef::new(ObjectKind::Image, &self.name), format!("make image {} of {}", self.name, self.subject.name))
    }

    fn server(&self) -> &Name {
        &self.subject.server
    }

    async fn create(&self, images: &Images, task: &Task<'_, Self>) -> Result<ImageRecord> {
        let image = images.commit(&self.subject, &self.order, Some(task.ctx.id()), &task.progress()).await?;
        Ok(ImageRecord { name: self.name.clone(), ..image })
    }
}

impl AsRef<Images> for Commits {
    fn as_ref(&self) -> &Images {
        &self.images
    }
}

impl Commits {
    pub(crate) fn add_procedures(&self, runner: Runner) -> Runner {
        runner
            .with(Creation::<Commit>(self.images.clone()))
            .with(Creation::<snapshots::PendingSnapshot>(self.images.clone()))
            .with(Creation::<clone::ClonePlan>(self.clone()))
            .with(restore::Restoring(self.clone()))
    }

    /// Creates an image from a container's current files.
    pub async fn commit(&self, actor: &Actor, target: &Target, request: &CommitRequest) -> Result<Accepted> {
        let name = normalise(&request.image)?;
        let subject = readable_subject(&self.cluster.state(), actor, target)?;
        if request.dry_run {
            return Ok(Accepted::dry_run(vec![format!("make image {name} of {}", subject.name)]));
        }
        let mut order = commit_order(&subject, None, request.pause);
        // This image may leave the cluster.
        order.change.labels.insert(COMMIT_LABEL.to_owned(), local_name(&subject.name).to_owned());
        order.change.history.iter_mut().for_each(|line| line.comment.clone_from(&request.comment));
        self.images.start_creation(actor, Commit { name, subject, order }, None).await.map(Accepted::Started)
    }

    /// Commits the container that a job is created from to an image, and returns that image for the job to run. The caller blocks
    /// pruning until it has stored the record.
    pub async fn commit_base(&self, actor: &Actor, base: &Target) -> Result<ImageRecord> {
        let subject = readable_subject(&self.cluster.state(), actor, base)?;
        self.images.commit_with_generated_name(&subject, true, None, &no_progress()).await
    }
}

/// Adds context and a hint to the error when a job's base container cannot be committed.
pub fn base_commit_error(error: Error, job: &Name) -> Error {
    let hint = format!("or upgrade to an image: roost job upgrade {job} --image <image>");
    Error { message: format!("job {job} was made of a container, and {}", error.message), ..error }.hint(hint)
}
