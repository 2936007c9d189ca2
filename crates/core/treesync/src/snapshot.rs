//! Lets a snapshot, a local copy that never changes, take unchanged files from an earlier snapshot as hard links.
//!
//! A file beside each snapshot has a *receipt* for each entry: a keyed hash of its path and of the fingerprint of the source entry
//! that it equals. A receipt that is missing, damaged or made with another key matches nothing, so that file is copied.

use crate::{
    entry::{Directory, FileName},
    index::{self, Key, MAX_AGE_MILLIS},
    inventory::{Content, Node, Stamp},
};
use nix::{fcntl::AtFlags, sys::stat::fstatat, unistd::linkat};
use std::{
    collections::HashSet,
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// The extension that turns a snapshot's path into the path of its receipts.
const EXTENSION: &str = "receipts";

type Receipt = [u8; 16];

/// Returns a key that is valid for these two directories, this boot and this period of [`MAX_AGE_MILLIS`].
fn key(source: &Path, snapshot: &Path) -> io::Result<Key> {
    let period = (base::env::now_millis() / MAX_AGE_MILLIS).to_le_bytes();
    Ok(blake3::Hasher::new_keyed(&index::key(source)?).update(&index::key(snapshot)?).update(&period).finalize().into())
}

fn receipt(key: &Key, path: &[impl AsRef<[u8]>], stamp: Stamp) -> Receipt {
    let (mut hasher, mut receipt) = (blake3::Hasher::new_keyed(key), Receipt::default());
    hasher.update(stamp.numbers().map(u64::to_le_bytes).as_flattened());
    for name in path {
        hasher.update(b"/").update(name.as_ref());
    }
    hasher.finalize_xof().fill(&mut receipt);
    receipt
}

/// Writes the receipts of a complete snapshot, whose inventory is `top`.
pub fn write_receipts(source: &Path, snapshot: &Path, top: &Node) -> io::Result<()> {
    let mut all = Vec::new();
    add_receipts(&key(source, snapshot)?, &mut Vec::new(), top, &mut all);
    fs::write(snapshot.with_extension(EXTENSION), all.as_flattened())
}

fn add_receipts<'a>(key: &Key, path: &mut Vec<&'a FileName>, node: &'a Node, all: &mut Vec<Receipt>) {
    let Content::Directory(entries) = &node.content else { return all.extend(node.stamp.map(|stamp| receipt(key, path, stamp))) };
    for (name, child) in entries {
        path.push(name);
        add_receipts(key, path, child, all);
        path.pop();
    }
}

/// An earlier snapshot of the same source.
pub struct EarlierSnapshot {
    top: Directory,
    key: Key,
    receipts: HashSet<Receipt>,
    /// The directory that was used last, with its path.
    current: Option<(Vec<FileName>, Directory)>,
}

impl EarlierSnapshot {
    pub fn open(source: &Path, snapshot: &Path) -> io::Result<Self> {
        let receipts = fs::read(snapshot.with_extension(EXTENSION))?.as_chunks().0.iter().copied().collect();
        Ok(Self { top: Directory::open(snapshot, 0)?, key: key(source, snapshot)?, receipts, current: None })
    }

    /// Links the file at `path` into the directory `to`, if it equals the source's file. Returns `None` if it has to be copied.
    pub fn link(&mut self, path: &[FileName], source: &Metadata, to: &Directory) -> Option<()> {
        self.receipts.get(&receipt(&self.key, path, Stamp::from_metadata(source)))?;
        let (name, above) = path.split_last()?;
        if self.current.as_ref().is_none_or(|(current, _)| current != above) {
            self.current = Some((above.to_vec(), self.top.descend(above).ok()?));
        }
        let ((_, from), name) = (self.current.as_ref()?, name.as_slice());
        // An administrator may have edited the file. Its ctime does not show that, because each link changes it.
        let stat = fstatat(&from.0, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
        let is_intact = (stat.st_mode, stat.st_uid, stat.st_gid, stat.st_size.cast_unsigned(), stat.st_mtime, stat.st_mtime_nsec)
            == (source.mode(), source.uid(), source.gid(), source.len(), source.mtime(), source.mtime_nsec());
        is_intact.then(|| linkat(&from.0, name, &to.0, name, AtFlags::empty()).ok())?
    }
}
