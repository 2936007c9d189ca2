//! Recovers a store that has gone back without a command, as after a revert to a snapshot. It then behaves like a restored one.

use api::{
    Error, InstanceId, Name, Result, Span,
    cluster::{
        event::EventReason,
        generations::{ServerData, StorePosition, Term, append_term},
        server::ServerSpec,
        store_key,
    },
    object::{ObjectKind, ObjectRef},
    plan::Owner,
    report::strays::LostIds,
    resource::{Kind, Record},
};
use cluster::{Cluster, Transaction, recover};
use plan::storage::conflicts::{self, Presented};
use std::{collections::BTreeSet, sync::Arc};

/// The epochs that are skipped above the highest known one, because other servers may have seen later leaders.
const SKIPPED_EPOCHS: u64 = 1_000;
/// The most epochs and instance ids that a server's word can add. A worker is not trusted, and must not be able to use them up.
const MAX_EPOCH_GAP: u64 = 15_000;
const MAX_INSTANCE_GAP: u64 = 1 << 26;
/// The time after a recovery in which a worker's word starts no further one.
const WORKER_INTERVAL: Span = Span::seconds(86_400);
/// The gap in epochs from which an agent follows the result of `roost cluster recover`, and this leader is the one left behind.
const RECOVERED_ELSEWHERE: u64 = 5_000;
/// The most strays that are kept for one server.
const MAX_STRAYS: usize = 10_000;

/// Stages the recovery, after `witness` has shown that it has seen changes that the store lacks.
pub fn stage(txn: &mut Transaction, witness: &ServerSpec, seen: &StorePosition) -> Result<()> {
    let (cached, now, name) = (txn.cached(), txn.now(), &witness.name);
    let (state, gap) = (&cached.state, seen.epoch.saturating_sub(txn.epoch()));
    let is_recent = cached.terms.iter().filter_map(|term| term.recovered).any(|at| now.since(at) < WORKER_INTERVAL);
    if witness.worker && is_recent || state.membership.members.len() > 1 && gap >= RECOVERED_ELSEWHERE {
        return Err(Error::conflict(format!("server {name} has seen a newer state of the cluster than this manager has")));
    }
    let (mut terms, epoch) = (Vec::clone(&cached.terms), txn.epoch() + gap.min(MAX_EPOCH_GAP) + SKIPPED_EPOCHS);
    let first_instance = state.next_instance;
    append_term(&mut terms, Term { id: base::env::seed(), epoch, first_revision: 0, first_instance, recovered: Some(now) });
    txn.put_at(store_key::TERMS, &terms)?;
    let used = seen.next_instance.clamp(first_instance, first_instance + MAX_INSTANCE_GAP);
    txn.put_at(store_key::NEXT_INSTANCE, &(used + recover::SKIPPED_IDS))?;
    txn.put_at(store_key::NEXT_SERVER, &recover::next_server(state, cached.next_server))?;
    cached.tokens.keys().try_for_each(|key| txn.delete(key))?;
    pause_fleets(txn)?;
    let message = "has seen changes that the store has lost, see: roost cluster strays, and roost cluster conflicts";
    txn.event(ObjectRef::new(ObjectKind::Server, name), EventReason::Restored, message);
    // The store is on the managers' disks, so their volumes have gone back with it.
    let managers = state.managers().into_iter().filter(|manager| manager.name != *name);
    super::stage(txn, managers.flat_map(|manager| conflicts::after_reverted_disk(state, &manager.name, None, now)).collect())
}

/// Pauses all fleets, which would otherwise delete the machines that the lost changes have created.
fn pause_fleets(txn: &mut Transaction) -> Result<()> {
    let state = txn.state();
    for (name, mut fleet) in state.fleets.clone() {
        Arc::make_mut(&mut fleet).spec.paused = true;
        if let Some(record) = state.records.get(Kind::Fleet, &name) {
            txn.put(&Record { spec: fleet.spec.clone().into(), ..Record::clone(record) })?;
        }
        txn.put_at(store_key::for_name(store_key::FLEETS, &name), &fleet)?;
    }
    Ok(())
}

/// Stages a server's strays, conflicts and newer pools at its first hello after a recovery. Its instances from the id `first` on
/// are lost.
pub fn stage_lost_changes(txn: &mut Transaction, server: &Name, data: &ServerData, first: u64) -> Result<()> {
    crate::storage::volumes::shared_storage::stage_newer_sources(txn, server, &data.sources)?;
    let state = txn.state();
    let lost = conflicts::lost_instances(&state, server, data, first);
    let is_stray = |id: &InstanceId| lost.contains(id) || state.lost_ids.keeps(server, *id);
    let kept: BTreeSet<_> = data.instances.iter().map(|one| one.id).filter(is_stray).take(MAX_STRAYS).collect();
    let mut ids = LostIds::clone(&state.lost_ids);
    match kept.is_empty() {
        true => ids.found.remove(server),
        false => ids.found.insert(server.clone(), kept),
    };
    if ids != *state.lost_ids {
        txn.put_at(store_key::LOST_IDS, &ids)?;
    }
    super::stage(txn, conflicts::after_lost_changes(&state, Presented { server, data }, &lost, txn.now()))?;
    // A placement that has the id of a lost instance would get its files, so it is made again.
    let mut next = txn.state();
    for (owner, one) in state.placements().filter(|(_, one)| one.server == *server && lost.contains(&one.id)) {
        match owner {
            Owner::Job(name) => next.job_plans.get_mut(name).map(|plan| Arc::make_mut(plan).placements.retain(|own| own != one)),
            Owner::Container(name) => next.container_plans.get_mut(name).map(|plan| Arc::make_mut(plan).placement = None),
        };
    }
    crate::storage::volumes::stage_state(txn, &next)
}

/// Ends this leader's term if a recovery asks for a higher epoch. The agents accept no assignment from a lower one than they know.
pub async fn finish(cluster: &Cluster) -> Result<()> {
    let wanted = cluster.cached().terms.iter().map(|term| term.epoch).max().filter(|epoch| *epoch > cluster.leader().epoch());
    let Some(epoch) = wanted else { return Ok(()) };
    tracing::warn!(epoch, "the store has gone back in time: this manager starts again with a higher epoch");
    cluster.resign_at(epoch).await?;
    Err(Error::unreachable("the manager starts again, because its store has gone back in time"))
}
