//! Builds the images of a project, and applies it.

use super::{
    directories::{self, Pending},
    load::Loaded,
};
use crate::{
    command::{build::build_described, image},
    output::message,
    stack_client::{self, Submitted},
};
use api::{
    Error, Result,
    image::{ImageRecord, normalise},
    object::ObjectRef,
    path,
    stack::{KeptServices, StackRequest, StackStartRules},
    view::PullPolicy,
};
use compose::{
    Listing,
    translate::{ImageBuild, image_of, services_of},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};
use wire::client::Client;

/// When the images of services with `build` are built.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum BuildPolicy {
    #[default]
    Missing,
    Always,
    Never,
}

/// How a project is applied, beyond the options that all stacks have.
#[derive(Clone, Default)]
pub(super) struct Preparation {
    pub build: BuildPolicy,
    /// Hides the progress of builds.
    pub quiet: bool,
    /// Which of the services that are not applied stay as they are. Default: none.
    pub keep_services: Option<KeptServices>,
    pub start: StackStartRules,
    /// A job that is not applied, although everything that it needs is.
    pub omitted: Option<api::Name>,
    /// The jobs whose instances are replaced even if nothing has changed.
    pub recreate: Vec<api::Name>,
    /// For each job, the jobs whose replacement restarts it.
    pub restart_after: BTreeMap<api::Name, Vec<api::Name>>,
}

/// Builds the missing images of a project, and makes its stack equal to it. Returns the exit code.
pub async fn deploy(client: &Client, mut loaded: Loaded, options: &stack_client::Options) -> Result<u8> {
    directories::locate(client, &mut loaded, |_| ()).await?;
    apply(client, &loaded, Preparation::default(), options).await.map(|submitted| submitted.code)
}

pub(super) async fn apply(
    client: &Client,
    loaded: &Loaded,
    how: Preparation,
    options: &stack_client::Options,
) -> Result<Submitted> {
    let (mut objects, external) = (loaded.translation.objects()?, loaded.translation.external_objects());
    if let Some(job) = &how.omitted {
        objects.retain(|object| object.reference() != ObjectRef::new(api::object::ObjectKind::Job, job));
    }
    let mut notes: Vec<String> = loaded.translation.notes.iter().map(ToString::to_string).collect();
    let planned = provide_images(client, loaded, &how, options).await?;
    notes.extend(planned.iter().copied().map(build_note));
    let objects = directories::edited::annotated(loaded, objects);
    let pending = Pending::find(client, &loaded.translation).await?;
    let building = planned.iter().map(|build| build.request.name.clone()).chain(pending.images.clone()).collect();
    // The images that are not built have been pulled already, and no registry has the others.
    let is_pulled = options.pull == PullPolicy::Always && !loaded.translation.builds.is_empty();
    let options = stack_client::Options { pull: if is_pulled { PullPolicy::Missing } else { options.pull }, notes, ..*options };
    let request = StackRequest {
        objects,
        external,
        names: loaded.translation.new_names.clone(),
        keep_services: how.keep_services,
        start: how.start,
        recreate: how.recreate,
        restart_after: how.restart_after,
        source: loaded.source.clone(),
        building,
        ..StackRequest::default()
    };
    if !options.dry_run {
        if pending.fixes_places() {
            Box::pin(stack_client::preview(client, loaded.name(), StackRequest { pull: options.pull, ..request.clone() }))
                .await?;
        }
        Box::pin(pending.provide(client)).await?;
    }
    stack_client::submit_tracked(client, loaded.name(), request, &options).await
}

/// Builds every image that the project can build. A dry run returns their names instead.
pub async fn rebuild_images(client: &Client, loaded: &Loaded, dry_run: bool) -> Result<Vec<String>> {
    let how = Preparation { build: BuildPolicy::Always, ..Preparation::default() };
    let planned = provide_images(client, loaded, &how, &stack_client::Options { dry_run, ..Default::default() }).await?;
    Ok(planned.iter().map(|build| build.request.name.clone()).collect())
}

/// Whether a build's context and Dockerfile are on this machine.
fn has_sources(build: &ImageBuild) -> bool {
    build.context.as_ref().is_some_and(|context| Path::new(context).is_dir())
        && build.dockerfile.iter().all(|file| Path::new(file).is_file())
}

/// Returns the plan's note on an image that would be built.
fn build_note(build: &ImageBuild) -> String {
    let missing = if has_sources(build) { "" } else { ", but its directory or Dockerfile is not on this machine" };
    format!("{}: the image {} has to be built{missing}", build.at, build.request.name)
}

/// Builds images, and pulls those whose `pull_policy` asks for it. The manager pulls the missing ones. A dry run returns the
/// builds that would run.
async fn provide_images<'a>(
    client: &Client,
    Loaded { project, translation, .. }: &'a Loaded,
    how: &Preparation,
    options: &stack_client::Options,
) -> Result<Vec<&'a ImageBuild>> {
    if translation.builds.is_empty() && project.model.services.values().all(|service| service.pull_policy.is_empty()) {
        return Ok(Vec::new());
    }
    let known: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    let (mut done, mut building) = (BTreeSet::new(), Vec::new());
    let applied: BTreeSet<&str> = translation.jobs.iter().flat_map(|job| services_of(&job.definition.template)).collect();
    // One service's image may be the base of another's, so they are built in the order of the dependencies.
    for name in project.list(Listing::Services).iter().filter(|name| applied.contains(name.as_str())) {
        let (image, policy) = (image_of(project, name), project.model.services[name].pull_policy.as_str());
        let exists = normalise(&image).is_ok_and(|full| known.iter().any(|record| record.name == full));
        let build = translation.builds.iter().find(|build| build.request.name == image);
        let is_forced = how.build == BuildPolicy::Always || policy == "build";
        let is_refreshed = !matches!(policy, "" | "missing" | "never" | "build") && build.is_none_or(|build| build.is_named);
        let is_needed = |build: &&ImageBuild| is_forced || !exists && !is_refreshed && (!build.is_named || has_sources(build));
        match build.filter(|_| how.build != BuildPolicy::Never).filter(is_needed) {
            _ if !done.insert(image.clone()) => {}
            Some(build) if options.dry_run => building.push(build),
            Some(build) => {
                message::note(&format!("building {image} for {name}"));
                build_described(client, build, how.quiet).await?;
            }
            None if !exists && (policy == "never" || build.is_some_and(|build| !build.is_named)) => {
                let at = project.position(&["services", name]);
                return Err(Error::not_found(format!(
                    "{at}: the cluster has no image {image}, and it may be neither pulled nor built"
                )));
            }
            None if options.dry_run || options.pull == PullPolicy::Never || policy == "never" => {}
            None if is_refreshed || options.pull == PullPolicy::Always && build.is_none() && !translation.builds.is_empty() => {
                image::pull(client, &image::pull_request(&image)).await?;
            }
            None => {}
        }
    }
    Ok(building)
}
