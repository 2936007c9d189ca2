//! Opens and creates the parent directories of archive entries. Paths are resolved beneath the root, never through a link that
//! points outside it.

use super::Failure;
use crate::format::name;
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, open, openat2},
    sys::stat::{FileStat, Mode, SFlag, fstatat, mkdirat},
    unistd::{UnlinkatFlags, unlinkat},
};
use std::{
    ffi::OsStr,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
};

/// The maximum depth of a directory tree that is removed when an entry replaces it.
const MAX_DEPTH: u32 = 1024;

/// The modes of well-known directories that an archive uses without listing them. All other implicit directories get 0755.
const KNOWN_MODES: [(&[u8], u32); 3] = [(b"tmp", 0o1777), (b"var/tmp", 0o1777), (b"root", 0o700)];

/// Opens directories beneath the layer's root, and caches the most recently used one.
pub struct Directories {
    root: OwnedFd,
    last: Option<(Vec<u8>, OwnedFd)>,
}

pub fn os_str(name: &[u8]) -> &OsStr {
    OsStr::from_bytes(name)
}

impl Directories {
    /// Opens the root directory of the confined process.
    pub fn new() -> Result<Self, Failure> {
        let root = open("/", OFlag::O_DIRECTORY | OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty());
        Ok(Self { root: root.map_err(entry_error("open", b"/"))?, last: None })
    }

    pub fn root(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }

    /// Clears the cached directory. Call this after replacing an entry, because the cache may then be stale.
    pub fn invalidate_cache(&mut self) {
        self.last = None;
    }

    /// Opens the directory at a normalised path, creating it and its parents if necessary.
    pub fn directory(&mut self, path: &[u8]) -> Result<BorrowedFd<'_>, Failure> {
        if path.is_empty() {
            return Ok(self.root.as_fd());
        }
        if self.last.as_ref().is_none_or(|(known, _)| known != path) {
            let opened = self.open_or_create(path)?;
            self.last = Some((path.to_vec(), opened));
        }
        Ok(self.last.as_ref().map_or(self.root.as_fd(), |(_, fd)| fd.as_fd()))
    }

    /// Opens the directory at a normalised path, if it exists.
    pub fn existing(&mut self, path: &[u8]) -> Option<BorrowedFd<'_>> {
        if self.open(path).is_err() {
            return None;
        }
        self.directory(path).ok()
    }

    fn open_or_create(&self, path: &[u8]) -> Result<OwnedFd, Failure> {
        match self.open(path) {
            Err(Errno::ENOENT) => {}
            other => return other.map_err(|e| directory_error(path, e)),
        }
        let mut end = 0;
        for part in path.split(|b| *b == b'/') {
            end += part.len();
            let prefix = path.get(..end).unwrap_or(path);
            self.create_if_missing(prefix)?;
            end += 1;
        }
        self.open(path).map_err(|e| directory_error(path, e))
    }

    fn create_if_missing(&self, path: &[u8]) -> Result<(), Failure> {
        match self.open(path) {
            Ok(_) => return Ok(()),
            Err(Errno::ENOENT) => {}
            Err(e) => return Err(directory_error(path, e)),
        }
        let (dir, last) = name::split(path);
        let parent = self.open(dir).map_err(|e| directory_error(dir, e))?;
        mkdirat(&parent, os_str(last), Mode::from_bits_truncate(0o755)).map_err(entry_error("make directory", path))?;
        let known = KNOWN_MODES.iter().find(|(known, _)| *known == path);
        let mode = known.map_or(0o755, |(_, mode)| *mode);
        let made = self.open(path).map_err(|e| directory_error(path, e))?;
        nix::sys::stat::fchmod(&made, Mode::from_bits_truncate(mode)).map_err(entry_error("set the mode of", path))
    }

    /// Opens a directory, following symbolic links only beneath the root. An absolute link, or one that escapes the root, fails
    /// with EXDEV.
    fn open(&self, path: &[u8]) -> nix::Result<OwnedFd> {
        let path = if path.is_empty() { b"." } else { path };
        let how = OpenHow::new()
            .flags(OFlag::O_DIRECTORY | OFlag::O_RDONLY | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        openat2(&self.root, os_str(path), how)
    }
}

/// Returns the status of a directory entry without following links, or `None` if it does not exist.
pub fn stat_entry(dir: BorrowedFd<'_>, name: &[u8]) -> Result<Option<FileStat>, Failure> {
    match fstatat(dir, os_str(name), AtFlags::AT_SYMLINK_NOFOLLOW) {
        Ok(stat) => Ok(Some(stat)),
        Err(Errno::ENOENT) => Ok(None),
        Err(e) => Err(entry_error("look at", name)(e)),
    }
}

/// Returns the file type bits of `st_mode`.
pub fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits())
}

/// Removes a directory entry recursively.
pub fn remove(dir: BorrowedFd<'_>, name: &[u8]) -> Result<(), Failure> {
    remove_at_depth(dir, name, 0)
}

fn remove_at_depth(dir: BorrowedFd<'_>, name: &[u8], depth: u32) -> Result<(), Failure> {
    match unlinkat(dir, os_str(name), UnlinkatFlags::NoRemoveDir) {
        Err(Errno::EISDIR) if depth < MAX_DEPTH => {}
        other => return other.map_err(entry_error("replace", name)),
    }
    let flags = OFlag::O_DIRECTORY | OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let mut inside = Dir::openat(dir, os_str(name), flags, Mode::empty()).map_err(entry_error("replace", name))?;
    let mut names = Vec::new();
    for entry in inside.iter() {
        let entry = entry.map_err(entry_error("replace", name))?;
        if !matches!(entry.file_name().to_bytes(), b"." | b"..") {
            names.push(entry.file_name().to_bytes().to_vec());
        }
    }
    for child in &names {
        remove_at_depth(inside.as_fd(), child, depth + 1)?;
    }
    unlinkat(dir, os_str(name), UnlinkatFlags::RemoveDir).map_err(entry_error("replace", name))
}

/// Returns a `map_err` function that wraps a system call error with the operation and the entry's path.
pub fn entry_error<'a>(doing: &'a str, path: &'a [u8]) -> impl Fn(Errno) -> Failure + 'a {
    move |e| Failure::Call { what: format!("{doing} {}", path.escape_ascii()), source: e.into() }
}

/// Converts the error from opening a directory of the archive into a [`Failure`] with an explanatory message.
fn directory_error(path: &[u8], error: Errno) -> Failure {
    let shown = path.escape_ascii();
    match error {
        Errno::EXDEV => Failure::Refused(format!("the archive escapes through a symbolic link: {shown} points outside")),
        Errno::ELOOP => Failure::Refused(format!("the symbolic links of {shown} form a loop")),
        Errno::ENOTDIR => Failure::Refused(format!("entries lie below {shown}, which is not a directory")),
        Errno::ENAMETOOLONG => Failure::Refused(format!("the name {shown} is too long")),
        error => entry_error("enter directory", path)(error),
    }
}
