//! Directory entries and their metadata. Entries are accessed through their open parent directory, so paths have no length limit,
//! and replacing a directory with a symbolic link cannot redirect an access.

use nix::{
    fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2},
    sys::{
        stat::{UtimensatFlags, utimensat},
        time::TimeSpec,
    },
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs::{self, DirEntry, File, Metadata, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::{
            ffi::{OsStrExt as _, OsStringExt as _},
            fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, lchown},
        },
    },
    path::{Path, PathBuf},
    thread,
};

/// The maximum directory depth. Each level holds a file descriptor and some stack.
const DEPTH_MAX: usize = 256;
/// The maximum number of path components shown in an error.
const NAMES_SHOWN: usize = 12;
/// The number of entries in a directory from which a second thread saves more time than its start takes.
const PARALLEL_ENTRIES_MIN: usize = 256;

/// One component of a path, in any encoding.
pub type FileName = Vec<u8>;

/// An open directory.
pub struct Directory(pub File);

impl Directory {
    /// Opens a directory at the given depth in its tree. Fails if it is too deep or is a symbolic link.
    pub fn open(path: &Path, depth: usize) -> io::Result<Self> {
        if depth > DEPTH_MAX {
            return Err(io::Error::other(format!("more than {DEPTH_MAX} directories deep")));
        }
        File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path).map(Self)
    }

    /// Opens a directory below this one without following symbolic links, only to access its entries. Fails if the path is
    /// longer than the kernel allows.
    pub fn descend(&self, names: &[impl AsRef<[u8]>]) -> io::Result<Self> {
        let mut path = PathBuf::from(".");
        path.extend(names.iter().map(|name| OsStr::from_bytes(name.as_ref())));
        let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC);
        Ok(Self(openat2(&self.0, &path, how.resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS))?.into()))
    }

    /// Returns a path to the entry `name`, which is valid while this directory is open. Rejects names that would escape the
    /// directory.
    pub fn entry_path(&self, name: &[u8]) -> io::Result<PathBuf> {
        if matches!(name, b"" | b"." | b"..") || name.contains(&b'/') {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a name leads out of its directory"));
        }
        Ok(proc_fd_path(&self.0).join(OsStr::from_bytes(name)))
    }

    /// Lists the entries in order of name. Their paths are valid while this directory is open. Reading their metadata is faster
    /// than by path, because it resolves only one name.
    pub fn entries(&self) -> io::Result<Vec<(FileName, DirEntry)>> {
        let named = fs::read_dir(proc_fd_path(&self.0))?.map(|entry| entry.map(|entry| (entry.file_name().into_vec(), entry)));
        let mut entries = named.collect::<io::Result<Vec<_>>>()?;
        entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        // A name that is created again during the listing may appear twice.
        entries.dedup_by(|one, other| one.0 == other.0);
        Ok(entries)
    }

    pub fn names(&self) -> io::Result<BTreeSet<FileName>> {
        fs::read_dir(proc_fd_path(&self.0))?.map(|entry| Ok(entry?.file_name().into_vec())).collect()
    }
}

/// Reads the metadata of listed entries, which is most of the work on an unchanged tree. A long list is read on two threads.
pub fn stat_all(entries: &[(FileName, DirEntry)]) -> Vec<io::Result<Metadata>> {
    let stat = |part: &[(FileName, DirEntry)]| part.iter().map(|(_, entry)| entry.metadata()).collect::<Vec<_>>();
    if entries.len() < PARALLEL_ENTRIES_MIN {
        return stat(entries);
    }
    let (first, second) = entries.split_at(entries.len() / 2);
    thread::scope(|scope| {
        let helper = thread::Builder::new().spawn_scoped(scope, || stat(second));
        let mut all = stat(first);
        all.extend(helper.ok().and_then(|helper| helper.join().ok()).unwrap_or_else(|| stat(second)));
        all
    })
}

fn proc_fd_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Opens a regular file. The type is checked first, because opening a device can have side effects.
pub fn open_file(path: &Path, write: bool) -> io::Result<File> {
    let handle = File::options().read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW).open(path)?;
    if !handle.metadata()?.is_file() {
        return Err(io::Error::from_raw_os_error(libc::ENOENT));
    }
    File::options().read(true).write(write).open(proc_fd_path(&handle))
}

/// Whether another client of a network file system has removed or replaced the entry.
pub fn is_stale(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ESTALE)
}

