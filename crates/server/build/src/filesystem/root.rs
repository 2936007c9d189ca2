//! Inspects and changes a stage's root file system. Paths cannot escape the root (`base::rooted_dir`).

use crate::error::{Error, Result, io_context};
pub use base::rooted_dir::relative;
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, readlinkat},
    sys::stat::{FileStat, Mode, SFlag, fchmod, fstat, fstatat, mkdirat},
    unistd::{Gid, Uid, fchown},
};
use std::{
    ffi::OsString,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::{Component, Path, PathBuf},
};

/// The maximum number of symbolic links followed in one path (path_resolution(7)).
const LINKS_MAX: u32 = 40;

/// The owner and group of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ids {
    pub uid: u32,
    pub gid: u32,
}

/// Returns the file type bits of `st_mode`.
pub fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT
}

pub fn is_directory(stat: &FileStat) -> bool {
    kind(stat) == SFlag::S_IFDIR
}

/// An open directory in which all paths are resolved as if it were `/`.
pub struct Root(base::rooted_dir::Root);

impl Root {
    /// Opens the directory at `path` as a root.
    pub fn open(path: &Path) -> Result<Self> {
        base::rooted_dir::Root::open(path).map(Self).map_err(Error::errno(io_context("open", path)))
    }

    /// Opens a path inside the root. Symbolic links are resolved inside the root too.
    pub fn open_in(&self, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
        self.0.open_in(path, flags)
    }

    /// Opens a directory inside the root for listing.
    pub fn directory(&self, path: &Path) -> nix::Result<OwnedFd> {
        self.open_in(path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)
    }

    /// Returns the status of the file that a path resolves to, or `None` if it does not exist.
    pub fn stat(&self, path: &Path) -> Result<Option<FileStat>> {
        match self.open_in(path, OFlag::O_PATH) {
            Ok(found) => fstat(&found).map(Some).map_err(Error::errno(io_context("inspect", path))),
            Err(Errno::ENOENT | Errno::ENOTDIR) => Ok(None),
            Err(error) => Err(Error::errno(io_context("inspect", path))(error)),
        }
    }

    /// Resolves all symbolic links in a path. Components that do not exist are kept as written.
    pub fn resolve(&self, path: &Path) -> Result<PathBuf> {
        let mut rest: Vec<OsString> = path.iter().rev().map(OsString::from).collect();
        let (mut so_far, mut links) = (PathBuf::new(), 0);
        while let Some(part) = rest.pop() {
            if part == ".." {
                so_far.pop();
                continue;
            }
            let next = so_far.join(&part);
            match self.read_link(&next) {
                None => so_far = next,
                Some(_) if links == LINKS_MAX => {
                    return Err(Error::Invalid(format!("the links of /{} form a loop", path.display())));
                }
                Some(target) => {
                    links += 1;
                    if target.is_absolute() {
                        so_far = PathBuf::new();
                    }
                    let parts = target.components().rev().filter_map(|part| match part {
                        Component::Normal(part) => Some(part.to_owned()),
                        Component::ParentDir => Some("..".into()),
                        _ => None,
                    });
                    rest.extend(parts);
                }
            }
        }
        Ok(so_far)
    }

    /// Returns the target of a symbolic link, or `None` if the path is not one. The caller must have resolved links in the parent
    /// directories.
    fn read_link(&self, path: &Path) -> Option<PathBuf> {
        let parent = self.open_in(path.parent()?, OFlag::O_PATH | OFlag::O_DIRECTORY).ok()?;
        readlinkat(&parent, path.file_name()?).ok().map(PathBuf::from)
    }

