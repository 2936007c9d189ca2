//! The receiving side of a sync session. It applies changes to trees that no other process may use during the session.

use crate::{
    Trees,
    blocks::{self, BLOCK, Hashes, ZEROS},
    entry::{Directory, FileName, Meta, error_with_path, open_file, unless_gone},
    frame::{self, Change, Frame, Signal, unexpected},
    inventory,
    sink::Sink,
    snapshot::EarlierSnapshot,
};
use nix::sys::{
    stat::{Mode, SFlag, mknod},
    statvfs::fstatvfs,
};
use std::{
    ffi::OsStr,
    fs::{self, File, Metadata},
    io::{self, Read, Write},
    os::fd::AsRawFd as _,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{DirBuilderExt as _, symlink},
    },
    path::{Path, PathBuf},
};

/// Up to this many changed entries are flushed individually. Beyond that the whole file system is flushed, which also waits for
/// other programs' writes.
const MAX_FILES_TO_FSYNC: usize = 64;
/// A copy leaves one twentieth of the disk free for other programs, but no more than [`RESERVE_MAX`] bytes.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_MAX: u64 = 2 << 30;

/// The receiving side of a sync session. It cannot be used again after an error.
pub struct Receiver {
    trees: Trees,
    /// The directories that were entered, outermost first.
    directories: Vec<(FileName, Directory)>,
    /// The open file and its size.
    file: Option<(FileName, File, u64)>,
    /// The entries changed since the last flush, to be flushed individually. `None` means that the whole file system must be
    /// flushed.
    changed: Option<Vec<File>>,
    pub(crate) earlier: Option<EarlierSnapshot>,
}

impl Receiver {
    /// Creates the parent directories of the trees, and writes the list of the files already in the trees to `to`.
    pub fn new(trees: Trees, to: &mut dyn Write) -> io::Result<Self> {
        let receiver = Self::without_inventory(trees)?;
        inventory::write(&receiver.trees, to).map(|()| receiver)
    }

    pub(crate) fn without_inventory(trees: Trees) -> io::Result<Self> {
        let mut parents = trees.values().filter_map(|path| path.parent());
        parents.try_for_each(|parent| fs::DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
        Ok(Self { trees, directories: Vec::new(), file: None, changed: None, earlier: None })
    }

    /// Applies one round of changes from the sender and flushes it to disk. Returns whether it was the session's last round.
    pub fn round(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        loop {
            let applied = match frame::read(from)? {
                Frame::Message(change) => self.apply(change),
                Frame::Data(number, content) => self.write_block(number, &content),
                Frame::Signal(Signal::Progress { .. }) => Ok(()),
                Frame::Signal(Signal::End { last }) => return self.flush().map(|()| last),
                Frame::Signal(_) => Err(unexpected()),
            };
            let path = self.directories.iter().map(|(name, _)| name).chain(self.file.iter().map(|(name, ..)| name));
            applied.map_err(|error| error_with_path(path, &error))?;
        }
    }

    fn apply(&mut self, change: Change) -> io::Result<()> {
        match change {
            Change::Enter(name) => self.enter(name),
            Change::Leave(meta) => {
                let (name, directory) = self.directories.pop().ok_or_else(unexpected)?;
                self.finish(&name, directory.0, &meta)
            }
            Change::Remove(name) => remove(&self.entry_path(&name)?),
            Change::Open { name, size } => self.open(name, size),
            Change::Clear(number) => self.write_block(number, &ZEROS),
            Change::Close(meta) => {
                let (name, file, _) = self.file.take().ok_or_else(unexpected)?;
                self.finish(&name, file, &meta)
            }
            Change::Symlink { name, to, meta } => {
                symlink(OsStr::from_bytes(&to), self.entry_path(&name)?)?;
                meta.apply(&self.entry_path(&name)?)
            }
            Change::Special { name, device, meta } => {
                mknod(&self.entry_path(&name)?, SFlag::from_bits_truncate(meta.mode & libc::S_IFMT), Mode::empty(), device)?;
                meta.apply(&self.entry_path(&name)?)
            }
            Change::Link { name, to } => self.link(&name, &to),
        }
    }

    fn entry_path(&self, name: &[u8]) -> io::Result<PathBuf> {
        self.directories.last().map_or_else(|| self.tree_path(name), |(_, directory)| directory.entry_path(name))
    }

    fn tree_path(&self, label: &[u8]) -> io::Result<PathBuf> {
        str::from_utf8(label).ok().and_then(|label| self.trees.get(label)).cloned().ok_or_else(unexpected)
    }

    fn enter(&mut self, name: FileName) -> io::Result<()> {
        let path = self.entry_path(&name)?;
        match fs::DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            other => other?,
        }
        self.directories.push((name, Directory::open(&path, self.directories.len())?));
        Ok(())
    }

