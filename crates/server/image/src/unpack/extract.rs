//! Extracts a layer's tar archive inside the confined process.

use super::{
    Failure, Summary,
    directories::{Directories, entry_error, kind, os_str, remove, stat_entry},
};
use crate::{
    format::name::{self, Role},
    tarball::{Entry, Kind, TarError, Time, Walker},
};
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat},
    sys::{
        stat::{FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, mkdirat, mknodat, utimensat},
        time::TimeSpec,
    },
    unistd::{Gid, Uid, fchownat, linkat, symlinkat},
};
use std::{
    collections::BTreeSet,
    ffi::CString,
    fs::File,
    io::{self, Read, Seek as _, SeekFrom, Write as _},
    os::fd::BorrowedFd,
};

/// The maximum number of entries in one layer. A whole distribution has about 500,000.
const MAX_ENTRIES: u64 = 2_000_000;
/// The paths of init programs. An image whose layer has any of them is for a system container.
const INIT_PATHS: [&[u8]; 5] = [b"sbin/init", b"usr/sbin/init", b"bin/init", b"lib/systemd/systemd", b"usr/lib/systemd/systemd"];
/// Multi-call binaries. They always provide an `init` link, so such a link alone does not indicate a system container image.
const MULTI_CALL_BINARIES: [&[u8]; 2] = [b"busybox", b"toybox"];
/// Files that BusyBox-style init would start: OpenRC, or BusyBox's default script. Such an init counts as an init system only if
/// the layer also has one of these.
const INIT_SCRIPTS: [&[u8]; 3] = [b"sbin/openrc", b"usr/sbin/openrc", b"etc/init.d/rcS"];
/// The character devices that the runtime gives every container (OCI runtime specification, "Default Devices", plus the console).
/// These are skipped if an archive lists them. Any other device is rejected.
const STANDARD_DEVICES: [(&[u8], (u32, u32)); 8] = [
    (b"dev/null", (1, 3)),
    (b"dev/zero", (1, 5)),
    (b"dev/full", (1, 7)),
    (b"dev/random", (1, 8)),
    (b"dev/urandom", (1, 9)),
    (b"dev/tty", (5, 0)),
    (b"dev/console", (5, 1)),
    (b"dev/ptmx", (5, 2)),
];

struct Extraction {
    dirs: Directories,
    /// The number of bytes that may still be unpacked.
    remaining_bytes: u64,
    summary: Summary,
    /// Whether init is a link to a multi-call binary, and whether one of [`INIT_SCRIPTS`] exists.
    applet: (bool, bool),
    opaque: BTreeSet<Vec<u8>>,
    /// Directory timestamps and extended attributes, which are set last. Creating children would change the timestamps, and
    /// children would inherit the attributes.
    deferred: Vec<DeferredMetadata>,
    buffer: Vec<u8>,
}

/// The metadata of a directory that is set after all entries are extracted.
struct DeferredMetadata {
    path: Vec<u8>,
    mtime: Time,
    xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl DeferredMetadata {
    fn new(path: &[u8], entry: &Entry) -> Self {
        Self { path: path.to_vec(), mtime: entry.mtime, xattrs: entry.xattrs.clone() }
    }
}

/// Unpacks the archive into the process's root directory. `limit` bounds the total size of all files, including holes.
pub fn extract(input: impl Read, limit: u64) -> Result<Summary, Failure> {
    let mut walker = Walker::new(input);
    let mut work = Extraction {
        dirs: Directories::new()?,
        remaining_bytes: limit,
        summary: Summary::default(),
        applet: (false, false),
        opaque: BTreeSet::new(),
        deferred: Vec::new(),
        buffer: vec![0; 256 << 10],
    };
    while let Some(entry) = walker.advance()? {
        work.summary.entries += 1;
        if work.summary.entries > MAX_ENTRIES {
            return Err(Failure::Refused(format!("the archive has more than {MAX_ENTRIES} entries")));
        }
        work.extract_entry(&entry, &mut walker)?;
    }
    work.summary.marked_end = walker.has_end_marker();
    // Discard the bytes after the end marker. They matter only for the digest, which the parent computes.
    io::copy(&mut walker.into_inner(), &mut io::sink()).map_err(|e| Failure::Archive(TarError::Read(e)))?;
    work.finish()
}

impl Extraction {
    fn extract_entry(&mut self, entry: &Entry, data: &mut impl Read) -> Result<(), Failure> {
        let path = name::clean(&entry.path).map_err(Failure::Refused)?;
        let (dir, last) = name::split(&path);
        if path.is_empty() {
            return self.extract_root(entry);
        }
        match name::role(last).map_err(Failure::Refused)? {
            Role::Ordinary => {}
            Role::Bookkeeping => return Ok(()),
            Role::Opaque => {
                self.dirs.directory(dir)?;
                self.opaque.insert(dir.to_vec());
                return Ok(());
            }
            Role::Whiteout(hidden) => return self.create_whiteout(dir, hidden),
        }
        if matches!(entry.kind, Kind::Character | Kind::Block) {
            return self.extract_device(entry, &path);
        }
        self.remove_existing(entry, &path)?;
        self.create_entry(entry, &path, data)?;
        self.detect_init(&path, entry);
        Ok(())
    }

