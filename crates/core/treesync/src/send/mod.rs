//! The sending side: walks trees that may be in use, and sends what differs from the receiver's inventory.

mod scan;
mod stamps;

use crate::{
    Trees,
    blocks::{self, BLOCK, Hashes},
    entry::{Directory, FileName, Meta, error_with_path, is_stale, open_file, stat_all, unless_gone},
    frame::{Change, Signal},
    inventory::{self, Content, Entries, Node, Stamp},
    sink::Sink,
};
use scan::Candidates;
use std::{
    collections::HashMap,
    fs::{self, Metadata},
    io::{self, Read, Write},
    ops::ControlFlow,
    os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _},
    path::Path,
    time::Duration,
};

/// How often a file that is replaced while it is read is visited in one round.
const MAX_VISITS: u32 = 50;
/// How much longer each pause between those visits is. In sum they outlast the time for which a client caches a removed file.
const REVISIT_DELAY_STEP: Duration = Duration::from_millis(3);

/// The number of bytes compared between two progress signals.
const PROGRESS_INTERVAL_BYTES: u64 = 4 << 20;

/// The sending side of a sync session. It cannot be used again after an error.
pub struct Sender {
    trees: Trees,
    known: Entries,
    serial: u64,
    total: u64,
    as_of: Option<u64>,
    is_source_received: bool,
    /// Whether any round has met a file with several hard links.
    has_links: bool,
}

impl Sender {
    /// Starts a session: estimates the size of the trees, and reads the list of the files that the receiver already has.
    pub fn new(trees: Trees, from: &mut dyn Read) -> io::Result<Self> {
        let total =
            trees.values().filter_map(|path| estimate_size(&path.canonicalize().ok()?, &path.metadata().ok()?, 0).ok()).sum();
        let (known, serial) = inventory::read(from)?;
        Ok(Self { total, ..Self::with_inventory(trees, known, serial) })
    }

    /// Starts a session that reports no progress. `serial` is the highest serial number in `known`.
    pub(crate) const fn with_inventory(trees: Trees, known: Entries, serial: u64) -> Self {
        Self { trees, known, serial, total: 0, as_of: None, is_source_received: false, has_links: false }
    }

    /// Returns what the receiver has under a label.
    pub(crate) fn known(&self, label: &str) -> Option<&Node> {
        self.known.get(label.as_bytes())
    }

    /// Declares that the trees are a snapshot taken at this time, in milliseconds since the Unix epoch. A later snapshot may
    /// replace them between rounds.
    pub const fn set_snapshot_time(&mut self, taken: u64) {
        self.as_of = Some(taken);
    }

    /// Declares that only complete rounds of a [`crate::Receiver`] change the trees. A receiver sets the metadata of all
    /// directories above each change, so nothing below an unchanged directory needs a scan.
    pub const fn mark_source_as_received(&mut self) {
        self.is_source_received = true;
    }

    /// Sends one round of changes. `last` means that no round follows and that the caller has stopped all writers.
    pub fn round(&mut self, mut to: &mut dyn Write, last: bool) -> io::Result<()> {
        self.walk(&mut to, last)
    }

    pub(crate) fn walk(&mut self, to: &mut dyn Sink, last: bool) -> io::Result<()> {
        let (serial, total) = (&mut self.serial, self.total);
        let mut walk =
            Walk { to, last, as_of: self.as_of, path: Vec::new(), entered: 0, links: HashMap::new(), serial, done: 0, total };
        let skips_directories = self.is_source_received && !self.has_links;
        for (label, path) in &self.trees {
            // The root of a tree is chosen by the caller, and may be a symbolic link to another disk.
            let path = unless_gone(path.canonicalize())?.unwrap_or_else(|| path.clone());
            check_not_stale(&path)?;
            walk.visit_tree(label, &path, &mut self.known, skips_directories)?;
            self.has_links |= !walk.links.is_empty();
            // The other links of a file may be in a directory that was skipped.
            if skips_directories && !walk.links.is_empty() {
                walk.visit_tree(label, &path, &mut self.known, false)?;
            }
            check_not_stale(&path)?;
        }
        self.total = walk.done;
        to.signal(Signal::Progress { done: self.total, total: self.total })?;
        to.signal(Signal::End { last })
    }
}

