//! Working directories of builds. Each build has one, which is unmounted and removed when the build ends.

use crate::error::{Error, Result, io_context};
use nix::mount::{MntFlags, umount2};
use std::{
    fs::{self, DirBuilder},
    io::ErrorKind,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

/// The name prefix of directories that are waiting to be deleted.
const TRASH_PREFIX: &str = "gone-";

/// The directory that holds the working directories of all running builds.
pub struct WorkRoot {
    directory: PathBuf,
    next: AtomicU64,
}

impl WorkRoot {
    /// Opens the `work` directory in `state`. Leftovers of earlier builds are renamed immediately and deleted in the background.
    pub fn open(state: &Path) -> Result<Self> {
        create_private_dir(state)?;
        let directory = state.join("work");
        unmount(&directory)?;
        // Reuse the directory if it is empty, because creating a new one may fail on a full disk.
        if fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_some()) {
            let gone = state.join(format!("{TRASH_PREFIX}{}", base::env::seed()));
            fs::rename(&directory, &gone).map_err(Error::io(io_context("rename", &directory)))?;
            create_private_dir(&directory)
                .or_else(|_| unmount_and_remove(&gone).and_then(|()| create_private_dir(&directory)))?;
        } else {
            create_private_dir(&directory)?;
        }
        let entries = fs::read_dir(state).map_err(Error::io(io_context("list", state)))?.flatten();
        let gone: Vec<PathBuf> = entries
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(TRASH_PREFIX))
            .map(|entry| entry.path())
            .collect();
        let remove = move || gone.iter().for_each(|path| warn_on_error(unmount_and_remove(path)));
        std::thread::Builder::new().name("builds".to_owned()).spawn(remove).map_err(Error::io("start a thread"))?;
        Ok(Self { directory, next: AtomicU64::new(0) })
    }

    /// Creates the working directory for a new build.
    pub fn create_work_dir(&self) -> Result<WorkDir> {
        WorkDir::create(self.directory.join(self.next.fetch_add(1, Ordering::Relaxed).to_string()))
    }
}

/// A temporary directory. Dropping the value unmounts everything inside the directory and removes it.
pub struct WorkDir {
    directory: PathBuf,
    next: AtomicU64,
}

impl WorkDir {
    fn create(directory: PathBuf) -> Result<Self> {
        create_private_dir(&directory)?;
        Ok(Self { directory, next: AtomicU64::new(0) })
    }

    /// Creates a working directory inside this one. It is removed as soon as the returned value is dropped.
    pub fn create_nested(&self) -> Result<Self> {
        Self::create(self.unique_path())
    }

    /// Returns a new, unused path inside this directory.
    pub fn unique_path(&self) -> PathBuf {
        self.directory.join(self.next.fetch_add(1, Ordering::Relaxed).to_string())
    }

    /// Creates a subdirectory with a unique name and returns its path.
    pub fn create_subdir(&self) -> Result<PathBuf> {
        let path = self.unique_path();
        create_private_dir(&path)?;
        Ok(path)
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        warn_on_error(unmount_and_remove(&self.directory));
    }
}

fn warn_on_error(cleared: Result<()>) {
    if let Err(error) = cleared {
        tracing::warn!(%error, "a build's directory stays until the agent starts again");
    }
}

/// Creates a directory, and its parents, that only root may enter.
pub fn create_private_dir(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(Error::io(io_context("make", path)))
}

/// Unmounts everything inside a directory, then removes the directory.
pub fn unmount_and_remove(directory: &Path) -> Result<()> {
    unmount(directory)?;
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io(io_context("remove", directory))(error)),
        _ => Ok(()),
    }
}

fn unmount(directory: &Path) -> Result<()> {
    let mut points = mounts_below(directory).into_iter();
    points.try_for_each(|point| umount2(&point, MntFlags::MNT_DETACH).map_err(Error::errno(io_context("unmount", &point))))
}

/// Returns the mount points at or below `directory` in this thread's mount namespace, most recently mounted first.
fn mounts_below(directory: &Path) -> Vec<PathBuf> {
    let text = fs::read_to_string("/proc/thread-self/mountinfo").unwrap_or_default();
    let points = text.lines().filter_map(|line| line.split(' ').nth(4)).map(PathBuf::from);
    let mut below: Vec<PathBuf> = points.filter(|point| point.starts_with(directory)).collect();
    below.reverse();
    below
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_leaves_nothing() {
        let state = tempfile::tempdir().unwrap();
        let area = WorkRoot::open(state.path()).unwrap();
        let work = area.create_work_dir().unwrap();
        let inner = work.create_nested().unwrap();
        let directory = inner.create_subdir().unwrap();
        fs::write(directory.join("file"), "x").unwrap();
        drop((inner, work));
        assert_eq!(fs::read_dir(state.path().join("work")).unwrap().count(), 0);
        fs::create_dir_all(state.path().join("work/7/left")).unwrap();
        WorkRoot::open(state.path()).unwrap();
        assert_eq!(fs::read_dir(state.path().join("work")).unwrap().count(), 0, "what a killed process left is removed");
    }
}
