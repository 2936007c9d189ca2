//! Finds the Compose services in the jobs of a stack, and the objects that belong to them.

use super::names::PROJECT_LABEL;
use crate::{
    Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    spec::{JobSpec, PodTemplate, SERVICE_LABEL},
};
use std::collections::BTreeMap;

/// The label of a job that lists its further services, separated by spaces and in the order of their containers.
pub const MEMBERS_LABEL: &str = "roost.compose.members";
/// The label that marks the container of a run.
pub const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
/// The number of random bytes that the name of a run's anonymous volume ends with, in hexadecimal.
pub const RUN_VOLUME_BYTES: usize = 8;

/// Returns the services that a job runs, in the order of their containers. A job that is not from a Compose file has none.
pub fn services_of(template: &PodTemplate) -> impl Iterator<Item = &str> {
    [SERVICE_LABEL, MEMBERS_LABEL].into_iter().filter_map(|key| template.labels.get(key)).flat_map(|names| names.split(' '))
}

/// Like [`services_of`], but a job that is not from a Compose file counts as a service of the same name.
pub fn service_names(job: &JobSpec) -> Vec<&str> {
    let own: Vec<&str> = services_of(&job.template).collect();
    if own.is_empty() { vec![job.name.local()] } else { own }
}

/// Returns the objects that exist only for a job: the job itself and its autoscaler.
pub fn objects_of(job: &Name) -> [ObjectRef; 2] {
    [ObjectRef::new(ObjectKind::Job, job), ObjectRef::new(Kind::Autoscaler, job)]
}

/// Returns the volumes, networks, configs and secrets that a template uses.
pub fn references(template: &PodTemplate) -> impl Iterator<Item = ObjectRef> {
    let files = template.containers.iter().flat_map(|container| &container.files).filter_map(|file| file.from.resource());
    let networks = template.attachments.iter().map(|attachment| (Kind::Network, &attachment.network));
    let volumes = template.volumes().map(|name| ObjectRef::new(ObjectKind::Volume, name));
    files.chain(networks).map(|(kind, name)| ObjectRef::new(kind, name)).chain(volumes)
}

/// Whether a volume of a project has the form of name that a relative directory gets, with any spelling of the project's name.
pub fn is_directory_volume(project: &str, volume: &str) -> bool {
    let rest = volume.get(project.len()..).and_then(|rest| rest.strip_prefix("_dir"));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// Returns the service of a standalone container with these labels, if it is the container of one of the stack's runs.
pub fn service_of_run<'a>(stack: &Name, labels: &'a BTreeMap<String, String>) -> Option<&'a String> {
    let is_run = labels.contains_key(ONE_OFF_LABEL) && labels.get(PROJECT_LABEL)? == stack.local();
    labels.get(SERVICE_LABEL).filter(|_| is_run)
}

/// Whether a volume has the form of name that the anonymous volumes of a stack's runs get.
pub fn is_volume_of_run(stack: &Name, volume: &str) -> bool {
    let random = volume.strip_prefix(stack.as_str()).and_then(|rest| rest.strip_prefix(".run."));
    random.is_some_and(|text| text.len() == 2 * RUN_VOLUME_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Fails if a command names services, and would also remove one that it does not name.
pub fn check_whole_pods<'a>(removed: impl IntoIterator<Item = &'a str>, named: &[String]) -> Result<()> {
    let unnamed = removed.into_iter().find(|service| !named.is_empty() && named.iter().all(|own| own != service));
    unnamed.map_or(Ok(()), |other| {
        Err(Error::conflict(format!("this would also remove {other}, which shares a pod through network_mode"))
            .hint(format!("name {other} too, or take the service out of the files and run: roost compose up -d")))
    })
}

/// Returns the error for a service that a stack does not run.
pub fn no_service<'a>(stack: &Name, service: &str, known: impl IntoIterator<Item = &'a str>) -> Error {
    let missing = Error::not_found(format!("the stack {stack} runs no service {service}"));
    missing.hint("create it with: roost compose up -d").suggest(service, known)
}