/// Returns the size of a file in bytes, excluding its holes.
fn data_size(stat: &Metadata) -> u64 {
    stat.len().min(stat.blocks() * 512)
}

/// Estimates the size of a tree in bytes, for reporting progress.
fn estimate_size(path: &Path, stat: &Metadata, depth: usize) -> io::Result<u64> {
    if !stat.is_dir() {
        return Ok(data_size(stat) / stat.nlink().max(1));
    }
    let directory = Directory::open(path, depth)?;
    let listed = directory.entries()?;
    let entries = stat_all(&listed).into_iter().zip(&listed);
    Ok(entries.filter_map(|(stat, (_, entry))| estimate_size(&entry.path(), &stat.ok()?, depth + 1).ok()).sum())
}

/// The first path of a source inode that has several hard links, and the serial number and fingerprint of that entry.
type FirstLink = (Vec<FileName>, u64, Option<Stamp>);

/// The state of one pass over the source trees. In its methods, `old` is the receiver's version of an entry, and is taken when
/// that version is reused or removed. The methods return `None` for a source entry that has vanished.
struct Walk<'a> {
    to: &'a mut dyn Sink,
    last: bool,
    as_of: Option<u64>,
    /// The path of the entry being visited.
    path: Vec<FileName>,
    /// How many directories of `path` the receiver has entered. The receiver enters only those in which something changed.
    entered: usize,
    links: HashMap<(u64, u64), FirstLink>,
    serial: &'a mut u64,
    done: u64,
    total: u64,
}

