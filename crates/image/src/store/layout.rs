//! Where things are in the store's directory, and how they get there: from a staging directory, by rename.
//!
//! `blobs/sha256/<hex>`: manifests, configurations and compressed layers, as they came. `layers/<hex of the diff id>/fs`:
//! unpacked layers. `images/<hex of the manifest>.json`: markers, written last. `staging/`: what is being made.
//! `old/`: staging directories of earlier processes, on their way off the disk. `held/<hex>.json`: manifests kept as they came. `uploads/<name>`: blobs on their way in.
//! `arrived/<hex>`: empty, as old as the last time somebody counted on a blob that no manifest needs yet. `lock`: held by the
//! process that has the store open.

use crate::{
    error::{Error, Result, io_error},
    format::digest::Digest,
};
use nix::fcntl::{Flock, FlockArg};
use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Paths in the store's directory.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The store's directory, absolute.
    pub dir: PathBuf,
}

impl Layout {
    /// Makes the directories, takes the lock, and removes what an earlier process left half made.
    pub fn open(dir: &Path) -> Result<(Self, Flock<File>)> {
        make_dir(dir)?;
        let dir = fs::canonicalize(dir).map_err(io_error("find", dir))?;
        let layout = Self { dir };
        let path = layout.dir.join("lock");
        let file = OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(io_error("open", &path))?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock)
            .map_err(|_| Error::request(format!("the image store {} is in use by another process", layout.dir.display())))?;
        for part in ["blobs/sha256", "layers", "images", "staging", "held", "uploads", "arrived", "old"] {
            make_dir(&layout.dir.join(part))?;
        }
        layout.move_stale_staging()?;
        Ok((layout, lock))
    }

    /// What an earlier process left half made is out of the way at once: who opens a store does not wait for the disk.
    fn move_stale_staging(&self) -> Result<()> {
        let staging = self.dir.join("staging");
        if is_empty(&staging)? {
            return Ok(());
        }
        let name = format!("{}-{}", std::process::id(), base::env::now_millis());
        let aside = self.dir.join("old").join(name);
        fs::rename(&staging, &aside).map_err(io_error("put aside", &staging))?;
        // Where there is not even room for a directory, there is some as soon as that is gone.
        make_dir(&staging).or_else(|_| remove_tree(&aside).and_then(|()| make_dir(&staging)))
    }

    /// Nothing is left of what was put aside.
    pub fn is_old_empty(&self) -> Result<bool> {
        is_empty(&self.dir.join("old"))
    }

    /// Removes what was put aside.
    pub fn empty_old(&self) -> Result<()> {
        let old = self.dir.join("old");
        for entry in fs::read_dir(&old).map_err(io_error("list", &old))?.flatten() {
            remove_tree(&entry.path())?;
        }
        Ok(())
    }

    /// A blob's file.
    pub fn blob(&self, digest: &Digest) -> PathBuf {
        self.dir.join("blobs/sha256").join(digest.hex())
    }

    /// An unpacked layer; its files are in `fs` below.
    pub fn layer(&self, diff_id: &Digest) -> PathBuf {
        self.dir.join("layers").join(diff_id.hex())
    }

    /// An image's marker.
    pub fn marker(&self, manifest: &Digest) -> PathBuf {
        self.dir.join("images").join(format!("{}.json", manifest.hex()))
    }

    /// The marker of a manifest that is kept as it came.
    pub fn held(&self, manifest: &Digest) -> PathBuf {
        self.dir.join("held").join(format!("{}.json", manifest.hex()))
    }

    /// The file of an upload whose name is known to be one.
    pub fn upload(&self, name: &str) -> PathBuf {
        self.dir.join("uploads").join(name)
    }

    /// Where it is noted that a blob has come for a manifest that is to follow.
    pub fn arrival_file(&self, hex: &str) -> PathBuf {
        self.dir.join("arrived").join(hex)
    }

    /// Notes that somebody counts on a blob from now on for a while.
    pub fn record_arrival(&self, digest: &Digest) -> Result<()> {
        let path = self.arrival_file(digest.hex());
        let open = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&path);
        open.and_then(|file| file.set_modified(now())).map_err(io_error("write", &path))
    }

    /// A manifest needs the blob: it stays without being noted.
    pub fn clear_arrival(&self, digest: &Digest) {
        // Usually there is nothing to remove; if it cannot be removed it only stays for an hour.
        let _ = fs::remove_file(self.arrival_file(digest.hex()));
    }

    /// A new staging directory.
    pub fn staging(&self) -> Result<Staging> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let name = format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = self.dir.join("staging").join(name);
        make_dir(&dir)?;
        Ok(Staging { dir, next: AtomicU64::new(0), spare: None })
    }

    /// A directory for what is to go. It is made in advance, for things have to go when there is no room to make one.
    pub fn trash(&self) -> Result<Staging> {
        let spare = self.dir.join("spare");
        let made = self.staging();
        if !matches!(made, Err(Error::NoSpace(_))) {
            // That there is none in advance matters when the disk is full only.
            let _ = make_dir(&spare);
            return made;
        }
        let dir = self.dir.join("staging").join(format!("{}-spare", std::process::id()));
        match fs::rename(&spare, &dir) {
            // Somebody died who had it. The disk is full, and that is what is to be said.
            Err(e) if e.kind() == ErrorKind::NotFound => made,
            moved => {
                moved.map_err(io_error("remove content by way of", &spare))?;
                Ok(Staging { dir, next: AtomicU64::new(0), spare: Some(spare) })
            }
        }
    }

    /// Makes all that was written so far survive a power failure, before a marker promises it.
    pub fn sync(&self) -> Result<()> {
        let dir = File::open(&self.dir).map_err(io_error("open", &self.dir))?;
        nix::unistd::syncfs(&dir).map_err(|e| io_error("write out", &self.dir)(e.into()))
    }
}

