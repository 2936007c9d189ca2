//! Puts restored files into a volume that may be in use.
//!
//! A container can swap any directory of the volume for a symbolic link at any time. So every entry is reached through its open
//! parent directory, and no link is followed. Each file appears in one step, by a rename.

use crate::local_fs::{copy, create_private_dir};
use model::backup::session::Merged;
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, OFlag, RenameFlags, renameat2},
};
use std::{
    ffi::OsStr,
    fs::{self, File, Metadata},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    },
    path::{Component, Path, PathBuf},
};

/// The name of the restored file or directory inside a staging directory.
const ENTRY: &str = "entry";
/// The maximum directory depth that is merged. A saved volume is never deeper.
const DEPTH_MAX: usize = 256;

/// An open directory.
struct Directory(File);

impl Directory {
    fn open(path: &Path) -> io::Result<Self> {
        File::options().read(true).custom_flags((OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits()).open(path).map(Self)
    }

    /// Returns the path of an entry in this directory. The path is valid only while the directory is open.
    fn entry(&self, name: impl AsRef<Path>) -> PathBuf {
        Path::new(&format!("/proc/self/fd/{}", self.0.as_raw_fd())).join(name)
    }

    /// Opens a subdirectory. A missing one is created with the owner and mode of `model`, if that is given.
    fn child(&self, name: &OsStr, model: Option<&Metadata>) -> io::Result<Self> {
        let path = self.entry(name);
        match (Self::open(&path), model) {
            (Err(error), Some(model)) if error.kind() == io::ErrorKind::NotFound => {
                let made = fs::create_dir(&path).and_then(|()| Self::open(&path))?;
                fchown(&made.0, Some(model.uid()), Some(model.gid()))?;
                made.0.set_permissions(model.permissions()).map(|()| made)
            }
            (Err(error), _) if matches!(error.raw_os_error().map(Errno::from_raw), Some(Errno::ENOTDIR | Errno::ELOOP)) => {
                Err(io::Error::new(io::ErrorKind::NotADirectory, format!("{name:?} is a file or a link, and not a directory")))
            }
            (opened, _) => opened,
        }
    }
}

/// A file or directory in a tree: its open parent directory and its name.
pub struct TreeEntry<'a> {
    parent: Directory,
    name: &'a OsStr,
}

impl<'a> TreeEntry<'a> {
    /// Opens the entry at `path` below the directory `top`. Fails if it does not exist.
    pub fn find(top: &Path, path: &'a str) -> io::Result<Self> {
        let place = Self::open(top, path, None)?;
        place.path().symlink_metadata().map(|_| place)
    }

    fn open(top: &Path, path: &'a str, model: Option<&Metadata>) -> io::Result<Self> {
        let wrong = || io::Error::new(io::ErrorKind::InvalidInput, "the path points outside the volume");
        let normal = |part: Component<'a>| if let Component::Normal(name) = part { Ok(name) } else { Err(wrong()) };
        let names = Path::new(path).components().map(normal).collect::<io::Result<Vec<_>>>()?;
        let (name, above) = names.split_last().ok_or_else(wrong)?;
        let parent = above.iter().try_fold(Directory::open(&top.canonicalize()?)?, |parent, name| parent.child(name, model))?;
        Ok(Self { parent, name: *name })
    }

    fn path(&self) -> PathBuf {
        self.parent.entry(self.name)
    }

    /// Moves this entry, which was restored from the repository, to `path` in a volume. Existing files stay unless `replace` is
    /// set.
    pub fn merge_into(&self, volume: &Path, path: &str, replace: bool) -> io::Result<Merged> {
        let target = TreeEntry::open(volume, path, Some(&self.parent.0.metadata()?))?;
        let name = format!(".roost-restore-{}", std::process::id());
        let (fetched, staged) = (self.parent.entry(&name), target.parent.entry(&name));
        create_private_dir(&fetched)?;
        fs::rename(self.path(), fetched.join(ENTRY))?;
        let mut merger = Merger { replace, merged: Merged::default() };
        let moved = stage(&fetched, &staged).and_then(|open| merger.merge_entry(&open.entry(ENTRY), &target.path(), 0));
        let removed = fs::remove_dir_all(&staged);
        moved.and(removed)?;
        nix::unistd::syncfs(&target.parent.0)?;
        Ok(merger.merged)
    }
}

/// Moves or copies a directory to the volume's file system, so that its entries can be renamed into place.
fn stage(fetched: &Path, staged: &Path) -> io::Result<Directory> {
    match fs::rename(fetched, staged) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy(fetched, staged)?,
        renamed => renamed?,
    }
    Directory::open(staged)
}

struct Merger {
    replace: bool,
    merged: Merged,
}

impl Merger {
    /// Merges one entry into the volume. A file never replaces a directory, and a directory never replaces a file.
    fn merge_entry(&mut self, from: &Path, to: &Path, depth: usize) -> io::Result<()> {
        let is_directory = from.symlink_metadata()?.is_dir();
        let existing = match to.symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found?.is_dir()),
        };
        match (existing, is_directory) {
            (None, _) => rename_new(from, to).map(|()| self.merged.restored += 1),
            (Some(true), true) => self.merge_directory(&Directory::open(from)?, &Directory::open(to)?, depth + 1),
            (Some(false), false) if self.replace => fs::rename(from, to).map(|()| self.merged.restored += 1),
            (Some(_), _) => {
                self.merged.kept += 1;
                Ok(())
            }
        }
    }

    fn merge_directory(&mut self, from: &Directory, to: &Directory, depth: usize) -> io::Result<()> {
        if depth > DEPTH_MAX {
            return Err(io::Error::other(format!("it is more than {DEPTH_MAX} directories deep")));
        }
        let names = fs::read_dir(from.entry("."))?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        names.iter().try_for_each(|name| self.merge_entry(&from.entry(name), &to.entry(name), depth))
    }
}

/// Renames an entry, and fails if `to` exists. NFS and some FUSE file systems do not support that, so a plain rename is used
/// there.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    match renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_NOREPLACE) {
        Err(Errno::EINVAL) => fs::rename(from, to),
        renamed => Ok(renamed?),
    }
}
