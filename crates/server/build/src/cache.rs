//! The build cache: step results by a key of all their inputs, and the directories of `--mount=type=cache`.

use crate::{
    error::{Error, Result, io_context},
    filesystem::work_dir,
};
use model::{Timestamp, project::ProjectId};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

/// A cache key, in hexadecimal digits, which may follow a project's prefix.
pub type Key = String;

/// Hashes a list of strings into a cache key. Each string is length-prefixed, so different lists give different keys.
pub fn key(parts: &[&str]) -> Key {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    hex::encode(hash.finalize())
}

/// Like [`key`], for an entry that only the builds of one project may use.
fn project_key(project: Option<ProjectId>, parts: &[&str]) -> Key {
    format!("{}{}", project.unwrap_or_default().prefix(), key(parts))
}

/// Like [`project_key`], but keeps the entries of a stack's token apart from those of the rest of its project.
pub fn request_key(request: &model::image::build::BuildRequest, parts: &[&str]) -> Key {
    match &request.stack {
        Some(stack) => project_key(request.project, &["stack", stack, &key(parts)]),
        None => project_key(request.project, parts),
    }
}

/// The cached result of a build step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The manifest digest of the image whose top layer the step created.
    pub image: String,
    /// The time at which the step ran.
    pub created: Timestamp,
}

/// The build cache of one server.
pub struct Cache {
    steps: PathBuf,
    reads: PathBuf,
    mounts: PathBuf,
    next: AtomicU64,
}

impl Cache {
    /// Opens the cache in `state`, creating its directories if necessary.
    pub fn open(state: &Path) -> Result<Self> {
        let [steps, reads, mounts] = ["steps", "reads", "mounts"].map(|name| state.join(name));
        for directory in [&steps, &reads, &mounts] {
            work_dir::create_private_dir(directory)?;
        }
        Ok(Self { steps, reads, mounts, next: AtomicU64::new(0) })
    }

    /// Returns the cached result of a step. The caller must check that the image is still in the store.
    pub fn get(&self, key: &Key) -> Option<Entry> {
        fs::read(self.steps.join(key)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok())
    }

    /// Records the result of a step. A failure is only logged, because it just causes the step to run again.
    pub fn put(&self, key: &Key, entry: &Entry) {
        let written = serde_json::to_vec(entry).map_err(io::Error::other);
        if let Err(error) = written.and_then(|bytes| self.write(&self.steps, key, &bytes)) {
            tracing::warn!(%error, "a step of a build will be done again");
        }
    }

    /// Returns the cached digest of the files that a step reads from another stage.
    pub fn input_digest(&self, key: &Key) -> Option<String> {
        fs::read_to_string(self.reads.join(key)).ok()
    }

    /// Caches the digest of the files that a step reads from another stage.
    pub fn put_input_digest(&self, key: &Key, digest: &str) {
        if let Err(error) = self.write(&self.reads, key, digest.as_bytes()) {
            tracing::warn!(%error, "the input files of a build step will be hashed again");
        }
    }

    /// Writes a cache file atomically.
    fn write(&self, directory: &Path, key: &Key, bytes: &[u8]) -> io::Result<()> {
        let temporary = directory.join(format!("new-{}", self.next.fetch_add(1, Ordering::Relaxed)));
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary);
        file.and_then(|mut file| file.write_all(bytes))?;
        fs::rename(&temporary, directory.join(key))
    }

    /// Returns the directory that holds all copies of the cache mount `id`, creating it if necessary.
    pub fn mount(&self, project: Option<ProjectId>, id: &str) -> Result<PathBuf> {
        let directory = self.mounts.join(project_key(project, &[id]));
        work_dir::create_private_dir(&directory)?;
        Ok(directory)
    }

    /// Deletes all cache entries, and all cache mounts that no build is using. Returns the bytes freed from cache mounts.
    pub fn clear(&self) -> Result<u64> {
        let mut freed = 0;
        let listed = |directory: &Path| fs::read_dir(directory).map_err(Error::io(io_context("list", directory)));
        for entry in listed(&self.steps)?.chain(listed(&self.reads)?).flatten() {
            match fs::remove_file(entry.path()) {
                // The file was a temporary one that has just been renamed, or a concurrent call removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.map_err(Error::io(io_context("remove", &entry.path())))?,
            }
        }
        for cache in listed(&self.mounts)?.flatten() {
            for entry in listed(&cache.path())?.flatten().filter(|entry| entry.path().is_dir()) {
                // Skip directories that a running build has locked.
                let Some(_held) = try_lock(&lock_path(&entry.path()))? else { continue };
                freed += usage(&entry.path());
                work_dir::unmount_and_remove(&entry.path())?;
            }
        }
        Ok(freed)
    }
}