    /// Opens a path's parent directory, and returns it with the file name.
    pub fn parent<'a>(&self, path: &'a Path) -> Result<(OwnedFd, &'a std::ffi::OsStr)> {
        let name = path.file_name().ok_or_else(|| Error::Invalid("the root itself cannot be replaced".to_owned()))?;
        let parent = path.parent().unwrap_or(Path::new(""));
        let opened = self.open_in(parent, OFlag::O_PATH | OFlag::O_DIRECTORY);
        Ok((opened.map_err(Error::errno(io_context("open", parent)))?, name))
    }

    /// Creates a directory and its missing parents, and opens it. New directories get `owner`.
    pub fn create_directories(&self, path: &Path, owner: Ids) -> Result<OwnedFd> {
        let mut so_far = PathBuf::new();
        for part in path.iter() {
            let next = so_far.join(part);
            match self.directory(&next) {
                Ok(_) => {}
                Err(Errno::ENOENT) => {
                    let parent = self.directory(&so_far).map_err(Error::errno(io_context("open", &so_far)))?;
                    create_directory(parent.as_fd(), part, owner).map_err(|error| match error {
                        Errno::EEXIST => {
                            Error::Invalid(format!("/{} is a symbolic link whose target does not exist", next.display()))
                        }
                        error => Error::errno(io_context("make", &next))(error),
                    })?;
                }
                Err(Errno::ENOTDIR) => return Err(Error::Invalid(format!("/{} is not a directory", next.display()))),
                Err(error) => return Err(Error::errno(io_context("open", &next))(error)),
            }
            so_far = next;
        }
        self.directory(path).map_err(Error::errno(io_context("open", path)))
    }
}

/// The default permissions of a new directory.
const DEFAULT_DIRECTORY_MODE: u32 = 0o755;

fn create_directory(parent: BorrowedFd<'_>, name: &std::ffi::OsStr, owner: Ids) -> nix::Result<()> {
    mkdirat(parent, name, Mode::from_bits_truncate(DEFAULT_DIRECTORY_MODE))?;
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let made = nix::fcntl::openat(parent, name, flags, Mode::empty())?;
    fchown(&made, Some(Uid::from_raw(owner.uid)), Some(Gid::from_raw(owner.gid)))?;
    // Set the mode explicitly, because the umask may have cleared some bits.
    fchmod(&made, Mode::from_bits_truncate(DEFAULT_DIRECTORY_MODE))
}

/// Returns the status of an entry in an open directory without following links, or `None` if it does not exist.
pub fn stat_at(directory: BorrowedFd<'_>, name: &std::ffi::OsStr) -> nix::Result<Option<FileStat>> {
    match fstatat(directory, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
        Ok(stat) => Ok(Some(stat)),
        Err(Errno::ENOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    fn current_ids() -> Ids {
        Ids { uid: nix::unistd::geteuid().as_raw(), gid: nix::unistd::getegid().as_raw() }
    }

    #[test]
    fn links_cannot_escape_the_root() {
        let top = tempfile::tempdir().unwrap();
        fs::write(top.path().join("secret"), "x").unwrap();
        let inside = top.path().join("root");
        fs::create_dir_all(inside.join("etc")).unwrap();
        symlink("/secret", inside.join("absolute")).unwrap();
        symlink("../../../secret", inside.join("etc/climbing")).unwrap();
        symlink("/etc", inside.join("conf")).unwrap();
        fs::write(inside.join("etc/hosts"), "h").unwrap();
        let root = Root::open(&inside).unwrap();
        assert!(root.stat(Path::new("absolute")).unwrap().is_none());
        assert!(root.stat(Path::new("etc/climbing")).unwrap().is_none());
        assert!(root.stat(Path::new("conf/hosts")).unwrap().is_some());
        root.create_directories(Path::new("conf/a/b"), current_ids()).unwrap();
        assert!(inside.join("etc/a/b").is_dir());
        let says = |path: &str| root.create_directories(Path::new(path), current_ids()).unwrap_err().to_string();
        assert_eq!(says("etc/hosts/x"), "/etc/hosts is not a directory");
        assert_eq!(says("absolute/x"), "/absolute is a symbolic link whose target does not exist");
        assert!(!top.path().join("secret/x").exists());
    }

    #[test]
    fn paths_are_resolved_inside_the_root() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("usr/lib")).unwrap();
        for (link, to) in [("lib", "usr/lib"), ("usr/up", "../../.."), ("resolv", "/run/x/resolv"), ("a", "b"), ("b", "a")] {
            symlink(to, top.path().join(link)).unwrap();
        }
        let root = Root::open(top.path()).unwrap();
        let leads = |path: &str| root.resolve(Path::new(path)).unwrap();
        assert_eq!(leads("lib/x/y"), Path::new("usr/lib/x/y"));
        assert_eq!(leads("usr/up/etc"), Path::new("etc"));
        assert_eq!(leads("resolv"), Path::new("run/x/resolv"));
        assert!(root.resolve(Path::new("a/c")).unwrap_err().to_string().contains("form a loop"));
    }
}
