//! Writes a container's writable layer as a tar archive. Entries are sorted, so the same files always produce the same bytes.
//!
//! The container may keep writing during the walk. Each entry is therefore opened without following links and checked again with
//! `fstat`. Entries that have disappeared by then are skipped.

use crate::{
    error::{Error, Result},
    format::name::{self, Role},
};
use driver::image::IdRange;
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat, readlinkat},
    sys::stat::{FileStat, Mode, SFlag, fstat, fstatat},
};
use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::File,
    io::{self, Write},
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::ffi::{OsStrExt as _, OsStringExt as _},
    },
};
use tar::EntryType;
use tarball::{
    Time,
    sparse::{self, PieceReader},
    write::{Archive, Meta},
    xattrs::{self, Attributes, IdMap},
};

/// The maximum directory depth. It is limited because each level holds a file descriptor.
pub const MAX_DEPTH: usize = 250;
/// The flags for opening a container's files: symbolic links are not followed, and a FIFO does not block.
pub const OPEN_FLAGS: OFlag = OFlag::O_RDONLY.union(OFlag::O_NOFOLLOW).union(OFlag::O_NONBLOCK).union(OFlag::O_CLOEXEC);

/// Writes everything below `root` to `out` as a tar archive. Returns the number of skipped sockets, device nodes and reserved
/// names.
pub fn write_archive(root: &File, ids: Option<IdRange>, out: impl Write) -> Result<u64> {
    let ids = ids.map(|range| IdMap { first: range.first, count: range.count });
    let mut walk = Walk { out: Archive::new(out), ids, links: HashMap::new(), skipped: 0 };
    walk.add_directory_contents(root.as_fd(), b"", 0)?;
    walk.out.finish().map_err(|source| Error::Io { what: "finishing the layer archive".to_owned(), source })?;
    Ok(walk.skipped)
}

struct Walk<W> {
    out: Archive<W>,
    ids: Option<IdMap>,
    /// The first archived path of each hard-linked file, by inode number.
    links: HashMap<u64, Vec<u8>>,
    skipped: u64,
}

/// The location of one entry: an open directory and a file name in it.
struct Location<'a> {
    dir: BorrowedFd<'a>,
    name: &'a OsStr,
    /// The path relative to the layer's root.
    path: Vec<u8>,
    depth: usize,
}

impl Location<'_> {
    fn io_error(&self, doing: &str) -> impl Fn(io::Error) -> Error {
        let what = format!("cannot {doing} {} of the container", self.path.escape_ascii());
        move |source| Error::Io { what: what.clone(), source }
    }

    /// Opens the entry. Returns `None` if it was removed or replaced by another type of file.
    fn open(&self, kind: OFlag) -> Result<Option<OwnedFd>> {
        match openat(self.dir, self.name, OPEN_FLAGS | kind, Mode::empty()) {
            Ok(opened) => Ok(Some(opened)),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP | Errno::ENXIO) => Ok(None),
            Err(error) => Err(self.io_error("open")(error.into())),
        }
    }
}

impl<W: Write> Walk<W> {
    fn add_directory_contents(&mut self, dir: BorrowedFd<'_>, path: &[u8], depth: usize) -> Result<()> {
        let shown = path.escape_ascii();
        if depth > MAX_DEPTH {
            return Err(Error::request(format!("the container has directories more than {MAX_DEPTH} deep at {shown}")));
        }
        let listed =
            sorted_names(dir).map_err(|source| Error::Io { what: format!("cannot list /{shown} of the container"), source })?;
        for name in &listed {
            let path = if path.is_empty() { name.clone() } else { [path, b"/", name].concat() };
            self.add_entry(&Location { dir, name: OsStr::from_bytes(name), path, depth })?;
        }
        Ok(())
    }

    fn add_entry(&mut self, location: &Location<'_>) -> Result<()> {
        let stat = match fstatat(location.dir, location.name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            Err(Errno::ENOENT) => return Ok(()),
            Err(error) => return Err(location.io_error("look at")(error.into())),
        };
        // Skip names that start with `.wh.`, because a layer would interpret them as whiteouts.
        if !matches!(name::role(location.name.as_bytes()), Ok(Role::Ordinary)) {
            self.skipped += 1;
            return Ok(());
        }
        let kind = SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT;
        match kind {
            SFlag::S_IFCHR if stat.st_rdev == 0 => self.add_whiteout(location),
            SFlag::S_IFDIR => self.add_directory(location),
            SFlag::S_IFREG | SFlag::S_IFLNK | SFlag::S_IFIFO if self.add_hard_link(location, &stat)? => Ok(()),
            SFlag::S_IFREG => self.add_file(location),
            SFlag::S_IFLNK => self.add_symlink(location, &stat),
            SFlag::S_IFIFO => self.add_header(location, EntryType::Fifo, &meta(location.path.clone(), &stat, self.ids)),
            // Sockets are useless without their process, and images may not contain device nodes.
            _ => {
                self.skipped += 1;
                Ok(())
            }
        }
    }

    fn add_header(&mut self, location: &Location<'_>, kind: EntryType, meta: &Meta) -> Result<()> {
        self.out.write_entry(kind, meta).map_err(location.io_error("archive"))
    }

