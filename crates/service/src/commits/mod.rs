//! Creates images, clones and snapshots from a container's current files.

mod clone;
mod restore;
mod snapshots;

use crate::{
    agents::Agents,
    images::{
        Images, ProgressLines,
        commit::{commit_order, readable_subject},
        no_progress,
    },
    transfers::Transfers,
    volumes::Volumes,
};
use admit::Actor;
use api::{
    Error, Name, Result, Target,
    image::{COMMIT_LABEL, ImageRecord, normalise},
    project::local_name,
    view::{ChangeSummary, CommitRequest},
};
use cluster::Cluster;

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
    /// The work has started in a task of its own.
    Started(ProgressLines),
}

impl Accepted {
    fn dry_run(summary: Vec<String>) -> Self {
        Self::DryRun(ChangeSummary { summary, ..ChangeSummary::default() })
    }
}

impl Commits {
    /// Creates an image from a container's current files.
    pub fn commit(&self, actor: &Actor, target: &Target, request: &CommitRequest) -> Result<Accepted> {
        let name = normalise(&request.image)?;
        let subject = readable_subject(&self.cluster.state(), actor, target)?;
        if request.dry_run {
            return Ok(Accepted::dry_run(vec![format!("make image {name} of {}", subject.name)]));
        }
        let mut order = commit_order(&subject, None, request.pause);
        // This image may leave the cluster.
        order.change.labels.insert(COMMIT_LABEL.to_owned(), local_name(&subject.name).to_owned());
        order.change.history.iter_mut().for_each(|line| line.comment.clone_from(&request.comment));
        let (images, actor) = (self.images.clone(), actor.clone());
        Ok(Accepted::Started(self.images.stream_image_task(|progress| async move {
            let _blocker = images.block_pruning().await;
            let image = images.commit(&subject, &order, &progress).await?;
            images.store_record(&actor, ImageRecord { name, ..image }).await
        })))
    }

    /// Commits the container that a job is created from to an image, and returns that image for the job to run. The caller blocks
    /// pruning until it has stored the record.
    pub async fn commit_base(&self, actor: &Actor, base: &Target) -> Result<ImageRecord> {
        let subject = readable_subject(&self.cluster.state(), actor, base)?;
        self.images.commit_with_generated_name(&subject, true, &no_progress()).await
    }
}

/// Adds context and a hint to the error when a job's base container cannot be committed.
pub fn base_commit_error(error: Error, job: &Name) -> Error {
    let hint = format!("or upgrade to an image: roost job upgrade {job} --image <image>");
    Error { message: format!("job {job} was made of a container, and {}", error.message), hint: Some(hint), ..error }
}
