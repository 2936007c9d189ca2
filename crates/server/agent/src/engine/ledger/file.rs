//! Reads and replaces the ledger's versioned files.
//!
//! Files are replaced by rename, which protects against a crash of the agent. On a full disk a file is overwritten in place. If
//! that fails too the file is deleted, because no data is better than stale data. A pod's record usually fits in one sector, and is
//! then overwritten in place too.

use base::disk;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// The format version of the ledger's files. Files with a newer version are rejected.
pub const VERSION: u32 = 2;

/// Extension of a file that is being written.
pub const TEMP_EXTENSION: &str = "new";

/// The most bytes that every disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// The spaces at the end of a new small file, into which its content can grow.
const SPARE_BYTES: usize = 32;

/// Why the ledger cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    /// A file system operation failed.
    #[error("ledger {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// A file was written by a newer agent.
    #[error("ledger {path} has version {found}, this agent knows up to {VERSION}: use the newer agent")]
    Newer {
        path: PathBuf,
        /// The file's format version.
        found: u32,
    },
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    content: T,
}

#[derive(Deserialize)]
struct VersionOnly {
    version: u32,
}

/// Returns a file's bytes, or `None` if it does not exist.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, LedgerError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(LedgerError::Io { path: path.to_owned(), source }),
    }
}

/// Returns the format version of the bytes from `path`, or `None` if they are corrupt. A newer version is an error.
pub fn version(path: &Path, bytes: &[u8]) -> Result<Option<u32>, LedgerError> {
    match serde_json::from_slice(bytes) {
        Ok(VersionOnly { version: found }) if found > VERSION => Err(LedgerError::Newer { path: path.to_owned(), found }),
        parsed => Ok(parsed.ok().map(|parsed| parsed.version)),
    }
}

/// Returns a file's content, or `None` if the file is missing or corrupt.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, LedgerError> {
    read(path)?.map_or(Ok(None), |bytes| decode(path, &bytes))
}

/// Returns the content of the bytes from `path`, or `None` if they are corrupt.
pub fn decode<T: DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<Option<T>, LedgerError> {
    version(path, bytes)?;
    let parsed = serde_json::from_slice::<Versioned<T>>(bytes);
    Ok(parsed
        .inspect_err(|error| tracing::warn!(path = %path.display(), %error, "unreadable ledger file is ignored"))
        .ok()
        .map(|v| v.content))
}

fn encode<T: Serialize>(content: T) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&Versioned { version: VERSION, content })?)
}

/// Replaces a file with one line of JSON, and returns its size in bytes.
pub fn store<T: Serialize>(path: &Path, content: T) -> Result<usize, LedgerError> {
    let failed = |source: io::Error| LedgerError::Io { path: path.to_owned(), source };
    let bytes = encode(content).map_err(failed)?;
    let fresh = path.with_extension(TEMP_EXTENSION);
    let open = || File::options().write(true).create(true).truncate(true).mode(0o600).open(&fresh);
    let written = open().and_then(|mut file| disk::write(&mut file, &fresh, &bytes)).and_then(|()| fs::rename(&fresh, path));
    written.or_else(|error| {
        let _ = fs::remove_file(&fresh);
        write_in_place(path, &bytes).map_err(|_| failed(error))
    })?;
    Ok(bytes.len())
}

/// Like [`store`], but without a temporary file if the content fits in one sector. That saves creating and renaming a file
/// twice for each start of a pod.
pub fn store_small<T: Serialize>(path: &Path, content: &T) -> Result<(), LedgerError> {
    match encode(content).and_then(|bytes| write_sector(path, bytes)) {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => store(path, content).map(drop),
    }
}

/// Creates or overwrites a file with a single write that keeps its size, so that no crash can mix old and new content. Returns
/// false if the content does not fit.
fn write_sector(path: &Path, mut bytes: Vec<u8>) -> io::Result<bool> {
    if bytes.len() + SPARE_BYTES > SECTOR_BYTES {
        return Ok(false);
    }
    let mut file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let size = match usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX) {
        0 => bytes.len() + SPARE_BYTES,
        size => size,
    };
    if size < bytes.len() || size > SECTOR_BYTES {
        return Ok(false);
    }
    bytes.resize(size, b' ');
    disk::write(&mut file, path, &bytes).map(|()| true)
}

/// Replaces a file so that it has its old or its new content after a power cut, and the new one once this returns.
pub fn store_durably<T: Serialize>(path: &Path, content: T) -> Result<(), LedgerError> {
    let fresh = path.with_extension(TEMP_EXTENSION);
    let replace = || {
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
        disk::write(&mut file, &fresh, &encode(content)?)?;
        disk::sync(&fresh)?;
        fs::rename(&fresh, path)?;
        disk::sync(path).and_then(|()| disk::sync(path.parent().unwrap_or(path)))
    };
    replace().map_err(|source| LedgerError::Io { path: path.to_owned(), source })
}

/// Overwrites a file using the blocks that it already has, and deletes it if that fails.
fn write_in_place(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let written = disk::write(&mut file, path, bytes).and_then(|()| file.set_len(bytes.len() as u64));
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

/// Deletes a file, if it exists.
pub fn remove(path: PathBuf) -> Result<(), LedgerError> {
    match fs::remove_file(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(LedgerError::Io { path, source }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_small_file_is_overwritten_only_while_its_size_stays_within_a_sector() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("1.json");
        store_small(&path, &"x".repeat(100)).unwrap();
        for (length, is_in_place) in [(132, true), (0, true), (133, false), (50, true), (600, false), (50, false), (50, true)] {
            let (before, content) = (path.metadata().unwrap(), "y".repeat(length));
            store_small(&path, &content).unwrap();
            let after = path.metadata().unwrap();
            assert_eq!(load(&path).unwrap(), Some(content));
            assert_eq!(after.ino() == before.ino(), is_in_place, "{length}");
            assert!(!is_in_place || after.len() == before.len(), "{length}");
        }
    }
}
