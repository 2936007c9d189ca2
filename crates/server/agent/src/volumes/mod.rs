//! Named volumes. As in Docker, a volume is created when it is first mounted. A new volume is filled with the image's files at
//! the mount path, including owners and permissions, so that a non-root process can write to it.

pub mod anonymous;
pub mod backup;
pub mod databases;
pub mod gate;
mod group;
pub mod leases;
pub mod lifecycle;
mod locks;
pub mod mirrors;
pub mod promises;
pub mod removal;
pub mod replaced;
pub mod roles;
pub mod scratch;
pub mod shared_storage;
pub mod snapshots;
pub mod staging;
mod store;
mod streams;
pub mod transfer;
pub mod unprotected;
mod volumes_from;

use crate::{
    engine::{context::AgentContext, state::State},
    pod::run_spec,
};
use base::sync::IgnorePoison as _;
use driver::{
    DriverError,
    runtime::{Inspect, MountRun, PodRun, Runtime},
};
use model::{
    collections::CollectMap as _,
    primitives::{
        name::{InstanceId, Name},
        quantity::Timestamp,
    },
    spec::{ContainerTemplate, Mount, PodTemplate},
    volume::{Role, anonymous::Slot, shared_storage::Source, unprotected::linked_file},
};
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, OFlag, RenameFlags, renameat2},
};
use scratch::Scratch;
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};
use store::VolumeStore;
use unprotected::{handover, linked_files};

/// The name prefix of a volume directory that is still being filled. Valid volume names never start with a dot.
const INCOMPLETE_PREFIX: &str = ".new-";

/// Lists the names of the volumes in a directory.
pub fn names(volumes: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(volumes).into_iter().flatten().filter_map(Result::ok);
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| model::spec::validate::is_volume_name(name))
        .collect()
}

/// Returns the size limits of those volumes that belong to jobs' slots. The manager has no record of them.
pub fn slot_sizes(ctx: &AgentContext, names: &BTreeSet<String>) -> BTreeMap<String, model::Bytes> {
    let own = names.iter().filter(|name| Slot::from_volume_name(name).is_some());
    own.filter_map(|name| Some((name.clone(), VolumeStore::find(ctx, name).ok()?.location.storage.size?))).collect_map()
}

/// Returns the directory with a volume's live data. A shared volume has none, because it is a link.
pub fn local_directory(ctx: &AgentContext, name: &str) -> Option<PathBuf> {
    let live = VolumeStore::find(ctx, name).ok()?.location.live();
    live.symlink_metadata().ok()?.is_dir().then_some(live)
}

