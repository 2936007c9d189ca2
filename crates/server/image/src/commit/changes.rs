//! Lists the files that a container added, changed or deleted, by comparing its writable layer with the image's layers. File
//! contents are not compared.

use super::layer_writer::{MAX_DEPTH, OPEN_FLAGS, sorted_names};
use crate::{
    error::{Error, Result, io_error},
    format::digest::Digest,
    store::ContentStore,
    unpack::spawn,
};
use driver::image::Upper;
use model::stream::{ChangeKind, FileChange};
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat},
    sys::stat::{FileStat, Mode, SFlag, fstatat},
};
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::{
            ffi::OsStringExt as _,
            fs::{FileTypeExt as _, MetadataExt as _},
        },
    },
    path::{Path, PathBuf},
};
use tarball::xattrs::{self, IdMap};

/// Returns the changes, with each directory before its contents. The paths in `excluded` are skipped, together with everything
/// below them.
pub fn changes(store: &ContentStore, base: &Digest, upper: &Upper, excluded: &[PathBuf]) -> Result<Vec<FileChange>> {
    let marker = store.marker(base).ok_or_else(|| Error::request(format!("{base} is not in this server's image store")))?;
    let root = match File::open(&upper.path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened.map_err(io_error("open", &upper.path))?,
    };
    let layers = store.local_image(&marker).layers.into_iter().rev().collect();
    let ids = upper.ids.map(|range| IdMap { first: range.first, count: range.count });
    let mut diff = Diff { ids, excluded, found: Vec::new() };
    diff.visit_directory(root.as_fd(), &Lower(layers), Path::new("/"), 0)?;
    Ok(diff.found)
}

/// The paths of one directory in each image layer that contributes to it, topmost layer first.
struct Lower(Vec<PathBuf>);

/// The kind of entry that the image has under a file name.
enum LowerEntry {
    Nothing,
    Directory(Lower),
    Other,
}

impl Lower {
    /// Looks up `name` in the image's layers by overlayfs rules. Symbolic links are not followed, so every path in the result
    /// consists of real directories.
    fn find(&self, name: &OsStr) -> Result<LowerEntry> {
        let mut found = Vec::new();
        for path in self.0.iter().map(|layer| layer.join(name)) {
            match fs::symlink_metadata(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(io_error("look at", &path)(error)),
                Ok(there) if there.is_dir() => {
                    let hides = spawn::is_opaque(&path);
                    found.push(path);
                    if hides {
                        break;
                    }
                }
                Ok(there) if found.is_empty() && !is_whiteout(&there) => return Ok(LowerEntry::Other),
                Ok(_) => break,
            }
        }
        Ok(if found.is_empty() { LowerEntry::Nothing } else { LowerEntry::Directory(Self(found)) })
    }

    fn names(&self) -> Result<BTreeSet<OsString>> {
        let mut all = BTreeSet::new();
        for layer in &self.0 {
            for entry in fs::read_dir(layer).map_err(io_error("list", layer))? {
                all.insert(entry.map_err(io_error("list", layer))?.file_name());
            }
        }
        Ok(all)
    }

    /// Whether a directory of the writable layer, with the status `now`, has the same mode and owner as in the image. If so,
    /// overlayfs copied it up only because an entry in it changed.
    fn has_same_attributes(&self, now: &FileStat, ids: Option<IdMap>) -> bool {
        let before = self.0.first().and_then(|path| fs::symlink_metadata(path).ok());
        let owner = (xattrs::container_id(now.st_uid, ids), xattrs::container_id(now.st_gid, ids));
        before.is_some_and(|before| before.mode() == now.st_mode && (before.uid(), before.gid()) == owner)
    }
}

fn is_whiteout(there: &Metadata) -> bool {
    there.file_type().is_char_device() && there.rdev() == 0
}

struct Diff<'a> {
    ids: Option<IdMap>,
    excluded: &'a [PathBuf],
    found: Vec<FileChange>,
}

