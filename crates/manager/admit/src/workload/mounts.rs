//! Checks whether a pod template can mount a volume.

use api::{
    ClusterState, Error, Result,
    plan::Owner,
    spec::{ContainerKind, ContainerTemplate, PodTemplate},
    volume::Volume,
};

/// Rejects a template that cannot mount one of its volumes.
pub fn check_mountable(state: &ClusterState, template: &PodTemplate) -> Result<()> {
    template.volumes().filter_map(|name| state.volumes.get(name)).try_for_each(|volume| check_volume_mountable(volume, template))
}

/// Rejects a template that cannot mount this volume.
pub fn check_volume_mountable(volume: &Volume, template: &PodTemplate) -> Result<()> {
    let name = &volume.name;
    // For a system container, the runtime maps the owners where the kernel cannot.
    let is_shifted = |one: &ContainerTemplate| one.user_namespace && one.kind == ContainerKind::App;
    if !volume.capabilities().idmap && template.containers.iter().any(is_shifted) {
        let word = volume.storage.driver.as_str();
        return Err(Error::usage(format!(
            "volume {name} has the driver {word}, which an application container with a user namespace cannot mount"
        )));
    }
    if volume.replication.is_some() && template.shared.pid {
        return Err(Error::usage(format!(
            "volume {name} cannot have both copies and a container with --pid host, which no lease can stop"
        )));
    }
    check_not_deleting(volume)
}

/// Rejects a standalone system container that mounts a replicated volume. A fail-over preserves only the volume, and unlike an
/// application container or a job's instance, a system container keeps its state in its own root file system.
pub fn check_survives_failover(volume: &Volume, owner: Owner<'_>, template: &PodTemplate) -> Result<()> {
    let is_system = template.containers.iter().any(|one| one.kind == ContainerKind::System);
    match owner {
        Owner::Container(name) if is_system && volume.replication.is_some() => {
            let error =
                format!("system container {name} would lose its own files when volume {} fails over to a copy", volume.name);
            Err(Error::usage(error)
                .hint(format!("mount the volume in a job, which keeps those files as an image: roost job add {name} 1")))
        }
        _ => Ok(()),
    }
}

/// Rejects a volume that is being deleted.
pub fn check_not_deleting(Volume { name, deleting, .. }: &Volume) -> Result<()> {
    let error = || {
        Error::conflict(format!("volume {name} is being deleted"))
            .hint(format!("to finish the deletion: roost volume delete {name}"))
    };
    if *deleting { Err(error()) } else { Ok(()) }
}
