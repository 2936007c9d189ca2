//! Lists, hashes and copies file trees. Copies preserve owners, permissions, timestamps, extended attributes, links and holes.

mod hash;

pub use hash::TreeHasher;

use crate::{
    error::{Error, Result, io_context},
    filesystem::root::{Ids, Root, is_directory, kind, stat_at},
};
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat, readlinkat},
    sys::{
        stat::{FileStat, Mode, SFlag, UtimensatFlags, fchmod, fstat, futimens, mkdirat, mknodat, utimensat},
        time::TimeSpec,
    },
    unistd::{Gid, Uid, UnlinkatFlags, Whence, fchown, fchownat, linkat, lseek, symlinkat, unlinkat},
};
use recipe::Ignore;
use std::{
    collections::HashMap,
    ffi::{CString, OsStr, OsString},
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
        unix::ffi::OsStringExt as _,
    },
    path::{Path, PathBuf},
};

/// The maximum directory depth.
const MAX_DEPTH: usize = 250;
const READ_FLAGS: OFlag = OFlag::O_RDONLY.union(OFlag::O_NOFOLLOW).union(OFlag::O_NONBLOCK).union(OFlag::O_CLOEXEC);
/// The mask for the permission bits of a file mode.
const PERMISSIONS: u32 = 0o7777;
/// The maximum size of an extended attribute list or value (`XATTR_LIST_MAX` and `XATTR_SIZE_MAX` in limits.h).
const MAX_XATTR_BYTES: usize = 64 << 10;

