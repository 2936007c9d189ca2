//! The [anonymous volumes](model::volume::anonymous) of jobs' instances. Each is an ordinary volume that is named after the
//! instance's slot (a job's numbered replica).
//!
//! An instance that an older Roost version started keeps that data in its writable layer instead. The data is copied into the
//! volumes before the instance is started again or removed.

use super::{
    lifecycle, prepare_volume,
    volumes_from::{PodContainer, copy_from_pod},
};
use crate::{
    engine::{context::AgentContext, state::State},
    files::archive,
};
use driver::{
    DriverError,
    runtime::{ContainerRun, MountRun, PodRun},
};
use model::{
    Bytes, InstanceId,
    spec::{ContainerTemplate, Mount},
    volume::anonymous::{Slot, is_kernel_path, is_temporary},
};
use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

/// Returns the mounts of a container's anonymous volumes. A standalone container and a run have none, because they keep that
/// data in their writable layer.
pub fn mounts(state: &State, id: InstanceId, container: &ContainerTemplate) -> Vec<Mount> {
    let image = container.image.digest.as_ref().and_then(|digest| state.images.get(digest));
    let declared = image.map_or(&[][..], |image| image.config.volumes.as_slice());
    let slot =
        state.desired(id).filter(|told| told.pod.run_of.is_none()).and_then(|told| Slot::from_instance_name(&told.pod.display));
    slot.map(|slot| slot.mounts(container, declared)).unwrap_or_default()
}

/// Creates the missing volumes among `all`, in which a mount must come before any that are nested inside it. Returns whether any
/// was created.
///
/// A new volume is filled with what the instance would otherwise see at its path: the instance's own files, an enclosing volume's
/// files, or the image's.
pub(super) fn create(ctx: &AgentContext, id: InstanceId, container: &ContainerRun, all: &[Mount]) -> Result<bool, DriverError> {
    let mut created = false;
    // A volume with a size limit is a link, and may still have to be mounted or filled.
    let is_ready = |mount: &Mount| ctx.volumes.join(&mount.source).symlink_metadata().is_ok_and(|found| found.is_dir());
    for (at, mount) in all.iter().enumerate().filter(|(_, mount)| !is_ready(mount)) {
        let fill = |new: &Path| {
            if mount.no_copy {
                // No directory of the image gives a slot mount its owner, so every user may write to it.
                return fs::set_permissions(new, fs::Permissions::from_mode(0o777)).map_err(super::retryable);
            }
            if ctx.drivers.inspect.writable_layer(id, Some(&container.name))?.is_some() {
                return copy_from_pod(ctx, PodContainer { id, name: &container.name }, &mount.target, new);
            }
            if copy_from_outer(ctx, &all[..at], &mount.target, new)? {
                return Ok(());
            }
            ctx.drivers.builder.copy_out(&container.layers, &mount.target, new)
        };
        let failed = |error| DriverError::retryable(format!("cannot keep {} in volume {}: {error}", mount.target, mount.source));
        if let Some(size) = size_of(ctx, id, &mount.source) {
            lifecycle::create_limited(ctx, &mount.source, size).map_err(failed)?;
        }
        prepare_volume(ctx, &mount.source, fill).map_err(failed)?;
        created = true;
    }
    Ok(created)
}

/// Returns the size limit of one of an instance's volumes.
fn size_of(ctx: &AgentContext, id: InstanceId, volume: &str) -> Option<Bytes> {
    let state = ctx.lock();
    let desired = state.desired(id)?;
    let slot = Slot::from_instance_name(&desired.pod.display)?;
    let all = desired.template.containers.iter().flat_map(|container| slot.sizes(container));
    all.filter(|(name, _)| name == volume).map(|(_, size)| size).max()
}

/// Copies `path` to `into` from the innermost volume in `outer` that contains it. Returns false if there is nothing to copy.
fn copy_from_outer(ctx: &AgentContext, outer: &[Mount], path: &str, into: &Path) -> Result<bool, DriverError> {
    let found = outer.iter().rev().find_map(|mount| Some((mount, Path::new(path).strip_prefix(&mount.target).ok()?)));
    let Some((mount, inside)) = found else { return Ok(false) };
    archive::Root::open(&ctx.volumes.join(&mount.source))
        .and_then(|root| archive::copy_directory(&root, &format!("/{}", inside.display()), into))
        .map_err(|error| DriverError::retryable(error.message))
}

/// Copies the data that a stopped instance, such as `db/2`, still has in its writable layer into its anonymous volumes. Call it
/// before the layer is removed.
pub fn save(ctx: &AgentContext, instance: &str, run: &PodRun) -> Result<(), DriverError> {
    let Some(slot) = Slot::from_instance_name(instance) else { return Ok(()) };
    for container in run.containers.iter().filter(|container| !container.lifecycle.temporary_volumes) {
        let mut unsaved: Vec<Mount> = container.volumes.iter().map(|path| slot.mount(container.name.as_str(), path)).collect();
        unsaved.retain(|mount| is_in_layer(container, &mount.target));
        let has_layer = || ctx.drivers.inspect.writable_layer(run.id, Some(&container.name));
        if !unsaved.is_empty() && has_layer()?.is_some() && create(ctx, run.id, container, &unsaved)? {
            super::report(ctx);
        }
    }
    Ok(())
}

/// Whether a container kept the data at `path`, which its image declares with `VOLUME`, in its writable layer when it ran.
fn is_in_layer(container: &ContainerRun, path: &str) -> bool {
    let mounted = container.mounts.iter().map(|mount: &MountRun| &mount.target).chain(container.tuning.tmpfs.keys());
    let is_mounted = mounted.into_iter().any(|target| Path::new(path).starts_with(target));
    path != "/" && !is_mounted && !is_kernel_path(path) && !is_temporary(path)
}