    fn extract_root(&mut self, entry: &Entry) -> Result<(), Failure> {
        if entry.kind != Kind::Directory {
            return Err(Failure::Refused("the archive's root is not a directory".to_owned()));
        }
        set_metadata(self.dirs.root(), b".", entry)?;
        self.deferred.push(DeferredMetadata::new(b"", entry));
        Ok(())
    }

    /// Creates a whiteout that hides a file of lower layers. An entry of this layer with the same name is preserved, because
    /// whiteouts apply only to lower layers (OCI image specification, layer).
    fn create_whiteout(&mut self, dir: &[u8], hidden: &[u8]) -> Result<(), Failure> {
        let parent = self.dirs.directory(dir)?;
        match stat_entry(parent, hidden)? {
            None => {
                let device = nix::sys::stat::makedev(0, 0);
                mknodat(parent, os_str(hidden), SFlag::S_IFCHR, Mode::empty(), device).map_err(entry_error("hide", hidden))
            }
            Some(stat) if kind(&stat) == SFlag::S_IFDIR => {
                self.opaque.insert(join(dir, hidden));
                Ok(())
            }
            Some(_) => Ok(()),
        }
    }

    fn extract_device(&mut self, entry: &Entry, path: &[u8]) -> Result<(), Failure> {
        if entry.kind == Kind::Character
            && STANDARD_DEVICES.iter().any(|(known, device)| *known == path && *device == entry.device)
        {
            return Ok(());
        }
        if entry.kind == Kind::Character && entry.device == (0, 0) {
            let (dir, last) = name::split(path);
            return self.create_whiteout(dir, last);
        }
        let (major, minor) = entry.device;
        let shown = path.escape_ascii();
        Err(Failure::Refused(format!(
            "the archive holds the device node {shown} ({major}, {minor}): images may not contain devices"
        )))
    }

    /// Removes an earlier entry or whiteout at the same path. An existing directory is preserved if the new entry is also a
    /// directory.
    fn remove_existing(&mut self, entry: &Entry, path: &[u8]) -> Result<(), Failure> {
        let (dir, last) = name::split(path);
        let parent = self.dirs.directory(dir)?;
        let Some(stat) = stat_entry(parent, last)? else { return Ok(()) };
        let was = kind(&stat);
        if was == SFlag::S_IFDIR && entry.kind == Kind::Directory {
            return Ok(());
        }
        remove(parent, last)?;
        self.dirs.invalidate_cache();
        if was == SFlag::S_IFCHR && entry.kind == Kind::Directory {
            self.opaque.insert(path.to_vec());
        }
        Ok(())
    }

