//! The inventory of the receiver's files. The receiver lists them when a session starts, and the sender then updates its copy of
//! the list as it sends changes.

use crate::{
    Trees,
    blocks::{self, Hashes},
    entry::{Directory, FileName, Meta, open_file, unless_gone},
    frame::{self, Frame, Signal},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashSet},
    fs::{self, Metadata},
    io::{self, Read, Write},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

pub type Entries = BTreeMap<FileName, Node>;

/// A file or directory that the receiver has.
pub struct Node {
    /// The fingerprint of the source entry when this entry was last known to equal it, if any.
    pub stamp: Option<Stamp>,
    /// Identifies the receiver's inode. Hard links share it.
    pub serial: u64,
    pub content: Content,
}

pub enum Content {
    Directory(Entries),
    /// A regular file with its block hashes. Only one hard link of an inode is a `File`, so writing to it never changes another
    /// `File`.
    File(Hashes),
    /// Like `File`, but in a local target, and neither read nor written in this session. An index may have supplied its summary.
    Unread(Option<Summary>),
    /// An additional hard link to an inode, with the fingerprint of its first link. That fingerprint counts only while nothing in
    /// the tree has changed, because another file can take the place of the first link and overwrite the shared inode.
    Link(Option<Stamp>),
    /// Any other entry. The whole entry is replaced when it changes.
    Other,
}

/// What a manifest needs to know about a file besides the result of `stat`.
#[derive(Default)]
pub struct Summary {
    pub has_attributes: bool,
    /// The number and hash of each non-zero block.
    pub blocks: Box<[(u64, blocks::Hash)]>,
    /// The fingerprint and metadata of the copy, if it is a regular file without holes, attributes or other hard links. The
    /// manifest then needs no `stat` either. An index does not store this.
    pub plain: Option<Box<(Stamp, Meta)>>,
}

/// A fingerprint that changes whenever an entry does. It uses the change time (ctime), which programs cannot set, unlike the
/// modification time.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// The inode number. The device number is omitted, because it differs in each btrfs snapshot.
    pub inode: u64,
    pub size: u64,
    pub changed: (i64, i64),
}

impl Stamp {
    pub fn from_metadata(stat: &Metadata) -> Self {
        Self { inode: stat.ino(), size: stat.len(), changed: (stat.ctime(), stat.ctime_nsec()) }
    }

    pub const fn from_stat(stat: &libc::stat) -> Self {
        Self { inode: stat.st_ino, size: stat.st_size.cast_unsigned(), changed: (stat.st_ctime, stat.st_ctime_nsec) }
    }

    pub const fn numbers(self) -> [u64; 4] {
        [self.inode, self.size, self.changed.0.cast_unsigned(), self.changed.1.cast_unsigned()]
    }
}

#[derive(Serialize, Deserialize)]
pub enum Item {
    /// Starts a directory, whose entries follow.
    Enter,
    /// Ends the directory that the last unmatched `Enter` started, and gives its name.
    Directory(FileName),
    /// A regular file. The preceding data frames hold the hashes of its blocks.
    File(FileName),
    Other(FileName),
}

/// Writes the inventory of the receiver's trees to a stream.
pub fn write(trees: &Trees, to: &mut dyn Write) -> io::Result<()> {
    let mut lister = Lister { to, inodes: HashSet::new() };
    trees.iter().try_for_each(|(label, path)| lister.list(label.clone().into_bytes(), path, 0))?;
    Signal::End { last: false }.write(to)
}

struct Lister<'a> {
    to: &'a mut dyn Write,
    inodes: HashSet<(u64, u64)>,
}

impl Lister<'_> {
    fn list(&mut self, name: FileName, path: &Path, depth: usize) -> io::Result<()> {
        let Some(stat) = unless_gone(fs::symlink_metadata(path))? else { return Ok(()) };
        let item = if stat.is_dir() {
            frame::write_message(self.to, &Item::Enter)?;
            let directory = Directory::open(path, depth)?;
            directory.names()?.iter().try_for_each(|name| self.list(name.clone(), &directory.entry_path(name)?, depth + 1))?;
            Item::Directory(name)
        } else if stat.is_file() && (stat.nlink() == 1 || self.inodes.insert((stat.dev(), stat.ino()))) {
            let file = open_file(path, false)?;
            blocks::scan(&file, stat.len(), &Hashes::new(), |block| frame::write_data(self.to, block.number, &block.hash))?;
            Item::File(name)
        } else {
            Item::Other(name)
        };
        frame::write_message(self.to, &item)
    }
}

/// Reads the list of the receiver's files from a stream. Also returns the last serial number that was assigned to identify their
/// inodes.
pub fn read(from: &mut dyn Read) -> io::Result<(Entries, u64)> {
    let (mut above, mut entries, mut hashes, mut serial) = (Vec::new(), Entries::new(), Hashes::new(), 0);
    loop {
        let (name, content) = match frame::read(from)? {
            Frame::Signal(Signal::End { .. }) if above.is_empty() => return Ok((entries, serial)),
            Frame::Signal(_) => return Err(frame::unexpected()),
            Frame::Data(number, hash) => {
                hashes.insert(number, hash.try_into().map_err(|_| frame::unexpected())?);
                continue;
            }
            Frame::Message(Item::Enter) => {
                above.push(std::mem::take(&mut entries));
                continue;
            }
            Frame::Message(Item::Directory(name)) => {
                (name, Content::Directory(std::mem::replace(&mut entries, above.pop().ok_or_else(frame::unexpected)?)))
            }
            Frame::Message(Item::File(name)) => (name, Content::File(std::mem::take(&mut hashes))),
            Frame::Message(Item::Other(name)) => (name, Content::Other),
        };
        serial += 1;
        entries.insert(name, Node { stamp: None, serial, content });
    }
}