/// Returns the birth time of each of these volumes' directories. A file system that records none gives an empty result.
pub fn creation_times(volumes: &Path, names: &BTreeSet<String>) -> BTreeMap<String, Timestamp> {
    let created = |name: &String| {
        // A shared volume is a link, and following it could block on a share that is down.
        let born = fs::symlink_metadata(volumes.join(name)).ok()?.created().ok()?;
        Some((name.clone(), Timestamp(u64::try_from(born.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?)))
    };
    names.iter().filter_map(created).collect_map()
}

/// Rescans the volumes directory and updates the list of volumes in the agent's state.
pub fn rescan(ctx: &AgentContext) {
    let _scanning = ctx.volume_scan.lock().ignore_poison();
    let names = names(&ctx.volumes);
    let (created, sizes) = (creation_times(&ctx.volumes, &names), slot_sizes(ctx, &names));
    let mut state = ctx.lock();
    (state.usage.volumes, state.volumes_created, state.slot_volume_sizes) = (names, created, sizes);
}

/// Reports the volumes after a change.
pub fn report(ctx: &AgentContext) {
    rescan(ctx);
    ctx.dirty.wake();
    ctx.storage.wake();
}

/// Flushes the assignment to disk, so that it survives a power cut.
fn flush_assignment(ctx: &AgentContext) -> io::Result<()> {
    if ctx.lock().unwritten {
        return Err(io::Error::other("the server cannot write its assignment to its disk"));
    }
    ctx.ledger.flush().map_err(io::Error::other)
}

/// Returns the directory that holds a volume's snapshots.
pub fn snapshots_dir(ctx: &AgentContext, name: &str) -> PathBuf {
    store::default_location(ctx, name).trees().join(store::SNAPSHOTS)
}

/// Moves the directory `arrived`, which holds snapshots that were received with a container, into the volume's snapshot
/// directory. Does nothing if `arrived` does not exist.
pub fn adopt_snapshots(ctx: &AgentContext, name: &str, arrived: &Path) -> model::Result<()> {
    if !arrived.exists() {
        return Ok(());
    }
    let adopted = VolumeStore::find(ctx, name)
        .and_then(|disk| disk.provision())
        .and_then(|()| fs::rename(arrived, snapshots_dir(ctx, name)));
    ctx.storage.wake();
    adopted.map_err(store::volume_error(ctx, name))
}

/// Prepares a pod's volumes for mounting, and creates the missing ones. A volume that is listed in the assignment must already
/// exist, and is never created here.
pub fn prepare_all(ctx: &AgentContext, run: &PodRun) -> Result<(), DriverError> {
    let templates = ctx.lock().desired(run.id).map(|told| told.template.containers.clone()).unwrap_or_default();
    for (container, template) in run.containers.iter().zip(&templates) {
        let own = anonymous::mounts(&ctx.lock(), run.id, template);
        if anonymous::create(ctx, run.id, container, &own)? {
            report(ctx);
        }
        volumes_from::refresh(ctx, run.id, template)?;
        template.image_mounts.iter().try_for_each(|wanted| check_image_mount(wanted, &container.mounts))?;
        for mount in template.mounts.iter().filter(|mount| !mount.source.starts_with('/')) {
            let copies = !mount.no_copy && mount.subpath.is_none();
            let fill = |new: &Path| match linked_file(&mount.target) {
                _ if !copies => Ok(()),
                Some(file) => linked_files::copy_from_image(&container.layers, file, new),
                None => ctx.drivers.builder.copy_out(&container.layers, &mount.target, new),
            };
            prepare_volume(ctx, &mount.source, fill).map_err(|error| {
                ctx.storage.wake();
                DriverError::retryable(store::volume_error(ctx, &mount.source)(error).message)
            })?;
        }
    }
    prepare_scratch_and_group(ctx, run)
}

/// Rejects an image that was not made to be mounted. The runtime would create the missing directory in its layer.
fn check_image_mount(wanted: &model::spec::ImageMount, mounts: &[MountRun]) -> Result<(), DriverError> {
    let name = model::spec::ImageMount::CONTENT;
    let has_content = |layer: &Path| layer.join(name).symlink_metadata().is_ok_and(|found| found.is_dir() || found.is_file());
    if mounts.iter().any(|mount| mount.target == wanted.target && mount.source.exists() && !has_content(&mount.source)) {
        return Err(DriverError::fatal(format!("image {} has no /{name} in its top layer", wanted.image.name)));
    }
    Ok(())
}

/// Fails if a volume that the pod had in its last run is gone, for example because its disk is not mounted. The pod would otherwise
/// get a new, empty volume.
pub fn check_none_is_lost(ctx: &AgentContext, run: &PodRun, last: &PodRun) -> Result<(), DriverError> {
    let (wanted, had) = (mounted_names(&ctx.volumes, run), mounted_names(&ctx.volumes, last));
    // A volume that the assignment lists has checks of its own.
    let unlisted = wanted.intersection(&had).filter(|name| ctx.lock().volume(name).is_none());
    match unlisted.map(|name| (name, ctx.volumes.join(name))).find(|(_, path)| !path.exists() && !path.is_symlink()) {
        Some((name, path)) => Err(DriverError::retryable(format!(
            "volume {name} on {}: its data is missing from {}; mount or restore it, or create that directory to start empty",
            ctx.server,
            path.display()
        ))),
        None => Ok(()),
    }
}

/// Returns the names of the volumes in the directory `volumes` that a pod mounts.
fn mounted_names<'a>(volumes: &Path, run: &'a PodRun) -> BTreeSet<&'a str> {
    let mounts = run.containers.iter().flat_map(|container| &container.mounts);
    mounts.filter_map(|mount| mount.source.strip_prefix(volumes).ok()?.iter().next()?.to_str()).collect()
}

