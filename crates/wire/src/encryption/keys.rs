//! The keys that one process holds, and the file that keeps them: one key a line, oldest first.

use super::{NONCE_LEN, SealKey, damaged};
use api::{Error, Result};
use base::sync::IgnorePoison as _;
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
    /// None: they are in memory only.
    file: Option<PathBuf>,
    /// The last write of the file failed.
    unsaved: bool,
}

impl From<SealKey> for Keys {
    fn from(key: SealKey) -> Self {
        Self(Arc::new(Mutex::new(KeysState { keys: vec![key], file: None, unsaved: false })))
    }
}

impl Keys {
    /// No keys yet. The first change replaces the file.
    pub fn empty(file: &Path) -> Self {
        Self(Arc::new(Mutex::new(KeysState { keys: Vec::new(), file: Some(file.to_owned()), unsaved: false })))
    }

    /// The keys in a file; none when there is no such file.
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

    /// Their ids, oldest first.
    pub fn ids(&self) -> Vec<String> {
        self.lock().keys.iter().map(SealKey::id).collect()
    }

    /// Whether all of these keys are here.
    pub fn has(&self, ids: &[String]) -> bool {
        let own = self.ids();
        ids.iter().all(|id| own.contains(id))
    }

    /// Whether the file has these keys and no others.
    pub fn is_exactly(&self, ids: &[String]) -> bool {
        self.has(ids) && self.ids().len() == ids.len() && !self.lock().unsaved
    }

    /// Those of these keys that are here, in the form of the file.
    pub fn export(&self, ids: &[String]) -> String {
        format_keys(self.lock().keys.iter().filter(|key| ids.contains(&key.id())))
    }

    /// Adds keys in the form of the file, and flushes the file. They are usable even when that fails. Blocks.
    pub fn add(&self, exported: &str) -> Result<()> {
        let mut held = self.lock();
        for key in parse(exported)? {
            held.keys.retain(|own| own.id() != key.id());
            held.keys.push(key);
        }
        held.save()
    }

    /// Deletes all keys but these. Blocks.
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

    /// The same value under the key `id`. None: it is under that key already.
    ///
    /// The nonce stays, and so identifies the value across rotations. That is safe: no key sees one nonce with two values.
    pub fn reseal(&self, sealed: &str, id: &str) -> Result<Option<String>> {
        let key = self.lock().keys.iter().find(|key| key.id() == id).cloned().ok_or_else(damaged)?;
        if key.open(sealed).is_ok() {
            return Ok(None);
        }
        let mut nonce = [0; NONCE_LEN];
        hex::decode_to_slice(sealed.get(..2 * NONCE_LEN).unwrap_or_default(), &mut nonce).map_err(|_| damaged())?;
        Ok(Some(key.seal_with(nonce, &self.open(sealed)?)))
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

/// The directory is flushed too: a power cut must not take back a key that values were encrypted with.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    let new = file.with_extension("new");
    let mut to = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    to.write_all(text.as_bytes())?;
    to.sync_all()?;
    fs::rename(&new, file)?;
    file.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}
