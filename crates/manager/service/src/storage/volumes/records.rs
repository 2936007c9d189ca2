//! Stages changes to volume records, together with the containers and plans that follow them.

use super::{SYSTEM, Volumes};
use api::{
    ClusterState, Name, Result,
    cluster::store_key,
    volume::{Departure, Volume, agent_request::Create},
};
use cluster::Transaction;
use imbl::OrdMap;
use serde::Serialize;
use std::{fmt::Display, sync::Arc};

/// Returns the store key of a volume's record.
pub fn volume_key(name: &str) -> String {
    format!("{}{name}", store_key::VOLUMES)
}

/// Returns the request with which an agent creates, grows or destroys a volume's data.
pub(super) fn create_order(volume: &Volume) -> Create {
    Create { name: volume.name.clone(), storage: volume.storage.clone(), from: None }
}

/// Stages the volumes, containers, plans and apps that are new or changed in `next`, which is an edited copy of the staged state.
pub(crate) fn stage_state(txn: &mut Transaction, next: &ClusterState) -> Result<()> {
    let now = txn.state();
    put_changed(txn, store_key::VOLUMES, &now.volumes, &next.volumes)?;
    put_changed(txn, store_key::CONTAINERS, &now.containers, &next.containers)?;
    put_changed(txn, store_key::CONTAINER_PLANS, &now.container_plans, &next.container_plans)?;
    changed(&now.job_plans, &next.job_plans).try_for_each(|(name, plan)| txn.put_job_plan(name, plan))?;
    put_changed(txn, store_key::APPS, &now.apps, &next.apps)?;
    // Every commit of a placement is guarded by the instance id counter. Incrementing the counter stops the planner from placing
    // an instance on a volume's previous server.
    let has_moved =
        next.volumes.values().any(|volume| now.volumes.get(&volume.name).is_none_or(|old| old.holder != volume.holder));
    if has_moved { txn.put_at(store_key::NEXT_INSTANCE, &(now.next_instance.max(1) + 1)) } else { Ok(()) }
}

fn put_changed<K: Ord + Clone + Display, T: Eq + Serialize>(
    txn: &mut Transaction,
    prefix: &str,
    now: &OrdMap<K, Arc<T>>,
    next: &OrdMap<K, Arc<T>>,
) -> Result<()> {
    changed(now, next).try_for_each(|(name, value)| txn.put_at(format!("{prefix}{name}"), value))
}

fn changed<'a, K: Ord + Clone, T: Eq>(
    now: &'a OrdMap<K, Arc<T>>,
    next: &'a OrdMap<K, Arc<T>>,
) -> impl Iterator<Item = (&'a K, &'a Arc<T>)> {
    next.iter().take_while(move |_| !now.ptr_eq(next)).filter(move |(name, value)| now.get(*name) != Some(*value))
}

/// Stages a volume's record if it is new or changed.
pub(super) fn stage_volume(txn: &mut Transaction, volume: Volume) -> Result<()> {
    let mut next = txn.state();
    next.volumes.insert(volume.name.clone(), Arc::new(volume));
    stage_state(txn, &next)
}

/// Applies `edit` to every volume record that `is_selected` accepts, and stages those that it changes.
pub(super) fn stage_matching(
    txn: &mut Transaction,
    is_selected: impl Fn(&Volume) -> bool,
    edit: impl Fn(&ClusterState, &mut Volume),
) -> Result<()> {
    let state = txn.state();
    state.volumes.values().filter(|volume| is_selected(volume)).try_for_each(|volume| {
        let mut volume = Volume::clone(volume);
        edit(&txn.state(), &mut volume);
        stage_volume(txn, volume)
    })
}

impl Volumes {
    /// Commits a change that the manager makes by itself to a volume's record, unless the volume has left this epoch.
    pub async fn edit(&self, name: &str, epoch: u64, edit: impl Fn(&ClusterState, &mut Volume) + Sync) -> Result<()> {
        let is_meant = |volume: &Volume| volume.name == name && volume.epoch == epoch;
        Box::pin(self.cluster.transact(&SYSTEM, false, |txn| stage_matching(txn, is_meant, &edit))).await.map(drop)
    }

    /// Creates a volume's data on a server, unless it is there.
    pub(crate) async fn create_data(&self, volume: &Volume, server: &Name) -> Result<()> {
        self.call_agent(server, "create", &create_order(volume)).await
    }

    /// Creates the data of a volume that is on no server yet, and makes that server its holder.
    pub async fn bind(&self, volume: &Volume, server: &Name) -> Result<()> {
        if volume.external.is_none() {
            self.create_data(volume, server).await?;
        }
        // The volume may have been enlarged while an earlier attempt created its data.
        if volume.storage.size.is_some() {
            self.call_agent::<()>(server, "grow", &create_order(volume)).await?;
        }
        let bound = self.cluster.transact(&SYSTEM, false, |txn| {
            let state = txn.state();
            let unbound = state.volumes.get(&volume.name).filter(|now| now.holder.is_none() && now.storage == volume.storage);
            let group = unbound.map(|volume| volume.name.clone()).into_iter().collect();
            stage_state(txn, &plan::storage::volume::relocated(&state, &group, server, Departure::Moved))
        });
        bound.await.map(drop)
    }
}
