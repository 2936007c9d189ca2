//! Creates, replaces, inspects and deletes the data of a volume. Everything here blocks.

use super::{
    disk::{self, ARRIVED, Disk, INCOMING, REPLACED_KEPT, SNAPSHOTS, UNUSED, Work, failed},
    quiet::{self, Claim, Quiet},
};
use crate::inner::Inner;
use api::{
    Bytes, Error, Result,
    volume::{
        Role, Storage,
        order::{Create, Inspected, Origin},
    },
};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// Longest wait for an assignment that is on its way.
const TOLD: Duration = Duration::from_secs(5);
/// A starting pod waits so long for a claim. Whoever has the claim may be waiting for that pod.
const BRIEF: Duration = Duration::from_secs(2);

/// Creates a volume, empty or as a clone.
pub fn create(inner: &Arc<Inner>, order: &Create) -> Result<()> {
    let Create { name, storage, from } = order;
    let created = Disk::new(inner, name, storage.clone()).and_then(|disk| {
        if storage.driver.capabilities().shared {
            return disk.driver.create(&disk.site);
        }
        let _claim = Claim::volume(inner, name)?;
        if disk.site.path().symlink_metadata().is_ok() {
            let is_same = from.is_none() && Disk::find(inner, name)?.site.storage.driver == storage.driver;
            return is_same
                .then_some(())
                .ok_or_else(|| io::Error::other(Error::conflict(format!("volume {name} exists already"))));
        }
        build(inner, &disk, |tree| match from {
            Some(origin) => clone(inner, origin, &disk, tree),
            None => own(tree, storage).and_then(|()| disk.set_note(UNUSED, &())),
        })
    });
    created.map_err(failed(inner, name))
}

/// Fills a new tree and makes it the data of a claimed volume. A failure leaves nothing of a new volume.
pub(super) fn build(inner: &Arc<Inner>, disk: &Disk, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let is_new = !disk.site.home().try_exists()?;
    let built = filled(disk, fill).and_then(|work| replace(inner, &[work]));
    if built.is_err() && is_new && disk.site.path().symlink_metadata().is_err() {
        disk.driver.destroy(&disk.site)?;
    }
    built
}

fn filled(disk: &Disk, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<Work<'_>> {
    let work = disk.work()?;
    disk.driver.make_tree(&work.data)?;
    fs::set_permissions(&work.data, Permissions::from_mode(0o755))?;
    fill(&work.data)?;
    if !is_empty(&work.data)? {
        nix::unistd::syncfs(File::open(&work.data)?)?;
    }
    Ok(work)
}

fn is_empty(tree: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(tree)?.next().is_none())
}

fn own(tree: &Path, storage: &Storage) -> io::Result<()> {
    chown(tree, storage.uid, storage.gid)?;
    storage.mode.map_or(Ok(()), |mode| fs::set_permissions(tree, Permissions::from_mode(mode)))
}

fn clone(inner: &Arc<Inner>, origin: &Origin, disk: &Disk, tree: &Path) -> io::Result<()> {
    let (_claim, source) = (Claim::volume(inner, &origin.volume)?, Disk::open(inner, &origin.volume)?);
    if let Some(snapshot) = &origin.snapshot {
        return disk.copy(&source.snapshot(snapshot)?, tree);
    }
    let mut copier = disk.driver.copier(&source.live()?, tree)?;
    copier.prepare()?;
    let _quiet = Quiet::freeze(inner, [origin.volume.clone()].into())?;
    copier.capture()
}

