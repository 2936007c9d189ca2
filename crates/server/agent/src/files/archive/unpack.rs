//! Unpacks a tar archive into a directory of a container.

use super::{Root, mounts::Mounts, path_error};
use base::rooted_dir::relative;
use driver::runtime::MountRun;
use model::error::{Error, Result};
use nix::{
    errno::Errno,
    fcntl::{OFlag, openat},
    sys::{
        stat::{Mode, fchmod},
        statvfs::fstatvfs,
    },
    unistd::{Gid, Uid, fchown},
};
use std::{
    cell::{Cell, OnceCell},
    io::Read,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};
use tarball::{
    Entry,
    unpack::{Destination, UnpackError},
};

/// Unpacks every entry below the existing directory `path`. Devices and entries that would escape the directory are rejected.
/// Entries that were completed before an error are kept.
pub fn unpack(root: &Root, path: &str, archive: impl Read) -> Result<()> {
    unpack_with(root, None, path, archive)
}

/// Like [`unpack`], but with `Some` mounts it copies into a container, whose existing directories take the owners and modes of
/// their entries, as in Docker. The mounts are those that a stopped container has when it runs.
pub(super) fn unpack_with(root: &Root, mounts: Option<&[MountRun]>, path: &str, archive: impl Read) -> Result<()> {
    let base = relative(path);
    let below = UnpackTarget {
        root,
        base: &base,
        mounts: Mounts::new(root, mounts.unwrap_or_default()),
        updates_directories: mounts.is_some(),
        is_mounted: Cell::new(false),
        hidden: OnceCell::new(),
    };
    below.open(Path::new("")).map_err(|errno| path_error(&base, errno))?;
    tarball::unpack::unpack(&below, archive).map_err(|error| match error {
        UnpackError::Archive(error) => Error::usage(format!("the archive cannot be read: {error}")),
        UnpackError::Refused(_) => Error::usage(error.to_string()),
        UnpackError::Create { path, source } => match source.raw_os_error() {
            Some(errno) => path_error(&base.join(path), Errno::from_raw(errno)),
            None => Error::failed(format!("{} in the container: {source}", Path::new("/").join(&base).join(path).display())),
        },
    })?;
    below.hidden.get().map_or(Ok(()), |path| {
        Err(Error::conflict(format!(
            "/{} is not copied, because a mount would hide it: change the mount's source",
            path.display()
        )))
    })
}

/// The container directory that an archive is unpacked into.
struct UnpackTarget<'a> {
    root: &'a Root,
    base: &'a PathBuf,
    mounts: Mounts<'a>,
    updates_directories: bool,
    /// Whether the current entry is written into a mounted directory, where owner ids get no user namespace offset.
    is_mounted: Cell<bool>,
    /// The first entry that was left out because a mount would hide it.
    hidden: OnceCell<PathBuf>,
}

impl UnpackTarget<'_> {
    /// Maps a user or group id in the archive to the one on disk.
    fn stored_id(&self, id: u64, is_mounted: bool) -> u32 {
        if is_mounted { u32::try_from(id).unwrap_or(0) } else { self.root.host_id(id) }
    }

    /// Sets the owner and mode of the directory that the container sees at `path`. Fails if `path` is a symbolic link.
    fn set_owner_and_mode(&self, path: &Path, entry: &Entry) -> nix::Result<()> {
        let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let parent = self.open(path.parent().unwrap_or(Path::new("")))?;
        let own = openat(&parent, path.file_name().unwrap_or_default(), flags, Mode::empty())?;
        let (directory, is_mounted) = match self.mounts.find(&self.base.join(path)) {
            Some((mount, _)) if mount.read_only => return Err(Errno::EROFS),
            Some((mount, inside)) => (base::rooted_dir::Root::open(&mount.source)?.open_in(&inside, flags)?, true),
            None => (own, false),
        };
        // The kernel's own file systems, such as /proc, have no blocks. A change there could also affect the host.
        if fstatvfs(&directory)?.blocks() == 0 {
            return Err(Errno::EPERM);
        }
        let [uid, gid] = [entry.uid, entry.gid].map(|id| self.stored_id(id, is_mounted));
        fchown(&directory, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
        fchmod(&directory, Mode::from_bits_truncate(entry.mode))
    }
}

impl Destination for UnpackTarget<'_> {
    fn open(&self, path: &Path) -> nix::Result<OwnedFd> {
        let path = self.base.join(path);
        match self.mounts.find(&path) {
            Some((mount, _)) if mount.read_only => Err(Errno::EROFS),
            Some((mount, inside)) => {
                base::rooted_dir::Root::open(&mount.source)?.open_in(&inside, OFlag::O_PATH | OFlag::O_DIRECTORY)
            }
            None => self.root.open_directory(&path),
        }
    }

    fn map_id(&self, id: u64) -> Option<u32> {
        Some(self.stored_id(id, self.is_mounted.get()))
    }

    fn is_confined(&self) -> bool {
        true
    }

    fn map_path(&self, path: PathBuf) -> Option<PathBuf> {
        let whole = self.base.join(&path);
        self.is_mounted.set(whole.parent().is_some_and(|parent| self.mounts.find(parent).is_some()));
        if self.mounts.find(&whole).is_some_and(|(mount, _)| !mount.source.is_dir()) {
            self.hidden.get_or_init(|| whole);
            return None;
        }
        Some(path)
    }

    fn update_directory(&self, path: &Path, entry: &Entry) -> nix::Result<()> {
        if !self.updates_directories {
            return Ok(());
        }
        match self.set_owner_and_mode(path, entry) {
            // A link, a missing subpath or a protected directory stays as it is. Entries below it may still be writable.
            Err(Errno::ELOOP | Errno::ENOTDIR | Errno::ENOENT | Errno::EROFS | Errno::EPERM | Errno::EACCES) => Ok(()),
            done => done,
        }
    }
}
