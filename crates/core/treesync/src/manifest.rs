//! Verifies and repairs a copy of a directory tree that another program, such as restic, has made. The tree must not be in use.

use crate::{
    blocks::{self, BLOCK},
    entry::{Directory, FileName, Meta, error_with_path, open_file, stat_all, unless_gone},
    index::Encoder,
    inventory::{Content, Entries, Node, Stamp, Summary},
};
use nix::sys::stat::{Mode, SFlag, mknod};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::{self, Metadata},
    io,
    os::unix::{
        ffi::{OsStrExt as _, OsStringExt as _},
        fs::{FileExt as _, MetadataExt as _, symlink},
    },
    path::{Path, PathBuf},
};

/// A digest of a tree, and the entries that archivers tend to lose. Backups store it, so the digest's input must not change.
#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The BLAKE3 hash of all names, content, hard links and metadata.
    pub digest: Vec<u8>,
    /// The total size of all files in bytes, including holes.
    pub bytes: u64,
    /// The number of entries that are not directories. It is not stored.
    #[serde(skip)]
    pub files: u64,
    fragile: Vec<(Vec<FileName>, Meta, Fragile)>,
}

#[derive(Serialize, Deserialize)]
enum Fragile {
    Sparse,
    Symlink(Vec<u8>),
    /// A device, FIFO or socket.
    Special(u64),
    /// An additional hard link to an entry that is not a regular file.
    Link(Vec<FileName>),
    /// An entry of which an archiver would lose only metadata.
    Meta,
}

impl Manifest {
    /// Computes the manifest of a directory tree or a single file.
    pub fn from_path(top: &Path) -> io::Result<Self> {
        Self::with_index(top, None, None)
    }

    /// Computes a manifest from the tree's inventory `known`, and reads only what that lacks. Adds each entry that is known
    /// to equal its source to `index`.
    pub(crate) fn with_index(top: &Path, known: Option<&Node>, index: Option<&mut Encoder>) -> io::Result<Self> {
        let mut walk = Walk { index, ..Walk::default() };
        fs::symlink_metadata(top)
            .and_then(|stat| walk.visit(top, &stat, known))
            .map_err(|error| error_with_path(&walk.path, &error))?;
        Ok(Self { digest: walk.hash.update(&walk.pending).finalize().as_bytes().to_vec(), ..walk.manifest })
    }

    /// Recreates, in the copy at `top`, the entries and metadata that archivers tend to lose.
    pub fn repair(&self, top: &Path) -> io::Result<()> {
        self.fragile
            .iter()
            .try_for_each(|(names, meta, kind)| repair(top, names, meta, kind).map_err(|error| error_with_path(names, &error)))
    }
}

#[derive(Default)]
struct Walk<'a> {
    manifest: Manifest,
    hash: blake3::Hasher,
    /// Input of the digest that is not hashed yet.
    pending: Vec<u8>,
    path: Vec<FileName>,
    /// The first path of each inode that has several hard links.
    links: HashMap<u64, Vec<FileName>>,
    index: Option<&'a mut Encoder>,
}