    fn create_entry(&mut self, entry: &Entry, path: &[u8], data: &mut impl Read) -> Result<(), Failure> {
        let (dir, last) = name::split(path);
        match entry.kind {
            Kind::File => return self.create_file(entry, path, data),
            Kind::Hardlink => return self.create_hard_link(entry, path),
            Kind::Directory => {
                let parent = self.dirs.directory(dir)?;
                match mkdirat(parent, os_str(last), Mode::from_bits_truncate(0o700)) {
                    Ok(()) | Err(nix::Error::EEXIST) => {}
                    Err(e) => return Err(entry_error("make directory", path)(e)),
                }
                self.deferred.push(DeferredMetadata::new(path, entry));
            }
            Kind::Symlink => {
                if entry.link.is_empty() || entry.link.contains(&0) {
                    return Err(Failure::Refused(format!("the symbolic link {} has no usable target", path.escape_ascii())));
                }
                let parent = self.dirs.directory(dir)?;
                symlinkat(os_str(&entry.link), parent, os_str(last)).map_err(entry_error("make symbolic link", path))?;
            }
            Kind::Fifo | Kind::Character | Kind::Block => {
                let parent = self.dirs.directory(dir)?;
                mknodat(parent, os_str(last), SFlag::S_IFIFO, Mode::from_bits_truncate(0o600), 0)
                    .map_err(entry_error("make pipe", path))?;
            }
        }
        let parent = self.dirs.directory(dir)?;
        set_metadata(parent, last, entry)?;
        if entry.kind == Kind::Directory { Ok(()) } else { set_time(parent, last, entry.mtime) }
    }

    fn create_file(&mut self, entry: &Entry, path: &[u8], data: &mut impl Read) -> Result<(), Failure> {
        let shown = path.escape_ascii();
        let left = self.remaining_bytes.checked_sub(entry.size);
        self.remaining_bytes = left.ok_or_else(|| Failure::Limit(shown.to_string()))?;
        let (dir, last) = name::split(path);
        let mut buffer = std::mem::take(&mut self.buffer);
        let parent = self.dirs.directory(dir)?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let opened =
            openat(parent, os_str(last), flags, Mode::from_bits_truncate(0o600)).map_err(entry_error("make file", path))?;
        write_contents(&mut File::from(opened), entry, data, &mut buffer)?;
        set_metadata(parent, last, entry)?;
        set_time(parent, last, entry.mtime)?;
        self.buffer = buffer;
        Ok(())
    }

    fn create_hard_link(&mut self, entry: &Entry, path: &[u8]) -> Result<(), Failure> {
        let target = name::clean(&entry.link).map_err(Failure::Refused)?;
        let (target_dir, target_last) = name::split(&target);
        let from = self.dirs.directory(target_dir)?;
        let is_file =
            stat_entry(from, target_last)?.is_some_and(|s| matches!(kind(&s), SFlag::S_IFREG | SFlag::S_IFLNK | SFlag::S_IFIFO));
        if target.is_empty() || !is_file {
            let (shown, to) = (path.escape_ascii(), target.escape_ascii());
            return Err(Failure::Refused(format!("the hard link {shown} leads to {to}, which is not a file in the archive")));
        }
        let from = from.try_clone_to_owned().map_err(|source| Failure::Call { what: "link".to_owned(), source })?;
        let (dir, last) = name::split(path);
        let parent = self.dirs.directory(dir)?;
        linkat(&from, os_str(target_last), parent, os_str(last), AtFlags::empty()).map_err(entry_error("make hard link", path))
    }

    fn detect_init(&mut self, path: &[u8], entry: &Entry) {
        if !matches!(entry.kind, Kind::File | Kind::Symlink | Kind::Hardlink) {
            return;
        }
        self.applet.1 |= INIT_SCRIPTS.contains(&path);
        if INIT_PATHS.contains(&path) {
            let applet = entry.kind != Kind::File && MULTI_CALL_BINARIES.contains(&name::split(&entry.link).1);
            if applet { self.applet.0 = true } else { self.summary.init = true }
        }
    }