impl Walk<'_> {
    fn visit_tree(&mut self, label: &str, path: &Path, known: &mut Entries, skips_directories: bool) -> io::Result<()> {
        let (candidates, unchanged_bytes) =
            known.get(label.as_bytes()).map_or((Some(Candidates::default()), 0), |top| scan::run(path, top, skips_directories));
        self.report_progress(self.done + unchanged_bytes)?;
        // Do not link across trees, because the receiver may have each tree on a different file system.
        self.links.clear();
        let Some(candidates) = candidates else { return Ok(()) };
        self.visit(label.into(), path, known, candidates).map_err(|error| error_with_path(&self.path, &error))
    }

    fn visit(&mut self, name: FileName, path: &Path, known: &mut Entries, below: Candidates) -> io::Result<()> {
        let mut old = known.remove(&name);
        self.path.push(name.clone());
        let node = match self.visit_unless_directory(path, &mut old)? {
            ControlFlow::Break(node) => node,
            ControlFlow::Continue(()) => self.visit_directory(path, &mut old, below)?,
        };
        self.remove(&mut old)?;
        self.path.pop();
        known.extend(node.map(|node| (name, node)));
        Ok(())
    }

    /// Visits the entry that has this path now, unless it is a directory. A file that is replaced while it is read is visited again,
    /// so that a program which saves by renaming never appears to have no file.
    ///
    /// It is not inlined, so that its variables take no stack while the directories below are visited.
    #[inline(never)]
    fn visit_unless_directory(&mut self, path: &Path, old: &mut Option<Node>) -> io::Result<ControlFlow<Option<Node>>> {
        for visit in 0..MAX_VISITS {
            let stat = match fs::symlink_metadata(path) {
                Err(error) if is_stale(&error) => continue,
                found => unless_gone(found)?,
            };
            match stat {
                Some(stat) if stat.is_dir() => return Ok(ControlFlow::Continue(())),
                Some(stat) => match self.visit_leaf(path, &stat, old)? {
                    None => std::thread::sleep(REVISIT_DELAY_STEP * visit),
                    node => return Ok(ControlFlow::Break(node)),
                },
                None => return Ok(ControlFlow::Break(None)),
            }
        }
        // The entries of a directory that another client has removed stay stale.
        let exists = unless_gone(fs::symlink_metadata(path))?.is_some();
        if exists { Err(io::Error::other("it is replaced faster than it can be read")) } else { Ok(ControlFlow::Break(None)) }
    }

    fn visit_directory(&mut self, path: &Path, old: &mut Option<Node>, mut candidates: Candidates) -> io::Result<Option<Node>> {
        let depth = self.path.len();
        let Some(directory) = unless_gone(Directory::open(path, depth - 1))? else { return Ok(None) };
        // The fingerprint is taken before the names are listed, so that it does not cover a name that the list lacks.
        let Some(stat) = unless_gone(directory.0.metadata())? else { return Ok(None) };
        let stamp = stamps::reliable_stamp(&stat, self.as_of).filter(|_| stamps::has_reliable_times(&directory.0));
        let has_changed = stamp.is_none() || old.as_ref().is_none_or(|old| old.stamp != stamp);
        let read = Meta::read(path, &stat).and_then(|meta| Ok((meta, has_changed.then(|| directory.names()).transpose()?)));
        let Some((meta, listed)) = unless_gone(read)? else { return Ok(None) };
        let mut entries = match old.take() {
            Some(Node { content: Content::Directory(entries), .. }) => entries,
            mut other => self.remove(&mut other).map(|()| Entries::new())?,
        };
        let mut missing = Vec::new();
        if let Some(listed) = listed {
            missing.extend(
                entries
                    .keys()
                    .filter(|name| !listed.contains(*name))
                    .map(|name| (name.clone(), candidates.0.remove(name).unwrap_or_default())),
            );
            candidates
                .0
                .extend(listed.into_iter().filter(|name| !entries.contains_key(name)).map(|name| (name, Candidates::default())));
        }
        // Removals come first, to free disk space.
        for (name, below) in missing.into_iter().chain(candidates.0) {
            let path = directory.entry_path(&name)?;
            self.visit(name, &path, &mut entries, below)?;
        }
        if self.entered == depth || has_changed {
            self.enter(depth)?;
            self.to.change(Change::Leave(meta))?;
            self.entered -= 1;
        }
        Ok(Some(self.node(stamp, Content::Directory(entries))))
    }

    fn visit_leaf(&mut self, path: &Path, stat: &Metadata, old: &mut Option<Node>) -> io::Result<Option<Node>> {
        let (inode, before) = ((stat.dev(), stat.ino()), self.done);
        if let Some((first, serial, stamp)) = self.links.get(&inode).cloned() {
            return self
                .send_link(first, serial, old)
                .map(|()| Some(Node { stamp: None, serial, content: Content::Link(stamp) }));
        }
        let mut node = match old.take_if(|old| old.stamp == Some(Stamp::from_metadata(stat))) {
            Some(unchanged) => Some(unchanged),
            // A shared file must never be written to, so it is recorded as an entry that is replaced when it changes.
            None if old.is_none() && self.share(stat)? => Some(self.node(Some(Stamp::from_metadata(stat)), Content::Other)),
            None if stat.is_file() => self.send_file(path, old)?,
            None => self.send_special(path, stat, old)?,
        };
        if let Some(node) = node.as_mut().filter(|_| stat.nlink() > 1) {
            if let Content::Unread(Some(summary)) = &mut node.content {
                summary.plain = None;
            }
            self.links.insert(inode, (self.path.clone(), node.serial, node.stamp));
        }
        self.report_progress(before + data_size(stat))?;
        Ok(node)
    }

    /// Tries to take the entry being visited from an earlier snapshot.
    fn share(&mut self, stat: &Metadata) -> io::Result<bool> {
        self.enter(self.path.len() - 1)?;
        Ok(stat.is_file() && stat.nlink() == 1 && self.to.share(&self.path[1..], stat))
    }

    fn send_link(&mut self, to: Vec<FileName>, serial: u64, old: &mut Option<Node>) -> io::Result<()> {
        if old.take_if(|old| old.serial == serial).is_none() {
            self.remove(old)?;
            self.send_change(|name| Change::Link { name, to })?;
        }
        Ok(())
    }

    fn send_file(&mut self, path: &Path, old: &mut Option<Node>) -> io::Result<Option<Node>> {
        let Some(file) = unless_gone(open_file(path, false))? else { return Ok(None) };
        let Some(stat) = unless_gone(file.metadata())? else { return Ok(None) };
        let stamp = stamps::reliable_stamp(&stat, self.as_of).filter(|_| !self.last && stamps::track_writes(&file));
        let Some(meta) = unless_gone(Meta::read(path, &stat))? else { return Ok(None) };
        let (serial, known) = match old.take() {
            Some(Node { serial, content: Content::File(hashes), .. }) => (serial, Some(hashes)),
            Some(Node { serial, content: Content::Unread(_), .. }) => (serial, None),
            mut other => self.remove(&mut other).map(|()| (self.next_serial(), Some(Hashes::new())))?,
        };
        self.send_change(|name| Change::Open { name, size: stat.len() })?;
        // A reflinked file has no block hashes, so it is replaced in full when it changes.
        let sent =
            if self.to.reflink(&file)? { Ok(Content::Other) } else { self.send_blocks(&file, &stat, known).map(Content::File) };
        let content = match sent {
            Err(error) if is_stale(&error) => None,
            other => Some(other?),
        };
        self.to.change(Change::Close(meta))?;
        // The target has only a part of a file that has become stale, so that is replaced or removed.
        *old = content.is_none().then_some(Node { stamp: None, serial, content: Content::Other });
        Ok(content.map(|content| Node { stamp, serial, content }))
    }

    fn send_blocks(&mut self, file: &fs::File, stat: &Metadata, known: Option<Hashes>) -> io::Result<Hashes> {
        let known = &known.map_or_else(|| self.to.hashes(), Ok)?;
        let (mut hashes, end) = (Hashes::new(), self.done + data_size(stat));
        blocks::scan(file, stat.len(), known, |block| {
            hashes.insert(block.number, block.hash);
            block.changed.map_or(Ok(()), |content| self.to.data(block.number, &content))?;
            self.report_progress(end.min(self.done + BLOCK))
        })?;
        let mut cleared = known.range(..stat.len().div_ceil(BLOCK)).filter(|(number, _)| !hashes.contains_key(number));
        cleared.try_for_each(|(number, _)| self.to.change(Change::Clear(*number)))?;
        Ok(hashes)
    }

    fn send_special(&mut self, path: &Path, stat: &Metadata, old: &mut Option<Node>) -> io::Result<Option<Node>> {
        let stamp = stamps::reliable_stamp(stat, self.as_of);
        let read = match stat.is_symlink().then(|| fs::read_link(path)).transpose() {
            // The entry is no longer a symbolic link.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => None,
            target => unless_gone(target.and_then(|target| Ok((target, Meta::read(path, stat)?))))?,
        };
        let Some((target, meta)) = read else { return Ok(None) };
        self.remove(old)?;
        self.send_change(|name| match target {
            Some(target) => Change::Symlink { name, to: target.into_os_string().into_vec(), meta },
            None => Change::Special { name, device: stat.rdev(), meta },
        })?;
        Ok(Some(self.node(stamp, Content::Other)))
    }

    fn node(&mut self, stamp: Option<Stamp>, content: Content) -> Node {
        Node { stamp, serial: self.next_serial(), content }
    }

    fn next_serial(&mut self) -> u64 {
        *self.serial += 1;
        *self.serial
    }

    fn remove(&mut self, old: &mut Option<Node>) -> io::Result<()> {
        old.take().map_or(Ok(()), |_| self.send_change(Change::Remove))
    }

    /// Sends a change for the entry being visited, after telling the receiver to enter that entry's parent directories.
    fn send_change(&mut self, build: impl FnOnce(FileName) -> Change) -> io::Result<()> {
        let depth = self.path.len() - 1;
        self.enter(depth)?;
        self.to.change(build(self.path[depth].clone()))
    }

    fn enter(&mut self, depth: usize) -> io::Result<()> {
        let missing = &self.path[std::mem::replace(&mut self.entered, depth)..depth];
        missing.iter().try_for_each(|name| self.to.change(Change::Enter(name.clone())))
    }

    fn report_progress(&mut self, done: u64) -> io::Result<()> {
        if std::mem::replace(&mut self.done, done) / PROGRESS_INTERVAL_BYTES == done / PROGRESS_INTERVAL_BYTES {
            return Ok(());
        }
        self.to.signal(Signal::Progress { done, total: self.total.max(done) })
    }
}

/// Fails if the root of a tree is stale. All its entries then are, and must not be taken for removed.
fn check_not_stale(root: &Path) -> io::Result<()> {
    fs::read_dir(root).err().filter(is_stale).map_or(Ok(()), Err)
}
