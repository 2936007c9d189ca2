//! Merges an image's layers into an in-memory file tree that can be compared.

use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    io::{self, Read},
};
use tar::EntryType;

/// The file name prefix of a whiteout, which deletes the named file from the lower layers (see the OCI image specification).
const WHITEOUT: &str = ".wh.";
/// The file name of an opaque whiteout, which hides everything that lower layers have in its directory.
const OPAQUE: &str = ".wh..wh..opq";
/// The key prefix of pax records that hold extended attributes.
const XATTR: &str = "SCHILY.xattr.";

/// The type, content and attributes of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub kind: Kind,
    /// Permission bits, with setuid, setgid and sticky.
    pub mode: u32,
    /// The numeric user and group ids.
    pub owner: (u64, u64),
    /// The modification time in Unix seconds, or `None` for an implicit directory that has no entry in any layer.
    pub mtime: Option<i64>,
    pub xattrs: BTreeMap<String, Vec<u8>>,
}

/// The type of a file, with the data that is specific to that type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A regular file, with its size and SHA-256 digest.
    File(u64, String),
    Directory,
    /// A symbolic link, with its target.
    Link(String),
    /// A device node: `c` (character) or `b` (block), then the major and minor numbers.
    Device(char, u32, u32),
    /// A named pipe.
    Pipe,
}

/// One entry of a layer archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Creates or replaces the file at this path.
    Add(String, Node),
    /// Makes the first path a hard link to the second.
    HardLink(String, String),
    /// Deletes this path from the lower layers.
    Whiteout(String),
    /// Deletes the contents of this directory from the lower layers.
    Opaque(String),
}

/// A file tree, keyed by paths without a leading slash. The root is the empty path. Hard links to one file share an index into
/// `nodes`.
#[derive(Debug, Default)]
pub struct Tree {
    names: BTreeMap<String, usize>,
    nodes: Vec<Node>,
}

/// Returns the parent directory of a path, or `None` for the root.
fn parent(path: &str) -> Option<&str> {
    match path.rsplit_once('/') {
        Some((folder, _)) => Some(folder),
        None => (!path.is_empty()).then_some(""),
    }
}

fn is_inside(path: &str, dir: &str) -> bool {
    path.strip_prefix(dir).is_some_and(|rest| dir.is_empty() && !rest.is_empty() || rest.starts_with('/'))
}

impl Tree {
    pub fn get(&self, path: &str) -> Option<&Node> {
        self.names.get(path).and_then(|number| self.nodes.get(*number))
    }

    /// Returns all paths in sorted order.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.names.keys().map(String::as_str)
    }

    /// Returns the other hard links to the file at `path`, in sorted order.
    pub fn hard_links(&self, path: &str) -> Vec<&str> {
        let number = self.names.get(path);
        let same = self.names.iter().filter(|(other, n)| Some(*n) == number && other.as_str() != path);
        same.map(|(other, _)| other.as_str()).collect()
    }

    /// Applies a layer on top of the tree. Whiteouts affect only the lower layers, wherever they appear in the layer.
    ///
    /// # Errors
    /// Fails on a hard link to a missing file, or on an entry whose parent is not a directory.
    pub fn apply(&mut self, layer: &[Entry]) -> Result<(), String> {
        for entry in layer {
            match entry {
                Entry::Whiteout(path) => self.names.retain(|name, _| name != path && !is_inside(name, path)),
                Entry::Opaque(path) => self.names.retain(|name, _| !is_inside(name, path)),
                Entry::Add(..) | Entry::HardLink(..) => {}
            }
        }
        for entry in layer {
            match entry {
                Entry::Add(path, node) => {
                    self.nodes.push(node.clone());
                    self.insert(path, self.nodes.len() - 1, node.kind == Kind::Directory)?;
                }
                Entry::HardLink(path, to) => {
                    let number =
                        *self.names.get(to).ok_or_else(|| format!("/{path} is a hard link to /{to}, which does not exist"))?;
                    self.insert(path, number, false)?;
                }
                Entry::Whiteout(_) | Entry::Opaque(_) => {}
            }
        }
        Ok(())
    }

    fn insert(&mut self, path: &str, number: usize, is_dir: bool) -> Result<(), String> {
        if let Some(parent) = parent(path) {
            self.ensure_dir(parent)?;
        }
        if !is_dir {
            self.names.retain(|name, _| !is_inside(name, path));
        }
        self.names.insert(path.to_owned(), number);
        Ok(())
    }

    /// Creates the parent directory of an entry if it is missing, because a layer need not list it.
    fn ensure_dir(&mut self, path: &str) -> Result<(), String> {
        match self.get(path) {
            Some(Node { kind: Kind::Directory, .. }) => Ok(()),
            Some(_) => Err(format!("/{path} is not a directory, but a layer adds a file to it")),
            None => {
                let node = Node { kind: Kind::Directory, mode: 0o755, owner: (0, 0), mtime: None, xattrs: BTreeMap::new() };
                self.nodes.push(node);
                self.insert(path, self.nodes.len() - 1, true)
            }
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| bytes.escape_ascii().to_string())
}