/// Creates a pod's scratch directories, and gives its volume group access to them and to its writable volumes.
fn prepare_scratch_and_group(ctx: &AgentContext, run: &PodRun) -> Result<(), DriverError> {
    let applies = |template: &&PodTemplate| {
        !template.scratch.is_empty() || template.independent_containers || template.volume_group.is_some()
    };
    let template = ctx.lock().desired(run.id).map(|told| told.template).filter(applies).cloned();
    let Some(template) = template else { return Ok(()) };
    let created = Scratch::of(ctx, run.id).create(&template);
    let scratch = created.map_err(|error| DriverError::retryable(format!("cannot create a scratch directory: {error}")))?;
    let Some(gid) = template.volume_group else { return Ok(()) };
    let writable = run.containers.iter().flat_map(|container| &container.mounts).filter(|mount| !mount.read_only);
    let volumes = writable.map(|mount| &mount.source).filter(|source| source.parent() == Some(ctx.volumes.as_path()));
    let volumes = volumes.filter(|source| !keeps_its_group(ctx, source));
    for path in volumes.chain(&scratch) {
        // A share may forbid the change and still be writable.
        if let Err(error) = group::grant(path, gid) {
            tracing::warn!(id = %run.id, path = %path.display(), %error, "cannot give the volume group access");
        }
    }
    Ok(())
}

/// Whether a volume is an external directory whose owners must stay as they are.
fn keeps_its_group(ctx: &AgentContext, path: &Path) -> bool {
    let (state, name) = (ctx.lock(), path.file_name().unwrap_or_default().to_string_lossy());
    let mut sources = state.assignment.iter().flat_map(|assignment| assignment.shared.values());
    sources.any(|one| one.volumes.contains(&*name) && matches!(&one.source, Source::External(own) if !own.grants_group))
}

/// Returns the mounts that a container has in addition to its template's `mounts`: the volumes of its slot, copies of other
/// containers' volumes, scratch directories, and the volumes that have taken over its files.
pub fn implied_mounts(ctx: &AgentContext, state: &State, id: InstanceId, container: &ContainerTemplate) -> Vec<MountRun> {
    let given = handover::completed(state, id).into_iter().filter(|one| one.container == container.name).map(|one| one.mount);
    let own =
        anonymous::mounts(state, id, container).into_iter().chain(given).map(|mount| run_spec::mount_run(&mount, &ctx.volumes));
    let scratch = state.desired(id).map(|told| Scratch::of(ctx, id).mounts(told.template, container)).unwrap_or_default();
    own.chain(volumes_from::mounts(ctx, id, container)).chain(scratch).collect()
}

/// Returns the names of all volumes that a pod mounts, including anonymous ones.
pub fn mounted_by(state: &State, id: InstanceId, template: &PodTemplate) -> BTreeSet<String> {
    let own = template.containers.iter().flat_map(|container| anonymous::mounts(state, id, container));
    let given = handover::completed(state, id).into_iter().map(|one| one.mount);
    own.chain(given).map(|mount| mount.source).chain(template.volumes().map(str::to_owned)).collect()
}

/// Removes a stopped pod, such as `db/2`, after saving its anonymous volumes. An error leaves the pod in place, so unsaved data
/// is never deleted.
pub fn remove_pod(ctx: &AgentContext, runtime: &dyn Runtime, id: InstanceId, name: &str) -> Result<(), DriverError> {
    // A run has no successor that could use its data.
    let is_run = ctx.lock().pods.get(&id).is_some_and(|pod| pod.record.run_of.is_some());
    let last = runtime.last_run(id);
    last.iter().try_for_each(|run| linked_files::save_replaced(ctx, run))?;
    last.filter(|_| !is_run).map_or(Ok(()), |run| anonymous::save(ctx, name, &run))?;
    handover::before_removal(ctx, id)?;
    volumes_from::remove(ctx, id)?;
    Scratch::of(ctx, id).remove().map_err(retryable)?;
    crate::trash::pods::keep(ctx, runtime, id, name).map_err(retryable)?;
    runtime.remove(id)
}

