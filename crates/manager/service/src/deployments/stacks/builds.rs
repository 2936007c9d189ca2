//! Records what Autopilot has built for each revision, and removes the images of old revisions.

use super::Stacks;
use admit::Actor;
use api::{
    Error, Name, Result,
    spec::JobSpec,
    stack::{Stack, StackBuild, StackRequest},
};

/// The number of newest revisions whose images stay. A job can be rolled back as far.
const KEPT_REVISIONS: usize = JobSpec::HISTORY_MAX + 1;

/// Checks the build that a request names. Every role reads it in the stack's history.
pub(super) fn check(name: &Name, request: &StackRequest) -> Result<()> {
    let subject = request.origin.as_ref().and_then(|origin| origin.commit_subject.as_deref()).unwrap_or_default();
    if subject.chars().count() > StackBuild::SUBJECT_MAX || subject.contains(char::is_control) {
        return Err(Error::usage(format!(
            "the subject of a commit is one line of at most {} characters",
            StackBuild::SUBJECT_MAX
        )));
    }
    let Some(build) = request.origin.as_ref().and_then(|origin| origin.build.as_ref()) else { return Ok(()) };
    let is_own = api::image::normalise(&build.image)?.starts_with(&format!("{}:", StackBuild::repository(name)));
    if !is_own || build.commit.as_deref().is_some_and(|commit| !StackBuild::is_commit(commit)) {
        return Err(Error::usage(format!(
            "a build names an image of {} and the full id of a commit",
            StackBuild::repository(name)
        )));
    }
    Ok(())
}

/// Returns what a new revision is built from. An undo has the build of the revision that it restores.
pub(super) fn of_revision(stack: Option<&Stack>, request: &StackRequest, restores: Option<u32>) -> Option<StackBuild> {
    match restores {
        Some(number) => stack?.find_revision(number)?.build.clone(),
        None => request.origin.as_ref()?.build.clone(),
    }
}

/// Returns the subject of the commit that a new revision is built from. A change of settings keeps the running commit.
pub(super) fn commit_subject(stack: Option<&Stack>, request: &StackRequest, build: Option<&StackBuild>) -> Option<String> {
    let commit = build?.commit.as_ref()?;
    let given = request.origin.as_ref().and_then(|origin| origin.commit_subject.clone());
    given.or_else(|| {
        let same = stack?.history.iter().filter(|one| one.build.as_ref().is_some_and(|own| own.commit.as_ref() == Some(commit)));
        same.rev().find_map(|one| one.commit_subject.clone())
    })
}

impl Stacks {
    /// Removes the images that only a stack's old revisions were built as. Base images have names of their own, and stay.
    pub(super) async fn remove_old_images(&self, name: &Name) {
        let Some(stack) = self.cluster.cached().stacks.get(name).cloned() else { return };
        let (old, recent) = stack.history.split_at(stack.history.len().saturating_sub(KEPT_REVISIONS));
        let has = |revisions: &[api::stack::StackRevision], image: &str| {
            revisions.iter().filter_map(|one| one.build.as_ref()).any(|build| build.image == image)
        };
        if old.iter().any(|one| one.build.is_some()) {
            self.remove_images(name, &|image| !has(old, image) || has(recent, image)).await;
        }
    }

    /// Removes the images that Autopilot has built for a stack, except those that are kept or that something uses.
    pub(crate) async fn remove_images(&self, name: &Name, is_kept: &(dyn Fn(&str) -> bool + Sync)) {
        let (state, start) = (self.cluster.state(), format!("{}:", StackBuild::repository(name)));
        let own = name.project().entries(&state.images).map(|(_, record)| record);
        let is_old = |local: &str| local.starts_with(&start) && !is_kept(local);
        let old: Vec<_> = own.filter(|record| is_old(api::project::local_name(&record.name))).cloned().collect();
        for record in old {
            if let Err(error) = self.images.delete(&Actor::system("stacks"), &record, false).await {
                tracing::debug!(%error, "the image of an old revision stays");
            }
        }
    }
}