/// Converts the error to `None` if the entry was removed, or replaced by one of another type, after it was listed.
pub fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_stale(&error) => Ok(None),
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR | libc::ELOOP)) => Ok(None),
        other => other.map(Some),
    }
}

/// Prefixes an error with a path. Only the first components of a deep path are shown.
pub fn error_with_path<'a>(path: impl IntoIterator<Item = &'a FileName>, error: &io::Error) -> io::Error {
    let mut names = path.into_iter().map(|name| OsStr::from_bytes(name));
    let mut path: PathBuf = names.by_ref().take(NAMES_SHOWN).collect();
    path.extend(names.next().map(|_| "…"));
    io::Error::new(error.kind(), format!("{path:?}: {error}"))
}

/// The metadata that is copied with an entry. Owners are numeric ids, and are not mapped.
#[derive(Serialize, Deserialize)]
pub struct Meta {
    /// The file type and permission bits (`st_mode`).
    pub mode: u32,
    owner: (u32, u32),
    modified: (i64, i64),
    attributes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Meta {
    pub fn read(path: &Path, stat: &Metadata) -> io::Result<Self> {
        let mut attributes = Vec::new();
        for name in attribute_names(path)? {
            attributes.extend(xattr::get(path, &name)?.map(|value| (name.into_vec(), value)));
        }
        Ok(Self { attributes, ..Self::without_attributes(stat) })
    }

    /// Returns the metadata of an entry that is known to have no extended attributes.
    pub fn without_attributes(stat: &Metadata) -> Self {
        Self {
            mode: stat.mode(),
            owner: (stat.uid(), stat.gid()),
            modified: (stat.mtime(), stat.mtime_nsec()),
            attributes: Vec::new(),
        }
    }

    pub const fn has_attributes(&self) -> bool {
        !self.attributes.is_empty()
    }

    /// Returns the metadata in a form for hashing, which does not depend on the order in which the file system lists attributes.
    pub fn canonical(&self) -> impl Serialize {
        (self.mode, self.owner, self.modified, self.attributes.iter().collect::<BTreeSet<_>>())
    }

    /// Whether restic would lose part of this metadata. restic stores times as 64-bit nanoseconds, and attribute names as UTF-8.
    pub fn is_unusual(&self) -> bool {
        self.modified.0.unsigned_abs() >= i64::MAX.unsigned_abs() / 1_000_000_000
            || self.attributes.iter().any(|(name, _)| str::from_utf8(name).is_err())
    }

    /// Applies the metadata to the entry at `path`. The owner is set first, because changing it clears capabilities and the
    /// set-user-ID bit.
    pub fn apply(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.owner.0), Some(self.owner.1))?;
        // Remove all existing attributes, including ACLs that a new entry has inherited from its directory.
        attribute_names(path)?.iter().try_for_each(|name| xattr::remove(path, name))?;
        for (name, value) in &self.attributes {
            let name = OsStr::from_bytes(name);
            let refused = |error: io::Error| io::Error::new(error.kind(), format!("cannot set attribute {name:?}: {error}"));
            xattr::set(path, name, value).map_err(refused)?;
        }
        if !fs::symlink_metadata(path)?.is_symlink() {
            fs::set_permissions(path, Permissions::from_mode(self.mode & 0o7777))?;
        }
        let modified = TimeSpec::new(self.modified.0, self.modified.1);
        Ok(utimensat(AT_FDCWD, path, &TimeSpec::UTIME_OMIT, &modified, UtimensatFlags::NoFollowSymlink)?)
    }
}

fn attribute_names(path: &Path) -> io::Result<Vec<OsString>> {
    match xattr::list(path) {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(Vec::new()),
        names => Ok(names?.filter(|name| is_portable(name.as_bytes())).collect()),
    }
}

/// Whether an extended attribute can be copied to another machine. Security labels, XFS's aliases for ACLs, and overlayfs's
/// references to lower inodes cannot.
fn is_portable(name: &[u8]) -> bool {
    const PORTABLE_PREFIXES: [&str; 4] = ["user.", "trusted.", "system.posix_acl_", "security.capability"];
    match name.strip_prefix(b"trusted.overlay.") {
        Some(mark) => !matches!(mark, b"origin" | b"impure" | b"uuid" | b"nlink" | b"upper"),
        None => PORTABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix.as_bytes())) && !name.starts_with(b"trusted.SGI_"),
    }
}
