//! A sync session whose source and target are on the same machine. Files are copied as reflinks if the file system supports them.

use crate::{
    Receiver, Sender, Trees,
    entry::{Directory, Meta, stat_all, unless_gone},
    index::Records,
    inventory::{Content, Entries, Node, Stamp, Summary},
    snapshot::{self, EarlierSnapshot},
};
use std::{
    collections::HashMap,
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The label of the session's only tree.
pub(crate) const LABEL: &str = ".";

/// An incremental copy of one local tree to another. It cannot be used again after an error.
pub struct LocalCopy {
    from: PathBuf,
    pub(crate) to: PathBuf,
    is_snapshot: bool,
    pub(crate) sender: Sender,
    pub(crate) receiver: Receiver,
}

impl LocalCopy {
    /// Starts a session by listing the files that the target already has.
    pub fn new(from: &Path, to: &Path) -> io::Result<Self> {
        Self::with_records(from, to, Records::new())
    }

    /// Like [`Self::new`], but skips the entries that `records` show to be unchanged on both sides.
    pub(crate) fn with_records(from: &Path, to: &Path, records: Records) -> io::Result<Self> {
        let tree = |path: &Path| Trees::from([(LABEL.to_owned(), path.to_owned())]);
        let receiver = Receiver::without_inventory(tree(to))?;
        let (mut lister, mut known) = (Lister { records, links: HashMap::new(), serial: 0 }, Entries::new());
        if let Some(stat) = unless_gone(fs::symlink_metadata(to))? {
            known.insert(LABEL.into(), lister.list(&|| to.to_owned(), &stat, 0)?);
        }
        let sender = Sender::with_inventory(tree(from), known, lister.serial);
        Ok(Self { from: from.to_owned(), to: to.to_owned(), is_snapshot: false, sender, receiver })
    }

    /// Declares that the target is a new snapshot, which takes unchanged files from an `earlier` one as hard links. Nothing may
    /// write to either after this session. [`Self::flush`] writes a file beside the target, which must stay beside it to be of use.
    pub fn mark_as_snapshot(&mut self, earlier: Option<&Path>) {
        self.is_snapshot = true;
        self.receiver.earlier = earlier.and_then(|earlier| EarlierSnapshot::open(&self.from, earlier).ok());
    }

    /// See [`Sender::mark_source_as_received`].
    pub const fn mark_source_as_received(&mut self) {
        self.sender.mark_source_as_received();
    }

    /// Copies everything that has changed since the previous call. A missing source is an error, and leaves the target unchanged.
    pub fn round(&mut self) -> io::Result<()> {
        self.from.metadata()?;
        self.sender.walk(&mut self.receiver, false)
    }

    /// Waits until everything that [`Self::round`] has copied is on disk.
    pub fn flush(&mut self) -> io::Result<()> {
        self.receiver.flush()?;
        if let Some(top) = self.sender.known(LABEL).filter(|_| self.is_snapshot) {
            // Without receipts, the next snapshot copies every file.
            let _ = snapshot::write_receipts(&self.from, &self.to, top);
        }
        Ok(())
    }
}

/// Fills in [`Summary::plain`] for a regular file.
fn with_metadata(summary: Summary, stat: &Metadata) -> Summary {
    let meta = Meta::without_attributes(stat);
    let is_plain = !summary.has_attributes && !meta.is_unusual() && stat.nlink() == 1 && stat.blocks() * 512 >= stat.len();
    Summary { plain: is_plain.then(|| Box::new((Stamp::from_metadata(stat), meta))), ..summary }
}

/// Builds the inventory of a local target without reading its files.
struct Lister {
    records: Records,
    /// The serial number of each inode that has several hard links.
    links: HashMap<(u64, u64), u64>,
    serial: u64,
}

impl Lister {
    fn list(&mut self, path: &dyn Fn() -> PathBuf, stat: &Metadata, depth: usize) -> io::Result<Node> {
        self.serial += 1;
        let is_linked = !stat.is_dir() && stat.nlink() > 1;
        let serial = if is_linked { *self.links.entry((stat.dev(), stat.ino())).or_insert(self.serial) } else { self.serial };
        if serial != self.serial {
            return Ok(Node { stamp: None, serial, content: Content::Link(None) });
        }
        let (stamp, summary) =
            self.records.remove(&Stamp::from_metadata(stat)).map(|record| (record.source, record.summary)).unzip();
        let content = match stat.file_type() {
            kind if kind.is_dir() => Content::Directory(self.list_directory(&path(), depth)?),
            kind if kind.is_file() => Content::Unread(summary.map(|summary| with_metadata(summary, stat))),
            _ => Content::Other,
        };
        Ok(Node { stamp, serial, content })
    }

    fn list_directory(&mut self, path: &Path, depth: usize) -> io::Result<Entries> {
        let (directory, mut nodes) = (Directory::open(path, depth)?, Vec::new());
        let listed = directory.entries()?;
        for (stat, (name, entry)) in stat_all(&listed).into_iter().zip(listed) {
            if let Some(stat) = unless_gone(stat)? {
                nodes.push((name, self.list(&|| entry.path(), &stat, depth + 1)?));
            }
        }
        Ok(nodes.into_iter().collect())
    }
}
