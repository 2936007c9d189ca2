//! Stages volumes that are received from another server, and hides them until they are complete.
//!
//! To publish a volume, the agent writes a marker file beside `.arriving-<id>/<volume>/data`, then renames `data` to the volume's
//! path. A marker without `data` therefore proves that the volume came from this transfer, so undoing the transfer never removes
//! another volume of the same name.

use model::{Error, InstanceId, Result};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// How long to wait for the lock on the staging directory. An earlier attempt of the transfer holds the lock until it detects
/// that its connection is dead.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between attempts to take the staging lock.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The locked staging directory of one transfer.
pub struct Staging {
    volumes: PathBuf,
    path: PathBuf,
    _lock: File,
}

impl Staging {
    /// Creates or opens a transfer's staging directory and locks it. It is inside `volumes`, so that it is on the same file
    /// system.
    pub async fn lock(volumes: &Path, id: InstanceId) -> Result<Self> {
        let path = volumes.join(format!(".arriving-{id}"));
        let failed = |error: io::Error| Error::failed(format!("cannot use {}: {error}", path.display()));
        fs::create_dir_all(volumes).map_err(failed)?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(failed)?;
        let (lock, began) = (File::open(&path).map_err(failed)?, base::env::timer());
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { volumes: volumes.to_owned(), path, _lock: lock }),
                Err(TryLockError::WouldBlock) if began.elapsed() < LOCK_TIMEOUT => tokio::time::sleep(LOCK_RETRY_INTERVAL).await,
                Err(TryLockError::WouldBlock) => return Err(Error::unreachable("an earlier session still writes these files")),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
        }
    }

    /// Returns the directory into which a volume's data is received.
    pub fn data(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("data")
    }

    /// Returns the directory into which a volume's snapshots are received.
    pub fn snapshots(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("snapshots")
    }

    fn marker(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("complete")
    }

    /// Renames a completely received volume to its final path. Does nothing if no data was received, as for a container that
    /// never ran.
    pub fn publish(&self, volume: &str) -> io::Result<()> {
        if !self.data(volume).try_exists()? {
            return Ok(());
        }
        File::create(self.marker(volume))?.sync_all()?;
        renameat2(AT_FDCWD, &self.data(volume), AT_FDCWD, &self.volumes.join(volume), RenameFlags::RENAME_NOREPLACE)
            .map_err(|errno| io::Error::other(format!("cannot create volume {volume}: {}", errno.desc())))?;
        File::open(&self.volumes)?.sync_all()
    }

    /// Moves a volume back into the staging directory, if this transfer has already renamed it to its final path.
    pub fn withdraw(&self, volume: &str) -> io::Result<()> {
        if !self.marker(volume).try_exists()? {
            return Ok(());
        }
        if !self.data(volume).try_exists()? && self.volumes.join(volume).try_exists()? {
            fs::rename(self.volumes.join(volume), self.data(volume))?;
        }
        fs::remove_file(self.marker(volume))
    }

    /// Removes the staging directory, including all volumes that are not published.
    pub fn remove(self) -> io::Result<()> {
        fs::remove_dir_all(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_undo_removes_only_volumes_that_the_transfer_brought() {
        let volumes = tempfile::tempdir().unwrap();
        let staging = Staging::lock(volumes.path(), InstanceId(1)).await.unwrap();
        for path in [staging.data("ours"), staging.data("theirs"), volumes.path().join("theirs")] {
            fs::create_dir_all(path).unwrap();
        }
        staging.publish("ours").unwrap();
        staging.publish("theirs").unwrap_err();
        assert!(volumes.path().join("ours").exists());
        ["ours", "theirs", "ours"].into_iter().for_each(|volume| staging.withdraw(volume).unwrap());
        staging.remove().unwrap();
        let left: Vec<_> = fs::read_dir(volumes.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["theirs"]);
    }
}
