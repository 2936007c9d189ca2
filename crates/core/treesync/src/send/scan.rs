//! Finds the entries that a round has to visit, by comparing the fingerprints in the inventory with the source.
//!
//! The scan makes one system call for each entry, on several threads. It lists no directory, because a new name changes the
//! fingerprint of its directory. An entry that cannot be examined, for any reason, counts as changed.

use super::stamps;
use crate::{
    entry::{Directory, FileName},
    inventory::{Content, Node, Stamp},
};
use nix::{
    fcntl::AtFlags,
    sys::stat::{fstat, fstatat},
};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, btree_map},
    iter::Take,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// The maximum number of entries that a thread takes at a time. A thread is started only for at least as many.
const BATCH_ENTRIES: usize = 512;
/// The maximum number of threads. Containers may be frozen during a scan, and threads also overlap their waits for the disk.
const THREADS_MAX: usize = 8;

/// The known entries of a directory that may have changed, have several hard links, or contain such entries.
#[derive(Default)]
pub struct Candidates(pub BTreeMap<FileName, Candidates>);

/// Some entries of one directory.
struct Batch<'a> {
    path: Vec<&'a FileName>,
    entries: Take<btree_map::Iter<'a, FileName, Node>>,
}

struct Scan<'a> {
    top: Option<Directory>,
    skips_directories: bool,
    batches: Vec<Batch<'a>>,
}

/// The result of examining a batch.
#[derive(Default)]
struct Findings<'a> {
    candidates: Vec<&'a FileName>,
    /// Whether an entry is a candidate for another reason than its hard links.
    has_changes: bool,
    /// The size of the other files.
    bytes: u64,
}

/// Returns the candidates below the directory `top`, or `None` if nothing has changed, and the size of the other files that were
/// examined. With `skips_directories`, everything below an unchanged directory counts as unchanged.
pub fn run(top: &Path, known: &Node, skips_directories: bool) -> (Option<Candidates>, u64) {
    let top = Directory::open(top, 0).ok().filter(|top| stamps::has_reliable_times(&top.0));
    let mut scan = Scan { top, skips_directories, batches: Vec::new() };
    scan.add_batches(&mut Vec::new(), known);
    let (findings, mut all) = (scan.examine_all(), Candidates::default());
    let bytes = findings.iter().map(|(_, found)| found.bytes).sum();
    if findings.iter().all(|(_, found)| !found.has_changes) && scan.is_unchanged(&[], known) {
        return (None, bytes);
    }
    for (batch, found) in findings.into_iter().filter(|(_, found)| !found.candidates.is_empty()) {
        let directory = batch.path.iter().fold(&mut all, |above, name| above.0.entry((*name).clone()).or_default());
        for name in found.candidates {
            directory.0.entry(name.clone()).or_default();
        }
    }
    (Some(all), bytes)
}

impl<'a> Scan<'a> {
    fn open(&self, path: &[&FileName]) -> Option<Directory> {
        self.top.as_ref()?.descend(path).ok()
    }

    fn is_unchanged(&self, path: &[&FileName], directory: &Node) -> bool {
        let current = || Some(Stamp::from_stat(&fstat(&self.open(path)?.0).ok()?));
        directory.stamp.is_some() && directory.stamp == current()
    }

    fn add_batches(&mut self, path: &mut Vec<&'a FileName>, node: &'a Node) {
        let Content::Directory(entries) = &node.content else { return };
        if self.skips_directories && self.is_unchanged(path, node) {
            return;
        }
        let mut rest = entries.iter();
        while rest.len() > 0 {
            self.batches.push(Batch { path: path.clone(), entries: rest.clone().take(BATCH_ENTRIES) });
            for (name, child) in rest.by_ref().take(BATCH_ENTRIES) {
                path.push(name);
                self.add_batches(path, child);
                path.pop();
            }
        }
    }

    fn examine_all(&self) -> Vec<(&Batch<'a>, Findings<'a>)> {
        let next = AtomicUsize::new(0);
        let work = || {
            let taken = std::iter::from_fn(|| self.batches.get(next.fetch_add(1, Ordering::Relaxed)));
            taken.map(|batch| (batch, self.examine(batch))).collect::<Vec<_>>()
        };
        let threads = (self.batches.iter().map(|batch| batch.entries.len()).sum::<usize>() / BATCH_ENTRIES).min(THREADS_MAX);
        thread::scope(|scope| {
            let helpers: Vec<_> = (1..threads).filter_map(|_| thread::Builder::new().spawn_scoped(scope, work).ok()).collect();
            let mut all = work();
            for helper in helpers {
                all.extend(helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            all
        })
    }

    fn examine(&self, batch: &Batch<'a>) -> Findings<'a> {
        let (directory, mut found) = (LazyCell::new(|| self.open(&batch.path)), Findings::default());
        for (name, node) in batch.entries.clone() {
            let stamp = if let Content::Link(stamp) = node.content { stamp } else { node.stamp };
            let unchanged = stamp.and_then(|stamp| {
                let stat = fstatat(&directory.as_ref()?.0, name.as_slice(), AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
                (Stamp::from_stat(&stat) == stamp).then_some(stat)
            });
            found.has_changes |= unchanged.is_none();
            match unchanged {
                Some(stat) if stat.st_mode & libc::S_IFMT == libc::S_IFDIR => {}
                Some(stat) if stat.st_nlink == 1 && node.stamp.is_some() => {
                    found.bytes += stat.st_size.min(stat.st_blocks * 512).cast_unsigned();
                }
                _ => found.candidates.push(name),
            }
        }
        found
    }
}
