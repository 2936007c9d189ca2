//! Finding the image a template names, and filling in what it says.

use api::{
    Error, Result, Snapshot,
    image::{ImageRecord, normalise},
    spec::{ContainerKind, PodTemplate},
};

/// The record a typed name means: a name with tag, or a digest of one that is known.
pub fn find<'a>(snapshot: &'a Snapshot, text: &str) -> Result<&'a ImageRecord> {
    let name = normalise(text)?;
    if let Some(record) = snapshot.images.get(&name) {
        return Ok(record);
    }
    if let Some((_, digest)) = text.split_once('@')
        && let Some(record) = snapshot.images.values().find(|record| record.digest == digest)
    {
        return Ok(record);
    }
    if let Some(record) = by_id(snapshot, text) {
        return Ok(record);
    }
    let near = nearest(snapshot, &name);
    let error = Error::not_found(format!("no image {text} in this cluster")).because(api::Reason::NoImage);
    Err(match near {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => error.hint("see: roost image list"),
    })
}

/// Fewest digits of a digest that mean an image: as many as lists show of it.
const ID: usize = 12;

/// What `build -q` and lists print: a digest, or its beginning when only one image has that.
fn by_id<'a>(snapshot: &'a Snapshot, text: &str) -> Option<&'a ImageRecord> {
    let digits = text.strip_prefix("sha256:").unwrap_or(text);
    if digits.len() < ID || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let is_it =
        |record: &&std::sync::Arc<ImageRecord>| record.digest.strip_prefix("sha256:").is_some_and(|own| own.starts_with(digits));
    let first = snapshot.images.values().find(is_it)?;
    snapshot.images.values().filter(is_it).all(|other| other.digest == first.digest).then_some(first.as_ref())
}

fn nearest(snapshot: &Snapshot, name: &str) -> Option<String> {
    let bare = name.trim_end_matches(":latest");
    let close = |known: &&String| known.contains(bare) || bare.contains(known.split(':').next().unwrap_or(known));
    snapshot.images.keys().find(close).cloned()
}

/// A container, or a job in its present or an earlier revision, that needs the image's content and has no other name for it.
pub fn user(snapshot: &Snapshot, record: &ImageRecord) -> Option<String> {
    if snapshot.images.values().any(|other| other.digest == record.digest && other.name != record.name) {
        return None;
    }
    needed_by(snapshot, &record.digest)
}

/// The digests of the images that database instances could be rolled back to, each with its instance.
pub fn rollback_images(snapshot: &Snapshot) -> impl Iterator<Item = (&api::Name, &str)> {
    snapshot.records.of(api::noun::Kind::Db).filter_map(|record| {
        let api::noun::Spec::Db(db) = &record.spec else { return None };
        Some((&record.name, db.upgrades.previous.as_ref()?.image.digest.as_deref()?))
    })
}

/// A container or job that needs content, whatever name leads to it.
pub fn needed_by(snapshot: &Snapshot, digest: &str) -> Option<String> {
    let uses = |template: &PodTemplate| template.containers.iter().any(|c| c.image.digest.as_deref() == Some(digest));
    let lone = snapshot.containers.values().find(|spec| uses(&spec.template)).map(|spec| format!("container {}", spec.name));
    let kept = rollback_images(snapshot).find(|(_, own)| *own == digest);
    let lone = lone.or(kept.map(|(name, _)| format!("db {name} until its upgrade is finalized")));
    lone.or_else(|| {
        let job = snapshot.jobs.values().find(|job| uses(&job.template) || job.history.iter().any(|old| uses(&old.template)));
        job.map(|job| format!("job {}", job.name))
    })
}

/// What a container is: a system when that was asked for, or when its image holds one and nothing else is to be run of it.
const fn kind(asked: ContainerKind, image: ContainerKind, program: bool) -> ContainerKind {
    match (asked, image) {
        (ContainerKind::System, _) => ContainerKind::System,
        (ContainerKind::App, ContainerKind::System) if !program => ContainerKind::System,
        (ContainerKind::App, _) => ContainerKind::App,
    }
}

/// Resolves every image of a template to its digest and kind.
pub fn resolve(snapshot: &Snapshot, template: &mut PodTemplate) -> Result<()> {
    for container in &mut template.containers {
        let record = match &container.image.digest {
            Some(digest) => snapshot.images.values().find(|record| record.digest == *digest).map(AsRef::as_ref),
            None => None,
        };
        let record = match record {
            Some(record) => record,
            None => find(snapshot, &container.image.name)?,
        };
        if let Some(why) = &record.unusable {
            return Err(Error::usage(format!("image {} cannot be run: {why}", record.name)));
        }
        container.image.digest = Some(record.digest.clone());
        container.image_health = record.config.health.clone().map(|check| container.image_pace.of(check));
        let has_program = !record.config.entrypoint.is_empty() || !record.config.command.is_empty();
        let asks_program = container.entrypoint.is_some() || container.command.as_ref().is_some_and(|c| !c.is_empty());
        container.kind = kind(container.kind, record.config.kind, asks_program);
        if container.kind == ContainerKind::System {
            // One flag, and what it means depends on the kind.
            container.system.privileged |= std::mem::take(&mut container.rights.privileged);
        }
        api::validate::check(container.system.complaints(container.kind))?;
        api::validate::check(api::validate::of_kind(container))?;
        if let Some(signal) = container.tuning.stop_signal.as_ref().filter(|signal| base::signals::number(signal).is_none()) {
            return Err(Error::usage(format!("{signal:?} is not a signal: write it as TERM, SIGQUIT or 15")));
        }
        if container.kind == ContainerKind::App && !has_program && !asks_program {
            let image = &container.image.name;
            return Err(Error::usage(format!("image {image} names no program to run: give a command behind it")));
        }
    }
    api::validate::check(api::validate::of_systems(template))
}