    fn open(&mut self, name: FileName, size: u64) -> io::Result<()> {
        let path = self.entry_path(&name)?;
        let file = unless_gone(open_file(&path, true))?.map_or_else(|| File::create_new(&path), Ok)?;
        file.set_len(size)?;
        self.file = Some((name, file, size));
        Ok(())
    }

    fn write_block(&self, number: u64, content: &[u8]) -> io::Result<()> {
        let (_, file, size) = self.file.as_ref().ok_or_else(unexpected)?;
        let offset = number.checked_mul(BLOCK).filter(|offset| offset < size).ok_or_else(unexpected)?;
        check_free_space(file)?;
        blocks::write(file, offset, &content[..content.len().min(BLOCK.min(size - offset) as usize)])
    }

    fn link(&self, name: &[u8], to: &[FileName]) -> io::Result<()> {
        let [label, between @ .., first] = to else { return Err(unexpected()) };
        let top = Directory::open(&self.tree_path(label)?, 0)?;
        let parent = between.iter().try_fold(top, |directory, name| Directory::open(&directory.entry_path(name)?, 0))?;
        fs::hard_link(parent.entry_path(first)?, self.entry_path(name)?)
    }

    fn finish(&mut self, name: &FileName, file: File, meta: &Meta) -> io::Result<()> {
        meta.apply(&self.entry_path(name)?).map_err(|error| error_with_path([name], &error))?;
        match &mut self.changed {
            Some(changed) if changed.len() < MAX_FILES_TO_FSYNC => changed.push(file),
            _ => self.changed = None,
        }
        Ok(())
    }

    /// Declares that the next flush needs to cover only the entries that change from now on.
    pub(crate) fn assume_flushed(&mut self) {
        self.changed = Some(Vec::new());
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let mut parents = self.trees.values().filter_map(|path| path.parent()).map(File::open);
        match self.changed.replace(Vec::new()) {
            Some(changed) => changed.into_iter().map(Ok).chain(parents).try_for_each(|file| file?.sync_all()),
            None => parents.try_for_each(|parent| Ok(nix::unistd::syncfs(parent?)?)),
        }
    }
}

impl Sink for Receiver {
    fn change(&mut self, change: Change) -> io::Result<()> {
        self.apply(change)
    }

    fn data(&mut self, number: u64, content: &[u8]) -> io::Result<()> {
        self.write_block(number, content)
    }

    fn hashes(&mut self) -> io::Result<Hashes> {
        let (_, file, size) = self.file.as_ref().ok_or_else(unexpected)?;
        Ok(blocks::hash_all(file, *size)?.into_iter().collect())
    }

    fn share(&mut self, path: &[FileName], source: &Metadata) -> bool {
        self.earlier.as_mut().zip(self.directories.last()).and_then(|(earlier, (_, to))| earlier.link(path, source, to)).is_some()
    }

    fn reflink(&mut self, source: &File) -> io::Result<bool> {
        let (_, file, _) = self.file.as_ref().ok_or_else(unexpected)?;
        // SAFETY: both descriptors are open, and the call takes no pointers.
        if unsafe { libc::ioctl(file.as_raw_fd(), libc::FICLONE, source.as_raw_fd()) } == 0 {
            return Ok(true);
        }
        let error = io::Error::last_os_error();
        // These errors mean that a reflink is not possible here. The file is unchanged.
        if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EXDEV | libc::EINVAL | libc::ENOTTY)) {
            Ok(false)
        } else {
            Err(error)
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

pub fn check_free_space(file: &File) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    let reserve = (disk.blocks() * disk.fragment_size() / RESERVE_DIVISOR).min(RESERVE_MAX);
    if disk.blocks_available() * disk.fragment_size() < reserve {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
    }
    Ok(())
}
