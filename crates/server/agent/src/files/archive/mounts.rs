//! Resolves paths through the mounts of a stopped container. Nothing is mounted in its root, so `cp` has to follow the mounts
//! itself.

use super::Root;
use base::rooted_dir::relative;
use driver::runtime::MountRun;
use std::path::{Path, PathBuf};

/// A container's root with its mounts.
pub struct Mounts<'a> {
    root: &'a Root,
    /// Each mount, with its target path after resolving symbolic links in the root.
    all: Vec<(PathBuf, &'a MountRun)>,
}

impl<'a> Mounts<'a> {
    pub fn new(root: &'a Root, mounts: &'a [MountRun]) -> Self {
        Self { root, all: mounts.iter().map(|mount| (resolve_links(root, &relative(&mount.target)), mount)).collect() }
    }

    /// Returns the innermost mount that contains `path`, and the corresponding path inside the mount's source. Symbolic links in
    /// the root are followed up to the mount point.
    pub fn find(&self, path: &Path) -> Option<(&'a MountRun, PathBuf)> {
        let above: Vec<&Path> = path.ancestors().take_while(|_| !self.all.is_empty()).collect();
        let real = above.into_iter().rev().map(|ancestor| (ancestor, resolve_links(self.root, ancestor))).find_map(
            |(ancestor, real)| {
                let is_mounted = self.all.iter().any(|(target, _)| real.starts_with(target));
                is_mounted
                    .then(|| real.components().chain(path.components().skip(ancestor.components().count())).collect::<PathBuf>())
            },
        )?;
        let inside = self.all.iter().filter_map(|(target, mount)| Some((*mount, real.strip_prefix(target).ok()?)));
        let (mount, inside) = inside.min_by_key(|(_, inside)| inside.components().count())?;
        Some((mount, mount.subpath.iter().flatten().chain(inside).collect()))
    }

    /// Returns the directories that are mounted below `path`, each with its mount point relative to `path`.
    pub fn below(&self, path: &Path) -> Vec<(PathBuf, &'a MountRun)> {
        let real = resolve_links(self.root, path);
        let below = self.all.iter().filter_map(|(target, mount)| Some((target.strip_prefix(&real).ok()?.to_owned(), *mount)));
        below.filter(|(place, mount)| !place.as_os_str().is_empty() && mount.source.is_dir()).collect()
    }
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolve_links(root: &Root, path: &Path) -> PathBuf {
    let follow = |ancestor: &Path| {
        let real = root.directory.resolve(ancestor).ok()?;
        Some(real.components().chain(path.components().skip(ancestor.components().count())).collect())
    };
    path.ancestors().find_map(follow).unwrap_or_else(|| path.to_owned())
}
