//! Brings a deleted pool back from the trash. Its parts still have their markers, so the servers only need its record again.

use super::{SETTLE_TIMEOUT, SharedStorage, membership};
use crate::storage::volumes::volume_ref;
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, server::Liveness},
    object::{ObjectMeta, ObjectRef},
    resource::{Kind, Record},
    trash::{Definition, DefinitionKey, DeletedPool},
    view::ChangeSummary,
    volume::shared_storage::Check,
};
use cluster::{CachedState, Transaction};
use plan::storage::shared::{self, deleted_pools};
use std::sync::Arc;

impl SharedStorage {
    /// Stores the pool that has this entry in the trash again, with its volumes.
    pub(crate) async fn restore(&self, actor: &Actor, id: &str, dry_run: bool) -> Result<ChangeSummary> {
        let _turn = self.changing.lock().await;
        let (_, deleted) = find_entry(&self.cluster.state(), id)?;
        let (record, name) = (&deleted.record, &deleted.record.name);
        self.wait_until_stopped(name).await;
        shared::restored(&self.cluster.state(), &deleted, record.changed)?;
        let missing = self.missing_parts(&self.cluster.state_with_liveness().await, record).await?;
        self.agents.refresh_ports(&shared::ports_of(record), None).await;
        shared::check_host_ports(&self.cluster.state(), record)?;
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            let (_, current) = find_entry(&state, id)?;
            let next = shared::restored(&state, &current, txn.now())?;
            txn.note(format!("restore pool {name} from the trash"));
            for part in &missing {
                txn.warn(part.as_str());
            }
            txn.event(ObjectRef::new(Kind::Pool, name), EventReason::Restored, "restored from the trash");
            txn.put(&next)?;
            stage_entry_contents(txn, id)
        });
        changed.await
    }

    /// Waits briefly until the servers have stopped a pool that was just deleted, so that it does not conflict with itself.
    async fn wait_until_stopped(&self, name: &Name) {
        let is_stopped = |cached: &CachedState| {
            let state = &cached.state;
            let mut live = state.reports.values().filter(|report| state.liveness(&report.server) == Liveness::Alive);
            (shared::find(state, name).is_some() || !live.any(|report| report.shared.contains_key(name))).then_some(())
        };
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, self.cluster.wait_for(is_stopped)).await;
    }

    /// Describes each part of a deleted pool that is not in its directory, and fails if none is. The pool's other copies make up
    /// for a missing part, as they do in a running pool. Nothing is claimed, so nothing can be formatted.
    async fn missing_parts(&self, state: &ClusterState, record: &Record) -> Result<Vec<String>> {
        let Some(source) = record.spec.storage_source() else { return Ok(Vec::new()) };
        let (places, mut missing) = (source.directories(), Vec::new());
        for place in &places {
            let (server, path, port) = (place.server, place.path, place.port);
            let check = |pool| {
                let (driver, name) = (source.driver(), record.name.clone());
                Some(Check::Directory { driver, source: name, path: path.to_owned(), port, claim: false, pool })
            };
            let why = match self.check_server(state, server, check(membership(record, server))).await {
                Err(error) => error.message,
                // The first check also accepts an empty or missing directory, which is the only kind that a new pool could take.
                Ok(_) if self.check_server(state, server, check(None)).await.is_ok() => {
                    "the directory is empty or missing".to_owned()
                }
                Ok(_) => continue,
            };
            missing.push(format!("the part {server}:{path} may stay down: {why}"));
        }
        if missing.len() < places.len() {
            return Ok(missing);
        }
        let error = Error::conflict(format!("no part of pool {} is available", record.name));
        Err(Error { details: missing, ..error.hint("check that its servers run, and that its disks are mounted") })
    }
}

fn find_entry(state: &ClusterState, id: &str) -> Result<(Arc<Definition>, DeletedPool)> {
    let found = deleted_pools(state).find(|(own, ..)| *own == id);
    found
        .map(|(_, definition, pool)| (Arc::clone(definition), pool.clone()))
        .ok_or_else(|| Error::not_found("the trash no longer has this pool").hint("see: roost trash list"))
}

/// Stages the metadata and the volumes that an entry has of a pool that is stored again, and removes the entry.
pub(super) fn stage_entry_contents(txn: &mut Transaction, id: &str) -> Result<()> {
    let state = txn.state();
    let (definition, pool) = find_entry(&state, id)?;
    txn.edit_metadata(&ObjectRef::new(Kind::Pool, &pool.record.name), |metadata| add_labels(metadata, &definition))?;
    for kept in pool.volumes.iter().filter(|kept| !state.volumes.contains_key(&kept.name)) {
        let Some(volume) = kept.volume.as_deref() else { continue };
        txn.note(format!("restore volume {} from the trash", volume.name));
        txn.event(volume_ref(&volume.name), EventReason::Restored, "restored from the trash");
        txn.put(volume)?;
        txn.edit_metadata(&volume_ref(&volume.name), |metadata| add_labels(metadata, kept))?;
    }
    txn.delete(DefinitionKey::Entry(id).key())
}

fn add_labels(metadata: &mut ObjectMeta, kept: &Definition) {
    metadata.labels.extend(kept.labels.clone());
    metadata.annotations.extend(kept.annotations.clone());
}
