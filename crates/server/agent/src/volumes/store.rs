//! The on-disk layout of one volume on this server. A note is a small JSON file with metadata, and a tree is a directory with one
//! state of the volume's data.
//!
//! ```text
//! volumes/<name>                    the data, or a link to it
//! volumes/.store/<name>/            the notes, and the driver's own files
//!   trees/snapshots/<snapshot>/     a snapshot's data and metadata. Snapshots may share files, so nothing may write to them.
//!   trees/work/                     a snapshot that is being created or deleted
//!   trees/outgoing-<server>         the consistent state that is being sent to that server
//!   trees/incoming, trees/copy      the copy being received, and the last complete copy
//!   trees/sent-<server>/<id>        read-only snapshots that were sent to that server as streams
//!   trees/received/<id>             the read-only snapshot that was received as a stream
//!   trees/arrived/<snapshot>/       snapshots that were received in a move
//! ```

use crate::{engine::context::AgentContext, trash::store::Trash};
use driver::volume::{VolumeLocation, Volumes};
use model::{
    Error, Span, Timestamp,
    collections::Order as _,
    volume::{Storage, VolumeSnapshot, request::timestamped_name},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The metadata file that records how the volume is stored. Without it, the volume is a plain directory.
pub const STORAGE_NOTE: &str = "storage";
/// The metadata file that records the last epoch in which this server held the volume's live data. The epoch increases whenever
/// another server takes the volume over.
pub const HELD_EPOCH_NOTE: &str = "held";
/// The metadata file that names the directory with a complete copy of the volume. Nothing writes to that directory.
pub const COMPLETE_COPY_NOTE: &str = "complete";
/// The marker file which shows that no container has mounted the volume's current data.
pub const UNUSED_NOTE: &str = "unused";

pub const SNAPSHOTS: &str = "snapshots";
pub const ARRIVED: &str = "arrived";
pub const INCOMING: &str = "incoming";
pub const COPY: &str = "copy";
pub const OUTGOING: &str = "outgoing-";
pub const SENT: &str = "sent-";
pub const RECEIVED: &str = "received";
const WORK: &str = "work";
const DATA: &str = "data";
const INFO: &str = "info";

/// The start of the name of a snapshot with the data that a restore has replaced.
pub const BEFORE_RESTORE: &str = "before-restore";
/// The start of the name of a snapshot with the data that a database's former primary had.
pub const BEFORE_FAILOVER: &str = "before-failover";
/// The start of the name of a snapshot with the data that a move has left on its source.
pub const MOVED: &str = "moved";
/// How long a move's source keeps its data, and the least time for which a restore keeps the data that it has replaced.
pub const REPLACED_RETENTION: Span = Span::seconds(86_400);

/// A volume's location on this server, together with its storage driver.
pub struct VolumeStore {
    pub location: VolumeLocation,
    pub driver: Arc<dyn Volumes>,
    trash: Arc<Trash>,
}

/// Returns the location of a volume with the default storage, a plain directory, as a first mount creates it.
pub fn default_location(ctx: &AgentContext, name: &str) -> VolumeLocation {
    VolumeLocation { volumes: ctx.volumes.clone(), name: name.to_owned(), storage: Storage::default() }
}

/// Returns a function that converts an I/O error into an API error which names the volume and the server. A wrapped API error is
/// returned unchanged.
pub fn volume_error(ctx: &AgentContext, name: &str) -> impl Fn(io::Error) -> Error + use<> {
    let place = format!("volume {name} on {}", ctx.server);
    move |error| {
        error
            .downcast::<Error>()
            .unwrap_or_else(|error| Error::failed(model::error::sanitise_message(format!("{place}: {error}"))))
    }
}

/// Validates the name of a volume or snapshot, which is used as a path component.
pub fn validate_name(name: &str) -> io::Result<()> {
    let wrong = || io::Error::other(Error::usage(format!("{name:?} is not a name: use 1 to 200 letters, digits and ._-")));
    model::spec::validate::is_volume_name(name).then_some(()).ok_or_else(wrong)
}

pub fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

impl VolumeStore {
    /// Looks up the driver for `storage`, without accessing any file.
    pub fn new(ctx: &AgentContext, name: &str, storage: Storage) -> io::Result<Self> {
        validate_name(name)?;
        let driver = ctx.drivers.volumes.iter().find(|driver| driver.driver() == storage.driver).cloned();
        let driver = driver.ok_or_else(|| io::Error::other(format!("this server has no driver {}", storage.driver.as_str())))?;
        Ok(Self { location: VolumeLocation { storage, ..default_location(ctx, name) }, driver, trash: Arc::clone(&ctx.trash) })
    }

    /// Loads a volume's storage settings from its metadata, or uses the defaults. The volume need not exist.
    pub fn find(ctx: &AgentContext, name: &str) -> io::Result<Self> {
        Self::find_in(ctx, &ctx.volumes, name)
    }

    /// Like [`Self::find`], in another directory than that of the volumes.
    pub fn find_in(ctx: &AgentContext, directory: &Path, name: &str) -> io::Result<Self> {
        validate_name(name)?;
        let mut location = VolumeLocation { volumes: directory.to_owned(), ..default_location(ctx, name) };
        location.storage = read(&location.store_dir().join(STORAGE_NOTE))?.unwrap_or_default();
        Ok(Self { location: location.clone(), ..Self::new(ctx, name, location.storage)? })
    }

    /// Like [`Self::find`], but also mounts the volume's storage.
    pub fn open(ctx: &AgentContext, name: &str) -> io::Result<Self> {
        let disk = Self::find(ctx, name)?;
        disk.driver.attach(&disk.location)?;
        Ok(disk)
    }

    /// Creates, grows or mounts the volume's backing storage, as its storage settings require.
    pub fn provision(&self) -> io::Result<()> {
        match self.note::<Storage>(STORAGE_NOTE)? {
            Some(noted) if noted == self.location.storage => self.driver.attach(&self.location),
            Some(noted) if noted.driver != self.location.storage.driver => {
                Err(io::Error::other(format!("{} holds another volume of this name", self.location.store_dir().display())))
            }
            noted => {
                // A size limit takes all its space at once.
                if let Some(size) = self.location.storage.size {
                    let allocated = noted.and_then(|noted| noted.size).unwrap_or_default();
                    fs::create_dir_all(&self.location.volumes)?;
                    self.trash.make_room(&self.location.volumes, size.0.saturating_sub(allocated.0));
                }
                self.driver.create(&self.location).and_then(|()| self.set_note(STORAGE_NOTE, &self.location.storage))
            }
        }
    }

    /// Returns the path of the volume's current data. Fails if it does not exist.
    pub fn live(&self) -> io::Result<PathBuf> {
        let live = self.location.live();
        if live.try_exists()? { Ok(live) } else { Err(io::Error::other(format!("its data is missing from {}", live.display()))) }
    }

    /// Creates a symlink from the volume's path to its data, if the driver keeps the data elsewhere. The link dangles while the
    /// file system that holds the data is not mounted.
    pub fn link(&self) -> io::Result<()> {
        let (live, path) = (self.live()?, self.location.path());
        if live == path || path.is_symlink() {
            return Ok(());
        }
        std::os::unix::fs::symlink(live.strip_prefix(&self.location.volumes).unwrap_or(&live), &path)?;
        flush_parent(&path)
    }

    pub fn tree(&self, name: &str) -> PathBuf {
        self.location.trees().join(name)
    }

    pub fn note<T: DeserializeOwned>(&self, note: &str) -> io::Result<Option<T>> {
        read(&self.location.store_dir().join(note))
    }

    pub fn set_note(&self, note: &str, value: &impl Serialize) -> io::Result<()> {
        write(&self.location.store_dir().join(note), value)
    }

    pub fn clear_note(&self, note: &str) -> io::Result<()> {
        let path = self.location.store_dir().join(note);
        if path.try_exists()? { fs::remove_file(&path).and_then(|()| flush_parent(&path)) } else { Ok(()) }
    }

    /// Returns the path of the volume's last complete copy, if there is one.
    pub fn complete_copy(&self) -> io::Result<Option<PathBuf>> {
        Ok(self.note::<String>(COMPLETE_COPY_NOTE)?.map(|tree| self.tree(&tree)).filter(|tree| tree.exists()))
    }

    /// Copies a directory tree, which must not be written to meanwhile.
    pub fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut copier = self.driver.copier(from, to)?;
        copier.capture().and_then(|()| copier.flush())
    }

    /// Lists the snapshots in [`SNAPSHOTS`] or [`ARRIVED`], oldest first.
    pub fn list(&self, directory: &str) -> Vec<VolumeSnapshot> {
        let places = super::names(&self.tree(directory)).into_iter().map(|name| self.tree(directory).join(name));
        let mut all: Vec<VolumeSnapshot> =
            places.filter(|at| at.join(DATA).exists()).filter_map(|at| read(&at.join(INFO)).ok()?).collect();
        all.order_by_key(|snapshot| snapshot.taken);
        all
    }

    /// Returns the path of a snapshot's data. Fails if the snapshot does not exist.
    pub fn snapshot(&self, name: &str) -> io::Result<PathBuf> {
        validate_name(name)?;
        let missing = || io::Error::other(Error::not_found(format!("volume {} has no snapshot {name}", self.location.name)));
        Some(self.tree(SNAPSHOTS).join(name).join(DATA)).filter(|tree| tree.exists()).ok_or_else(missing)
    }

    /// Returns the metadata for a snapshot taken now, with an unused name made of `prefix` and the time. It expires after
    /// `retention`.
    pub fn new_snapshot_info(&self, prefix: &str, retention: Option<Span>) -> VolumeSnapshot {
        let (taken, mut number) = (now(), 1);
        let mut name = timestamped_name(prefix, taken);
        while self.tree(SNAPSHOTS).join(&name).exists() {
            number += 1;
            name = format!("{}-{number}", timestamped_name(prefix, taken));
        }
        VolumeSnapshot { name, taken, expires: retention.map(|kept| taken.after(kept)), scheduled: false }
    }

    /// Turns the volume's current data into a snapshot by renaming it. The scratch directory is not used for this, because it is
    /// cleared after a crash.
    pub fn move_to_snapshot(&self, info: &VolumeSnapshot) -> io::Result<()> {
        let place = self.tree(SNAPSHOTS).join(&info.name);
        fs::create_dir_all(&place)?;
        write(&place.join(INFO), info)?;
        if self.location.live() != self.location.path() && self.location.path().is_symlink() {
            fs::remove_file(self.location.path())?;
        }
        rename(&self.location.live(), &place.join(DATA))
    }

    /// Makes a snapshot by moving one directory out of the volume's current data. The directory loses its extension.
    pub fn move_part_to_snapshot(&self, directory: &str, info: &VolumeSnapshot) -> io::Result<()> {
        let place = self.tree(SNAPSHOTS).join(&info.name);
        fs::create_dir_all(place.join(DATA))?;
        write(&place.join(INFO), info)?;
        rename(&self.location.live().join(directory), &place.join(DATA).join(directory).with_extension(""))
    }

    /// Deletes a snapshot. It is first moved to the scratch directory, so that a partly deleted snapshot is never listed.
    pub fn delete_snapshot(&self, directory: &str, name: &str) -> io::Result<()> {
        self.clear_scratch()?;
        let place = self.tree(directory).join(name);
        match rename(&place, &self.tree(WORK)) {
            // A full btrfs has no space for a rename, but it deletes a subvolume atomically.
            Err(error) if error.kind() == io::ErrorKind::StorageFull && self.location.storage.size.is_some() => {
                self.driver.remove_tree(&place.join(DATA)).map(|()| drop(fs::remove_dir_all(place)))
            }
            renamed => renamed.and_then(|()| self.clear_scratch()),
        }
    }

    pub fn clear_scratch(&self) -> io::Result<()> {
        let work = self.tree(WORK);
        if work.try_exists()? {
            self.driver.remove_tree(&work.join(DATA)).and_then(|()| fs::remove_dir_all(work))
        } else {
            Ok(())
        }
    }

    /// Creates an empty scratch directory. The caller must hold the volume's lock.
    pub fn scratch(&self) -> io::Result<Scratch<'_>> {
        self.provision()?;
        self.clear_scratch()?;
        fs::create_dir(self.tree(WORK))?;
        Ok(Scratch { disk: self, data: self.tree(WORK).join(DATA) })
    }
}

/// The scratch directory in which a new tree is built. Dropping it removes whatever is left there.
pub struct Scratch<'a> {
    pub disk: &'a VolumeStore,
    pub data: PathBuf,
}

impl Scratch<'_> {
    /// Saves the scratch directory's tree as a snapshot in `directory`.
    pub fn save_as_snapshot(&self, directory: &str, info: &VolumeSnapshot) -> io::Result<()> {
        validate_name(&info.name)?;
        write(&self.disk.tree(WORK).join(INFO), info)?;
        fs::create_dir_all(self.disk.tree(directory))?;
        rename(&self.disk.tree(WORK), &self.disk.tree(directory).join(&info.name))
    }
}

impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.disk.clear_scratch() {
            tracing::warn!(%error, volume = self.disk.location.name, "scratch files are left");
        }
    }
}

/// Renames a path and syncs the new parent directory. Fails if `to` exists.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
    renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_NOREPLACE)?;
    flush_parent(to)
}

pub fn flush_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    }
}

fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_all()?;
    fs::rename(new, path)?;
    flush_parent(path)
}
