//! Hashes file trees for the keys of the build cache.

use super::{MAX_DEPTH, attributes, may_contain_included, open_at, sorted_names, too_deep};
use crate::{
    error::{Error, Result, io_context},
    filesystem::root::{Root, is_directory, kind, stat_at},
};
use nix::{
    fcntl::{OFlag, readlinkat},
    sys::stat::{FileStat, SFlag, fstat},
};
use recipe::Ignore;
use sha2::{Digest as _, Sha256};
use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::Path,
};

/// Hashes file trees: names, types, permissions, extended attributes and content. Timestamps are excluded, and owners are
/// optional.
pub struct TreeHasher<'a> {
    hash: Sha256,
    ignore: &'a Ignore,
    owners: bool,
}

impl<'a> TreeHasher<'a> {
    /// Creates a hasher that skips the files that `ignore` matches. Patterns are relative to the copied directory.
    pub fn new(ignore: &'a Ignore, owners: bool) -> Self {
        Self { hash: Sha256::new(), ignore, owners }
    }

    /// Returns the digest in hexadecimal.
    pub fn finish(self) -> String {
        hex::encode(self.hash.finalize())
    }

    fn add_bytes(&mut self, text: &[u8]) {
        self.hash.update((text.len() as u64).to_be_bytes());
        self.hash.update(text);
    }

    /// Hashes a path and the file or directory tree at it. A symbolic link at `path` itself is followed.
    pub fn add(&mut self, root: &Root, path: &Path) -> Result<()> {
        let opened = root.open_in(path, OFlag::O_RDONLY | OFlag::O_NONBLOCK).map_err(Error::errno(io_context("open", path)))?;
        let stat = fstat(&opened).map_err(Error::errno(io_context("inspect", path)))?;
        self.add_bytes(path.as_os_str().as_bytes());
        if is_directory(&stat) {
            self.add_directory(opened.as_fd(), Path::new(""), &stat, 0)
        } else {
            self.add_file(opened, path, &stat)
        }
    }

    fn add_metadata(&mut self, stat: &FileStat) {
        self.hash.update(stat.st_mode.to_be_bytes());
        if self.owners {
            self.hash.update(stat.st_uid.to_be_bytes());
            self.hash.update(stat.st_gid.to_be_bytes());
        }
    }

    fn add_attributes(&mut self, file: BorrowedFd<'_>, shown: &Path) -> Result<()> {
        for (name, value) in attributes(file).map_err(Error::io(io_context("read the attributes of", shown)))? {
            self.add_bytes(name.to_bytes());
            self.add_bytes(&value);
        }
        Ok(())
    }

    fn add_directory(&mut self, directory: BorrowedFd<'_>, path: &Path, stat: &FileStat, depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            return Err(too_deep(path));
        }
        self.add_metadata(stat);
        self.add_attributes(directory, path)?;
        for name in sorted_names(directory, path)? {
            let inner = path.join(&name);
            if self.ignore.ignores(&inner.to_string_lossy()) && !may_contain_included(self.ignore, directory, &name) {
                continue;
            }
            let Some(stat) = stat_at(directory, &name).map_err(Error::errno(io_context("inspect", &inner)))? else { continue };
            self.add_bytes(name.as_bytes());
            match kind(&stat) {
                SFlag::S_IFDIR => {
                    let opened = open_at(directory, &name, OFlag::O_DIRECTORY, &inner)?;
                    self.add_directory(opened.as_fd(), &inner, &stat, depth + 1)?;
                }
                SFlag::S_IFREG => self.add_file(open_at(directory, &name, OFlag::empty(), &inner)?, &inner, &stat)?,
                SFlag::S_IFLNK => {
                    let link = readlinkat(directory, name.as_os_str()).map_err(Error::errno(io_context("read", &inner)))?;
                    self.add_bytes(link.as_bytes());
                    self.add_metadata(&stat);
                }
                _ => self.add_metadata(&stat),
            }
        }
        self.add_bytes(b"..");
        Ok(())
    }

    fn add_file(&mut self, file: OwnedFd, shown: &Path, stat: &FileStat) -> Result<()> {
        self.add_metadata(stat);
        self.add_attributes(file.as_fd(), shown)?;
        self.hash.update(stat.st_size.to_be_bytes());
        let mut file = File::from(file);
        io::copy(&mut file, &mut Sink(&mut self.hash)).map_err(Error::io(io_context("read", shown))).map(drop)
    }
}

struct Sink<'a>(&'a mut Sha256);

impl io::Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