/// The house's clock, as files are stamped.
pub fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(base::env::now_millis())
}

/// Removes what is left in a directory, and it. What an earlier process had started is being ended by the kernel and may
/// make a last file meanwhile: then it is tried again.
fn remove_tree(dir: &Path) -> Result<()> {
    const TRIES: u32 = 20;
    const PAUSE: Duration = Duration::from_millis(50);
    for _ in 0..TRIES {
        match fs::remove_dir_all(dir) {
            Err(e) if e.kind() == ErrorKind::DirectoryNotEmpty => std::thread::sleep(PAUSE),
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
            other => return other.map_err(io_error("empty", dir)),
        }
    }
    fs::remove_dir_all(dir).map_err(io_error("empty", dir))
}

fn is_empty(dir: &Path) -> Result<bool> {
    Ok(fs::read_dir(dir).map_err(io_error("list", dir))?.next().is_none())
}

fn make_dir(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io_error("make directory", path))
}

/// A directory for what one call makes. Removed with everything still in it when dropped.
#[derive(Debug)]
pub struct Staging {
    /// The directory.
    pub dir: PathBuf,
    next: AtomicU64,
    /// It was the one made in advance, and is to be there again.
    spare: Option<PathBuf>,
}

impl Staging {
    /// Nothing is in it.
    pub fn is_empty(&self) -> Result<bool> {
        is_empty(&self.dir)
    }

    /// A path in it that is not in use.
    pub fn path(&self) -> PathBuf {
        self.dir.join(self.next.fetch_add(1, Ordering::Relaxed).to_string())
    }

    /// A new file.
    pub fn create(&self) -> Result<(PathBuf, File)> {
        let path = self.path();
        let file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&path).map_err(io_error("create", &path))?;
        Ok((path, file))
    }

    /// A new file with this content, on its disk.
    pub fn write_synced(&self, bytes: &[u8]) -> Result<PathBuf> {
        let (path, mut file) = self.create()?;
        file.write_all(bytes).and_then(|()| file.sync_all()).map_err(io_error("write", &path))?;
        Ok(path)
    }

    /// A new file with this content, on its disk when the kernel gets round to it.
    pub fn write_unsynced(&self, bytes: &[u8]) -> Result<PathBuf> {
        let (path, mut file) = self.create()?;
        file.write_all(bytes).map_err(io_error("write", &path))?;
        Ok(path)
    }

    /// A new directory for a layer, with an empty `fs` in it: the layer's root, readable by all as a root directory is.
    pub fn create_layer_dir(&self) -> Result<PathBuf> {
        let path = self.path();
        let root = path.join("fs");
        make_dir(&root)?;
        fs::set_permissions(&root, Permissions::from_mode(0o755)).map_err(io_error("open up", &root))?;
        Ok(path)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.dir) {
            tracing::warn!(path = %self.dir.display(), %error, "staging directory stays until the store is opened again");
        }
        // At once: whoever fills the disk takes the room it had, too.
        let _ = self.spare.as_deref().map(make_dir);
    }
}
