//! Finds the volumes and paths in which a template stores data.

use api::{
    ClusterState, Name,
    image::{ImageRecord, normalise},
    spec::{ContainerTemplate, Mount, PodTemplate},
    volume::anonymous::{self, Slot},
};
use std::collections::BTreeSet;

/// Returns the record of a container's image. Returns `None` if the image's tag now points to another digest and the image has no
/// other name.
pub(crate) fn image_of<'a>(state: &'a ClusterState, container: &ContainerTemplate) -> Option<&'a ImageRecord> {
    let digest = container.image.digest.as_ref()?;
    let named = normalise(&container.image.name).ok().and_then(|name| state.images.get(&name));
    named.into_iter().chain(state.images.values()).find(|record| record.digest == *digest).map(AsRef::as_ref)
}

/// The paths that a container's image declares with `VOLUME`.
pub(crate) fn declared_volumes<'a>(state: &'a ClusterState, container: &ContainerTemplate) -> &'a [String] {
    image_of(state, container).map_or(&[], |record| record.config.volumes.as_slice())
}

/// The paths of a template's anonymous volumes, and of the named volumes of its slots.
pub(crate) fn anonymous_paths<'a>(state: &'a ClusterState, template: &'a PodTemplate) -> BTreeSet<&'a str> {
    let named = template.containers.iter().flat_map(|container| &container.slot_mounts).map(|mount| mount.target.as_str());
    let unnamed =
        template.containers.iter().flat_map(|container| anonymous::paths(container, declared_volumes(state, container)));
    unnamed.chain(named).collect()
}

/// Whether a job with this template gives each slot volumes of its own.
pub(crate) fn has_anonymous_volumes(state: &ClusterState, template: &PodTemplate) -> bool {
    !anonymous_paths(state, template).is_empty()
}

/// Returns the host directories and files that a template mounts writable. Devices and sockets are not data and are omitted.
pub(crate) fn host_paths(template: &PodTemplate) -> BTreeSet<&str> {
    let writable = template.containers.iter().flat_map(|container| &container.mounts).filter(|mount| !mount.read_only);
    let is_data = |path: &&str| path.starts_with('/') && !anonymous::is_kernel_path(path) && !path.ends_with(".sock");
    writable.map(|mount| mount.source.as_str()).filter(is_data).collect()
}

/// Returns the template's volumes that are not registered in the cluster state. Several servers may each have a different volume
/// of such a name.
pub(crate) fn unrecorded_volumes<'a>(state: &ClusterState, template: &'a PodTemplate) -> BTreeSet<&'a str> {
    template.volumes().filter(|volume| !state.volumes.contains_key(*volume)).collect()
}

/// Returns the volume names and paths of all data that a template keeps locally on a server.
pub(crate) fn sources<'a>(state: &'a ClusterState, template: &'a PodTemplate) -> BTreeSet<&'a str> {
    crate::storage::volume::local(state, template).chain(host_paths(template)).chain(anonymous_paths(state, template)).collect()
}

/// Whether a template keeps any data locally on a server.
pub(crate) fn has_data(state: &ClusterState, template: &PodTemplate) -> bool {
    !sources(state, template).is_empty()
}

/// Whether a template keeps any data, on its server or in shared storage.
pub fn has_volumes(state: &ClusterState, template: &PodTemplate) -> bool {
    template.volumes().next().is_some() || has_data(state, template)
}

/// Adds to a job's `next` template the anonymous volumes of its `previous` template, and those that the images declare. The
/// volumes then stay mounted when a new image no longer declares them, and stay known when an image is untagged.
///
/// A volume keeps its size, and a new one gets a size if the project has a quota for storage.
pub fn carry_volumes(state: &ClusterState, job: &Name, previous: Option<&PodTemplate>, next: &mut PodTemplate) {
    for container in &mut next.containers {
        let before = previous.into_iter().flat_map(|template| &template.containers).find(|one| one.name == container.name);
        let all = before.into_iter().chain([&*container]).flat_map(|one| anonymous::paths(one, declared_volumes(state, one)));
        let missing: BTreeSet<String> = all.map(str::to_owned).filter(|path| !container.volumes.contains(path)).collect();
        container.volumes.extend(missing);
        let size = |key: &str| match before.filter(|old| anonymous::size_keys(old).any(|known| known == key)) {
            Some(old) => old.volume_sizes.get(key).copied(),
            None => state.projects.get(job.project())?.settings.quota.volume_size(container.volume_sizes.get(key).copied()),
        };
        let sizes = anonymous::size_keys(container).filter_map(|key| Some((key.to_owned(), size(key)?))).collect();
        container.volume_sizes = sizes;
    }
}

/// Whether a server has reported a volume of this name.
pub(crate) fn has_volume(state: &ClusterState, server: &Name, volume: &str) -> bool {
    state.reports.get(server).is_some_and(|report| report.usage.volumes.contains(volume))
}

/// The mounts of the anonymous volumes that a job's instance, such as `db/2`, has on its server. An instance that an older version
/// started has none, because its data is still in its writable layer.
pub fn instance_volumes(state: &ClusterState, instance: &str, server: &Name, container: &ContainerTemplate) -> Vec<Mount> {
    let mounts = Slot::from_instance_name(instance).map(|slot| slot.mounts(container, declared_volumes(state, container)));
    mounts.into_iter().flatten().filter(|mount| has_volume(state, server, &mount.source)).collect()
}
