//! Stores the conflicts between data and the cluster's record of it, and resolves them on request. The rules are in
//! [`plan::storage::conflicts`].

pub(crate) mod recovery;

use crate::{
    state::records,
    storage::volumes::{Volumes, stage_state},
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{
        event::EventReason,
        generations::{ConflictCause, ConflictResolution, ConflictSubject, DataConflict, DataConflictView, KeptData},
        store_key,
    },
    object::{ObjectKind, ObjectRef},
    project::ProjectScope,
    report::strays::workload_name,
    resource::{Db, Kind, Spec},
    view::ChangeSummary,
};
use cluster::{Cluster, Transaction};
use plan::storage::conflicts;
use std::{collections::BTreeMap, sync::Arc};

/// The data conflicts of the cluster.
#[derive(Clone)]
pub struct DataConflicts {
    cluster: Cluster,
    volumes: Volumes,
}

impl DataConflicts {
    pub fn new(cluster: &Cluster, volumes: &Volumes) -> Self {
        Self { cluster: cluster.clone(), volumes: volumes.clone() }
    }

    /// Returns the conflicts that are in force.
    pub fn list(&self) -> Vec<DataConflictView> {
        conflicts::active(&self.cluster.state()).map(conflicts::view).collect()
    }

    /// Ends conflicts, together with the others that hold the same instances.
    pub async fn resolve(&self, actor: &Actor, request: &ConflictResolution, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        if request.keep == KeptData::Recorded && !dry_run {
            Box::pin(self.create_missing_volumes(request)).await?;
        }
        // The route is for administrators, and its conflicts may be in any project.
        let mut actor = actor.clone();
        actor.scope = ProjectScope::All;
        let resolved = self.cluster.transact(&actor, dry_run, |txn| {
            let chosen = conflicts::with_related(&txn.state(), &request.ids)?;
            for conflict in &chosen {
                self.stage_resolution(txn, conflict, request.keep)?;
            }
            let mut left = conflicts::merged(&txn.state(), Vec::new());
            left.values_mut().for_each(|all| all.retain(|conflict| chosen.iter().all(|one| one.id != conflict.id)));
            stage_all(txn, &left)
        });
        Box::pin(resolved).await
    }

    /// Creates the registered volumes that their holders lack. An agent never does that by itself.
    async fn create_missing_volumes(&self, request: &ConflictResolution) -> Result<()> {
        let state = self.cluster.state();
        let is_missing = |one: &DataConflict| one.subject == ConflictSubject::Volume && one.cause == ConflictCause::Missing;
        for conflict in conflicts::with_related(&state, &request.ids)?.into_iter().filter(is_missing) {
            if let Some(volume) = state.volumes.get(&conflict.name) {
                self.volumes.create_data(volume, &conflict.server).await?;
            }
        }
        Ok(())
    }

    fn stage_resolution(&self, txn: &mut Transaction, conflict: &DataConflict, keep: KeptData) -> Result<()> {
        let state = txn.state();
        let next = conflicts::resolved(&state, conflict, keep, txn.now())?;
        let newer = conflict.newer.as_ref().filter(|_| keep == KeptData::Newer);
        match (conflict.subject, newer) {
            (ConflictSubject::Database, Some(newer)) => self.stage_primary(txn, &conflict.name.parse()?, newer)?,
            (ConflictSubject::Volume, Some(_)) => self.check_holder_stopped(&state, conflict)?,
            (ConflictSubject::Instance, Some(_)) => txn.require_placement(&workload_name(&conflict.name).parse()?),
            _ => {}
        }
        if conflict.subject != ConflictSubject::Database {
            stage_state(txn, &next)?;
        }
        if next.lost_ids != state.lost_ids {
            txn.put_at(store_key::LOST_IDS, &next.lost_ids)?;
        }
        let (name, server) = (&conflict.name, &conflict.server);
        let effect = match (newer, conflict.cause, &conflict.newer) {
            (Some(newer), ..) => format!("continues with the newer data on {newer}"),
            (None, ConflictCause::Missing | ConflictCause::ServerDeleted, None) => {
                format!("starts without its data from {server}")
            }
            (None, _, Some(newer)) => format!("continues with what {server} has, which replaces the newer data on {newer}"),
            (None, _, None) => format!("continues with what {server} has"),
        };
        txn.note(format!("{name} {effect}"));
        txn.event(object(conflict), EventReason::Changed, effect);
        Ok(())
    }