/// Makes trees the data of their volumes, while the pods are stopped. The former data becomes a snapshot.
pub(super) fn replace(inner: &Arc<Inner>, works: &[Work<'_>]) -> io::Result<()> {
    let _quiet = Quiet::stop(inner, works.iter().map(|work| work.disk.site.name.clone()).collect())?;
    for work @ Work { disk, data } in works {
        if disk.site.live().try_exists()? {
            exchange(work)?;
            work.keep(SNAPSHOTS, &disk.dated("before-restore", Some(REPLACED_KEPT)))?;
        } else {
            disk::rename(data, &disk.site.live())?;
        }
        disk.link()?;
    }
    super::report(inner);
    Ok(())
}

fn exchange(work: &Work<'_>) -> io::Result<()> {
    // XFS changes the modification times of directories that it exchanges.
    let [new, old] = [File::open(&work.data)?, File::open(work.disk.site.live())?];
    let times = [(&new, new.metadata()?.modified()?), (&old, old.metadata()?.modified()?)];
    renameat2(AT_FDCWD, &work.data, AT_FDCWD, &work.disk.site.live(), RenameFlags::RENAME_EXCHANGE)?;
    times.into_iter().for_each(|(tree, time)| drop(tree.set_modified(time)));
    disk::flush_parent(&work.disk.site.live())
}

/// Before a pod mounts a volume that exists. The first one fills it from its image if it is empty.
pub(super) fn mount(inner: &Inner, name: &str, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let disk = Disk::open(inner, name)?;
    disk.link()?;
    if disk.note::<()>(UNUSED)?.is_none() {
        return Ok(());
    }
    let (_claim, live) = (Claim::within(inner, name, "", BRIEF)?, disk.live()?);
    if disk.note::<()>(UNUSED)?.is_some() && is_empty(&live)? {
        let stat = live.metadata()?;
        let before = Storage { uid: Some(stat.uid()), gid: Some(stat.gid()), mode: Some(stat.mode()), ..Storage::default() };
        exchange(&filled(&disk, |tree| {
            own(tree, &before).and_then(|()| fill(tree)).and_then(|()| own(tree, &disk.site.storage))
        })?)?;
    }
    disk.clear_note(UNUSED)
}

/// Grows a volume while it is in use.
pub fn grow(inner: &Arc<Inner>, Create { name, storage, .. }: &Create) -> Result<()> {
    let grown = Disk::new(inner, name, storage.clone()).and_then(|disk| {
        if storage.driver.capabilities().shared {
            return disk.driver.create(&disk.site);
        }
        let _claim = Claim::volume(inner, name)?;
        disk.driver.attach(&disk.site).and_then(|()| disk.provide())
    });
    grown.map_err(failed(inner, name))
}

/// Deletes all that this server has of a volume. Only a shared volume needs its storage to be named.
pub fn destroy(inner: &Arc<Inner>, Create { name, storage, .. }: &Create) -> Result<()> {
    let destroyed = (|| {
        quiet::until(inner, TOLD, &format!("volume {name} is still in use on {}", inner.server), |state| {
            let is_assigned = state.volume(name).is_some_and(|volume| volume.role != Role::Pending);
            !is_assigned && quiet::users(state, name).into_iter().all(|id| state.told(id).is_none())
        })?;
        quiet::stopped(inner, name)?;
        let _claims = (Claim::tree(inner, name, INCOMING)?, Claim::volume(inner, name)?);
        let disk =
            if storage.driver.capabilities().shared { Disk::new(inner, name, storage.clone()) } else { Disk::find(inner, name) }?;
        disk.driver.destroy(&disk.site)
    })();
    super::report(inner);
    destroyed.map_err(failed(inner, name))
}

/// What this server has of a volume.
pub fn inspect(inner: &Inner, name: &str) -> Result<Inspected> {
    let disk = Disk::find(inner, name).map_err(failed(inner, name))?;
    let (now, mut state) = (base::env::boot_millis(), inner.lock());
    let lease = state.volume(name).and_then(|told| told.lease);
    let promised = lease.map_or(0, |lease| state.gate.of(name).promise(now, lease).until.cast_signed() - now.cast_signed());
    let known = state.gate.volumes.get(name);
    let (held, problem) = known.map(|known| (known.held(), known.failure.clone().or(known.warning.clone()))).unwrap_or_default();
    drop(state);
    let missing = disk.driver.attach(&disk.site).err().or_else(|| held.and(disk.live().err()));
    let room = nix::sys::statvfs::statvfs(&disk.site.live()).ok();
    Ok(Inspected {
        path: disk.site.path().display().to_string(),
        free: room.map(|room| Bytes(room.blocks_available().saturating_mul(room.fragment_size()))),
        snapshots: disk.list(SNAPSHOTS),
        arrived: disk.list(ARRIVED),
        held: held.filter(|_| missing.is_none()),
        has_copy: disk.complete().is_ok_and(|tree| tree.is_some()),
        promised,
        problem: missing.map(|error| failed(inner, name)(error).message).or(problem),
        storage: disk.site.storage,
    })
}