/// Normalises an archive path by removing a leading `./` and any leading or trailing slashes.
fn normalise_path(bytes: &[u8]) -> String {
    let path = text(bytes);
    let path = path.trim_start_matches("./").trim_matches('/');
    if path == "." { String::new() } else { path.to_owned() }
}

/// Reads the entries of a layer's tar archive.
///
/// # Errors
/// Fails if the archive is invalid or has an unsupported entry type.
pub fn read_entries(layer: impl Read) -> io::Result<Vec<Entry>> {
    let mut archive = tar::Archive::new(layer);
    archive.entries()?.map(|entry| parse_entry(&mut entry?)).collect()
}

fn parse_entry(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<Entry> {
    let path = normalise_path(&entry.path_bytes());
    let name = path.rsplit('/').next().unwrap_or_default();
    let folder = parent(&path).unwrap_or_default().to_owned();
    if name == OPAQUE {
        return Ok(Entry::Opaque(folder));
    }
    if let Some(gone) = name.strip_prefix(WHITEOUT) {
        return Ok(Entry::Whiteout(if folder.is_empty() { gone.to_owned() } else { format!("{folder}/{gone}") }));
    }
    let link = entry.link_name_bytes().map(|bytes| bytes.to_vec()).unwrap_or_default();
    let xattrs = read_xattrs(entry)?;
    let kind = match entry.header().entry_type() {
        EntryType::Link => return Ok(Entry::HardLink(path, normalise_path(&link))),
        EntryType::Directory => Kind::Directory,
        EntryType::Symlink => Kind::Link(text(&link)),
        EntryType::Fifo => Kind::Pipe,
        EntryType::Char => device('c', entry.header())?,
        EntryType::Block => device('b', entry.header())?,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => hash_content(entry)?,
        other => return Err(io::Error::other(format!("/{path} has the unsupported entry type {other:?}"))),
    };
    let header = entry.header();
    let (mode, owner) = (header.mode()? & 0o7777, (header.uid()?, header.gid()?));
    let mtime = i64::try_from(header.mtime()?).map_err(io::Error::other)?;
    Ok(Entry::Add(path, Node { kind, mode, owner, mtime: Some(mtime), xattrs }))
}

fn device(kind: char, header: &tar::Header) -> io::Result<Kind> {
    let (major, minor) = (header.device_major()?, header.device_minor()?);
    Ok(Kind::Device(kind, major.unwrap_or_default(), minor.unwrap_or_default()))
}

fn read_xattrs(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record?;
        if let Some(name) = record.key().ok().and_then(|key| key.strip_prefix(XATTR)) {
            found.insert(name.to_owned(), record.value_bytes().to_vec());
        }
    }
    Ok(found)
}

