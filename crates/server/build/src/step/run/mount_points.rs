//! Removes mount points from a `RUN` step's layer: the empty files and directories that the runtime created only to mount on.

use crate::{
    error::{Error, Result, io_context},
    filesystem::{
        overlay,
        root::{Root, is_directory, kind, relative, stat_at},
        work_dir::WorkDir,
    },
};
use nix::{
    errno::Errno,
    sys::stat::{FileStat, SFlag},
    unistd::{UnlinkatFlags, unlinkat},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    os::fd::AsFd as _,
    path::{Path, PathBuf},
};

/// The paths that the runtime mounts in every container: three files in `/etc`, and the kernel's file systems.
const STANDARD_MOUNTS: [&str; 6] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/proc", "/sys", "/dev"];

/// The mount points that did not exist before a command ran.
pub struct Stubs {
    /// The mount points, and their parents, that were missing.
    missing: BTreeSet<PathBuf>,
    /// The existing parent directories of those mount points, with their original mode, owner and group.
    parents: BTreeMap<PathBuf, (u32, u32, u32)>,
}

fn mode_and_owner(stat: &FileStat) -> (u32, u32, u32) {
    (stat.st_mode, stat.st_uid, stat.st_gid)
}

impl Stubs {
    /// Records which of `targets` and the standard mount points are missing from the layers.
    pub fn scan(layers: &[PathBuf], targets: &[String], work: &WorkDir) -> Result<Self> {
        let (scratch, mounted) = (work.create_subdir()?, work.create_subdir()?);
        overlay::with_private_mounts(|| {
            overlay::mount_overlay(layers, None, &mounted, &scratch)?;
            let root = Root::open(&mounted)?;
            let mut found = Self { missing: BTreeSet::new(), parents: BTreeMap::new() };
            for target in STANDARD_MOUNTS.iter().copied().chain(targets.iter().map(String::as_str)) {
                found.add(&root, &root.resolve(&relative(target))?)?;
            }
            Ok(found)
        })
    }

    fn add(&mut self, root: &Root, target: &Path) -> Result<()> {
        for path in target.ancestors().filter(|path| !path.as_os_str().is_empty()) {
            match root.stat(path)? {
                None => drop(self.missing.insert(path.to_owned())),
                Some(_) if path == target => return Ok(()),
                Some(stat) => drop(self.parents.insert(path.to_owned(), mode_and_owner(&stat))),
            }
        }
        Ok(())
    }

    /// Removes the unused mount points from the writable layer `upper`. Also removes parent directories that overlayfs copied up
    /// only to hold them.
    pub fn clear(&self, upper: &Path) -> Result<()> {
        let root = Root::open(upper)?;
        // Iterate in reverse, so that children are removed before their parents.
        for path in self.missing.iter().rev() {
            remove(&root, path, |stat| is_directory(stat) || kind(stat) == SFlag::S_IFREG && stat.st_size == 0)?;
        }
        for (path, before) in self.parents.iter().rev() {
            remove(&root, path, |stat| is_directory(stat) && mode_and_owner(stat) == *before)?;
        }
        Ok(())
    }
}

/// Removes an entry if it satisfies `is_stub`. A directory is removed only if it is empty.
fn remove(root: &Root, path: &Path, is_stub: impl Fn(&FileStat) -> bool) -> Result<()> {
    if root.stat(path.parent().unwrap_or(Path::new("")))?.is_none() {
        return Ok(());
    }
    let (parent, name) = root.parent(path)?;
    let Some(stat) = stat_at(parent.as_fd(), name).map_err(Error::errno(io_context("inspect", path)))? else { return Ok(()) };
    if !is_stub(&stat) {
        return Ok(());
    }
    let how = if is_directory(&stat) { UnlinkatFlags::RemoveDir } else { UnlinkatFlags::NoRemoveDir };
    match unlinkat(&parent, name, how) {
        Ok(()) | Err(Errno::ENOTEMPTY | Errno::EEXIST) => Ok(()),
        Err(error) => Err(Error::errno(io_context("remove", path))(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::MetadataExt as _};

    #[test]
    fn only_unused_mount_points_are_removed() {
        let upper = tempfile::tempdir().unwrap();
        let at = |path: &str| upper.path().join(path);
        for directory in ["etc", "proc", "run/secrets", "run/own", "dev", "srv"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        for (file, content) in [("etc/hosts", ""), ("etc/hostname", "mine"), ("run/secrets/key", ""), ("srv/file", "")] {
            fs::write(at(file), content).unwrap();
        }
        let before = |path: &str| {
            let meta = fs::metadata(at(path)).unwrap();
            (PathBuf::from(path), (meta.mode(), meta.uid(), meta.gid()))
        };
        let missing = ["etc/hosts", "etc/hostname", "proc", "run/secrets", "run/secrets/key", "dev", "none/there"];
        let mut parents = BTreeMap::from([before("etc"), before("srv"), before("run")]);
        parents.insert("run/own".into(), (0, 0, 0));
        let stubs = Stubs { missing: missing.iter().map(PathBuf::from).collect(), parents };
        stubs.clear(upper.path()).unwrap();
        for gone in ["etc/hosts", "proc", "dev", "run/secrets"] {
            assert!(!at(gone).exists(), "{gone}");
        }
        for stays in ["etc/hostname", "srv/file", "run/own"] {
            assert!(at(stays).exists(), "{stays}");
        }
    }
}
