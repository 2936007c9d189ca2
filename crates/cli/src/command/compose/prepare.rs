//! Provides what a project needs before it is applied: its built images, and its external networks and volumes.

use super::load::Loaded;
use crate::{
    command::{build::build_described, image},
    managed_service,
    output::message,
    resource, stack_client,
};
use api::{
    Error, Kind as ErrorKind, Result,
    image::{ImageRecord, normalise},
    object::{ObjectKind, ObjectRef},
    path,
    resource::{Kind, Network},
    stack::{StackObject, StackRequest},
    view::{ChangeSummary, PullPolicy, VolumeView},
};
use compose::{
    Listing, Position,
    translate::{ImageBuild, Translation, image_of, services_of},
};
use std::{collections::BTreeSet, path::Path};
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
#[derive(Default)]
pub(super) struct Preparation {
    pub build: BuildPolicy,
    /// Hides the progress of builds.
    pub quiet: bool,
    /// The stack's objects that stay as they are.
    pub keep: Vec<ObjectRef>,
}

/// Builds the missing images of a project, and makes its stack equal to it. Returns the exit code.
pub async fn deploy(client: &Client, loaded: Loaded, options: &stack_client::Options) -> Result<u8> {
    apply(client, &loaded, Preparation::default(), options).await
}

pub(super) async fn apply(client: &Client, loaded: &Loaded, how: Preparation, options: &stack_client::Options) -> Result<u8> {
    let mut objects = loaded.translation.objects()?;
    objects.iter_mut().for_each(set_default_image);
    let mut notes: Vec<String> = loaded.translation.notes.iter().map(ToString::to_string).collect();
    check_external_volumes(client, loaded).await?;
    let planned = provide_images(client, loaded, &how, options).await?;
    notes.extend(planned.iter().copied().map(build_note));
    let building = planned.iter().map(|build| build.request.name.clone()).collect();
    objects.extend(provide_external_networks(client, loaded, options.dry_run, &mut notes).await?);
    // The images that are not built have been pulled already, and no registry has the others.
    let is_pulled = options.pull == PullPolicy::Always && !loaded.translation.builds.is_empty();
    let options = stack_client::Options { pull: if is_pulled { PullPolicy::Missing } else { options.pull }, ..*options };
    let request = StackRequest { objects, keep: how.keep, building, ..StackRequest::default() };
    stack_client::print_notes(&notes);
    stack_client::submit(client, loaded.name(), request, &options).await
}

/// Builds every image that the project can build. A dry run returns their names instead.
pub async fn rebuild_images(client: &Client, loaded: &Loaded, dry_run: bool) -> Result<Vec<String>> {
    let how = Preparation { build: BuildPolicy::Always, ..Preparation::default() };
    let planned = provide_images(client, loaded, &how, &stack_client::Options { dry_run, ..Default::default() }).await?;
    Ok(planned.iter().map(|build| build.request.name.clone()).collect())
}

/// Checks the project's external volumes, and creates its missing external networks. A dry run returns those as objects instead.
pub async fn provide_externals(client: &Client, loaded: &Loaded, dry_run: bool) -> Result<Vec<StackObject>> {
    check_external_volumes(client, loaded).await?;
    let mut notes = Vec::new();
    let planned = provide_external_networks(client, loaded, dry_run, &mut notes).await?;
    if dry_run {
        stack_client::print_notes(&notes);
    }
    Ok(planned)
}

/// Gives a database or web server without an image the one that is built from the app store.
pub fn set_default_image(object: &mut StackObject) {
    let app = match (object.kind, object.spec["engine"].as_str()) {
        (ObjectKind::Other(Kind::Db), Some("mysql")) => "mariadb",
        (ObjectKind::Other(Kind::Db), _) => "postgresql",
        (ObjectKind::Other(Kind::Webserver), _) => "nginx",
        _ => return,
    };
    if object.spec["image"]["name"] == "" {
        object.spec["image"]["name"] = managed_service::image_or_default(None, app).name.into();
    }
}