/// Returns the path of the lock file that marks a cache directory as in use.
pub fn lock_path(directory: &Path) -> PathBuf {
    directory.with_extension("lock")
}

/// Takes an exclusive lock without blocking. `None` if another lock is held.
pub fn try_lock(path: &Path) -> Result<Option<Flock<File>>> {
    lock(path, FlockArg::LockExclusiveNonblock)
}

/// Takes a shared lock without blocking. `None` if an exclusive lock is held.
pub fn try_lock_shared(path: &Path) -> Result<Option<Flock<File>>> {
    lock(path, FlockArg::LockSharedNonblock)
}

fn lock(path: &Path, how: FlockArg) -> Result<Option<Flock<File>>> {
    let file =
        File::options().create(true).truncate(false).write(true).open(path).map_err(Error::io(io_context("open", path)))?;
    match Flock::lock(file, how) {
        Ok(held) => Ok(Some(held)),
        Err((_, nix::errno::Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, error)) => Err(Error::errno(io_context("lock", path))(error)),
    }
}

/// Returns the disk usage of a directory tree in bytes, skipping entries that cannot be read.
fn usage(path: &Path) -> u64 {
    // The size in bytes of the blocks that `st_blocks` counts (stat(2)).
    const UNIT: u64 = 512;
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            let meta = entry.metadata().ok()?;
            Some(if meta.is_dir() { usage(&entry.path()) } else { meta.blocks() * UNIT / meta.nlink().max(1) })
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_project_has_its_own_cache_mounts() {
        let state = tempfile::tempdir().unwrap();
        let cache = Cache::open(state.path()).unwrap();
        let mount = |project| cache.mount(project, "apt").unwrap();
        assert_eq!(mount(None), mount(Some(ProjectId::DEFAULT)));
        assert_ne!(mount(None), mount(Some(ProjectId::from_random([1, 2, 3]))));
    }

    #[test]
    fn different_lists_have_different_keys() {
        assert_ne!(key(&["a", "bc"]), key(&["ab", "c"]));
        assert_ne!(key(&["a"]), key(&["a", ""]));
        assert_eq!(key(&["a", "b"]), key(&["a", "b"]));
    }

    #[test]
    fn entries_are_found_until_the_cache_is_cleared() {
        let state = tempfile::tempdir().unwrap();
        let cache = Cache::open(state.path()).unwrap();
        let (own, entry) = (key(&["a"]), Entry { image: "sha256:aa".to_owned(), created: Timestamp(7) });
        assert_eq!(cache.get(&own), None);
        cache.put(&own, &entry);
        assert_eq!(Cache::open(state.path()).unwrap().get(&own), Some(entry));
        let (free, used) = (cache.mount(None, "free").unwrap().join("0"), cache.mount(None, "used").unwrap().join("0"));
        for directory in [&free, &used] {
            work_dir::create_private_dir(directory).unwrap();
            fs::write(directory.join("file"), vec![1; 10_000]).unwrap();
        }
        let held = try_lock_shared(&lock_path(&used)).unwrap();
        assert!(held.is_some() && cache.clear().unwrap() >= 10_000);
        assert!(cache.get(&own).is_none() && !free.exists() && used.exists());
    }
}
