//! A tree of files as an archive, while programs go on changing it.

use crate::{
    Time,
    attributes::{self, Ids},
    sparse::{self, Pieces},
    write::{Archive, Meta},
};
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat, readlinkat},
    sys::{
        stat::{FileStat, Mode, SFlag, fstat, fstatat},
        statfs::{PROC_SUPER_MAGIC, SYSFS_MAGIC, fstatfs},
    },
};
use std::{
    collections::HashMap,
    ffi::{CString, OsStr},
    fs::File,
    io::{self, Write},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Path, PathBuf},
};
use tar::EntryType;

/// Deepest nesting of directories: each level holds a file descriptor.
const DEEPEST: usize = 256;
const OPEN: OFlag = OFlag::O_RDONLY.union(OFlag::O_NOFOLLOW).union(OFlag::O_NONBLOCK).union(OFlag::O_CLOEXEC);

/// What is taken of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Take {
    /// It, and what is in it as far as that is taken.
    Whole,
    /// Not the directory, but perhaps something in it.
    Below,
    /// Nothing.
    Nothing,
}

/// How files are described.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// Users and groups of the container that the files belong to; as they are here when absent.
    pub ids: Option<Ids>,
    /// Times without fractions: each of those takes as much room as a small file.
    pub whole_seconds: bool,
    /// What is taken, by its path in the archive; everything when absent.
    pub choose: Option<&'a dyn Fn(&Path) -> Take>,
    /// Of what is mounted there only the place is taken: an empty directory or file.
    pub one_mount: bool,
}

/// An archive of files in the making.
pub struct Packer<'a, W> {
    out: Archive<W>,
    options: Options<'a>,
    /// First name of each file that has several.
    links: HashMap<(u64, u64), Vec<u8>>,
    /// Where what is taken is mounted, when that matters.
    mount: Option<u64>,
}

/// A name in an open directory, and what it is called in the archive.
struct Place<'a> {
    parent: BorrowedFd<'a>,
    name: &'a OsStr,
    label: PathBuf,
    depth: usize,
}

impl<'a, W: Write> Packer<'a, W> {
    /// Nothing in it.
    pub fn new(out: W, options: Options<'a>) -> Self {
        Self { out: Archive::new(out), options, links: HashMap::new(), mount: None }
    }

    /// Adds what has this name in a directory, with all that is in it, as `label`; an empty one is the top of the archive.
    pub fn add(&mut self, parent: BorrowedFd<'_>, name: &OsStr, label: &Path) -> io::Result<()> {
        self.mount = if self.options.one_mount { mount(parent, name) } else { None };
        self.entry(&Place { parent, name, label: label.to_owned(), depth: 0 })
    }

    /// Adds what is in a directory, without the directory itself, below `label`.
    pub fn contents(&mut self, directory: BorrowedFd<'_>, label: &Path) -> io::Result<()> {
        self.below(directory, label, 1)
    }

    /// Adds a file that is at hand.
    pub fn bytes(&mut self, label: &Path, content: &[u8]) -> io::Result<()> {
        let meta = Meta { path: label.as_os_str().as_bytes().to_vec(), mode: 0o644, ..Meta::default() };
        self.out.file(&meta, content.len() as u64, content)
    }

    /// The end marker.
    pub fn finish(self) -> io::Result<()> {
        self.out.finish()
    }

