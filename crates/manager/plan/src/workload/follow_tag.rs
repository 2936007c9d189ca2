//! Decides when to upgrade a job that automatically follows its image's tag to each new digest.

use crate::workload::template::{effective_revision, template_of};
use api::{
    ClusterState,
    image::{ImageRecord, normalise},
    plan::RolloutState,
    spec::{Follow, ImageRef, JobSpec, PodTemplate},
};

/// The template that a job's instances should run now.
pub fn effective_template<'a>(state: &ClusterState, job: &'a JobSpec) -> &'a PodTemplate {
    let revision = effective_revision(job, state.job_plans.get(&job.name).map(AsRef::as_ref));
    template_of(job, revision).unwrap_or(&job.template)
}

/// Returns the image to which a tag currently points in the cluster. Returns `None` for a reference by digest, and for an image
/// that was committed from a container.
pub fn resolve_tag<'a>(state: &'a ClusterState, image: &ImageRef) -> Option<&'a ImageRecord> {
    let record = state.image_named(&normalise(&image.name).ok()?)?;
    (!image.name.contains('@') && !record.is_internal()).then_some(record)
}

/// Returns the image records to which the tags of a job's containers currently point.
pub fn tagged_images<'a>(state: &'a ClusterState, job: &'a JobSpec) -> impl Iterator<Item = &'a ImageRecord> {
    effective_template(state, job).containers.iter().filter_map(|container| resolve_tag(state, &container.image))
}

fn digests(template: &PodTemplate) -> impl Iterator<Item = &String> {
    template.containers.iter().filter_map(|container| container.image.digest.as_ref())
}

/// Returns the image digests that a job was rolled back from, including those of an upgrade that has just failed.
pub fn rejected_digests(state: &ClusterState, job: &JobSpec) -> Vec<String> {
    let stored = job.follow.iter().flat_map(|follow| &follow.rejected);
    let running = effective_template(state, job);
    stored.chain(digests(&job.template)).filter(|digest| digests(running).all(|own| own != *digest)).cloned().collect()
}

/// Returns the settings with which the job follows its image's tag once `next` is its template. A manual rollback marks the
/// current image digests as rejected, because the job would otherwise upgrade to them again immediately.
pub fn after_upgrade(state: &ClusterState, job: &JobSpec, next: &PodTemplate, rollback: bool) -> Option<Follow> {
    let follow = job.follow.clone()?;
    let mut rejected = rejected_digests(state, job);
    rejected.extend(digests(effective_template(state, job)).filter(|_| rollback).cloned());
    rejected.retain(|digest| digests(next).all(|own| own != digest));
    rejected.drain(..rejected.len().saturating_sub(Follow::REJECTED_MAX));
    Some(Follow { rejected, ..follow })
}

/// Returns a new image to which the job should be upgraded now. Returns `None` while another upgrade is in progress.
pub fn pending_upgrade<'a>(state: &'a ClusterState, job: &JobSpec) -> Option<&'a ImageRecord> {
    job.follow.as_ref()?;
    let rollout = state.job_plans.get(&job.name).and_then(|plan| plan.rollout.as_ref());
    let is_settled = rollout.map_or(job.revision == 1, |rollout| {
        rollout.to == job.revision && matches!(rollout.state, RolloutState::Done | RolloutState::RolledBack)
    });
    let newer = |image: &ImageRef| resolve_tag(state, image).filter(|record| image.digest.as_ref() != Some(&record.digest));
    let new: Vec<_> = effective_template(state, job).containers.iter().filter_map(|container| newer(&container.image)).collect();
    let rejected = rejected_digests(state, job);
    new.first().copied().filter(|_| is_settled && new.iter().all(|record| !rejected.contains(&record.digest)))
}