impl Diff<'_> {
    fn visit_directory(&mut self, dir: BorrowedFd<'_>, lower: &Lower, path: &Path, depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            let shown = path.display();
            return Err(Error::request(format!("the container has directories more than {MAX_DEPTH} deep at {shown}")));
        }
        for name in sorted_names(dir).map_err(read_error(path))? {
            let name = OsString::from_vec(name);
            let path = path.join(&name);
            if !self.excluded.contains(&path) {
                self.visit_entry(dir, lower.find(&name)?, &path, depth)?;
            }
        }
        Ok(())
    }

    /// Records the changes for the entry of `dir` that is named by the last component of `path`.
    fn visit_entry(&mut self, dir: BorrowedFd<'_>, before: LowerEntry, path: &Path, depth: usize) -> Result<()> {
        let name = path.file_name().unwrap_or_default();
        let stat = match fstatat(dir, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Err(Errno::ENOENT) => return Ok(()),
            stat => stat.map_err(|error| read_error(path)(error.into()))?,
        };
        let was = !matches!(before, LowerEntry::Nothing);
        let opened = open(dir, name, &stat).map_err(read_error(path))?;
        let found = opened.as_ref().map(|opened| xattrs::read(opened.as_fd(), self.ids)).transpose().map_err(read_error(path))?;
        let found = found.unwrap_or_default();
        if found.whiteout || kind(&stat) == SFlag::S_IFCHR && stat.st_rdev == 0 {
            if was {
                self.record(path, ChangeKind::Deleted);
            }
            return Ok(());
        }
        self.record(path, if was { ChangeKind::Changed } else { ChangeKind::Added });
        let Some(opened) = opened.filter(|_| kind(&stat) == SFlag::S_IFDIR) else { return Ok(()) };
        let count_before = self.found.len();
        let LowerEntry::Directory(lower) = before else {
            return self.visit_directory(opened.as_fd(), &Lower(Vec::new()), path, depth + 1);
        };
        self.visit_directory(opened.as_fd(), &lower, path, depth + 1)?;
        if found.opaque {
            self.record_hidden_entries(opened.as_fd(), &lower, path)?;
        }
        if self.found.len() == count_before && lower.has_same_attributes(&stat, self.ids) {
            self.found.pop();
        }
        Ok(())
    }

    /// Records the image's entries as deleted, for a directory that the container removed and recreated (an opaque directory).
    fn record_hidden_entries(&mut self, dir: BorrowedFd<'_>, lower: &Lower, path: &Path) -> Result<()> {
        for name in lower.names()? {
            let gone = fstatat(dir, name.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW) == Err(Errno::ENOENT);
            if gone && !matches!(lower.find(&name)?, LowerEntry::Nothing) {
                self.record(&path.join(&name), ChangeKind::Deleted);
            }
        }
        Ok(())
    }

    fn record(&mut self, path: &Path, kind: ChangeKind) {
        self.found.push(FileChange { path: path.to_string_lossy().into_owned(), kind });
    }
}

/// Opens a directory or an empty file, which may be a whiteout. Returns `None` for other file types, and if the entry was removed
/// or replaced after `stat`.
fn open(dir: BorrowedFd<'_>, name: &OsStr, stat: &FileStat) -> io::Result<Option<OwnedFd>> {
    let flags = match kind(stat) {
        SFlag::S_IFDIR => OFlag::O_DIRECTORY,
        SFlag::S_IFREG if stat.st_size == 0 => OFlag::empty(),
        _ => return Ok(None),
    };
    match openat(dir, name, OPEN_FLAGS | flags, Mode::empty()) {
        Ok(opened) => Ok(Some(opened)),
        Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP | Errno::ENXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT
}

fn read_error(path: &Path) -> impl Fn(io::Error) -> Error {
    let what = format!("cannot read {} of the container", path.display());
    move |source| Error::Io { what: what.clone(), source }
}
