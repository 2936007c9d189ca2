//! Moves the cluster's state between the embedded store and etcd, while only this server holds it and nothing writes to it.

use super::{
    files::{self, Files, store_error},
    scratch::{CONVERTING, Founder, RECOVERING, Scratch},
};
use crate::config::{self, Config, Locked, cannot};
use api::{
    Error, Result,
    cluster::{server::ServerSpec, store_key},
};
use serde::de::DeserializeOwned;
use std::path::Path;
use store::{
    Commit, Entry, Replica as _, Store,
    dump::Dump,
    embedded::Embedded,
    etcd::{Settings, Start},
};

/// Copies the embedded store to a new etcd with one member, and makes that the store in use. `port` is the port for peers.
pub async fn to_etcd(files: &Files, config: &Config, source: &dyn Store, port: u16) -> Result<()> {
    let dump = Dump::read(source).await.map_err(store_error("read"))?;
    // The address in the configuration is the one that the server had when it joined.
    let server: ServerSpec = record(&dump, &store_key::for_name(store_key::SERVERS, &config.name))?;
    let scratch = Scratch::create(files, CONVERTING)?;
    let Founder { mut member, authority, identity } = scratch.create_founder(&config.name, server.address)?;
    let settings = Settings { start: Start::New, peer_port: port, ..scratch.files.settings(&config.name, &member) };
    let etcd = scratch.start_etcd(&member, settings).await?;
    etcd.client.start_after(dump.revision).await.map_err(store_error("copied"))?;
    dump.load_into(&etcd.client).await.map_err(store_error("copied"))?;
    // Some versions acknowledge a lone member's commit before it is in the log, but never before the previous one is.
    etcd.client.commit(Commit::new()).await.map_err(store_error("copied"))?;
    member.id = etcd.client.status().await.map_err(store_error("read"))?.id;
    drop(etcd);
    sync_tree(&scratch.files.data(&member))?;
    let locked = lock_unchanged(files, config)?;
    files.save_identity(&member, &identity)?;
    files.save_store_authority(&member, &authority)?;
    config::rename(&scratch.files.data(&member), &files.data(&member))?;
    files.switch(locked, |config| config.member = Some(member))
}

/// Copies the replicated store to a new embedded one, and makes that the store in use.
pub async fn to_embedded(files: &Files, config: &Config, source: &dyn Store) -> Result<()> {
    let mut dump = Dump::read(source).await.map_err(store_error("read"))?;
    import_keys(files, config, &dump.entries)?;
    dump.entries.retain(|entry| entry.key != store_key::LEADER_HEARTBEAT && entry.key != store_key::SHARED_KEYS);
    let scratch = Scratch::create(files, CONVERTING)?;
    let target = Embedded::open_after(&scratch.files.embedded(), dump.revision).map_err(store_error("made"))?;
    dump.load_into(&target).await.map_err(store_error("copied"))?;
    drop(target);
    // Beside an embedded store, this directory would stand for a recovery that is to be finished.
    files::remove(&files.copies().join(RECOVERING))?;
    adopt_embedded(files, config, &scratch)
}

/// Adds the keys of secrets that the replicated store carries to the manager's key file.
pub fn import_keys(files: &Files, config: &Config, entries: &[Entry]) -> Result<()> {
    let Some(member) = &config.member else { return Ok(()) };
    control::recover::import_keys(entries, &files.store_authority(member)?, &files.load_secret_keys()?)
}

/// Replaces this server's member with the closed embedded store in `scratch`.
pub fn adopt_embedded(files: &Files, config: &Config, scratch: &Scratch) -> Result<()> {
    let locked = lock_unchanged(files, config)?;
    config::rename(&scratch.files.embedded(), &files.embedded())?;
    files.switch(locked, |config| config.member = None)
}

/// Locks the configuration. Fails if the server's role or store is no longer that of `before`.
pub fn lock_unchanged(files: &Files, before: &Config) -> Result<Locked> {
    let locked = Locked::open(&files.state)?;
    if locked.config.manager != before.manager || locked.config.member != before.member {
        return Err(Error::conflict(format!("the role of {} changed while its store was copied", before.name)));
    }
    Ok(locked)
}

/// Flushes a directory with all its contents. etcd does not flush every directory that it creates.
fn sync_tree(path: &Path) -> Result<()> {
    if path.is_dir() {
        files::list(path)?.iter().try_for_each(|child| sync_tree(child))?;
    }
    base::disk::sync(path).map_err(cannot("flush", path))
}

/// Decodes one record of a dump.
pub fn record<T: DeserializeOwned>(dump: &Dump, key: &str) -> Result<T> {
    let entry = dump.entries.iter().find(|entry| entry.key == key);
    let entry = entry.ok_or_else(|| Error::failed(format!("the store has no record {key}")))?;
    serde_json::from_slice(&entry.value).map_err(|error| Error::failed(format!("the record {key} cannot be read: {error}")))
}