impl Walk<'_> {
    fn visit(&mut self, path: &Path, stat: &Metadata, node: Option<&Node>) -> io::Result<()> {
        let (known, entries) = match node.map(|node| &node.content) {
            Some(Content::Unread(summary)) => (summary.as_ref(), None),
            Some(Content::Directory(entries)) => (None, Some(entries)),
            _ => (None, None),
        };
        let meta =
            if known.is_none_or(|known| known.has_attributes) { Meta::read(path, stat)? } else { Meta::without_attributes(stat) };
        let is_first = !self.links.contains_key(&stat.ino());
        let mut read = Summary { has_attributes: meta.has_attributes(), ..Summary::default() };
        if known.is_none() && is_first && stat.is_file() {
            read.blocks = match node.map(|node| &node.content) {
                Some(Content::File(hashes)) => hashes.iter().map(|(number, hash)| (*number, *hash)).collect(),
                _ => blocks::hash_all(&open_file(path, false)?, stat.len())?.into(),
            };
        }
        let summary = known.unwrap_or(&read);
        if let (Some(index), Some(source), true) = (&mut self.index, node.and_then(|node| node.stamp), is_first) {
            index.add(Stamp::from_metadata(stat), source, summary);
        }
        self.add_to_digest(&(self.path.len(), self.path.last().cloned(), meta.canonical()))?;
        let fragile = if stat.is_dir() {
            self.visit_directory(path, entries).map(|()| None)
        } else {
            self.visit_leaf(path, stat, summary)
        }?;
        if !stat.is_file() && !stat.is_dir() {
            self.add_to_digest(&fragile)?;
        }
        let fragile = fragile.filter(|_| !self.path.is_empty()).or(meta.is_unusual().then_some(Fragile::Meta));
        self.manifest.fragile.extend(fragile.map(|kind| (self.path.clone(), meta, kind)));
        Ok(())
    }

    fn visit_directory(&mut self, path: &Path, known: Option<&Entries>) -> io::Result<()> {
        let directory = Directory::open(path, self.path.len())?;
        if let Some(known) = known {
            return known.iter().try_for_each(|(name, node)| self.visit_known(&directory, name, node));
        }
        let listed = directory.entries()?;
        for (stat, (name, entry)) in stat_all(&listed).into_iter().zip(listed) {
            self.path.push(name);
            self.visit(&entry.path(), &stat?, None)?;
            self.path.pop();
        }
        Ok(())
    }

    fn visit_known(&mut self, directory: &Directory, name: &FileName, node: &Node) -> io::Result<()> {
        if let Content::Unread(Some(summary @ Summary { plain: Some(plain), .. })) = &node.content {
            let (copy, meta) = &**plain;
            if let (Some(index), Some(source)) = (&mut self.index, node.stamp) {
                index.add(*copy, source, summary);
            }
            self.manifest.files += 1;
            self.add_to_digest(&(self.path.len() + 1, name, meta.canonical()))?;
            return self.add_content(copy.size, summary);
        }
        let path = directory.entry_path(name)?;
        self.path.push(name.clone());
        self.visit(&path, &fs::symlink_metadata(&path)?, Some(node))?;
        self.path.pop();
        Ok(())
    }

    fn visit_leaf(&mut self, path: &Path, stat: &Metadata, summary: &Summary) -> io::Result<Option<Fragile>> {
        self.manifest.files += 1;
        if let Some(first) = self.links.get(&stat.ino()).cloned() {
            return self.add_to_digest(&first).map(|()| (!stat.is_file()).then_some(Fragile::Link(first)));
        }
        self.links.extend((stat.nlink() > 1).then(|| (stat.ino(), self.path.clone())));
        if stat.is_symlink() {
            return Ok(Some(Fragile::Symlink(fs::read_link(path)?.into_os_string().into_vec())));
        }
        if !stat.is_file() {
            return Ok(Some(Fragile::Special(stat.rdev())));
        }
        self.add_content(stat.len(), summary)?;
        Ok((stat.blocks() * 512 < stat.len()).then_some(Fragile::Sparse))
    }

    fn add_content(&mut self, size: u64, summary: &Summary) -> io::Result<()> {
        self.manifest.bytes += size;
        self.add_to_digest(&[size])?;
        for (number, hash) in &summary.blocks {
            self.pending.push(b'[');
            self.add_to_digest(number)?;
            self.pending.push(b',');
            push_json_bytes(&mut self.pending, hash);
            self.pending.push(b']');
        }
        Ok(())
    }

    fn add_to_digest(&mut self, fact: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.pending, fact)?;
        // BLAKE3 is several times faster on long inputs.
        if self.pending.len() >= BLOCK as usize {
            self.hash.update(&self.pending);
            self.pending.clear();
        }
        Ok(())
    }
}

/// Appends a hash as a JSON array, exactly as `serde_json` does. Hashes are much of a digest's input, and this is faster.
fn push_json_bytes(to: &mut Vec<u8>, hash: &blocks::Hash) {
    let (mut text, mut length) = ([b'['; 1 + 4 * size_of::<blocks::Hash>()], 1);
    for &byte in hash {
        // A leading zero is overwritten by the next digit.
        text[length] = b'0' + byte / 100;
        length += usize::from(byte >= 100);
        text[length] = b'0' + byte / 10 % 10;
        length += usize::from(byte >= 10);
        text[length] = b'0' + byte % 10;
        text[length + 1] = b',';
        length += 2;
    }
    text[length - 1] = b']';
    to.extend_from_slice(&text[..length]);
}