/// Attaches a shared volume at its path. Fails if its share or pool is down. Returns whether the volume is shared.
pub fn attach_shared(ctx: &AgentContext, name: &str) -> model::Result<bool> {
    let state = ctx.lock();
    let found =
        state.assignment.iter().flat_map(|assignment| &assignment.shared).find(|(_, source)| source.volumes.contains(name));
    let Some((source, told)) = found else { return Ok(false) };
    let storage = model::volume::Storage { driver: told.source.driver(), source: Some(source.clone()), ..Default::default() };
    if let Some(why) = state.gate.unavailable_reason(source) {
        return Err(model::Error::not_placed(format!("volume {name} {why}")));
    }
    drop(state);
    VolumeStore::new(ctx, name, storage)
        .and_then(|disk| disk.driver.attach(&disk.location))
        .map(|()| true)
        .map_err(store::volume_error(ctx, name))
}

fn prepare_volume(ctx: &AgentContext, name: &str, fill: impl FnOnce(&Path) -> Result<(), DriverError>) -> io::Result<()> {
    let (told, site) = (ctx.lock().volume(name).cloned(), store::default_location(ctx, name));
    match told {
        Some(told) if told.role == Role::Shared => {
            VolumeStore::new(ctx, name, told.storage).and_then(|disk| disk.driver.attach(&disk.location))
        }
        _ if told.is_some() || site.store_dir().join(store::STORAGE_NOTE).exists() && site.path().symlink_metadata().is_ok() => {
            lifecycle::prepare_mount(ctx, name, |new| fill(new).map_err(io::Error::other))
        }
        _ if site.path().exists() => Ok(()),
        _ => create_volume(&site.path(), fill).map_err(io::Error::other),
    }
}

/// Returns the bind mounts whose host directory is created if it is missing, each with its container's name.
pub fn creatable_bind_mounts(template: &PodTemplate) -> Vec<(Name, Mount)> {
    let mounts = template.containers.iter().flat_map(|container| container.mounts.iter().map(|mount| (&container.name, mount)));
    let asked = mounts.filter(|(_, mount)| mount.create && mount.is_host_path() && mount.docker_access().is_none());
    asked.map(|(container, mount)| (container.clone(), mount.clone())).collect()
}

/// Creates the missing host directories of these bind mounts. A mount whose target is a file in the container is skipped, because
/// its source must be a file too.
pub fn create_bind_sources(all: &[(Name, Mount)], run: &PodRun, inspect: &dyn Inspect) -> Result<(), DriverError> {
    for (container, mount) in all.iter().filter(|(_, mount)| !Path::new(&mount.source).exists()) {
        let own = inspect.writable_layer(run.id, Some(container)).ok().flatten().map(|upper| upper.path);
        let image = run.containers.iter().filter(|one| one.name == *container).flat_map(|one| one.layers.iter().rev());
        if is_file(own.iter().chain(image), &mount.target) {
            continue;
        }
        let made = fs::DirBuilder::new().recursive(true).mode(0o755).create(&mount.source);
        made.map_err(|error| DriverError::fatal(format!("{} cannot be created on this server: {error}", mount.source)))?;
    }
    Ok(())
}

/// Whether `path` is a regular file in the topmost layer that contains it.
fn is_file<'a>(mut layers: impl Iterator<Item = &'a PathBuf>, path: &str) -> bool {
    let look = |layer: &PathBuf| {
        base::rooted_dir::Root::open(layer).ok()?.open_in(&base::rooted_dir::relative(path), OFlag::O_PATH).ok()
    };
    layers.find_map(look).is_some_and(|there| File::from(there).metadata().is_ok_and(|there| there.is_file()))
}