/// Fails if an external volume is missing. Its first mount would otherwise create an empty one in place of the expected data.
async fn check_external_volumes(client: &Client, loaded: &Loaded) -> Result<()> {
    let wanted: Vec<_> =
        loaded.translation.externals.iter().filter(|(external, _)| external.kind == ObjectKind::Volume).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let known: Vec<VolumeView> = client.get(path::VOLUMES).await?;
    let missing = wanted.into_iter().filter(|(external, _)| known.iter().all(|volume| volume.name != external.name));
    refuse_missing_volumes(missing)
}

/// Fails with an error that names every one of the missing external volumes, if there are any.
fn refuse_missing_volumes<'a>(mut missing: impl Iterator<Item = (&'a ObjectRef, &'a Position)>) -> Result<()> {
    let Some((ObjectRef { name, .. }, at)) = missing.next() else { return Ok(()) };
    let details = missing.map(|(other, at)| format!("{at}: the external volume {} is missing too", other.name)).collect();
    let error = Error::not_found(format!("{at}: the external volume {name} does not exist"));
    Err(Error { details, ..error }.hint(format!("create it first: roost volume add {name}")))
}

/// Fails if a service has a fixed address in a missing external network. Only the user knows which subnet that network needs.
fn check_creatable(translation: &Translation, name: &str, at: &Position) -> Result<()> {
    let mut attachments = translation.jobs.iter().flat_map(|job| &job.definition.template.attachments);
    if attachments.any(|attachment| attachment.network.as_str() == name && attachment.address.is_some()) {
        let message = format!("{at}: the external network {name} does not exist, and a service has a fixed address in it");
        return Err(Error::not_found(message).hint(format!(
            "create it first with the subnet of that address, as in: roost network add {name} --subnet 10.9.0.0/24"
        )));
    }
    Ok(())
}

/// Creates the external networks that are missing, without an owner. A dry run returns them as objects instead, so that the
/// manager can check the services that join them.
async fn provide_external_networks(
    client: &Client,
    loaded: &Loaded,
    dry_run: bool,
    notes: &mut Vec<String>,
) -> Result<Vec<StackObject>> {
    let mut planned = Vec::new();
    for (external, at) in loaded.translation.externals.iter().filter(|(external, _)| external.kind != ObjectKind::Volume) {
        let path = resource::resource_path(Kind::Network, &external.name.parse()?);
        match client.get::<serde_json::Value>(&path).await {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            found => {
                found?;
                continue;
            }
        }
        check_creatable(&loaded.translation, &external.name, at)?;
        notes.push(format!("{at}: the external {external} does not exist, so it is created outside the stack"));
        if dry_run {
            planned.push(StackObject::new(Kind::Network, &external.name, serde_json::json!({})));
        } else {
            client.put::<_, ChangeSummary>(&format!("{path}?generation=0"), &Network::default()).await?;
        }
    }
    Ok(planned)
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
    Loaded { project, translation }: &'a Loaded,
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

#[cfg(test)]
mod tests {
    use super::{super::load_stack_from_text, *};

    fn translate(text: &str) -> Translation {
        load_stack_from_text(text, Some(&"shop".parse().unwrap())).unwrap().translation
    }

    #[test]
    fn every_missing_external_volume_is_named() {
        let text =
            "services: {web: {image: w, volumes: ['aa:/a', 'bb:/b']}}\nvolumes: {aa: {external: true}, bb: {external: true}}";
        let error = refuse_missing_volumes(translate(text).externals.iter()).unwrap_err();
        assert!(error.message.ends_with("the external volume aa does not exist"), "{}", error.message);
        assert!(error.details.concat().ends_with("the external volume bb is missing too"), "{:?}", error.details);
        assert!(refuse_missing_volumes(std::iter::empty()).is_ok());
    }

    #[test]
    fn an_external_network_with_a_fixed_address_is_not_created() {
        let translation = translate(
            "services: {web: {image: w, networks: {lan: {ipv4_address: 192.168.4.20}, proxy: {}}}}
networks: {lan: {external: true}, proxy: {external: true}}",
        );
        let at = &translation.jobs[0].at;
        assert!(check_creatable(&translation, "proxy", at).is_ok());
        assert_eq!(check_creatable(&translation, "lan", at).unwrap_err().kind, ErrorKind::NotFound);
    }
}
