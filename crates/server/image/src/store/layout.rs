//! The store's directory layout. Content is written to a staging directory and then renamed into place.
//!
//! - `blobs/sha256/<hex>`: manifests, configurations and compressed layers, as received.
//! - `layers/<hex of the diff id>/fs`: unpacked layers.
//! - `images/<hex of the manifest>.json`: marker files, written last to record that an image is complete.
//! - `staging/`: work in progress.
//! - `old/`: staging directories of earlier processes, waiting to be deleted.
//! - `held/<hex>.json`: markers of manifests that are stored verbatim.
//! - `uploads/<name>`: unfinished blob uploads.
//! - `arrived/<hex>`: an empty file for a blob that no manifest references yet. It is touched whenever a client uses the blob.
//! - `lock`: locked by the process that has the store open.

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
    /// The absolute path of the store's directory.
    pub dir: PathBuf,
}

impl Layout {
    /// Creates the directories, takes the lock, and moves an earlier process's unfinished work to `old/`.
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

    /// Renames a non-empty staging directory into `old/`, so that opening the store does not wait for its deletion.
    fn move_stale_staging(&self) -> Result<()> {
        let staging = self.dir.join("staging");
        if is_empty(&staging)? {
            return Ok(());
        }
        let name = format!("{}-{}", std::process::id(), base::env::now_millis());
        let aside = self.dir.join("old").join(name);
        fs::rename(&staging, &aside).map_err(io_error("put aside", &staging))?;
        // If the disk is too full even for a new directory, delete the old one first.
        make_dir(&staging).or_else(|_| remove_tree(&aside).and_then(|()| make_dir(&staging)))
    }

    pub fn is_old_empty(&self) -> Result<bool> {
        is_empty(&self.dir.join("old"))
    }

    /// Deletes the staging directories of earlier processes from `old/`.
    pub fn empty_old(&self) -> Result<()> {
        let old = self.dir.join("old");
        for entry in fs::read_dir(&old).map_err(io_error("list", &old))?.flatten() {
            remove_tree(&entry.path())?;
        }
        Ok(())
    }

    pub fn blob(&self, digest: &Digest) -> PathBuf {
        self.dir.join("blobs/sha256").join(digest.hex())
    }

    /// Returns the directory of an unpacked layer. The files are in its `fs` subdirectory.
    pub fn layer(&self, diff_id: &Digest) -> PathBuf {
        self.dir.join("layers").join(diff_id.hex())
    }

    /// Returns the path of an image's marker file.
    pub fn marker(&self, manifest: &Digest) -> PathBuf {
        self.dir.join("images").join(format!("{}.json", manifest.hex()))
    }

    /// Returns the path of the marker file of a manifest that is stored verbatim.
    pub fn verbatim_marker(&self, manifest: &Digest) -> PathBuf {
        self.dir.join("held").join(format!("{}.json", manifest.hex()))
    }

    /// Returns the path of an upload's file. The caller must have validated `name`.
    pub fn upload(&self, name: &str) -> PathBuf {
        self.dir.join("uploads").join(name)
    }

    /// Returns the path of the file that protects a blob from pruning until its manifest is pushed.
    pub fn arrival_file(&self, hex: &str) -> PathBuf {
        self.dir.join("arrived").join(hex)
    }

    /// Protects a blob from pruning for the next hour, by touching its file in `arrived/`.
    pub fn record_arrival(&self, digest: &Digest) -> Result<()> {
        let path = self.arrival_file(digest.hex());
        let open = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&path);
        open.and_then(|file| file.set_modified(now())).map_err(io_error("write", &path))
    }

    /// Removes a blob's file in `arrived/`, which is no longer needed to prevent pruning once a manifest references the blob.
    pub fn clear_arrival(&self, digest: &Digest) {
        // The file usually does not exist. If it cannot be removed, it expires after an hour anyway.
        let _ = fs::remove_file(self.arrival_file(digest.hex()));
    }

    pub fn staging(&self) -> Result<Staging> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let name = format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = self.dir.join("staging").join(name);
        make_dir(&dir)?;
        Ok(Staging { dir, next: AtomicU64::new(0), spare: None })
    }

    /// Creates a directory for content that is being deleted. A spare one is created in advance, because deletion must also work
    /// on a full disk.
    pub fn trash(&self) -> Result<Staging> {
        let spare = self.dir.join("spare");
        let made = self.staging();
        if !matches!(made, Err(Error::NoSpace(_))) {
            // Ignore errors, because the spare directory is needed only when the disk is full.
            let _ = make_dir(&spare);
            return made;
        }
        let dir = self.dir.join("staging").join(format!("{}-spare", std::process::id()));
        match fs::rename(&spare, &dir) {
            // The spare directory is missing because a process crashed while using it. Report the original error, the full disk.
            Err(e) if e.kind() == ErrorKind::NotFound => made,
            moved => {
                moved.map_err(io_error("remove content through the directory", &spare))?;
                Ok(Staging { dir, next: AtomicU64::new(0), spare: Some(spare) })
            }
        }
    }

    /// Flushes the store's file system, so that content survives a power failure before a marker declares it complete.
    pub fn sync(&self) -> Result<()> {
        let dir = File::open(&self.dir).map_err(io_error("open", &self.dir))?;
        nix::unistd::syncfs(&dir).map_err(|e| io_error("write out", &self.dir)(e.into()))
    }
}

/// Returns the time from `base::env` as a `SystemTime`, for file timestamps.
pub fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(base::env::now_millis())
}

/// Removes a directory recursively. Retries if it is not empty, because the children of an earlier process may still create files
/// while the kernel kills them.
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

/// A temporary directory for one store operation. It is removed with its contents when dropped.
#[derive(Debug)]
pub struct Staging {
    pub dir: PathBuf,
    next: AtomicU64,
    /// Set if this is the spare directory that lets content be deleted on a full disk. It is recreated at this path on drop.
    spare: Option<PathBuf>,
}

impl Staging {
    pub fn is_empty(&self) -> Result<bool> {
        is_empty(&self.dir)
    }

    /// Returns an unused path in the directory.
    pub fn path(&self) -> PathBuf {
        self.dir.join(self.next.fetch_add(1, Ordering::Relaxed).to_string())
    }

    /// Creates an empty file in the directory.
    pub fn create(&self) -> Result<(PathBuf, File)> {
        let path = self.path();
        let file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&path).map_err(io_error("create", &path))?;
        Ok((path, file))
    }

    /// Creates a file with this content and flushes it to disk.
    pub fn write_synced(&self, bytes: &[u8]) -> Result<PathBuf> {
        let (path, mut file) = self.create()?;
        file.write_all(bytes).and_then(|()| file.sync_all()).map_err(io_error("write", &path))?;
        Ok(path)
    }

    /// Creates a file with this content, without flushing it to disk.
    pub fn write_unsynced(&self, bytes: &[u8]) -> Result<PathBuf> {
        let (path, mut file) = self.create()?;
        file.write_all(bytes).map_err(io_error("write", &path))?;
        Ok(path)
    }

    /// Creates a directory for a layer. Its empty `fs` subdirectory is the layer's root, and has mode 0755 like any root
    /// directory.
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
        // Recreate the spare directory immediately, before another process uses the freed space.
        let _ = self.spare.as_deref().map(make_dir);
    }
}