/// Removes volume directories whose creation was interrupted.
pub fn remove_incomplete(volumes: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(volumes) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(INCOMPLETE_PREFIX) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Creates a volume atomically. It is filled under a hidden name, synced to disk and then renamed, because a volume is never
/// filled again later. If two callers create it concurrently, the first rename wins.
fn create_volume(volume: &Path, fill: impl FnOnce(&Path) -> Result<(), DriverError>) -> Result<(), DriverError> {
    let new = incomplete_path(volume);
    let made = (|| {
        fs::DirBuilder::new().recursive(true).mode(0o755).create(&new).map_err(retryable)?;
        fill(&new)?;
        if fs::read_dir(&new).map_err(retryable)?.next().is_some() {
            let whole = File::open(&new).map_err(retryable)?;
            nix::unistd::syncfs(whole).map_err(retryable)?;
        }
        match renameat2(AT_FDCWD, &new, AT_FDCWD, volume, RenameFlags::RENAME_NOREPLACE) {
            Ok(()) => store::flush_parent(volume).map(|()| true).map_err(retryable),
            Err(Errno::EEXIST) => Ok(false),
            Err(error) => Err(retryable(error)),
        }
    })();
    if !matches!(made, Ok(true)) {
        fs::remove_dir_all(&new).map_err(retryable)?;
    }
    made.map(drop)
}

fn incomplete_path(volume: &Path) -> PathBuf {
    let mut name = OsString::from(INCOMPLETE_PREFIX);
    name.push(base::env::seed().to_string());
    volume.with_file_name(name)
}

fn retryable(error: impl Into<io::Error>) -> DriverError {
    DriverError::retryable(error.into().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    fn names(folder: &Path) -> Vec<OsString> {
        let mut names: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_volume_keeps_its_creation_time_until_it_is_created_again() {
        let folder = tempfile::tempdir().unwrap();
        let volume = folder.path().join("data");
        let scan = || creation_times(folder.path(), &super::names(folder.path())).remove("data");
        fs::create_dir(&volume).unwrap();
        let first = scan();
        assert_eq!(first.is_some(), volume.metadata().unwrap().created().is_ok());
        // The kernel takes file times from a clock that advances once per tick.
        std::thread::sleep(std::time::Duration::from_millis(25));
        fs::write(volume.join("file"), "text").unwrap();
        assert_eq!(scan(), first);
        fs::remove_dir_all(&volume).unwrap();
        fs::create_dir(&volume).unwrap();
        assert_eq!(scan() > first, first.is_some());
    }

    #[test]
    fn a_volume_appears_only_when_complete_and_is_created_once() {
        let folder = tempfile::tempdir().unwrap();
        let volumes = folder.path().join("volumes");
        let volume = volumes.join("data");
        let fill = |text: &'static str| {
            move |new: &Path| {
                fs::set_permissions(new, fs::Permissions::from_mode(0o710)).unwrap();
                fs::write(new.join("file"), text).map_err(retryable)
            }
        };
        create_volume(&volume, |new| {
            assert!(!volume.exists(), "it is filled first");
            fill("early")(new).unwrap();
            Err(DriverError::retryable("no space left"))
        })
        .unwrap_err();
        assert!(names(&volumes).is_empty(), "nothing half done");
        create_volume(&volume, |new| {
            // A concurrent caller creates the volume first.
            create_volume(&volume, fill("first")).unwrap();
            fill("second")(new)
        })
        .unwrap();
        assert_eq!(names(&volumes), ["data"]);
        assert_eq!(fs::read_to_string(volume.join("file")).unwrap(), "first");
        assert_eq!(fs::metadata(&volume).unwrap().permissions().mode() & 0o7777, 0o710);
    }

    #[test]
    fn incomplete_volumes_are_removed_and_complete_ones_stay() {
        let folder = tempfile::tempdir().unwrap();
        remove_incomplete(&folder.path().join("none")).unwrap();
        fs::create_dir_all(incomplete_path(&folder.path().join("data")).join("half")).unwrap();
        fs::create_dir(folder.path().join("data")).unwrap();
        remove_incomplete(folder.path()).unwrap();
        assert_eq!(names(folder.path()), ["data"]);
    }
}
