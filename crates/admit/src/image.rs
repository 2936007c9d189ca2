//! Finds the image that a template names, and fills in the template from the image's configuration.

use api::{
    ClusterState, Error, Result,
    image::{ImageRecord, normalise},
    spec::{ContainerKind, PodTemplate},
};

/// Finds an image by a reference that the user typed: a name with an optional tag, or the digest of a known image.
pub fn find<'a>(state: &'a ClusterState, text: &str) -> Result<&'a ImageRecord> {
    let name = normalise(text)?;
    if let Some(record) = state.images.get(&name) {
        return Ok(record);
    }
    if let Some((_, digest)) = text.split_once('@')
        && let Some(record) = state.images.values().find(|record| record.digest == digest)
    {
        return Ok(record);
    }
    if let Some(record) = by_id(state, text) {
        return Ok(record);
    }
    let near = similar_name(state, &name);
    let error = Error::not_found(format!("no image {text} in this cluster")).with_reason(api::Reason::NoImage);
    Err(match near {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => error.hint("see: roost image list"),
    })
}

/// The minimum number of hex digits in an abbreviated digest. Lists show this many.
const SHORT_ID_LEN: usize = 12;

/// Finds an image by the id that `build -q` and lists print: a digest, or an unambiguous prefix of one.
fn by_id<'a>(state: &'a ClusterState, text: &str) -> Option<&'a ImageRecord> {
    let digits = text.strip_prefix("sha256:").unwrap_or(text);
    if digits.len() < SHORT_ID_LEN || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let is_it =
        |record: &&std::sync::Arc<ImageRecord>| record.digest.strip_prefix("sha256:").is_some_and(|own| own.starts_with(digits));
    let first = state.images.values().find(is_it)?;
    state.images.values().filter(is_it).all(|other| other.digest == first.digest).then_some(first.as_ref())
}

fn similar_name(state: &ClusterState, name: &str) -> Option<String> {
    let bare = name.trim_end_matches(":latest");
    let close = |known: &&String| known.contains(bare) || bare.contains(known.split(':').next().unwrap_or(known));
    state.images.keys().find(close).cloned()
}

/// Describes a container or job that needs the image's content, unless another image name refers to the same content. A job's
/// earlier revisions count too.
pub fn deletion_blocker(state: &ClusterState, record: &ImageRecord) -> Option<String> {
    if state.images.values().any(|other| other.digest == record.digest && other.name != record.name) {
        return None;
    }
    needed_by(state, &record.digest)
}

/// Returns the digests of the images that database instances could be rolled back to, each with the instance's name.
pub fn rollback_images(state: &ClusterState) -> impl Iterator<Item = (&api::Name, &str)> {
    state.records.of_kind(api::resource::Kind::Db).filter_map(|record| {
        let api::resource::Spec::Db(db) = &record.spec else { return None };
        Some((&record.name, db.upgrades.previous.as_ref()?.image.digest.as_deref()?))
    })
}

/// Describes a container, job or database that needs the image with this digest, under any name.
pub fn needed_by(state: &ClusterState, digest: &str) -> Option<String> {
    let uses = |template: &PodTemplate| template.containers.iter().any(|c| c.image.digest.as_deref() == Some(digest));
    let lone = state.containers.values().find(|spec| uses(&spec.template)).map(|spec| format!("container {}", spec.name));
    let kept = rollback_images(state).find(|(_, own)| *own == digest);
    let lone = lone.or(kept.map(|(name, _)| format!("db {name} until its upgrade is finalized")));
    lone.or_else(|| {
        let job = state.jobs.values().find(|job| uses(&job.template) || job.history.iter().any(|old| uses(&old.template)));
        job.map(|job| format!("job {}", job.name))
    })
}

/// Decides a container's kind. It is a system container if that was requested, or if the image is a system image and no command
/// was given.
const fn container_kind(requested: ContainerKind, image: ContainerKind, has_command: bool) -> ContainerKind {
    match (requested, image) {
        (ContainerKind::System, _) => ContainerKind::System,
        (ContainerKind::App, ContainerKind::System) if !has_command => ContainerKind::System,
        (ContainerKind::App, _) => ContainerKind::App,
    }
}

/// Resolves every image of a template to its digest and kind.
pub fn resolve(state: &ClusterState, template: &mut PodTemplate) -> Result<()> {
    for container in &mut template.containers {
        let record = match &container.image.digest {
            Some(digest) => state.images.values().find(|record| record.digest == *digest).map(AsRef::as_ref),
            None => None,
        };
        let record = match record {
            Some(record) => record,
            None => find(state, &container.image.name)?,
        };
        if let Some(why) = &record.unusable {
            return Err(Error::usage(format!("image {} cannot be run: {why}", record.name)));
        }
        container.image.digest = Some(record.digest.clone());
        container.image_health = record.config.health.clone().map(|check| container.image_pace.apply_to(check));
        let has_program = !record.config.entrypoint.is_empty() || !record.config.command.is_empty();
        let asks_program = container.entrypoint.is_some() || container.command.as_ref().is_some_and(|c| !c.is_empty());
        container.kind = container_kind(container.kind, record.config.kind, asks_program);
        if container.kind == ContainerKind::System {
            // There is only one `--privileged` flag, and its meaning depends on the container's kind.
            container.system.privileged |= std::mem::take(&mut container.rights.privileged);
        }
        api::spec::validate::check(container.system.validate(container.kind))?;
        api::spec::validate::check(api::spec::validate::system_container(container))?;
        if let Some(signal) = container.tuning.stop_signal.as_ref().filter(|signal| base::signals::number(signal).is_none()) {
            return Err(Error::usage(format!("{signal:?} is not a signal: write it as TERM, SIGQUIT or 15")));
        }
        if container.kind == ContainerKind::App && !has_program && !asks_program {
            let image = &container.image.name;
            return Err(Error::usage(format!("image {image} names no program to run: give a command behind it")));
        }
    }
    api::spec::validate::check(api::spec::validate::system_pod(template))
}
