//! The access to the files and variables that a stack file refers to.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// What a path leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A regular file.
    File { is_executable: bool },
    /// A directory, with the names of its entries.
    Directory(Vec<String>),
}

/// The machine on which stack files are read. Paths are absolute, or relative to the working directory.
pub trait Host {
    /// Reads a file. An implementation may stop after one byte more than [`compose::limits::FILE_BYTES_MAX`].
    fn read(&self, path: &str) -> io::Result<Vec<u8>>;
    /// Returns what a path leads to, following symbolic links.
    fn entry(&self, path: &str) -> io::Result<Entry>;
    /// Returns the value of an environment variable.
    fn variable(&self, name: &str) -> Option<Vec<u8>>;
}

/// Files and variables in memory.
#[derive(Clone, Default)]
pub struct MemoryHost {
    /// The contents of files, by path. Those that start with `#!` are executable.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The environment variables.
    pub variables: BTreeMap<String, String>,
}

impl Host for MemoryHost {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        self.files.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn entry(&self, path: &str) -> io::Result<Entry> {
        if let Some(bytes) = self.files.get(path) {
            return Ok(Entry::File { is_executable: bytes.starts_with(b"#!") });
        }
        let below = self.files.keys().filter_map(|file| file.strip_prefix(path)?.strip_prefix('/')?.split('/').next());
        let names: BTreeSet<String> = below.map(str::to_owned).collect();
        if names.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(Entry::Directory(names.into_iter().collect())) }
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        self.variables.get(name).map(|value| value.clone().into_bytes())
    }
}

/// Resolves a path against a directory, and removes its `.` components. `..` stays, because it may follow a symbolic link.
pub fn join(directory: &str, path: &str) -> String {
    let whole = if path.starts_with('/') { path.to_owned() } else { format!("{directory}/{path}") };
    let parts: Vec<&str> = whole.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    match (whole.starts_with('/'), parts.join("/")) {
        (true, joined) => format!("/{joined}"),
        (false, joined) if joined.is_empty() => ".".to_owned(),
        (false, joined) => joined,
    }
}

/// Whether the source of a mount is a path beside the stack file, and neither a volume nor a path on a server.
pub fn is_relative(source: &str) -> bool {
    matches!(source.split('/').next(), Some("." | ".."))
}
