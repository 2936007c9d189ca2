//! The files of one volume on this server.
//!
//! ```text
//! volumes/<name>                    the data, or a link to it
//! volumes/.store/<name>/            the notes below, and the driver's own files
//!   trees/snapshots/<snapshot>/     data and info
//!   trees/work/                     a snapshot that is not complete yet, or is being deleted
//!   trees/outgoing-<server>         the consistent state that is being sent there
//!   trees/incoming, trees/copy      what arrives, and the last complete state of it
//!   trees/arrived/<snapshot>/       snapshots that a move has brought
//! ```

use crate::inner::Inner;
use api::{
    Error, Span, Timestamp,
    volume::{Storage, VolumeSnapshot, request::dated},
};
use driver::volume::{Site, Volumes};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};

/// A note: how the volume is stored. Without it, it is a plain directory.
pub const STORAGE: &str = "storage";
/// A note: the last epoch in which this server was the holder.
pub const HELD: &str = "held";
/// A note: the tree that is a complete copy. Nothing writes to that tree.
pub const COMPLETE: &str = "complete";
/// A note: no container has mounted the present data.
pub const UNUSED: &str = "unused";

pub const SNAPSHOTS: &str = "snapshots";
pub const ARRIVED: &str = "arrived";
pub const INCOMING: &str = "incoming";
pub const COPY: &str = "copy";
pub const OUTGOING: &str = "outgoing-";
const WORK: &str = "work";
const DATA: &str = "data";
const INFO: &str = "info";

/// Data that a move or a restore has replaced is kept so long.
pub const REPLACED_KEPT: Span = Span::seconds(86_400);

/// A volume and its driver.
pub struct Disk {
    pub site: Site,
    pub driver: Arc<dyn Volumes>,
}

/// A volume as a first mount makes it.
pub fn plain(inner: &Inner, name: &str) -> Site {
    Site { volumes: inner.volumes.clone(), name: name.to_owned(), storage: Storage::default() }
}

/// Says which volume an error is about.
pub fn failed(inner: &Inner, name: &str) -> impl Fn(io::Error) -> Error + use<> {
    let place = format!("volume {name} on {}", inner.server);
    move |error| {
        error.downcast::<Error>().unwrap_or_else(|error| Error::failed(api::error::sentence(format!("{place}: {error}"))))
    }
}

/// Names of volumes and snapshots become paths.
pub fn check(name: &str) -> io::Result<()> {
    let wrong = || io::Error::other(Error::usage(format!("{name:?} is not a name: use 1 to 200 letters, digits and ._-")));
    api::validate::is_volume(name).then_some(()).ok_or_else(wrong)
}

pub fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

impl Disk {
    /// Touches no file.
    pub fn new(inner: &Inner, name: &str, storage: Storage) -> io::Result<Self> {
        check(name)?;
        let driver = inner.drivers.volumes.iter().find(|driver| driver.driver() == storage.driver).cloned();
        let driver = driver.ok_or_else(|| io::Error::other(format!("this server has no driver {}", storage.driver.word())))?;
        Ok(Self { site: Site { storage, ..plain(inner, name) }, driver })
    }

    /// As its note says. It may not exist.
    pub fn find(inner: &Inner, name: &str) -> io::Result<Self> {
        check(name)?;
        Self::new(inner, name, read(&plain(inner, name).home().join(STORAGE))?.unwrap_or_default())
    }

    /// The same, with its trees mounted.
    pub fn open(inner: &Inner, name: &str) -> io::Result<Self> {
        let disk = Self::find(inner, name)?;
        disk.driver.attach(&disk.site)?;
        Ok(disk)
    }

    /// Makes or grows the room for its trees.
    pub fn provide(&self) -> io::Result<()> {
        match self.note::<Storage>(STORAGE)? {
            Some(noted) if noted == self.site.storage => self.driver.attach(&self.site),
            Some(noted) if noted.driver != self.site.storage.driver => {
                Err(io::Error::other(format!("{} holds another volume of this name", self.site.home().display())))
            }
            _ => self.driver.create(&self.site).and_then(|()| self.set_note(STORAGE, &self.site.storage)),
        }
    }

    /// The data, which must exist.
    pub fn live(&self) -> io::Result<PathBuf> {
        let live = self.site.live();
        if live.try_exists()? { Ok(live) } else { Err(io::Error::other(format!("its data is missing from {}", live.display()))) }
    }

    /// Gives the data the volume's name, if the driver keeps it elsewhere. The link dangles while the pool is not mounted.
    pub fn link(&self) -> io::Result<()> {
        let (live, path) = (self.live()?, self.site.path());
        if live == path || path.is_symlink() {
            return Ok(());
        }
        std::os::unix::fs::symlink(live.strip_prefix(&self.site.volumes).unwrap_or(&live), &path)?;
        flush_parent(&path)
    }

    pub fn tree(&self, name: &str) -> PathBuf {
        self.site.trees().join(name)
    }