    /// Repeats a promotion that the store has lost.
    fn stage_primary(&self, txn: &mut Transaction, name: &Name, server: &Name) -> Result<()> {
        let state = txn.state();
        let before = records::find(&state, Kind::Db, name)?;
        let Spec::Db(db) = &before.spec else { return Ok(()) };
        let spec = Db { server: server.clone(), replica: None, stopped: false, ..db.clone() };
        txn.put(&records::admit_record(&self.cluster, &state, records::next_version(Some(&before), name, spec.into(), None)?)?)
    }

    /// Refuses to give a volume another holder while the recorded one may still write. A conflict ends the renewals of its lease.
    fn check_holder_stopped(&self, state: &ClusterState, conflict: &DataConflict) -> Result<()> {
        let leased = state.volumes.get(&conflict.name).filter(|volume| volume.replication.is_some());
        let runs = leased.is_some_and(|volume| self.volumes.lease(volume, false).until > cluster::clock::now().0);
        if runs && !conflicts::has_stopped(state, conflict) {
            let error = format!("{} may still be writing to volume {}", conflict.server, conflict.name);
            return Err(Error::conflict(error).hint("repeat the command when its lease has ended"));
        }
        Ok(())
    }
}

fn object(conflict: &DataConflict) -> ObjectRef {
    let kind = match conflict.subject {
        ConflictSubject::Database => Kind::Db.into(),
        ConflictSubject::Container => ObjectKind::Container,
        ConflictSubject::Instance => ObjectKind::Job,
        ConflictSubject::Volume => ObjectKind::Volume,
    };
    ObjectRef::new(kind, workload_name(&conflict.name))
}

/// Stages conflicts, with an event for each that is new or has changed.
pub(crate) fn stage(txn: &mut Transaction, found: Vec<DataConflict>) -> Result<()> {
    let state = txn.state();
    let all = conflicts::merged(&state, found);
    for (server, own) in &all {
        for conflict in own.iter().filter(|one| state.data_conflicts.get(server).is_none_or(|known| !known.contains(one))) {
            txn.event(object(conflict), EventReason::DataConflict, conflicts::view(conflict).reason);
        }
    }
    stage_all(txn, &all)
}

/// Like [`stage`], for a server whose disk has gone back or was replaced. Its copies and replicas no longer count as newer.
pub(crate) fn stage_older_disk(txn: &mut Transaction, server: &Name, found: Vec<DataConflict>) -> Result<()> {
    let mut next = txn.state();
    let copied = next.volumes.values().filter(|volume| volume.copies.get(server).is_some_and(Option::is_some));
    for mut volume in copied.cloned().collect::<Vec<_>>() {
        Arc::make_mut(&mut volume).copies.insert(server.clone(), None);
        next.volumes.insert(volume.name.clone(), volume);
    }
    stage_state(txn, &next)?;
    let mut left = conflicts::merged(&next, Vec::new());
    let is_void = |one: &DataConflict| one.cause == ConflictCause::DiskReplaced && one.newer.as_ref() == Some(server);
    left.values_mut().for_each(|all| all.retain(|conflict| !is_void(conflict)));
    stage_all(txn, &left)?;
    stage(txn, found)
}

/// Replaces the stored conflicts.
fn stage_all(txn: &mut Transaction, all: &BTreeMap<Name, Vec<DataConflict>>) -> Result<()> {
    let (stored, key) = (txn.state().data_conflicts, |server| store_key::for_name(store_key::DATA_CONFLICTS, server));
    for server in stored.keys().filter(|server| all.get(*server).is_none_or(Vec::is_empty)) {
        txn.delete(key(server))?;
    }
    let mut changed = all.iter().filter(|(server, own)| !own.is_empty() && stored.get(*server).is_none_or(|old| **old != **own));
    changed.try_for_each(|(server, own)| txn.put_at(key(server), own))
}