    fn finish(mut self) -> Result<Summary, Failure> {
        self.summary.init |= self.applet == (true, true);
        while let Some(DeferredMetadata { path, mtime, xattrs }) = self.deferred.pop() {
            let (dir, last) = name::split(&path);
            let last = if path.is_empty() { b"." } else { last };
            // A later entry may have replaced this directory or one of its parents.
            let Some(parent) = self.dirs.existing(dir) else { continue };
            if stat_entry(parent, last)?.is_some_and(|s| kind(&s) == SFlag::S_IFDIR) {
                set_attributes(parent, last, &xattrs)?;
                set_time(parent, last, mtime)?;
            }
        }
        self.summary.opaque = self.opaque.iter().map(hex::encode).collect();
        Ok(self.summary)
    }
}

fn join(dir: &[u8], last: &[u8]) -> Vec<u8> {
    if dir.is_empty() { last.to_vec() } else { [dir, b"/", last].concat() }
}

fn write_contents(file: &mut File, entry: &Entry, data: &mut impl Read, buffer: &mut [u8]) -> Result<(), Failure> {
    let call = |source| Failure::Call { what: format!("write {}", entry.path.escape_ascii()), source };
    if entry.pieces.is_empty() && entry.size == entry.stored {
        return copy(file, entry, data, buffer);
    }
    for (offset, length) in &entry.pieces {
        file.seek(SeekFrom::Start(*offset)).map_err(call)?;
        copy(file, entry, &mut data.take(*length), buffer)?;
    }
    file.set_len(entry.size).map_err(call)
}

fn copy(file: &mut File, entry: &Entry, data: &mut impl Read, buffer: &mut [u8]) -> Result<(), Failure> {
    loop {
        let n = match data.read(buffer) {
            Ok(0) => return Ok(()),
            Ok(n) => n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(Failure::Refused(format!("archive is truncated: it ends within {}", entry.path.escape_ascii())));
            }
            Err(e) => return Err(Failure::Archive(TarError::Read(e))),
        };
        let piece = buffer.get(..n).unwrap_or_default();
        file.write_all(piece).map_err(|source| Failure::Call { what: format!("write {}", entry.path.escape_ascii()), source })?;
    }
}

/// Sets the owner, then the mode, then the extended attributes. The order matters, because changing the owner clears set-id bits
/// and file capabilities.
fn set_metadata(dir: BorrowedFd<'_>, name: &[u8], entry: &Entry) -> Result<(), Failure> {
    let id = |id: u64| {
        let bad =
            || Failure::Refused(format!("{} belongs to {id}, which is not a valid user or group id", entry.path.escape_ascii()));
        u32::try_from(id).ok().filter(|id| *id != u32::MAX).ok_or_else(bad)
    };
    let (uid, gid) = (Uid::from_raw(id(entry.uid)?), Gid::from_raw(id(entry.gid)?));
    let flags = AtFlags::AT_SYMLINK_NOFOLLOW;
    fchownat(dir, os_str(name), Some(uid), Some(gid), flags).map_err(entry_error("set the owner of", &entry.path))?;
    if entry.kind == Kind::Symlink {
        return Ok(());
    }
    let mode = Mode::from_bits_truncate(entry.mode);
    fchmodat(dir, os_str(name), mode, FchmodatFlags::FollowSymlink).map_err(entry_error("set the mode of", &entry.path))?;
    if entry.kind == Kind::File { set_attributes(dir, name, &entry.xattrs) } else { Ok(()) }
}

/// Sets extended attributes. Those that the file system does not support are skipped.
fn set_attributes(dir: BorrowedFd<'_>, name: &[u8], xattrs: &[(Vec<u8>, Vec<u8>)]) -> Result<(), Failure> {
    use std::os::fd::AsRawFd as _;
    if xattrs.is_empty() {
        return Ok(());
    }
    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    let file = openat(dir, os_str(name), flags, Mode::empty()).map_err(entry_error("open", name))?;
    for (key, value) in xattrs {
        let bad = || Failure::Refused(format!("{} has an attribute with a zero byte in its name", name.escape_ascii()));
        let key = CString::new(key.as_slice()).map_err(|_| bad())?;
        // SAFETY: `key` and `value` outlive the call, and the length is that of `value`.
        let done = unsafe { libc::fsetxattr(file.as_raw_fd(), key.as_ptr(), value.as_ptr().cast(), value.len(), 0) };
        match Errno::result(done) {
            Ok(_) | Err(Errno::ENOTSUP) => {}
            Err(error) => return Err(entry_error("set the attributes of", name)(error)),
        }
    }
    Ok(())
}

fn set_time(dir: BorrowedFd<'_>, name: &[u8], time: Time) -> Result<(), Failure> {
    let time = TimeSpec::from(time);
    utimensat(dir, os_str(name), &time, &time, UtimensatFlags::NoFollowSymlink).map_err(entry_error("set the time of", name))
}