    fn entry(&mut self, place: &Place<'_>) -> io::Result<()> {
        let stat = match fstatat(place.parent, place.name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            // Gone since its directory was read.
            Err(Errno::ENOENT) if place.depth > 0 => return Ok(()),
            stat => stat.map_err(place.failed())?,
        };
        let take = self.options.choose.map_or(Take::Whole, |choose| choose(&place.label));
        let elsewhere = self.mount.is_some() && mount(place.parent, place.name) != self.mount;
        match kind(&stat) {
            SFlag::S_IFDIR if elsewhere => self.empty(place, &stat),
            SFlag::S_IFREG if elsewhere => self.out.file(&self.meta(place, &stat), 0, io::empty()),
            SFlag::S_IFDIR if take != Take::Nothing => self.directory(place, take),
            _ if take != Take::Whole => Ok(()),
            SFlag::S_IFREG | SFlag::S_IFLNK | SFlag::S_IFIFO if self.linked(place, &stat)? => Ok(()),
            SFlag::S_IFREG => self.file(place),
            SFlag::S_IFLNK => self.symlink(place, &stat),
            SFlag::S_IFIFO => self.out.plain(EntryType::Fifo, &self.meta(place, &stat)),
            _ if place.depth == 0 => Err(place.failed()(io::Error::other("sockets and devices cannot be copied"))),
            // Sockets belong to programs that run, and devices mean nothing elsewhere.
            _ => Ok(()),
        }
    }

    fn empty(&mut self, place: &Place<'_>, stat: &FileStat) -> io::Result<()> {
        let mut meta = self.meta(place, stat);
        meta.path.push(b'/');
        self.out.plain(EntryType::Directory, &meta)
    }

    fn directory(&mut self, place: &Place<'_>, take: Take) -> io::Result<()> {
        if place.depth >= DEEPEST {
            return Err(place.failed()(io::Error::other(format!("more than {DEEPEST} directories deep"))));
        }
        let Some(opened) = place.open(OFlag::O_DIRECTORY)? else { return Ok(()) };
        if place.depth > 0 && is_of_the_kernel(&opened) {
            return self.empty(place, &fstat(&opened).map_err(place.failed())?);
        }
        if take == Take::Whole {
            let stat = fstat(&opened).map_err(place.failed())?;
            let mut meta = self.meta(place, &stat);
            meta.path = if meta.path.is_empty() { b"./".to_vec() } else { [&meta.path[..], b"/"].concat() };
            meta.xattrs = attributes::read(opened.as_fd(), self.options.ids).map_err(place.failed())?.kept;
            self.out.plain(EntryType::Directory, &meta)?;
        }
        self.below(opened.as_fd(), &place.label, place.depth + 1)
    }

    fn below(&mut self, directory: BorrowedFd<'_>, label: &Path, depth: usize) -> io::Result<()> {
        for name in names(directory).map_err(failed(label))? {
            self.entry(&Place {
                parent: directory,
                name: OsStr::from_bytes(&name),
                label: label.join(OsStr::from_bytes(&name)),
                depth,
            })?;
        }
        Ok(())
    }

    /// A file that grows or shrinks meanwhile is cut, or filled with zeros, to the length it had.
    fn file(&mut self, place: &Place<'_>) -> io::Result<()> {
        let Some(opened) = place.open(OFlag::empty())? else { return Ok(()) };
        let stat = fstat(&opened).map_err(place.failed())?;
        if kind(&stat) != SFlag::S_IFREG {
            return Ok(());
        }
        self.remember(place, &stat);
        let xattrs = attributes::read(opened.as_fd(), self.options.ids).map_err(place.failed())?.kept;
        let meta = Meta { xattrs, ..self.meta(place, &stat) };
        let (file, size) = (File::from(opened), u64::try_from(stat.st_size).unwrap_or_default());
        let written = match sparse::pieces(&file, size).map_err(place.failed())? {
            Some(pieces) => {
                let data = Pieces { file: &file, pieces: &pieces, done: 0 };
                self.out.sparse(&meta, size, &pieces, data)
            }
            None => self.out.file(&meta, size, Pieces { file: &file, pieces: &[(0, size)], done: 0 }),
        };
        written.map_err(place.failed())
    }