/// Resolves path components below `top` without following symbolic links. Returns the open parent directory, and a path that is
/// valid while it stays open.
fn resolve_entry(top: &Path, names: &[FileName]) -> io::Result<(Directory, PathBuf)> {
    let (name, above) = names.split_last().ok_or(io::ErrorKind::InvalidData)?;
    let parent =
        above.iter().try_fold(Directory::open(top, 0)?, |directory, name| Directory::open(&directory.entry_path(name)?, 0))?;
    parent.entry_path(name).map(|path| (parent, path))
}

fn repair(top: &Path, names: &[FileName], meta: &Meta, kind: &Fragile) -> io::Result<()> {
    if names.is_empty() {
        return meta.apply(top);
    }
    let (parent, path) = resolve_entry(top, names)?;
    let modified = parent.0.metadata()?.modified()?;
    if !matches!(kind, Fragile::Sparse | Fragile::Meta) {
        unless_gone(fs::remove_file(&path))?;
    }
    match kind {
        Fragile::Meta => {}
        Fragile::Sparse => punch_holes(&path)?,
        Fragile::Symlink(to) => symlink(OsStr::from_bytes(to), &path)?,
        Fragile::Special(device) => mknod(&path, SFlag::from_bits_truncate(meta.mode & libc::S_IFMT), Mode::empty(), *device)?,
        Fragile::Link(first) => resolve_entry(top, first).and_then(|(_open, first)| fs::hard_link(first, &path))?,
    }
    meta.apply(&path)?;
    parent.0.set_modified(modified)
}

fn punch_holes(path: &Path) -> io::Result<()> {
    let (file, mut buffer) = (open_file(path, true)?, vec![0; BLOCK as usize]);
    let size = file.metadata()?.len();
    (0..size).step_by(BLOCK as usize).try_for_each(|offset| {
        let block = &mut buffer[..BLOCK.min(size - offset) as usize];
        file.read_exact_at(block, offset)?;
        blocks::write(&file, offset, block)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs::File, os::unix::fs::PermissionsExt as _, time::UNIX_EPOCH};

    #[test]
    fn blocks_enter_the_digest_as_json() {
        for byte in 0..=u8::MAX {
            let (mut walk, block) = (Walk::default(), (70u64, [byte; 16]));
            walk.add_content(5, &Summary { blocks: [block].into(), ..Summary::default() }).unwrap();
            assert_eq!(walk.pending, format!("[5]{}", serde_json::to_string(&block).unwrap()).into_bytes());
        }
    }

    #[test]
    fn the_digest_detects_changes_that_keep_size_and_time() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        let mut seen = std::collections::BTreeSet::new();
        let mut is_new = |change: io::Result<()>| {
            change.unwrap();
            ["", "a", "b"].iter().for_each(|name| File::open(at(name)).unwrap().set_modified(UNIX_EPOCH).unwrap());
            seen.insert(Manifest::from_path(top.path()).unwrap().digest)
        };
        assert!(is_new(fs::write(at("a"), "1").and(fs::write(at("b"), "2"))));
        assert!(!is_new(fs::write(at("a"), "1")));
        assert!(is_new(fs::write(at("a"), "2")));
        assert!(is_new(fs::remove_file(at("b")).and(fs::hard_link(at("a"), at("b")))));
        assert!(is_new(fs::set_permissions(at("a"), fs::Permissions::from_mode(0o751))));
    }

    #[test]
    fn distant_times_and_non_utf8_attribute_names_are_restored() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        let (odd, far) = (OsStr::from_bytes(b"user.caf\xe9"), UNIX_EPOCH + std::time::Duration::from_secs(10_500_000_000));
        fs::create_dir(at("d")).and(fs::write(at("d/far"), "1")).and(fs::write(at("odd"), "2")).unwrap();
        let date = |time| ["", "d", "d/far"].iter().for_each(|name| File::open(at(name)).unwrap().set_modified(time).unwrap());
        xattr::set(at("odd"), odd, b"x").unwrap();
        date(far);
        let saved = Manifest::from_path(top.path()).unwrap();
        xattr::remove(at("odd"), odd).unwrap();
        date(UNIX_EPOCH);
        saved.repair(top.path()).unwrap();
        assert_eq!(Manifest::from_path(top.path()).unwrap().digest, saved.digest);
    }
}