/// Returns the file names in a directory, sorted bytewise. `shown` names it in errors.
pub fn sorted_names(directory: BorrowedFd<'_>, shown: &Path) -> Result<Vec<OsString>> {
    let listed = || -> nix::Result<Vec<OsString>> {
        let mut listing = Dir::openat(directory, ".", READ_FLAGS | OFlag::O_DIRECTORY, Mode::empty())?;
        let mut names = Vec::new();
        for entry in listing.iter() {
            let name = OsString::from_vec(entry?.file_name().to_bytes().to_vec());
            if name != "." && name != ".." {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    };
    listed().map_err(Error::errno(io_context("list", shown)))
}

fn open_at(directory: BorrowedFd<'_>, name: &OsStr, kind: OFlag, shown: &Path) -> Result<OwnedFd> {
    openat(directory, name, READ_FLAGS | kind, Mode::empty()).map_err(Error::errno(io_context("open", shown)))
}

fn too_deep(shown: &Path) -> Error {
    Error::Invalid(format!("{} lies more than {MAX_DEPTH} directories deep", shown.display()))
}

/// Whether an ignored entry is a directory that must still be visited, because a negated pattern may match inside it.
fn may_contain_included(ignore: &Ignore, directory: BorrowedFd<'_>, name: &OsStr) -> bool {
    let directory = matches!(stat_at(directory, name), Ok(Some(stat)) if is_directory(&stat));
    directory && !ignore.prunes(&name.to_string_lossy())
}

/// Returns the extended attributes that are copied with a file: user attributes, capabilities and ACLs. The others are specific
/// to the source file system.
fn attributes(file: BorrowedFd<'_>) -> io::Result<Vec<(CString, Vec<u8>)>> {
    let mut list = vec![0u8; MAX_XATTR_BYTES];
    // SAFETY: the buffer outlives the call, which writes at most its length.
    let length = unsafe { libc::flistxattr(file.as_raw_fd(), list.as_mut_ptr().cast(), list.len()) };
    match Errno::result(length) {
        Ok(length) => list.truncate(usize::try_from(length).unwrap_or_default()),
        Err(Errno::ENOTSUP) => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    }
    let mut found = Vec::new();
    for name in list.split(|byte| *byte == 0) {
        let moves = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")
            || name == b"security.capability"
            || name.starts_with(b"system.posix_acl_");
        if !moves {
            continue;
        }
        let name = CString::new(name).map_err(io::Error::other)?;
        let mut value = vec![0u8; MAX_XATTR_BYTES];
        // SAFETY: name and buffer outlive the call, which writes at most the buffer's length.
        let length = unsafe { libc::fgetxattr(file.as_raw_fd(), name.as_ptr(), value.as_mut_ptr().cast(), value.len()) };
        match Errno::result(length) {
            Ok(length) => value.truncate(usize::try_from(length).unwrap_or_default()),
            Err(Errno::ENODATA) => continue,
            Err(error) => return Err(error.into()),
        }
        found.push((name, value));
    }
    found.sort();
    Ok(found)
}

fn set_attributes(from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
    for (name, value) in attributes(from)? {
        // SAFETY: `name` and `value` outlive the call, and the length is that of `value`.
        let done = unsafe { libc::fsetxattr(to.as_raw_fd(), name.as_ptr(), value.as_ptr().cast(), value.len(), 0) };
        match Errno::result(done) {
            Ok(_) | Err(Errno::ENOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The options for copying files.
pub struct CopyOptions<'a> {
    /// The files to skip. Patterns are relative to the copied directory.
    pub ignore: &'a Ignore,
    /// The owner of the copies. `None` preserves the original owners.
    pub owner: Option<Ids>,
    /// The permissions of the copies. `None` preserves the original permissions.
    pub mode: Option<&'a recipe::Mode>,
}

/// Copies files into one root file system.
pub struct Copier<'a> {
    to: &'a Root,
    options: CopyOptions<'a>,
    /// The path of the first copy of each hard-linked file, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
}

impl<'a> Copier<'a> {
    pub fn new(to: &'a Root, options: CopyOptions<'a>) -> Self {
        Self { to, options, links: HashMap::new() }
    }

    /// Returns the owner for newly created directories.
    pub fn owner(&self) -> Ids {
        self.options.owner.unwrap_or_default()
    }

    /// Copies the contents of a directory into `to`. If `to` is missing, it is created with the source directory's metadata.
    pub fn copy_contents(&mut self, from: BorrowedFd<'_>, to: &Path) -> Result<()> {
        let there = self.to.stat(to)?;
        match &there {
            Some(stat) if !is_directory(stat) => return Err(Error::Invalid(format!("/{} is not a directory", to.display()))),
            _ => drop(self.to.create_directories(to, self.owner())?),
        }
        self.copy_entries(from, Path::new(""), to, false)?;
        if there.is_none() { self.copy_directory_metadata(from, to) } else { Ok(()) }
    }

    /// Creates an empty directory with the metadata of `from`. Its parent must exist. An existing directory is left unchanged.
    pub fn copy_empty_directory(&mut self, from: BorrowedFd<'_>, to: &Path) -> Result<()> {
        if self.to.stat(to)?.is_some_and(|stat| is_directory(&stat)) {
            return Ok(());
        }
        self.create_directory(to)?;
        self.copy_directory_metadata(from, to)
    }

    /// Copies a directory's entries recursively. `relative` is its path below the copied directory. If `is_ignored`, the
    /// directory is created only when an entry in it is not ignored.
    fn copy_entries(&mut self, from: BorrowedFd<'_>, relative: &Path, to: &Path, is_ignored: bool) -> Result<()> {
        if relative.iter().count() > MAX_DEPTH {
            return Err(too_deep(relative));
        }
        for name in sorted_names(from, relative)? {
            let (seen, to) = (relative.join(&name), to.join(&name));
            let ignored = self.options.ignore.ignores(&seen.to_string_lossy());
            if ignored && !may_contain_included(self.options.ignore, from, &name) {
                continue;
            }
            let Some(stat) = stat_at(from, &name).map_err(Error::errno(io_context("inspect", &seen)))? else { continue };
            if is_ignored && !ignored {
                self.to.create_directories(to.parent().unwrap_or(Path::new("")), self.owner())?;
            }
            if !is_directory(&stat) {
                self.copy_entry(from, &name, &to)?;
                continue;
            }
            let opened = open_at(from, &name, OFlag::O_DIRECTORY, &seen)?;
            if !ignored {
                self.create_directory(&to)?;
            }
            self.copy_entries(opened.as_fd(), &seen, &to, ignored)?;
            if !ignored {
                self.copy_directory_metadata(opened.as_fd(), &to)?;
            }
        }
        Ok(())
    }

    /// Creates a directory whose parent exists. An existing directory, or a link to one, is left unchanged.
    fn create_directory(&self, to: &Path) -> Result<()> {
        match self.to.stat(to)? {
            Some(stat) if is_directory(&stat) => return Ok(()),
            Some(_) => {
                return Err(Error::Invalid(format!("/{} is a file, so a directory cannot be copied over it", to.display())));
            }
            None => {}
        }
        let (parent, name) = self.to.parent(to)?;
        self.remove_existing(&parent, name, to)?;
        mkdirat(&parent, name, Mode::from_bits_truncate(0o700)).map_err(Error::errno(io_context("make", to)))
    }

    /// Removes an existing file or link at the destination. A directory there is an error.
    fn remove_existing(&self, parent: &OwnedFd, name: &OsStr, shown: &Path) -> Result<()> {
        match unlinkat(parent, name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(Errno::EISDIR) => {
                Err(Error::Invalid(format!("/{} is a directory, so a file cannot be copied over it", shown.display())))
            }
            Err(error) => Err(Error::errno(io_context("replace", shown))(error)),
        }
    }

    /// Copies the owner, permissions, extended attributes and timestamp of `from` to the existing directory `to`.
    pub fn copy_directory_metadata(&self, from: BorrowedFd<'_>, to: &Path) -> Result<()> {
        let stat = fstat(from).map_err(Error::errno(io_context("inspect", to)))?;
        let made = self.to.directory(to).map_err(Error::errno(io_context("open", to)))?;
        self.copy_metadata(from, &stat, made.as_fd(), to)
    }

    /// Sets the owner, permissions, extended attributes and timestamps, in that order, because an earlier change can reset what a
    /// later one sets.
    fn copy_metadata(&self, from: BorrowedFd<'_>, stat: &FileStat, to: BorrowedFd<'_>, shown: &Path) -> Result<()> {
        let (uid, gid) = self.ids(stat);
        fchown(to, Some(uid), Some(gid)).map_err(Error::errno(io_context("set the owner of", shown)))?;
        let mode = Mode::from_bits_truncate(self.mode(stat));
        fchmod(to, mode).map_err(Error::errno(io_context("set the mode of", shown)))?;
        set_attributes(from, to).map_err(Error::io(io_context("set the attributes of", shown)))?;
        let time = TimeSpec::new(stat.st_mtime, stat.st_mtime_nsec);
        futimens(to, &time, &time).map_err(Error::errno(io_context("set the time of", shown)))
    }

    fn ids(&self, stat: &FileStat) -> (Uid, Gid) {
        let ids = self.options.owner.unwrap_or(Ids { uid: stat.st_uid, gid: stat.st_gid });
        (Uid::from_raw(ids.uid), Gid::from_raw(ids.gid))
    }

    fn mode(&self, stat: &FileStat) -> u32 {
        let had = stat.st_mode & PERMISSIONS;
        self.options.mode.map_or(had, |mode| mode.apply(had, is_directory(stat)))
    }

    /// Copies one entry that is not a directory. The destination's parent must exist.
    fn copy_entry(&mut self, from: BorrowedFd<'_>, name: &OsStr, to: &Path) -> Result<()> {
        let Some(stat) = stat_at(from, name).map_err(Error::errno(io_context("inspect", to)))? else { return Ok(()) };
        match kind(&stat) {
            SFlag::S_IFREG => self.copy_file(open_at(from, name, OFlag::empty(), to)?, to),
            SFlag::S_IFLNK => {
                let link = readlinkat(from, name).map_err(Error::errno(io_context("read", to)))?;
                if self.link_if_copied(&stat, to)? { Ok(()) } else { self.symlink(&link, &stat, to) }
            }
            SFlag::S_IFIFO => self.pipe(&stat, to),
            // Sockets are useless without their process, and images may not contain device nodes.
            _ => Ok(()),
        }
    }

    fn symlink(&self, link: &OsStr, stat: &FileStat, to: &Path) -> Result<()> {
        let (parent, name) = self.to.parent(to)?;
        self.remove_existing(&parent, name, to)?;
        symlinkat(link, &parent, name).map_err(Error::errno(io_context("make the link", to)))?;
        self.set_owner_and_time(&parent, name, stat, to)
    }

    fn pipe(&self, stat: &FileStat, to: &Path) -> Result<()> {
        let (parent, name) = self.to.parent(to)?;
        self.remove_existing(&parent, name, to)?;
        let mode = Mode::from_bits_truncate(self.mode(stat));
        mknodat(&parent, name, SFlag::S_IFIFO, mode, 0).map_err(Error::errno(io_context("make the pipe", to)))?;
        self.set_owner_and_time(&parent, name, stat, to)
    }

    fn set_owner_and_time(&self, parent: &OwnedFd, name: &OsStr, stat: &FileStat, shown: &Path) -> Result<()> {
        let (uid, gid) = self.ids(stat);
        fchownat(parent, name, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)
            .map_err(Error::errno(io_context("set the owner of", shown)))?;
        let time = TimeSpec::new(stat.st_mtime, stat.st_mtime_nsec);
        utimensat(parent, name, &time, &time, UtimensatFlags::NoFollowSymlink)
            .map_err(Error::errno(io_context("set the time of", shown)))
    }

    /// Creates a hard link if the same inode was already copied. Returns whether it was.
    fn link_if_copied(&mut self, stat: &FileStat, to: &Path) -> Result<bool> {
        if stat.st_nlink < 2 {
            return Ok(false);
        }
        let Some(first) = self.links.get(&(stat.st_dev, stat.st_ino)) else {
            self.links.insert((stat.st_dev, stat.st_ino), to.to_owned());
            return Ok(false);
        };
        if first == to {
            return Ok(true);
        }
        let ((from, old), (parent, new)) = (self.to.parent(first)?, self.to.parent(to)?);
        self.remove_existing(&parent, new, to)?;
        linkat(&from, old, &parent, new, AtFlags::empty()).map_err(Error::errno(io_context("link", to)))?;
        Ok(true)
    }

    /// Copies an open regular file to `to`, whose parent must exist.
    pub fn copy_file(&mut self, from: OwnedFd, to: &Path) -> Result<()> {
        let stat = fstat(&from).map_err(Error::errno(io_context("inspect", to)))?;
        if kind(&stat) != SFlag::S_IFREG {
            return Err(Error::Invalid(format!("the source for /{} is not a regular file", to.display())));
        }
        if self.link_if_copied(&stat, to)? {
            return Ok(());
        }
        let (parent, name) = self.to.parent(to)?;
        self.remove_existing(&parent, name, to)?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let made = openat(&parent, name, flags, Mode::from_bits_truncate(0o600)).map_err(Error::errno(io_context("make", to)))?;
        let (mut from, mut made) = (File::from(from), File::from(made));
        copy_sparse(&mut from, &mut made, stat.st_size).map_err(Error::io(io_context("write", to)))?;
        self.copy_metadata(from.as_fd(), &stat, made.as_fd(), to)
    }
}

/// Copies a file's content, preserving holes.
fn copy_sparse(from: &mut File, to: &mut File, size: i64) -> io::Result<()> {
    let mut at = 0;
    while at < size {
        let begin = match lseek(&*from, at, Whence::SeekData) {
            Ok(begin) => begin,
            Err(Errno::ENXIO) => break,
            // The file system does not support `SEEK_DATA`, so treat the rest as data.
            Err(_) => at,
        };
        let end = lseek(&*from, begin, Whence::SeekHole).unwrap_or(size).min(size);
        from.seek(SeekFrom::Start(begin.cast_unsigned()))?;
        to.seek(SeekFrom::Start(begin.cast_unsigned()))?;
        let length = (end - begin).cast_unsigned();
        if io::copy(&mut (&mut *from).take(length), to)? < length {
            break;
        }
        at = end;
    }
    to.set_len(size.cast_unsigned())
}

#[cfg(test)]
mod tests;