    /// Writes a whiteout entry, which hides the file in lower layers.
    fn add_whiteout(&mut self, location: &Location<'_>) -> Result<()> {
        let (dir, last) = name::split(&location.path);
        let hidden = [b".wh.", last].concat();
        let path = if dir.is_empty() { hidden } else { [dir, b"/", &hidden].concat() };
        self.add_header(location, EntryType::Regular, &Meta { path, ..Meta::default() })
    }

    fn add_directory(&mut self, location: &Location<'_>) -> Result<()> {
        let Some(opened) = location.open(OFlag::O_DIRECTORY)? else { return Ok(()) };
        let stat = fstat(&opened).map_err(|e| location.io_error("look at")(e.into()))?;
        let found = self.attributes(location, opened.as_fd())?;
        let path = [&location.path[..], b"/"].concat();
        let meta = Meta { xattrs: found.xattrs, ..meta(path.clone(), &stat, self.ids) };
        self.add_header(location, EntryType::Directory, &meta)?;
        if found.opaque {
            let path = [&path[..], b".wh..wh..opq"].concat();
            self.add_header(location, EntryType::Regular, &Meta { path, ..Meta::default() })?;
        }
        self.add_directory_contents(opened.as_fd(), &location.path, location.depth + 1)
    }

    /// Writes a hard link if the same inode is already in the archive. Returns whether it did.
    fn add_hard_link(&mut self, location: &Location<'_>, stat: &FileStat) -> Result<bool> {
        if stat.st_nlink < 2 {
            return Ok(false);
        }
        let Some(first) = self.links.get(&stat.st_ino).cloned() else { return Ok(false) };
        let meta = Meta { link: first, ..meta(location.path.clone(), stat, self.ids) };
        self.add_header(location, EntryType::Link, &meta).map(|()| true)
    }

    fn add_file(&mut self, location: &Location<'_>) -> Result<()> {
        let Some(opened) = location.open(OFlag::empty())? else { return Ok(()) };
        let stat = fstat(&opened).map_err(|e| location.io_error("look at")(e.into()))?;
        if SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT != SFlag::S_IFREG {
            return Ok(());
        }
        let found = self.attributes(location, opened.as_fd())?;
        if found.whiteout && stat.st_size == 0 {
            return self.add_whiteout(location);
        }
        self.record_link_target(location, &stat);
        let meta = Meta { xattrs: found.xattrs, ..meta(location.path.clone(), &stat, self.ids) };
        let (file, size) = (File::from(opened), u64::try_from(stat.st_size).unwrap_or_default());
        let pieces = sparse::pieces(&file, size).map_err(location.io_error("look for holes in"))?;
        match pieces {
            Some(pieces) => {
                let data = PieceReader { file: &file, pieces: &pieces, done: 0 };
                self.out.write_sparse(&meta, size, &pieces, data)
            }
            None => {
                let whole = [(0, size)];
                self.out.write_file(&meta, size, PieceReader { file: &file, pieces: &whole, done: 0 })
            }
        }
        .map_err(location.io_error("read"))
    }

    fn add_symlink(&mut self, location: &Location<'_>, stat: &FileStat) -> Result<()> {
        let link = match readlinkat(location.dir, location.name) {
            Ok(link) => link.into_vec(),
            Err(Errno::ENOENT | Errno::EINVAL) => return Ok(()),
            Err(error) => return Err(location.io_error("read the link")(error.into())),
        };
        self.record_link_target(location, stat);
        self.add_header(location, EntryType::Symlink, &Meta { link, ..meta(location.path.clone(), stat, self.ids) })
    }

    fn record_link_target(&mut self, location: &Location<'_>, stat: &FileStat) {
        if stat.st_nlink > 1 {
            self.links.entry(stat.st_ino).or_insert_with(|| location.path.clone());
        }
    }

    fn attributes(&self, location: &Location<'_>, file: BorrowedFd<'_>) -> Result<Attributes> {
        let found = xattrs::read(file, self.ids).map_err(location.io_error("read the attributes of"))?;
        match found.incomplete {
            None => Ok(found),
            Some(why) => Err(Error::request(format!(
                "{} of the container is only part of a file (overlay's {why}): turn that feature of the kernel's overlay off",
                location.path.escape_ascii()
            ))),
        }
    }
}

fn meta(path: Vec<u8>, stat: &FileStat, ids: Option<IdMap>) -> Meta {
    Meta {
        path,
        mode: stat.st_mode & 0o7777,
        uid: xattrs::container_id(stat.st_uid, ids),
        gid: xattrs::container_id(stat.st_gid, ids),
        mtime: Time { seconds: stat.st_mtime, nanos: u32::try_from(stat.st_mtime_nsec).unwrap_or_default() },
        ..Meta::default()
    }
}

/// Returns the file names in a directory, sorted bytewise.
pub fn sorted_names(dir: BorrowedFd<'_>) -> io::Result<Vec<Vec<u8>>> {
    let mut listing = Dir::openat(dir, ".", OPEN_FLAGS | OFlag::O_DIRECTORY, Mode::empty())?;
    let mut names = Vec::new();
    for entry in listing.iter() {
        let name = entry?.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            names.push(name);
        }
    }
    names.sort_unstable();
    Ok(names)
}
