//! Gives services the edited content of their uploaded files at `start` and `restart`, without replacing their instances.

use crate::{
    command::compose::{
        Session,
        deployed::Deployed,
        disk::Disk,
        load::{self, Loaded},
    },
    output::message,
    stack_client,
};
use api::{
    Result,
    object::{ObjectKind, ObjectRef},
    spec::{PodTemplate, Source},
    stack::{StackObject, StackRequest},
    view::JobView,
};
use compose::{Project, translate::services_of};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeMap, path::Path};

/// The annotation of a job with the digest of its mounts' sources. Other Compose files may mount other files at the same paths.
const SOURCES: &str = "roost/mount-sources";

/// Returns the source and the target of each mount of a job's services.
fn mounts<'a>(project: &'a Project, template: &PodTemplate) -> Vec<(&'a str, &'a str)> {
    let all = services_of(template).filter_map(|name| project.model.services.get(name)).flat_map(|service| &service.volumes);
    all.map(|mount| (mount.source.strip_prefix(&project.directory).unwrap_or(&mount.source), mount.target.as_str())).collect()
}

/// Returns the uploaded files of a job's mounts by container and path. An image counts as a file whose text is its name.
fn uploads(project: &Project, template: &PodTemplate) -> BTreeMap<(usize, String), Source> {
    let (mounts, mut all) = (mounts(project, template), BTreeMap::new());
    for (index, container) in template.containers.iter().enumerate() {
        let files = container.files.iter().filter(|file| mounts.iter().any(|mount| Path::new(&file.path).starts_with(mount.1)));
        all.extend(files.map(|file| ((index, file.path.clone()), file.from.clone())));
        all.extend(container.image_mounts.iter().map(|one| ((index, one.target.clone()), Source::Text(one.image.name.clone()))));
    }
    all
}

fn sources_digest(project: &Project, template: &PodTemplate) -> String {
    let mut lines: Vec<String> =
        mounts(project, template).iter().map(|(source, target)| format!("{source}:{target}\n")).collect();
    lines.sort();
    hex::encode(Sha256::digest(lines.concat().as_bytes()))[..12].to_owned()
}

/// Marks the jobs that have uploaded files with the sources of their mounts.
pub fn annotated(loaded: &Loaded, mut objects: Vec<StackObject>) -> Vec<StackObject> {
    for job in loaded.translation.jobs.iter().filter(|job| !uploads(&loaded.project, &job.definition.template).is_empty()) {
        if let Some(object) = objects.iter_mut().find(|one| one.kind == ObjectKind::Job && one.name == job.name.as_str()) {
            object.annotations.insert(SOURCES.to_owned(), sources_digest(&loaded.project, &job.definition.template));
        }
    }
    objects
}

fn recorded_sources(job: &JobView) -> Option<&String> {
    job.metadata.as_ref()?.annotations.get(SOURCES)
}

/// Returns what a deployed job's uploaded files are now, or nothing if it was deployed with other mounts.
fn current_uploads(loaded: &Loaded, job: &JobView) -> BTreeMap<(usize, String), Source> {
    let now = loaded.translation.jobs.iter().find(|own| own.name == job.spec.name).map(|own| &own.definition.template);
    let same = now.filter(|template| recorded_sources(job) == Some(&sources_digest(&loaded.project, template)));
    same.map(|template| uploads(&loaded.project, template)).unwrap_or_default()
}

fn object_of(source: &Source) -> Option<ObjectRef> {
    source.resource().map(|(kind, name)| ObjectRef::new(kind, name))
}

/// Returns the configs and secrets of these jobs' files with their present content, and warns about what only `up` can change.
fn edited_objects(loaded: &Loaded, stack: &Deployed, jobs: &[&JobView]) -> Vec<StackObject> {
    // Files with the same name and content share an object, which can change only if all of them have changed alike.
    let mut successors = BTreeMap::<ObjectRef, Option<ObjectRef>>::new();
    for job in &stack.jobs {
        let now = current_uploads(loaded, job);
        for (index, container) in job.spec.template.containers.iter().enumerate() {
            for file in &container.files {
                let Some(old) = object_of(&file.from) else { continue };
                let new = now.get(&(index, file.path.clone())).and_then(object_of).filter(|new| new.kind == old.kind);
                successors.entry(old).or_insert_with(|| new.clone()).take_if(|known| Some(&*known) != new.as_ref());
            }
        }
    }
    let edited = |source: &Source| {
        let old = object_of(source)?;
        let new = successors.get(&old)?.as_ref()?;
        let object = loaded.translation.resources.iter().find(|object| object.reference() == *new)?;
        Some(StackObject { name: old.name, ..object.clone() })
    };
    let mut objects = BTreeMap::new();
    for job in jobs {
        let (before, now) = (uploads(&loaded.project, &job.spec.template), current_uploads(loaded, job));
        objects.extend(before.values().filter_map(edited).map(|object| (object.reference(), object)));
        if before.len() != now.len() || before.iter().any(|(path, old)| now.get(path) != Some(old) && edited(old).is_none()) {
            message::note(&format!("warning: some mounted files of {} change only with: roost compose up -d", job.spec.name));
        }
    }
    objects.into_values().collect()
}

async fn upload(session: &Session, stack: &Deployed, jobs: &[&JobView]) -> Result<()> {
    let services = jobs.iter().flat_map(|job| services_of(&job.spec.template)).map(str::to_owned).collect();
    let (client, selection) = (&session.client, compose::Options { services, ..session.options.clone() });
    let mut loaded = load::translated(selection, &Disk::default())?;
    super::locate(client, &mut loaded, |_| ()).await?;
    let objects = edited_objects(&loaded, stack, jobs);
    let keep = stack.objects.iter().filter(|own| objects.iter().all(|object| object.reference() != **own)).cloned().collect();
    let request = StackRequest { objects, keep, ..StackRequest::default() };
    if !request.objects.is_empty() && !stack_client::preview(client, &stack.name, request.clone()).await?.unchanged {
        let options = stack_client::Options { yes: true, is_compose: true, ..Default::default() };
        stack_client::submit(client, &stack.name, request, &options).await?;
    }
    Ok(())
}

/// Uploads the edited files of these jobs. A failure is only a warning, because a restart needs fewer rights and no valid files.
pub(in crate::command::compose) async fn refresh(session: &Session, stack: &Deployed, jobs: &[&JobView]) {
    if jobs.iter().any(|job| recorded_sources(job).is_some())
        && let Err(error) = Box::pin(upload(session, stack, jobs)).await
    {
        message::note(&api::error::printable(format!(
            "warning: the mounted files stay as they were uploaded: {}",
            error.message
        )));
    }
}