fn hash_content(entry: &mut impl Read) -> io::Result<Kind> {
    let (mut hash, mut size, mut buffer) = (Sha256::new(), 0, vec![0; 1 << 18]);
    loop {
        let got = entry.read(&mut buffer)?;
        if got == 0 {
            return Ok(Kind::File(size, hex::encode(hash.finalize())));
        }
        hash.update(&buffer[..got]);
        size += got as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(content: &str) -> Node {
        let kind = content_of(content);
        Node { kind, mode: 0o644, owner: (0, 0), mtime: Some(0), xattrs: BTreeMap::new() }
    }

    fn content_of(text: &str) -> Kind {
        hash_content(&mut text.as_bytes()).unwrap()
    }

    fn directory() -> Node {
        Node { kind: Kind::Directory, ..file("") }
    }

    fn add(path: &str, node: Node) -> Entry {
        Entry::Add(path.to_owned(), node)
    }

    fn tree(layers: &[&[Entry]]) -> Tree {
        let mut tree = Tree::default();
        for layer in layers {
            tree.apply(layer).unwrap();
        }
        tree
    }

    fn paths(tree: &Tree) -> Vec<&str> {
        tree.paths().collect()
    }

    #[test]
    fn whiteouts_affect_only_lower_layers() {
        let below = [add("a/x", file("1")), add("a/y", file("2")), add("ab", file("3"))];
        let gone = tree(&[&below, &[Entry::Whiteout("a".to_owned())]]);
        assert_eq!(paths(&gone), ["", "ab"]);
        let again = tree(&[&below, &[add("a/x", file("4")), Entry::Whiteout("a".to_owned())]]);
        assert_eq!(paths(&again), ["", "a", "a/x", "ab"]);
        assert_eq!(again.get("a/x"), Some(&file("4")));
    }

    #[test]
    fn an_opaque_directory_keeps_only_new_files() {
        let below = [add("a/x", file("1")), add("a/b/y", file("2")), add("z", file("3"))];
        let tree = tree(&[&below, &[add("a", directory()), add("a/n", file("4")), Entry::Opaque("a".to_owned())]]);
        assert_eq!(paths(&tree), ["", "a", "a/n", "z"]);
    }

    #[test]
    fn a_file_replaces_a_directory_but_directories_merge() {
        let below = [add("a", directory()), add("a/x", file("1")), add("b", directory()), add("b/x", file("1"))];
        let private = Node { mode: 0o700, ..directory() };
        let tree = tree(&[&below, &[add("a", file("2")), add("b", private.clone())]]);
        assert_eq!(paths(&tree), ["", "a", "b", "b/x"]);
        assert_eq!(tree.get("b"), Some(&private));
    }

    #[test]
    fn hard_links_are_tracked() {
        let below = [add("a", file("1")), Entry::HardLink("b".to_owned(), "a".to_owned())];
        let both = tree(&[&below]);
        assert_eq!((both.hard_links("a"), both.hard_links("b")), (vec!["b"], vec!["a"]));
        // Replacing one hard link with a new file does not change the other link.
        let one = tree(&[&below, &[add("a", file("2")), Entry::HardLink("c".to_owned(), "a".to_owned())]]);
        assert_eq!((one.hard_links("a"), one.hard_links("b"), one.get("b")), (vec!["c"], vec![], Some(&file("1"))));
        let lost = Tree::default().apply(&[Entry::HardLink("b".to_owned(), "a".to_owned())]);
        assert_eq!(lost.unwrap_err(), "/b is a hard link to /a, which does not exist");
    }

    #[test]
    fn an_entry_below_a_symlink_is_rejected() {
        let link = Node { kind: Kind::Link("/etc".to_owned()), ..file("") };
        let wrong = Tree::default().apply(&[add("a", link), add("a/x", file("1"))]);
        assert_eq!(wrong.unwrap_err(), "/a is not a directory, but a layer adds a file to it");
    }

    #[test]
    fn archives_are_read() {
        let mut tar = tar::Builder::new(Vec::new());
        let attribute: (&str, &[u8]) = ("SCHILY.xattr.user.x", b"1");
        tar.append_pax_extensions([attribute]).unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_size(2);
        header.set_mode(0o4755);
        header.set_uid(1);
        header.set_gid(2);
        header.set_mtime(3);
        tar.append_data(&mut header, "./d/a", &b"hi"[..]).unwrap();
        for name in ["d/.wh.b", "d/.wh..wh..opq", ".wh.c"] {
            header.set_size(0);
            tar.append_data(&mut header, name, &b""[..]).unwrap();
        }
        let xattrs = BTreeMap::from([("user.x".to_owned(), b"1".to_vec())]);
        let node = Node { kind: content_of("hi"), mode: 0o4755, owner: (1, 2), mtime: Some(3), xattrs };
        let gone = |path: &str| Entry::Whiteout(path.to_owned());
        let expected = [add("d/a", node), gone("d/b"), Entry::Opaque("d".to_owned()), gone("c")];
        assert_eq!(read_entries(&tar.into_inner().unwrap()[..]).unwrap(), expected);
    }
}
