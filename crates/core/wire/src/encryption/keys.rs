//! The set of keys that one process holds, and its file, which has one key per line, oldest first.

use super::{NONCE_LEN, SealKey, damaged};
use base::sync::IgnorePoison as _;
use model::{Error, Result};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

/// A set of keys. Clones share it.
#[derive(Clone)]
pub struct Keys(Arc<Mutex<KeysState>>);

struct KeysState {
    keys: Vec<SealKey>,
    /// The key file. `None` if the keys are only in memory.
    file: Option<PathBuf>,
    /// Whether the last write of the file failed.
    unsaved: bool,
}

impl From<SealKey> for Keys {
    fn from(key: SealKey) -> Self {
        Self(Arc::new(Mutex::new(KeysState { keys: vec![key], file: None, unsaved: false })))
    }
}

impl Keys {
    /// Creates an empty set. The first change replaces the file.
    pub fn empty(file: &Path) -> Self {
        Self(Arc::new(Mutex::new(KeysState { keys: Vec::new(), file: Some(file.to_owned()), unsaved: false })))
    }

    /// Loads the keys from a file. A missing file gives an empty set.
    pub fn load(file: &Path) -> Result<Self> {
        let text = match fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            other => other.map_err(|error| Error::failed(format!("cannot read {}: {error}", file.display())))?,
        };
        let keys = Self::empty(file);
        keys.lock().keys = parse(&text).map_err(|_| Error::failed(format!("the key file {} is damaged", file.display())))?;
        Ok(keys)
    }

    fn lock(&self) -> MutexGuard<'_, KeysState> {
        self.0.lock().ignore_poison()
    }

    /// Returns the ids of the keys, oldest first.
    pub fn ids(&self) -> Vec<String> {
        self.lock().keys.iter().map(SealKey::id).collect()
    }

    /// Whether the set contains all of these keys.
    pub fn has(&self, ids: &[String]) -> bool {
        let own = self.ids();
        ids.iter().all(|id| own.contains(id))
    }

    /// Whether the key file contains exactly the keys with these ids.
    pub fn is_exactly(&self, ids: &[String]) -> bool {
        self.has(ids) && self.ids().len() == ids.len() && !self.lock().unsaved
    }

    /// Returns the keys with these ids, in the format of the key file. Unknown ids are skipped.
    pub fn export(&self, ids: &[String]) -> String {
        format_keys(self.lock().keys.iter().filter(|key| ids.contains(&key.id())))
    }

    /// Adds keys in the format of the key file, and syncs the file. The keys are usable even if the write fails. Blocks.
    pub fn add(&self, exported: &str) -> Result<()> {
        let mut held = self.lock();
        for key in parse(exported)? {
            held.keys.retain(|own| own.id() != key.id());
            held.keys.push(key);
        }
        held.save()
    }

    /// Deletes all keys except those with these ids. Blocks on file I/O.
    pub fn retain(&self, ids: &[String]) -> Result<()> {
        let mut held = self.lock();
        held.keys.retain(|key| ids.contains(&key.id()));
        held.save()
    }

    /// The newest key.
    pub fn newest(&self) -> Option<SealKey> {
        self.lock().keys.last().cloned()
    }

    /// Decrypts a value with whichever key fits.
    pub fn open(&self, sealed: &str) -> Result<Vec<u8>> {
        let keys = self.lock().keys.clone();
        keys.iter().rev().find_map(|key| key.open(sealed).ok()).ok_or_else(damaged)
    }

    /// Re-encrypts a value with the key `id`. Returns `None` if the value already uses that key.
    ///
    /// The nonce is kept, so that it identifies the value across key rotations. This is safe, because no key is used with one
    /// nonce for two different values.
    pub fn reseal(&self, sealed: &str, id: &str) -> Result<Option<String>> {
        let key = self.lock().keys.iter().find(|key| key.id() == id).cloned().ok_or_else(damaged)?;
        if key.open(sealed).is_ok() {
            return Ok(None);
        }
        self.reseal_with(sealed, &key).map(Some)
    }

    /// Re-encrypts a value with any key. The nonce is kept, so the result is the same each time.
    pub fn reseal_with(&self, sealed: &str, key: &SealKey) -> Result<String> {
        let mut nonce = [0; NONCE_LEN];
        hex::decode_to_slice(sealed.get(..2 * NONCE_LEN).unwrap_or_default(), &mut nonce).map_err(|_| damaged())?;
        Ok(key.seal_with(nonce, &self.open(sealed)?))
    }

    /// Derives one worker's keys from those with these ids, in that order. Unknown ids are skipped.
    #[must_use]
    pub fn for_worker(&self, ids: &[String], fingerprint: &str) -> Self {
        let held = self.lock().keys.clone();
        let named = ids.iter().filter_map(|id| held.iter().find(|key| key.id() == *id));
        let keys = named.map(|key| key.for_worker(fingerprint)).collect();
        Self(Arc::new(Mutex::new(KeysState { keys, file: None, unsaved: false })))
    }
}

impl KeysState {
    fn save(&mut self) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let written = replace(file, &format_keys(self.keys.iter()));
        self.unsaved = written.is_err();
        written.map_err(|error| Error::failed(format!("cannot write {}: {error}", file.display())))
    }
}

fn parse(text: &str) -> Result<Vec<SealKey>> {
    text.split_whitespace().map(SealKey::from_hex).collect()
}

fn format_keys<'a>(keys: impl Iterator<Item = &'a SealKey>) -> String {
    keys.map(|key| key.to_hex() + "\n").collect()
}

/// Replaces the file atomically. The directory is synced too, so that a power cut cannot lose a key that values were already
/// encrypted with.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    let new = file.with_extension("new");
    let mut to = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    to.write_all(text.as_bytes())?;
    to.sync_all()?;
    fs::rename(&new, file)?;
    file.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}
