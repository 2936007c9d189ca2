//! Passes the keys of secrets from one leader to the next, through the store.
//!
//! They are encrypted with a key that is derived from the private key of the store's CA, which is not in the store.

use crate::{
    Cluster,
    codec::{decode, encode},
};
use api::{
    Error, Result,
    cluster::{keyring::Keyring, store_key},
};
use base::supervise::Scope;
use sha2::{Digest as _, Sha256};
use store::{Commit, Entry, Write};
use wire::{
    encryption::{Keys, SealKey},
    identity::Authority,
};

fn wrapping_key(authority: &Authority) -> Result<SealKey> {
    let pem = authority.key_pem();
    let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    SealKey::from_hex(&hex::encode(Sha256::digest(format!("shared-keys {body}"))))
}

/// Adds the keys in a copy of the store to a key file. Blocks on file I/O.
pub fn import_keys(entries: &[Entry], store_authority: &Authority, keys: &Keys) -> Result<()> {
    let Some(entry) = entries.iter().find(|entry| entry.key == store_key::SHARED_KEYS) else { return Ok(()) };
    // A cluster that has returned to etcd has a new CA. Its only manager has the keys, and is about to replace the entry.
    let Ok(exported) = wrapping_key(store_authority)?.open(&decode::<String>(&entry.key, &entry.value)?) else { return Ok(()) };
    keys.add(&String::from_utf8_lossy(&exported))
}

/// Imports the stored keys, and stores all that this manager then has.
pub(crate) async fn exchange(cluster: &Cluster) -> Result<()> {
    let Some(authority) = cluster.replication().map(|replication| replication.authority.clone()) else { return Ok(()) };
    let (entries, keys) = (cluster.read(store_key::SHARED_KEYS).await?, cluster.keys().clone());
    Scope::blocking(move || import_keys(&entries, &authority, &keys)).await.map_err(Error::failed)??;
    let Some(ring) = cluster.get(store_key::KEYRING).await? else { return Ok(()) };
    cluster.write_bookkeeping(Vec::from_iter(export(cluster, &ring.value)?), None).await
}

/// Adds the keys to a commit that changes the key ring, so that the store never names a key that only one manager has.
pub(crate) fn follow_keyring(cluster: &Cluster, commit: &mut Commit) -> Result<()> {
    let exported = commit.writes.iter().find_map(|write| match write {
        Write::Put { key, value } if key == store_key::KEYRING => Some(export(cluster, value)),
        _ => None,
    });
    commit.writes.extend(exported.transpose()?.flatten());
    Ok(())
}

fn export(cluster: &Cluster, ring: &[u8]) -> Result<Option<Write>> {
    let Some(replication) = cluster.replication() else { return Ok(None) };
    let ring: Keyring = decode(store_key::KEYRING, ring)?;
    let sealed = wrapping_key(&replication.authority)?.seal(cluster.keys().export(&ring.keys).as_bytes());
    Ok(Some(Write::Put { key: store_key::SHARED_KEYS.to_owned(), value: encode(&sealed)? }))
}