    fn symlink(&mut self, place: &Place<'_>, stat: &FileStat) -> io::Result<()> {
        let link = match readlinkat(place.parent, place.name) {
            Err(Errno::ENOENT | Errno::EINVAL) if place.depth > 0 => return Ok(()),
            link => link.map_err(place.failed())?,
        };
        self.remember(place, stat);
        self.out.plain(EntryType::Symlink, &Meta { link: link.as_bytes().to_vec(), ..self.meta(place, stat) })
    }

    /// A further name of a file that has been written.
    fn linked(&mut self, place: &Place<'_>, stat: &FileStat) -> io::Result<bool> {
        let Some(first) = self.links.get(&(stat.st_dev, stat.st_ino)).cloned() else { return Ok(false) };
        let meta = Meta { link: first, ..self.meta(place, stat) };
        self.out.plain(EntryType::Link, &meta).map(|()| true)
    }

    fn remember(&mut self, place: &Place<'_>, stat: &FileStat) {
        if stat.st_nlink > 1 {
            self.links.insert((stat.st_dev, stat.st_ino), place.label.as_os_str().as_bytes().to_vec());
        }
    }

    fn meta(&self, place: &Place<'_>, stat: &FileStat) -> Meta {
        let nanos = if self.options.whole_seconds { 0 } else { u32::try_from(stat.st_mtime_nsec).unwrap_or_default() };
        Meta {
            path: place.label.as_os_str().as_bytes().to_vec(),
            mode: stat.st_mode & 0o7777,
            uid: attributes::id(stat.st_uid, self.options.ids),
            gid: attributes::id(stat.st_gid, self.options.ids),
            mtime: Time { seconds: stat.st_mtime, nanos },
            ..Meta::default()
        }
    }
}

/// `/proc` and `/sys` hold no files to copy: their sizes are wrong, and many cannot be read.
fn is_of_the_kernel(directory: &OwnedFd) -> bool {
    fstatfs(directory).is_ok_and(|found| [PROC_SUPER_MAGIC, SYSFS_MAGIC].contains(&found.filesystem_type()))
}

impl Place<'_> {
    fn failed<E: Into<io::Error>>(&self) -> impl Fn(E) -> io::Error {
        failed(&self.label)
    }

    /// None when it is not there any more, or something else by now.
    fn open(&self, kind: OFlag) -> io::Result<Option<OwnedFd>> {
        match openat(self.parent, self.name, OPEN | kind, Mode::empty()) {
            Ok(opened) => Ok(Some(opened)),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP | Errno::ENXIO) if self.depth > 0 => Ok(None),
            Err(error) => Err(self.failed()(error)),
        }
    }
}

/// An error that says of which file it is.
fn failed<E: Into<io::Error>>(label: &Path) -> impl Fn(E) -> io::Error {
    let shown = if label.as_os_str().is_empty() { "/".to_owned() } else { label.display().to_string() };
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{shown}: {error}"))
    }
}

/// Which mount a name is on (statx(2)). None before Linux 5.8, where nobody can tell.
fn mount(parent: BorrowedFd<'_>, name: &OsStr) -> Option<u64> {
    let name = CString::new(name.as_bytes()).ok()?;
    // SAFETY: all-zero is a valid statx, which is only written to.
    let mut found: libc::statx = unsafe { std::mem::zeroed() };
    let flags = libc::AT_SYMLINK_NOFOLLOW | libc::AT_NO_AUTOMOUNT;
    // SAFETY: name and buffer outlive the call.
    let done = unsafe { libc::statx(parent.as_raw_fd(), name.as_ptr(), flags, libc::STATX_MNT_ID, &raw mut found) };
    (done == 0 && found.stx_mask & libc::STATX_MNT_ID != 0).then_some(found.stx_mnt_id)
}

fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits())
}

/// Names in a directory, in order of their bytes.
fn names(directory: BorrowedFd<'_>) -> io::Result<Vec<Vec<u8>>> {
    let mut listing = Dir::openat(directory, ".", OPEN | OFlag::O_DIRECTORY, Mode::empty())?;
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
