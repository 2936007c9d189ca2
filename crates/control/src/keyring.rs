//! Encrypted values in the store: where they are, and how they move to the current key.
//!
//! *Invariant:* once the store names a new key, nothing is written under an older one ([`fence`]). So one pass over the store finishes a rotation.

use crate::{
    Control, clock,
    stored::{encode, failed},
    world::{World, decode},
};
use api::{
    Error, Result, key,
    keyring::Keyring,
    noun::{Record, Spec, https::Issued},
};
use base::supervise::Scope;
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{cell::Cell, sync::Arc};
use store::{Commit, Entry, Write};
use wire::seal::{Keys, SealKey};

/// Every prefix of the store that holds encrypted values.
const PREFIXES: [&str; 3] = [key::NOUNS, key::ISSUED, key::ACME_ACCOUNTS];

/// Gives a cluster that has no key ring its first one. A key that the store names is never replaced here: it may be recoverable.
pub async fn found(control: &Control) -> Result<()> {
    if !control.world.now().snapshot.keyring.keys.is_empty() {
        return Ok(());
    }
    if control.secrets.newest().is_none() {
        with_keys(control, |keys| keys.add(&SealKey::random().to_hex())).await?;
    }
    let ring = Keyring { keys: control.secrets.ids(), created: clock::now(), ..Keyring::default() };
    let commit = Commit::new().if_absent(key::KEYRING).put(key::KEYRING, encode(&ring)?);
    control.world.reaches(control.store.commit(commit).await.map_err(failed)?).await;
    Ok(())
}

/// Works with the keys on a thread that may block.
pub async fn with_keys<T: Send + 'static>(
    control: &Control,
    work: impl FnOnce(&Keys) -> Result<T> + Send + 'static,
) -> Result<T> {
    let keys = control.secrets.clone();
    Scope::blocking(move || work(&keys)).await.map_err(Error::failed)?
}

/// Whether the manager lacks a key that the store names.
pub fn is_locked(control: &Control) -> bool {
    let lacks = || !control.secrets.has(&control.world.now().snapshot.keyring.keys);
    // A rotation may delete its old key between the look at the world and that at the keys.
    lacks() && lacks()
}

/// The key for new values.
pub fn key(control: &Control) -> Result<SealKey> {
    let locked =
        || Error::conflict("the manager lacks the key that secrets are encrypted with").hint("see: roost secret key recover");
    control.secrets.newest().filter(|_| !is_locked(control)).ok_or_else(locked)
}

/// A spec with its new secrets encrypted. One without any needs no key.
pub fn sealed(control: &Control, spec: Spec) -> Result<Spec> {
    let refused = Cell::new(None);
    let spec = spec
        .sealed(&|value| key(control).map(|key| key.seal(value)).map_err(|error| refused.set(Some(error))).unwrap_or_default());
    refused.into_inner().map_or(Ok(spec), Err)
}

/// What moving one stored value to a key comes to.
#[derive(Default)]
pub struct Moved {
    /// It has encrypted parts.
    pub is_sealed: bool,
    /// The new value, if a part was under another key.
    pub value: Option<Bytes>,
    /// Parts that no key opens. They stay as they are.
    pub unreadable: Vec<Arc<str>>,
}

/// Moves stored values to the key `to`.
struct Mover<'a> {
    keys: &'a Keys,
    to: &'a str,
}

impl Mover<'_> {
    fn entry(&self, key: &str, value: &[u8]) -> Result<Moved> {
        match PREFIXES.into_iter().find(|prefix| key.starts_with(prefix)) {
            Some(key::NOUNS) => self.parts(key, value, Record::sealed_values),
            Some(key::ISSUED) => {
                self.parts::<Issued>(key, value, |one| one.tls.iter_mut().flat_map(|tls| &mut tls.key.sealed).collect())
            }
            Some(_) => self.parts::<Arc<str>>(key, value, |whole| vec![whole]),
            None => Ok(Moved::default()),
        }
    }

    fn parts<T: Serialize + DeserializeOwned>(
        &self,
        key: &str,
        value: &[u8],
        parts: fn(&mut T) -> Vec<&mut Arc<str>>,
    ) -> Result<Moved> {
        let mut whole: T = decode(key, value).map_err(|error| Error::failed(error.to_string()))?;
        let (mut moved, mut changed) = (Moved::default(), false);
        for part in parts(&mut whole) {
            moved.is_sealed = true;
            match self.keys.reseal(part, self.to) {
                Ok(Some(fresh)) => (*part, changed) = (fresh.into(), true),
                Ok(None) => {}
                Err(_) => moved.unreadable.push(Arc::clone(part)),
            }
        }
        Ok(Moved { value: changed.then(|| encode(&whole)).transpose()?, ..moved })
    }
}

/// Every stored entry with encrypted parts, and what it is under the ring's current key.
pub async fn survey(control: &Control, ring: &Keyring) -> Result<Vec<(Entry, Moved)>> {
    let (mut entries, to) = (Vec::new(), ring.keys.last().cloned().unwrap_or_default());
    for prefix in PREFIXES {
        entries.extend(control.store.read(prefix).await.map_err(failed)?.1);
    }
    let survey = move |keys: &Keys| {
        let mover = Mover { keys, to: &to };
        entries
            .into_iter()
            .map(|entry| mover.entry(&entry.key, &entry.value).map(|moved| (entry, moved)))
            .collect::<Result<Vec<_>>>()
    };
    Ok(with_keys(control, survey).await?.into_iter().filter(|(_, moved)| moved.is_sealed).collect())
}

/// Moves what a commit writes to the current key, and makes the commit fail if that key is not current any more.
pub async fn fence(control: &Control, world: &World, commit: &mut Commit) -> Result<()> {
    let Some(to) = world.snapshot.keyring.keys.last() else { return Ok(()) };
    let (mover, mut is_sealed) = (Mover { keys: &control.secrets, to }, false);
    for write in &mut commit.writes {
        let Write::Put { key, value } = write else { continue };
        let moved = mover.entry(key, value)?;
        are_stored(control, key, &moved.unreadable).await?;
        is_sealed |= moved.is_sealed;
        if let Some(fresh) = moved.value {
            *value = fresh;
        }
    }
    commit.guards.extend(is_sealed.then(|| world.unchanged(key::KEYRING)));
    Ok(())
}

/// A record may keep unreadable parts, so that they can be replaced one by one. It may not get new ones.
async fn are_stored(control: &Control, key: &str, unreadable: &[Arc<str>]) -> Result<()> {
    if unreadable.is_empty() {
        return Ok(());
    }
    let stored = control.store.get(key).await.map_err(failed)?.map(|entry| entry.value).unwrap_or_default();
    if unreadable.iter().all(|part| String::from_utf8_lossy(&stored).contains(&**part)) {
        return Ok(());
    }
    Err(Error::conflict("the key of secrets was rotated during this change").hint("repeat the command"))
}