    pub fn note<T: DeserializeOwned>(&self, note: &str) -> io::Result<Option<T>> {
        read(&self.site.home().join(note))
    }

    pub fn set_note(&self, note: &str, value: &impl Serialize) -> io::Result<()> {
        write(&self.site.home().join(note), value)
    }

    pub fn clear_note(&self, note: &str) -> io::Result<()> {
        let path = self.site.home().join(note);
        if path.try_exists()? { fs::remove_file(&path).and_then(|()| flush_parent(&path)) } else { Ok(()) }
    }

    /// The complete copy, if there is one.
    pub fn complete(&self) -> io::Result<Option<PathBuf>> {
        Ok(self.note::<String>(COMPLETE)?.map(|tree| self.tree(&tree)).filter(|tree| tree.exists()))
    }

    /// Copies a tree that nobody writes to.
    pub fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut copier = self.driver.copier(from, to)?;
        copier.capture().and_then(|()| copier.flush())
    }

    /// The snapshots in [`SNAPSHOTS`] or [`ARRIVED`], oldest first.
    pub fn list(&self, folder: &str) -> Vec<VolumeSnapshot> {
        let places = super::names(&self.tree(folder)).into_iter().map(|name| self.tree(folder).join(name));
        let mut all: Vec<VolumeSnapshot> =
            places.filter(|at| at.join(DATA).exists()).filter_map(|at| read(&at.join(INFO)).ok()?).collect();
        all.sort_by_key(|snapshot| snapshot.taken);
        all
    }

    /// The tree of a snapshot, which must exist.
    pub fn snapshot(&self, name: &str) -> io::Result<PathBuf> {
        check(name)?;
        let missing = || io::Error::other(Error::not_found(format!("volume {} has no snapshot {name}", self.site.name)));
        Some(self.tree(SNAPSHOTS).join(name).join(DATA)).filter(|tree| tree.exists()).ok_or_else(missing)
    }

    /// Describes a snapshot of this moment, under a free name.
    pub fn dated(&self, prefix: &str, kept: Option<Span>) -> VolumeSnapshot {
        let (taken, mut number) = (now(), 1);
        let mut name = dated(prefix, taken);
        while self.tree(SNAPSHOTS).join(&name).exists() {
            number += 1;
            name = format!("{}-{number}", dated(prefix, taken));
        }
        VolumeSnapshot { name, taken, expires: kept.map(|kept| taken.after(kept)), scheduled: false }
    }

    /// Turns the data into a snapshot. It never passes through the scratch space, which is cleared after a crash.
    pub fn set_aside(&self, info: &VolumeSnapshot) -> io::Result<()> {
        let place = self.tree(SNAPSHOTS).join(&info.name);
        fs::create_dir_all(&place)?;
        write(&place.join(INFO), info)?;
        if self.site.live() != self.site.path() && self.site.path().is_symlink() {
            fs::remove_file(self.site.path())?;
        }
        rename(&self.site.live(), &place.join(DATA))
    }

    /// Deletes a snapshot. It is unlisted first, so a part of it is never taken for the whole.
    pub fn forget(&self, folder: &str, name: &str) -> io::Result<()> {
        self.clear_work()?;
        let place = self.tree(folder).join(name);
        match rename(&place, &self.tree(WORK)) {
            // A full btrfs has no room for a rename, but deletes a subvolume in one step.
            Err(error) if error.kind() == io::ErrorKind::StorageFull && self.site.storage.size.is_some() => {
                self.driver.remove_tree(&place.join(DATA)).map(|()| drop(fs::remove_dir_all(place)))
            }
            renamed => renamed.and_then(|()| self.clear_work()),
        }
    }

    pub fn clear_work(&self) -> io::Result<()> {
        let work = self.tree(WORK);
        if work.try_exists()? {
            self.driver.remove_tree(&work.join(DATA)).and_then(|()| fs::remove_dir_all(work))
        } else {
            Ok(())
        }
    }

    /// Empty scratch space. The caller has claimed the volume.
    pub fn work(&self) -> io::Result<Work<'_>> {
        self.provide()?;
        self.clear_work()?;
        fs::create_dir(self.tree(WORK))?;
        Ok(Work { disk: self, data: self.tree(WORK).join(DATA) })
    }
}

/// The place for a tree that is being made. What is left there is removed when this is dropped.
pub struct Work<'a> {
    pub disk: &'a Disk,
    pub data: PathBuf,
}

impl Work<'_> {
    /// Keeps the tree as a snapshot.
    pub fn keep(&self, folder: &str, info: &VolumeSnapshot) -> io::Result<()> {
        check(&info.name)?;
        write(&self.disk.tree(WORK).join(INFO), info)?;
        fs::create_dir_all(self.disk.tree(folder))?;
        rename(&self.disk.tree(WORK), &self.disk.tree(folder).join(&info.name))
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.disk.clear_work() {
            tracing::warn!(%error, volume = self.disk.site.name, "scratch files are left");
        }
    }
}

/// Renames durably, and replaces nothing.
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
