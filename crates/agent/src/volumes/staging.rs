//! Volumes that arrive from another server. They are hidden until they are complete.
//!
//! `.arriving-<id>/<volume>/data` is renamed to the volume. A marker is written beside it first. A marker without `data` therefore
//! proves that the volume came from this transfer, and an undo never removes another volume of that name.

use api::{Error, InstanceId, Result};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// Longest wait for an earlier session to notice that its connection is dead.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two tries to get the lock.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The locked staging directory of one transfer.
pub struct Staging {
    volumes: PathBuf,
    path: PathBuf,
    _lock: File,
}

impl Staging {
    /// Creates or finds it among the volumes, so that it is on their file system.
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

    /// Where a volume is received.
    pub fn data(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("data")
    }

    /// Where its snapshots are received.
    pub fn snapshots(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("snapshots")
    }

    fn marker(&self, volume: &str) -> PathBuf {
        self.path.join(volume).join("complete")
    }

    /// Gives a complete volume its name. The volumes of a container that never ran do not exist yet.
    pub fn publish(&self, volume: &str) -> io::Result<()> {
        if !self.data(volume).try_exists()? {
            return Ok(());
        }
        File::create(self.marker(volume))?.sync_all()?;
        renameat2(AT_FDCWD, &self.data(volume), AT_FDCWD, &self.volumes.join(volume), RenameFlags::RENAME_NOREPLACE)
            .map_err(|errno| io::Error::other(format!("cannot create volume {volume}: {}", errno.desc())))?;
        File::open(&self.volumes)?.sync_all()
    }

    /// Hides a volume again if this transfer has published it.
    pub fn withdraw(&self, volume: &str) -> io::Result<()> {
        if !self.marker(volume).try_exists()? {
            return Ok(());
        }
        if !self.data(volume).try_exists()? && self.volumes.join(volume).try_exists()? {
            fs::rename(self.volumes.join(volume), self.data(volume))?;
        }
        fs::remove_file(self.marker(volume))
    }

    /// Removes the directory, and all volumes that are not published.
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
